package kv_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
)

// distantBucket is a bucket a round trip away. A put that its caller has abandoned is still stored, and late.
type distantBucket struct{ kv.Bucket }

func (b distantBucket) Get(ctx context.Context, key string, o henge.ReadOptions) (henge.Value, error) {
	time.Sleep(roundTrip)
	if ctx.Err() != nil {
		return henge.Value{}, ctx.Err()
	}
	return b.Bucket.Get(ctx, key, o)
}

func (b distantBucket) Put(ctx context.Context, key string, value []byte, o henge.WriteOptions) (henge.Receipt, error) {
	done := make(chan error, 1)
	time.AfterFunc(3*roundTrip, func() {
		_, err := b.Bucket.Put(context.WithoutCancel(ctx), key, value, o)
		done <- err
	})
	select {
	case err := <-done:
		return henge.Receipt{}, err
	case <-ctx.Done():
		return henge.Receipt{}, ctx.Err()
	}
}

// At whichever step of the acquisition the context ends, the lock is free afterwards.
func TestLock_GivingUpLeavesLockFree(t *testing.T) {
	type acquireFunc func(context.Context, kv.Bucket, string, kv.LockOptions) (*kv.Lease, error)
	for name, acquire := range map[string]acquireFunc{"Lock": kv.Lock, "TryLock": kv.TryLock} {
		withLockNode(t, func(t *testing.T, _ *henge.Node, b kv.Bucket) {
			for wait := roundTrip / 2; wait < 5*roundTrip; wait += roundTrip {
				ctx, cancel := context.WithTimeout(t.Context(), wait)
				_, err := acquire(ctx, distantBucket{b}, "job", kv.LockOptions{})
				cancel()
				wantError(t, err, context.DeadlineExceeded)

				time.Sleep(time.Second) // for a put that was abandoned
				lease, err := tryLock(t, b)
				if err != nil {
					t.Fatalf("after %s gave up at %v: %v", name, wait, err)
				}
				must.Do(t, lease.Unlock(t.Context()))
			}
		})
	}
}

// storeAndFail stores a put, but loses its response.
func storeAndFail(_ *henge.WriteOptions, put func() error) error {
	return errors.Join(put(), henge.ErrTimeout)
}

func TestTryLock_FailureLeavesLockFree(t *testing.T) {
	for name, around := range map[string]func(*henge.WriteOptions, func() error) error{
		"lost response": storeAndFail,
		"late grant": func(_ *henge.WriteOptions, put func() error) error {
			defer time.Sleep(lockTTL * 19 / 20)
			return put()
		},
	} {
		t.Run(name, func(t *testing.T) {
			withLockNode(t, func(t *testing.T, _ *henge.Node, b kv.Bucket) {
				_, err := tryLock(t, onPut(b, 1, around))
				wantError(t, err, henge.ErrTimeout)
				must.Do(t, must.Get(tryLock(t, b))(t).Unlock(t.Context()))
			})
		})
	}
}

func TestTryLock_ReportsFailedWithdrawal(t *testing.T) {
	withLockNode(t, func(t *testing.T, _ *henge.Node, b kv.Bucket) {
		b = onPut(b, 2, func(*henge.WriteOptions, func() error) error { return henge.ErrQuorum })
		_, err := tryLock(t, onPut(b, 1, storeAndFail))
		if !errors.Is(err, henge.ErrTimeout) || !strings.Contains(err.Error(), "may block the lock for 15s") {
			t.Errorf("got %v, want the timeout with a remark", err)
		}
	})
}

// A rival misses a failed claim, and is granted a lower token while that claim is being withdrawn. The lock stays held.
func TestTryLock_WithdrawalSparesRival(t *testing.T) {
	withLockNode(t, func(t *testing.T, _ *henge.Node, b kv.Bucket) {
		withdrawing := onPut(b, 2, func(_ *henge.WriteOptions, put func() error) error {
			must.Get(b.Delete(t.Context(), "job", henge.WriteOptions{}))(t)
			must.Get(contenderAhead(b, -time.Second).Acquire(t.Context()))(t)
			return put()
		})
		_, err := tryLock(t, onPut(withdrawing, 1, storeAndFail))
		wantError(t, err, henge.ErrTimeout)

		_, err = tryLock(t, b)
		wantError(t, err, kv.ErrHeld)
	})
}

// Two requests of one holder overlap, as after a retry over HTTP. The failure of either leaves the other's grant.
func TestTryLock_WithdrawalSparesOwnGrant(t *testing.T) {
	for _, isGrantEarlier := range []bool{true, false} {
		withLockNode(t, func(t *testing.T, _ *henge.Node, b kv.Bucket) {
			grant := func() { must.Get(contenderAhead(b, 0).Acquire(t.Context()))(t) }
			if isGrantEarlier {
				grant()
			}
			failing := onPut(b, 1, func(o *henge.WriteOptions, put func() error) error {
				if !isGrantEarlier {
					defer grant()
				}
				return storeAndFail(o, put)
			})
			_, err := contenderAhead(failing, 0).Acquire(t.Context())
			wantError(t, err, henge.ErrTimeout)

			_, err = tryLock(t, b)
			wantError(t, err, kv.ErrHeld)
		})
	}
}

// Waiters that start together do not wake together, when only one of them could win.
func TestLock_WaitersSpreadOut(t *testing.T) {
	withLockNode(t, func(t *testing.T, _ *henge.Node, b kv.Bucket) {
		const waiters, longestPoll = 40, 500 * time.Millisecond
		began := time.Now()

		var wg sync.WaitGroup
		for range waiters {
			wg.Go(func() {
				lease := must.Get(kv.Lock(t.Context(), b, "job", kv.LockOptions{}))(t)
				time.Sleep(5 * time.Millisecond)
				must.Do(t, lease.Unlock(t.Context()))
			})
			time.Sleep(time.Microsecond)
		}
		wg.Wait()

		if polls := time.Since(began) / longestPoll; polls > waiters/8 {
			t.Errorf("%d waiters took %d polling intervals", waiters, polls)
		}
	})
}

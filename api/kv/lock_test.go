package kv_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/internal/lock"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

const lockTTL = lock.DefaultTTL

// withLockNode runs f under virtual time, with a node in memory and one of its buckets.
func withLockNode(t *testing.T, f func(t *testing.T, node *henge.Node, b kv.Bucket)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		node := must.Get(henge.OpenInMemory(t.Context(), henge.Options{Partitions: 8}))(t)
		defer time.Sleep(2 * lockTTL) // lets the leases of a failed test expire, because no goroutine may outlive it
		defer func() { must.Do(t, node.Close()) }()
		must.Do(t, node.Ready(t.Context()))
		f(t, node, node.Bucket("default"))
	})
}

func tryLock(t *testing.T, b kv.Bucket) (*kv.Lease, error) {
	return kv.TryLock(t.Context(), b, "job", kv.LockOptions{})
}

// putHook intercepts the puts of a bucket. put performs the intercepted one.
type putHook struct {
	kv.Bucket
	around func(o *henge.WriteOptions, put func() error) error
}

func (h putHook) Put(ctx context.Context, key string, value []byte, o henge.WriteOptions) (henge.Receipt, error) {
	return henge.Receipt{}, h.around(&o, func() error {
		_, err := h.Bucket.Put(context.WithoutCancel(ctx), key, value, o)
		return err
	})
}

// onPut intercepts only the nth put, counting from 1.
func onPut(b kv.Bucket, n int32, around func(o *henge.WriteOptions, put func() error) error) kv.Bucket {
	var puts atomic.Int32
	return putHook{b, func(o *henge.WriteOptions, put func() error) error {
		if puts.Add(1) != n {
			return put()
		}
		return around(o, put)
	}}
}

// contenderAhead returns a contender whose clock is ahead by d.
func contenderAhead(b kv.Bucket, d time.Duration) lock.Lock {
	now := func() time.Time { return time.Now().Add(d) }
	return lock.Lock{Get: b.Get, Put: b.Put, Policy: kv.Handle{Bucket: b}.Policy, Now: now, Name: "job", Holder: "ahead", TTL: lockTTL}
}

func wantError(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("got %v, want %v", err, want)
	}
}

func TestTryLock_ExcludesUntilUnlock(t *testing.T) {
	forEachBucket(t, func(t *testing.T, b kv.Bucket) {
		o := kv.LockOptions{TTL: time.Hour, Holder: "web-2"}
		first := must.Get(kv.TryLock(t.Context(), b, "job", o))(t)
		if _, err := kv.TryLock(t.Context(), b, "job", o); !errors.Is(err, kv.ErrHeld) || !strings.Contains(err.Error(), `"web-2.`) {
			t.Errorf("second contender: %v, want ErrHeld with the holder", err)
		}
		must.Do(t, first.Unlock(t.Context()))
		wantError(t, context.Cause(first.Context()), context.Canceled)
		second := must.Get(kv.TryLock(t.Context(), b, "job", o))(t)
		if second.Token() <= first.Token() {
			t.Errorf("token %d after %d", second.Token(), first.Token())
		}
		wantError(t, first.Unlock(t.Context()), kv.ErrLost) // and does not release the second lease
		_, err := kv.TryLock(t.Context(), b, "job", o)
		wantError(t, err, kv.ErrHeld)
		must.Do(t, second.Unlock(t.Context()))
	})
}

// A lease outlives its TTL and the context that acquired it, and a waiter gets the lock when it is released.
func TestLock_WaitsForRenewedLease(t *testing.T) {
	withLockNode(t, func(t *testing.T, _ *henge.Node, b kv.Bucket) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*lockTTL)
		defer cancel()
		first := must.Get(kv.Lock(ctx, b, "job", kv.LockOptions{}))(t)
		_, err := kv.Lock(ctx, b, "job", kv.LockOptions{})
		wantError(t, err, kv.ErrHeld)
		wantError(t, err, context.DeadlineExceeded)
		must.Do(t, first.Context().Err())
		time.AfterFunc(time.Second, func() { _ = first.Unlock(t.Context()) })
		began := time.Now()
		second := must.Get(kv.Lock(t.Context(), b, "job", kv.LockOptions{}))(t)
		if waited := time.Since(began); waited < time.Second || waited > 2*time.Second {
			t.Errorf("waited %v for a lock that was released after 1s", waited)
		}
		must.Do(t, second.Unlock(t.Context()))
	})
}

func TestLease_UnlockAt(t *testing.T) {
	withLockNode(t, func(t *testing.T, _ *henge.Node, b kv.Bucket) {
		must.Do(t, must.Get(tryLock(t, b))(t).UnlockAt(t.Context(), time.Now().Add(4*lockTTL)))

		time.Sleep(3 * lockTTL)
		_, err := tryLock(t, b)
		wantError(t, err, kv.ErrHeld)

		time.Sleep(lockTTL)
		must.Do(t, must.Get(tryLock(t, b))(t).Unlock(t.Context()))
	})
}

func TestLock_RejectsBadInput(t *testing.T) {
	withLockNode(t, func(t *testing.T, node *henge.Node, b kv.Bucket) {
		for _, policy := range []string{"lww", "merge"} {
			must.Get(node.CreateBucket(t.Context(), policy, henge.BucketChange{Policy: &policy}))(t)
		}
		must.Get(b.Put(t.Context(), "cart", []byte(`{"items":1}`), henge.WriteOptions{}))(t)
		for _, tc := range []struct {
			bucket kv.Bucket
			name   string
			o      kv.LockOptions
			want   error
			text   string
		}{
			{b, "job", kv.LockOptions{TTL: time.Second - 1}, henge.ErrBadValue, "want 1s to 1h"},
			{b, "job", kv.LockOptions{TTL: time.Hour + 1}, henge.ErrBadValue, "want 1s to 1h"},
			{b, "job", kv.LockOptions{TTL: henge.NoTTL}, henge.ErrBadValue, "want 1s to 1h"},
			{b, "job", kv.LockOptions{Holder: "\xff"}, henge.ErrBadValue, "holder"},
			{b, "", kv.LockOptions{}, henge.ErrBadKey, "key"},
			{b, "cart", kv.LockOptions{}, request.ErrNotLock, "another name"},
			{node.Bucket("lww"), "job", kv.LockOptions{}, henge.ErrPolicy, "siblings"},
			{kv.Handle{Bucket: node.Bucket("merge")}, "job", kv.LockOptions{}, henge.ErrPolicy, "siblings"},
		} {
			if _, err := kv.Lock(t.Context(), tc.bucket, tc.name, tc.o); !errors.Is(err, tc.want) || !strings.Contains(err.Error(), tc.text) {
				t.Errorf("%q with %+v: %v, want %v with %q", tc.name, tc.o, err, tc.want, tc.text)
			}
		}
	})
}

// A rival acquires the lock between a contender's read and its put. The contender loses even if its condition passes,
// as it can with two coordinators below format level 3, and its claim does not disturb the rival.
func TestTryLock_ConcurrentClaim(t *testing.T) {
	for _, isConditional := range []bool{true, false} {
		withLockNode(t, func(t *testing.T, _ *henge.Node, b kv.Bucket) {
			var rival *kv.Lease
			_, err := tryLock(t, onPut(b, 1, func(o *henge.WriteOptions, put func() error) error {
				if rival = must.Get(tryLock(t, b))(t); !isConditional {
					o.IfNoneMatch = ""
				}
				return put()
			}))
			wantError(t, err, kv.ErrHeld)
			time.Sleep(2 * lockTTL)
			must.Do(t, rival.Unlock(t.Context()))
			must.Do(t, must.Get(tryLock(t, b))(t).Unlock(t.Context()))
		})
	}
}

// A rival with a fast clock takes the lock over between a renewal's read and its put. The renewal must fail.
func TestLease_TakeoverDuringRenewal(t *testing.T) {
	withLockNode(t, func(t *testing.T, _ *henge.Node, b kv.Bucket) {
		rival, granted := contenderAhead(b, time.Hour), make(chan int64, 1)
		lease := must.Get(tryLock(t, onPut(b, 2, func(_ *henge.WriteOptions, put func() error) error {
			claim, err := rival.Acquire(t.Context())
			granted <- claim.Token
			return errors.Join(err, put())
		})))(t)
		token := <-granted
		time.Sleep(time.Second)
		wantError(t, context.Cause(lease.Context()), kv.ErrLost)
		must.Get(rival.Renew(t.Context(), token))(t)
	})
}

// A holder that cannot renew loses its lease before a waiter gets the lock, and does not regain it.
func TestLease_EndsBeforeTakeover(t *testing.T) {
	withLockNode(t, func(t *testing.T, _ *henge.Node, b kv.Bucket) {
		first := must.Get(tryLock(t, onPut(b, 2, func(_ *henge.WriteOptions, put func() error) error {
			time.Sleep(2 * lockTTL)
			return put()
		})))(t)
		<-first.Context().Done()
		_, err := tryLock(t, b)
		wantError(t, err, kv.ErrHeld)
		second := must.Get(kv.Lock(t.Context(), b, "job", kv.LockOptions{}))(t)
		wantError(t, first.Unlock(t.Context()), kv.ErrLost) // waits for the delayed renewal
		time.Sleep(lockTTL)
		must.Do(t, second.Unlock(t.Context()))
	})
}

func TestLease_SurvivesFailedRenewal(t *testing.T) {
	withLockNode(t, func(t *testing.T, _ *henge.Node, b kv.Bucket) {
		lease := must.Get(tryLock(t, onPut(b, 2, func(*henge.WriteOptions, func() error) error { return henge.ErrTimeout })))(t)
		time.Sleep(2 * lockTTL)
		must.Do(t, lease.Unlock(t.Context()))
	})
}

// A renewal that is stored after the release does not block the next holder.
func TestLease_RenewalArrivesAfterUnlock(t *testing.T) {
	withLockNode(t, func(t *testing.T, _ *henge.Node, b kv.Bucket) {
		delayed := make(chan func() error, 1)
		lease := must.Get(tryLock(t, onPut(b, 2, func(_ *henge.WriteOptions, put func() error) error {
			delayed <- put
			return henge.ErrTimeout
		})))(t)
		renew := <-delayed
		must.Do(t, lease.Unlock(t.Context()))
		must.Do(t, renew())
		must.Do(t, must.Get(tryLock(t, b))(t).Unlock(t.Context()))
	})
}

// A contender whose claim was stored without a grant is not blocked by that claim.
func TestLock_RetriesOwnClaim(t *testing.T) {
	for _, failure := range []error{henge.ErrTimeout, henge.ErrWriteConflict} {
		withLockNode(t, func(t *testing.T, _ *henge.Node, b kv.Bucket) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			b = onPut(b, 1, func(_ *henge.WriteOptions, put func() error) error { return errors.Join(put(), failure) })
			must.Do(t, must.Get(kv.Lock(ctx, b, "job", kv.LockOptions{}))(t).Unlock(ctx))
		})
	}
}

func TestTryLock_GrantArrivesTooLate(t *testing.T) {
	withLockNode(t, func(t *testing.T, _ *henge.Node, b kv.Bucket) {
		_, err := tryLock(t, onPut(b, 1, func(_ *henge.WriteOptions, put func() error) error {
			defer time.Sleep(lockTTL)
			return put()
		}))
		wantError(t, err, henge.ErrTimeout)
	})
}

// Tokens still grow after the key has been removed.
func TestTryLock_KeyDeleted(t *testing.T) {
	withLockNode(t, func(t *testing.T, _ *henge.Node, b kv.Bucket) {
		first := must.Get(tryLock(t, b))(t)
		must.Get(b.Delete(t.Context(), "job", henge.WriteOptions{}))(t)
		<-first.Context().Done()
		second := must.Get(tryLock(t, b))(t)
		if second.Token() <= first.Token() {
			t.Errorf("token %d after %d", second.Token(), first.Token())
		}
		wantError(t, first.Unlock(t.Context()), kv.ErrLost)
		must.Do(t, second.Unlock(t.Context()))
	})
}

// Tokens still grow after an old value has replaced the key, even if the grants took no time.
func TestTryLock_OldValueRestored(t *testing.T) {
	withLockNode(t, func(t *testing.T, _ *henge.Node, b kv.Bucket) {
		lockOnce := func() int64 {
			lease := must.Get(tryLock(t, b))(t)
			must.Do(t, lease.Unlock(t.Context()))
			return lease.Token()
		}
		last := lockOnce()
		old := must.Get(b.Get(t.Context(), "job", henge.ReadOptions{}))(t).Latest()

		for range 20 {
			last = lockOnce()
		}
		must.Get(b.Put(t.Context(), "job", old, henge.WriteOptions{}))(t)

		if next := lockOnce(); next <= last {
			t.Errorf("token %d after %d", next, last)
		}
	})
}

// A token from a clock that is ahead neither delays the next grant nor is undercut by it.
func TestTryLock_TokenAheadOfClock(t *testing.T) {
	withLockNode(t, func(t *testing.T, _ *henge.Node, b kv.Bucket) {
		rival := contenderAhead(b, time.Hour)
		claim := must.Get(rival.Acquire(t.Context()))(t)
		must.Do(t, rival.Release(t.Context(), claim.Token))

		lease := must.Get(tryLock(t, b))(t)
		if lease.Token() <= claim.Token {
			t.Errorf("token %d after %d", lease.Token(), claim.Token)
		}
		must.Do(t, lease.Unlock(t.Context()))
	})
}

// The defaults of a handle, a bucket or the cluster cannot weaken a lock's writes.
func TestLock_WritesAreStrictAndSynced(t *testing.T) {
	withLockNode(t, func(t *testing.T, _ *henge.Node, b kv.Bucket) {
		b = putHook{b, func(o *henge.WriteOptions, put func() error) error {
			if o.W != henge.Quorum || o.Strict != henge.On || o.Unsynced != henge.Off {
				t.Errorf("put with %+v", o)
			}
			return put()
		}}
		lease := must.Get(tryLock(t, kv.Handle{Bucket: b, W: 1}))(t)
		time.Sleep(lockTTL)
		must.Do(t, lease.Unlock(t.Context()))
	})
}

// A sloppy read could miss the latest grant, whose token would then be issued again.
func TestLock_ReadsAreStrict(t *testing.T) {
	withLockNode(t, func(t *testing.T, _ *henge.Node, b kv.Bucket) {
		reads := &getRecorder{Bucket: b}
		lease := must.Get(tryLock(t, reads))(t)
		must.Do(t, lease.Unlock(t.Context()))

		if o := reads.last; o.R != henge.Quorum || o.Strict != henge.On {
			t.Errorf("get with %+v", o)
		}
	})
}

// getRecorder records the options of a bucket's latest get.
type getRecorder struct {
	kv.Bucket
	last henge.ReadOptions
}

func (r *getRecorder) Get(ctx context.Context, key string, o henge.ReadOptions) (henge.Value, error) {
	r.last = o
	return r.Bucket.Get(ctx, key, o)
}

package kv_test

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// Retry repeats only transient failures, marks the attempts after an unknown outcome, and reports the outcome of all.
func TestRetry_Outcomes(t *testing.T) {
	unreachable := &client.Error{Outcome: henge.None, Tries: []client.Try{{Err: io.EOF}}}
	rejectedRetry := &client.Error{Outcome: henge.Unknown, Tries: []client.Try{{Err: io.EOF}, {Err: henge.ErrPrecondition}}}
	final := &request.FinalError{Err: henge.ErrPrecondition}
	for name, tc := range map[string]struct {
		attempts []error
		want     error
		outcome  henge.Outcome
	}{
		"transient":                {[]error{unreachable, henge.ErrTimeout, henge.ErrOverload, nil}, nil, henge.Done},
		"rejected":                 {[]error{henge.ErrOverload, henge.ErrPrecondition}, henge.ErrPrecondition, henge.None},
		"closed":                   {[]error{henge.ErrClosed}, henge.ErrClosed, henge.None},
		"a node shuts down":        {[]error{&client.Error{Outcome: henge.None, Tries: []client.Try{{Err: problem.Bare(503, "closed")}}}, nil}, nil, henge.Done},
		"the caller's own error":   {[]error{io.EOF}, io.EOF, henge.Unknown},
		"unknown, then rejected":   {[]error{henge.ErrTimeout, henge.ErrNoBucket}, henge.ErrNoBucket, henge.Unknown},
		"unknown, then a mismatch": {[]error{henge.ErrTimeout, henge.ErrPrecondition}, henge.ErrWriteConflict, henge.Unknown},
		"the same inside a client": {[]error{rejectedRetry}, henge.ErrWriteConflict, henge.Unknown},
		"unknown, then final":      {[]error{henge.ErrTimeout, final}, henge.ErrPrecondition, henge.None},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			calls := 0
			mayBeStored := false
			_, err := kv.Retry(t.Context(), henge.WriteOptions{}, func(o henge.WriteOptions) (henge.Receipt, error) {
				if isMarked := o.OpID == "op" && o.RetryAge == time.Since(began); isMarked != mayBeStored {
					t.Errorf("%s: attempt %d has the ID %q and the age %v", name, calls, o.OpID, o.RetryAge)
				}
				err := tc.attempts[calls]
				calls++
				mayBeStored = mayBeStored || henge.OutcomeOf(err) == henge.Unknown
				return henge.Receipt{OpID: "op"}, err
			})

			if !errors.Is(err, tc.want) || henge.OutcomeOf(err) != tc.outcome || calls != len(tc.attempts) {
				t.Errorf("%s: got %v with the outcome %s after %d attempts", name, err, henge.OutcomeOf(err), calls)
			}
			if errors.Is(err, henge.ErrPrecondition) && tc.outcome != henge.None {
				t.Errorf("%s: a write that may be stored matches ErrPrecondition", name)
			}
		})
	}
}

// In virtual time, a write is retried at the same instant in every run, but not together with another write.
func TestRetry_JitterReplays(t *testing.T) {
	retryDelay := func(opID string) (delay time.Duration) {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			must.Get(kv.Retry(t.Context(), henge.WriteOptions{OpID: opID}, func(henge.WriteOptions) (henge.Receipt, error) {
				delay = time.Since(began)
				if delay == 0 {
					return henge.Receipt{}, henge.ErrTimeout
				}
				return henge.Receipt{}, nil
			}))(t)
		})
		return delay
	}

	if first, again, other := retryDelay("a"), retryDelay("a"), retryDelay("b"); first != again || first == other {
		t.Errorf("a write was retried after %v and after %v, and another after %v", first, again, other)
	}
}

// Retry ends without a deadline too, and sends an overloaded node at most one attempt a second.
func TestRetry_GivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls := 0
		_, err := kv.Retry(t.Context(), henge.WriteOptions{}, func(henge.WriteOptions) (henge.Receipt, error) {
			calls++
			return henge.Receipt{}, henge.ErrOverload
		})
		if !errors.Is(err, henge.ErrOverload) || henge.OutcomeOf(err) != henge.None || calls < 2 || calls > 10 {
			t.Errorf("got %v with the outcome %s after %d attempts", err, henge.OutcomeOf(err), calls)
		}
	})
}

// The retry of a put whose response was lost does not undo a later put.
func TestRetry_KeepsLaterWrite(t *testing.T) {
	forEachPolicy(t, func(t *testing.T, b kv.Bucket) {
		ctx := t.Context()
		isFirst := true
		must.Get(kv.Retry(ctx, henge.WriteOptions{}, func(o henge.WriteOptions) (henge.Receipt, error) {
			receipt, err := b.Put(ctx, "k", []byte("old"), o)
			if !isFirst {
				return receipt, err
			}
			isFirst = false
			must.Get(b.Put(ctx, "k", []byte("new"), henge.WriteOptions{}))(t)
			return receipt, henge.ErrTimeout
		}))(t)

		if got, err := must.Get(b.Get(ctx, "k", henge.ReadOptions{}))(t).One(); string(got) != "new" {
			t.Errorf("got %q and %v, want the later value", got, err)
		}
	})
}

// fallbackBucket responds to reads as if none of the key's primaries were reachable.
type fallbackBucket struct{ kv.Bucket }

func (fallbackBucket) Get(context.Context, string, henge.ReadOptions) (henge.Value, error) {
	return henge.Value{}, errors.Join(henge.ErrNotFound, henge.ErrNoReplica)
}

// A key whose primaries are unreachable is neither absent nor deleted.
func TestJSON_NoReplica(t *testing.T) {
	counts := kv.JSON[int]{Bucket: fallbackBucket{}}
	if _, err := counts.Read(t.Context(), "k"); henge.IsAbsent(err) || client.IsAbsent(err) {
		t.Errorf("%v counts as absent", err)
	}
	for _, result := range []error{henge.ErrDelete, henge.ErrUnchanged, errors.New("sold out")} {
		_, err := counts.Update(t.Context(), "k", func(int) (int, error) { return 0, result })
		if !errors.Is(err, henge.ErrNoReplica) || errors.Is(err, result) {
			t.Errorf("an update whose function returns %q: %v, want only ErrNoReplica", result, err)
		}
	}
}

// A write through a client that the program has closed fails at once.
func TestPut_ClosedClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := must.Get(client.New(client.Options{URLs: []string{"http://127.0.0.1:7420"}}))(t)
		must.Do(t, c.Close())

		began := time.Now()
		_, err := kv.Put(t.Context(), c.Bucket("b"), "k", nil, henge.WriteOptions{})
		if !errors.Is(err, henge.ErrClosed) || time.Since(began) > 0 {
			t.Errorf("got %v after %v, want ErrClosed at once", err, time.Since(began))
		}
	})
}

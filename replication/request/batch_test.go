package request

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/embedded"
)

// slowNode records the order in which requests complete. The first request takes 10 ms and each later one slightly
// less, so that requests that run concurrently complete in reverse order.
type slowNode struct {
	BatchKeys // nil: the tests call no other methods

	err         error
	replicas    int
	value       Value // the result of every get
	mu          sync.Mutex
	calls       int
	inFlight    int
	maxInFlight int
	completed   map[string][]string
}

func (n *slowNode) serve(ctx context.Context, key, op string) error {
	n.mu.Lock()
	latency := 10*time.Millisecond - time.Duration(n.calls)*time.Microsecond
	n.calls++
	n.inFlight++
	n.maxInFlight = max(n.maxInFlight, n.inFlight)
	n.mu.Unlock()
	time.Sleep(latency)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.inFlight--
	if n.completed == nil {
		n.completed = make(map[string][]string)
	}
	n.completed[key] = append(n.completed[key], op)
	return errors.Join(n.err, context.Cause(ctx))
}

func (n *slowNode) Get(ctx context.Context, _, key string, _ ReadOptions) (Value, error) {
	return n.value, n.serve(ctx, key, "get")
}

func (n *slowNode) Put(ctx context.Context, _, key string, value []byte, _ WriteOptions) (Receipt, error) {
	return Receipt{Replicas: n.replicas}, n.serve(ctx, key, string(value))
}

func (n *slowNode) Delete(ctx context.Context, _, key string, _ WriteOptions) (Receipt, error) {
	return Receipt{}, n.serve(ctx, key, "delete")
}

// A batch gets more workers only while small replicated writes succeed.
func TestRunBatch_Concurrency(t *testing.T) {
	for name, tc := range map[string]struct {
		node   *slowNode
		size   int
		isBulk bool
		want   int
	}{
		"replicated":   {node: &slowNode{replicas: 3}, want: maxBatchConcurrency},
		"single node":  {node: &slowNode{replicas: 1}, want: batchConcurrency},
		"rejected":     {node: &slowNode{replicas: 3, err: ErrPrecondition}, want: batchConcurrency},
		"large values": {node: &slowNode{replicas: 3}, size: MaxUnitValue + 1, want: batchConcurrency},
		"bulk":         {node: &slowNode{replicas: 3}, isBulk: true, want: batchConcurrency},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx := t.Context()
			if tc.isBulk {
				ctx = WithBulk(ctx)
			}
			items := make([]Item, 500)
			for i := range items {
				items[i] = Item{Put: fmt.Sprint(i), Value: make([]byte, tc.size)}
			}

			RunBatch(ctx, tc.node, "b", items, BatchOptions{}, func(int, BatchResult) {})
			if n := tc.node; n.maxInFlight != tc.want || len(n.completed) != len(items) {
				t.Errorf("%s: %d puts completed, up to %d at once; want all, and %d", name, len(n.completed), n.maxInFlight, tc.want)
			}
		})
	}
}

// Gets add workers only if they wait for other nodes, return small values, and are not streamed to a client.
func TestRunBatch_GetConcurrency(t *testing.T) {
	for name, tc := range map[string]struct {
		quorum, size int
		isStreamed   bool
		want         int
	}{
		"embedded":     {quorum: 2, size: maxSmallReadBytes, want: maxBatchConcurrency},
		"single node":  {quorum: 1, want: batchConcurrency},
		"large values": {quorum: 2, size: maxSmallReadBytes + 1, want: batchConcurrency},
		"streamed":     {quorum: 2, isStreamed: true, want: batchConcurrency},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx := t.Context()
			if !tc.isStreamed {
				ctx = embedded.WithCall(ctx)
			}
			items := make([]Item, 500)
			for i := range items {
				items[i].Get = fmt.Sprint(i)
			}

			n := &slowNode{value: Value{Siblings: []Sibling{{Data: make([]byte, tc.size)}}, Answers: Answers{Need: tc.quorum}}}
			RunBatch(ctx, n, "b", items, BatchOptions{}, func(int, BatchResult) {})
			if n.maxInFlight != tc.want || n.calls != len(items) {
				t.Errorf("%s: %d gets, up to %d at once; want %d and %d", name, n.calls, n.maxInFlight, len(items), tc.want)
			}
		})
	}
}

func TestRunBatch_PreservesPerKeyOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var items []Item
		for i := range 10 {
			for _, key := range []string{"a", "b", "c"} {
				items = append(items, Item{Delete: key}, Item{Put: key, Value: fmt.Append(nil, i)}, Item{Get: key})
			}
		}
		n := &slowNode{}
		RunBatch(t.Context(), n, "b", items, BatchOptions{}, func(int, BatchResult) {})
		var want []string
		for i := range 10 {
			want = append(want, "delete", fmt.Sprint(i), "get")
		}
		for _, key := range []string{"a", "b", "c"} {
			if !slices.Equal(n.completed[key], want) {
				t.Errorf("%s: %q, want %q", key, n.completed[key], want)
			}
		}
	})
}

// Items of one key are serialized, but do not delay other keys, however many of them there are.
func TestRunBatch_HotKeyDoesNotBlockOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		items := slices.Repeat([]Item{{Get: "hot"}}, 2*batchConcurrency)
		items = append(items, Item{Get: "calm"})
		began := time.Now()
		RunBatch(t.Context(), &slowNode{}, "b", items, BatchOptions{}, func(i int, _ BatchResult) {
			if took := time.Since(began); i == len(items)-1 && took > 10*time.Millisecond {
				t.Errorf("the other key completed after %v", took)
			}
		})
	})
}

// If a node rejects everything, the items of a key fail within one retry window instead of one window each.
func TestRunBatch_ItemsOfKeyShareRetryWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		items, began := slices.Repeat([]Item{{Put: "k"}}, 20), time.Now()
		RunBatch(t.Context(), &slowNode{err: ErrOverload}, "b", items, BatchOptions{}, func(_ int, r BatchResult) {
			if !errors.Is(r.Err, ErrOverload) {
				t.Error(r.Err)
			}
		})
		if took := time.Since(began); took < defaultRetryWindow-maxRetryDelay || took > defaultRetryWindow+time.Second {
			t.Errorf("the batch failed after %v, want about %v", took, defaultRetryWindow)
		}
	})
}

// closedNode counts requests and fails them with ErrClosed.
type closedNode struct{ calls int }

func (c *closedNode) Get(context.Context, string, string, ReadOptions) (Value, error) {
	c.calls++
	return Value{}, ErrClosed
}

func (c *closedNode) Put(context.Context, string, string, []byte, WriteOptions) (Receipt, error) {
	c.calls++
	return Receipt{}, ErrClosed
}

func (c *closedNode) Merge(context.Context, string, string, []byte, WriteOptions) (Receipt, error) {
	c.calls++
	return Receipt{}, ErrClosed
}

func (c *closedNode) Delete(context.Context, string, string, WriteOptions) (Receipt, error) {
	c.calls++
	return Receipt{}, ErrClosed
}

// A closed node never recovers, so a batch does not retry on it.
func TestRunBatch_ClosedNodeNotRetried(t *testing.T) {
	for _, item := range []Item{{Get: "k"}, {Put: "k"}, {Merge: "k", Edits: []Edit{Inc("n", 1)}}, {Delete: "k"}} {
		node := &closedNode{}
		RunBatch(t.Context(), node, "default", []Item{item}, BatchOptions{}, func(_ int, r BatchResult) {
			if !errors.Is(r.Err, ErrClosed) || node.calls != 1 {
				t.Errorf("%+v: %v after %d attempts; want %v after one", item, r.Err, node.calls, ErrClosed)
			}
		})
	}
}

// failingDeletes fails every delete, and passes other requests on.
type failingDeletes struct {
	slowNode
	deleteErr error
}

func (n *failingDeletes) Delete(context.Context, string, string, WriteOptions) (Receipt, error) {
	return Receipt{}, n.deleteErr
}

// No item overtakes a write that its client may resend. Other failures, and other keys, stay independent.
func TestRunBatch_NoItemOvertakesUndecidedWrite(t *testing.T) {
	noQuorum := &QuorumError{Outcome: Unknown}
	for name, tc := range map[string]struct {
		opID     string
		err      error
		retryAge time.Duration
		want     Outcome // of the put that follows
	}{
		"unknown outcome":    {"d", noQuorum, 0, None},
		"overload":           {"d", ErrOverload, 0, None},
		"resent batch":       {"d", noQuorum, time.Second, Unknown},
		"expired and resent": {"d", ErrAttemptExpired, time.Second, Unknown},
		"expired without ID": {"", ErrAttemptExpired, 0, None},
		"no operation ID":    {"", noQuorum, 0, Done},
		"failed condition":   {"d", ErrPrecondition, 0, Done},
	} {
		synctest.Test(t, func(t *testing.T) {
			items := []Item{{Delete: "k", Write: WriteOptions{OpID: tc.opID}}, {Put: "k"}, {Put: "other"}}
			errs := make([]error, len(items))
			n := &failingDeletes{deleteErr: tc.err}
			RunBatch(t.Context(), n, "b", items, BatchOptions{RetryAge: tc.retryAge}, func(i int, r BatchResult) { errs[i] = r.Err })

			if OutcomeOf(errs[1]) != tc.want || errs[2] != nil {
				t.Errorf("%s: the puts returned %v, want the outcome %q and a success", name, errs[1:], tc.want)
			}
			if tc.want != Done && (CodeOf(errs[1]) != CodeOf(tc.err) || len(n.completed["k"]) > 0) {
				t.Errorf("%s: the put ran %d times and returned %v, want the code of the delete", name, len(n.completed["k"]), errs[1])
			}
		})
	}
}

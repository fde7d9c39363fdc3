package changefeed

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/admission"
	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/internal/testcluster"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/clock"
)

// singleNode is a Cluster of one node that counts its quorum reads.
type singleNode struct {
	*testcluster.Node
	cluster    *testcluster.Cluster
	reads      atomic.Int64
	readDelay  time.Duration
	staleReads bool          // quorum reads find nothing, as if the write had not reached their replicas yet
	collected  bool          // no read finds anything, as if the keys had been deleted and garbage collected
	failUntil  time.Time     // all reads fail until this time
	clockLead  time.Duration // of the store's clock over the cluster time
}

var _ Cluster = (*singleNode)(nil)

func (a *singleNode) Time() int64                                           { return time.Now().Add(-a.clockLead).UnixMilli() }
func (a *singleNode) Leaving() bool                                         { return false }
func (a *singleNode) ToleratesUnresponsive(_ string, unresponsive int) bool { return unresponsive == 0 }
func (a *singleNode) Pull(context.Context, ring.NodeID) error               { return nil }
func (a *singleNode) SendRequest(context.Context, ring.NodeID, []byte) ([]byte, error) {
	return nil, errors.New("there is no other node")
}

func (a *singleNode) Read(ctx context.Context, k storage.Key, _ bool) (*causal.Object, error) {
	a.reads.Add(1)
	time.Sleep(a.readDelay)
	if time.Now().Before(a.failUntil) {
		return nil, errors.New("planted")
	}
	if a.staleReads || a.collected {
		return nil, nil
	}
	return a.Store.Read(ctx, k)
}

func (a *singleNode) ReadQuorum(ctx context.Context, k storage.Key, values bool) (*causal.Object, error) {
	return a.Read(ctx, k, values)
}

func (a *singleNode) ReadAt(ctx context.Context, _ ring.NodeID, k storage.Key, _ bool) (*causal.Object, error) {
	if time.Now().Before(a.failUntil) {
		return nil, errors.New("planted")
	}
	if a.collected {
		return nil, nil
	}
	return a.Store.Read(ctx, k)
}

func (a *singleNode) Value(_ storage.Key, o *causal.Object) (v request.Value) {
	for _, s := range o.Live(0) {
		v.Siblings = append(v.Siblings, request.Sibling{Data: s.Value})
	}
	return v
}

func (a *singleNode) Get(context.Context, storage.Key, request.ReadOptions) (request.Value, error) {
	return request.Value{}, errors.ErrUnsupported
}

func (a *singleNode) Scan(context.Context, string, request.ScanOptions) iter.Seq2[request.Entry, error] {
	return func(func(request.Entry, error) bool) {}
}

// withFeed runs f with the Feed of a single node whose bucket "b" has a change log.
func withFeed(t *testing.T, f func(t *testing.T, feed *Feed, a *singleNode)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{Nodes: 1})
		a, node := &singleNode{Node: c.Nodes[0], cluster: c}, background.NewLifecycle(clock.System{}, 1, new(atomic.Int64))
		bucket := ring.Bucket{Name: "b", Policy: ring.PolicySiblings, Changes: ring.LogChanges}
		c.Install(must.Get(a.ClusterState().WithBucket(bucket))(t))
		feed := New(Options{
			Self: a.ID, Store: a.Store, Cluster: a, Lifecycle: node, Clock: clock.System{}, Logger: slog.New(slog.DiscardHandler),
		})
		feed.Start()
		defer func() { // also after t.Fatal, or the bubble would panic
			feed.Close()
			if err := node.Close(); err != nil {
				t.Error(err)
			}
			node.Wait()
		}()
		f(t, feed, a)
	})
}

// put stores the key as its own value.
func (a *singleNode) put(t *testing.T, key string) {
	t.Helper()
	a.putValue(t, key, []byte(key))
}

func (a *singleNode) putValue(t *testing.T, key string, value []byte) {
	t.Helper()
	must.Do(t, a.Store.WriteSynced(t.Context(), storage.Key{Bucket: "b", Key: key}, storage.KindPut, func(tx *storage.Tx) error {
		dot, stamp, err := tx.NextDot(causal.Context{})
		tx.SetObject(tx.Metadata().Put(causal.Write{Dot: dot, Stamp: stamp, Value: value, Policy: causal.Siblings, Generation: a.ClusterState().Version}))
		return err
	}))
}

// collectKeys reads at least n events, checks their values, and returns their keys.
func collectKeys(t *testing.T, c request.Feed, n int) (keys []string) {
	t.Helper()
	for len(keys) < n {
		changes, err := c.Next(t.Context(), time.Minute)
		if err != nil || len(changes) == 0 {
			t.Fatalf("after %q: %v", keys, err)
		}
		for _, change := range changes {
			if data, _ := change.Value.Bytes(); string(data) != change.Key {
				t.Errorf("the event for %q has value %+v", change.Key, change.Value)
			}
			keys = append(keys, change.Key)
		}
	}
	return keys
}

// A node reads each changed key once, however many consumers it has.
func TestFeed_ConsumersShareReads(t *testing.T) {
	withFeed(t, func(t *testing.T, feed *Feed, a *singleNode) {
		const consumers, changes = 100, 50
		var all []*Consumer
		for range consumers {
			c := must.Get(feed.Watch("b", request.ChangeOptions{Values: true}))(t)
			defer c.Close()
			if got, err := c.Next(t.Context(), time.Second); err != nil || len(got) > 0 {
				t.Fatalf("before any change: got %v, %v; want no events", got, err)
			}
			all = append(all, c)
		}
		for i := range changes {
			a.put(t, fmt.Sprint(i))
		}
		for _, c := range all {
			if keys := collectKeys(t, c, changes); len(keys) != changes {
				t.Errorf("a consumer received %q", keys)
			}
		}
		if reads := a.reads.Load(); reads != changes {
			t.Errorf("%d changes were read %d times for %d consumers", changes, reads, consumers)
		}
		if s := feed.Stats(); s.Consumers != consumers || feed.Lags()["b"] > 2*time.Second {
			t.Errorf("stats %+v, lag %v", s, feed.Lags())
		}
	})
}

// A consumer may hold a large value for a long time while sending it, so each must wait for its share of the memory
// budget.
func TestFeed_LargeValuesWaitForMemory(t *testing.T) {
	withFeed(t, func(t *testing.T, feed *Feed, a *singleNode) {
		const size, capacity, consumers = 1 << 20, 3, 12
		budget := admission.NewMemoryBudget((capacity+1)*encodingOverhead*size+1<<20, nil)

		var all sync.WaitGroup
		var mu sync.Mutex // guards holding and peak
		holding, peak := 0, 0
		hold := func(n int) {
			mu.Lock()
			defer mu.Unlock()
			holding += n
			peak = max(peak, holding)
		}

		for range consumers {
			c := must.Get(feed.Watch("b", request.ChangeOptions{Values: true}))(t)
			share := budget.Share()
			all.Go(func() {
				defer c.Close()
				share.SetWait(nil, clock.System{}, time.Minute)
				changes, err := c.Next(admission.WithShare(t.Context(), share), time.Hour)
				if err != nil || len(changes) != 1 || len(changes[0].Value.Siblings[0].Data) != size {
					t.Errorf("%d changes, %v", len(changes), err)
				}
				hold(1)
				time.Sleep(time.Second)
				hold(-1)
				share.Leave()
			})
		}

		time.Sleep(time.Second)
		a.putValue(t, "large", make([]byte, size))
		if all.Wait(); peak != capacity {
			t.Errorf("%d consumers held a large value at once, want %d", peak, capacity)
		}
	})
}

// A consumer that catches up receives a large value alone, so the keys after it must not be read until it gets there.
func TestFeed_LargeValueEndsPage(t *testing.T) {
	withFeed(t, func(t *testing.T, feed *Feed, a *singleNode) {
		const smallValues = 500
		a.readDelay = time.Millisecond
		time.Sleep(time.Hour) // so that the feed's start is within the log
		since := time.Now().Format(time.RFC3339Nano)
		a.putValue(t, "large", make([]byte, MaxSharedValueBytes+1))
		for i := range smallValues {
			a.put(t, fmt.Sprint(i))
		}

		c := must.Get(feed.Watch("b", request.ChangeOptions{Since: since, Values: true, UntilNow: true}))(t)
		defer c.Close()
		if changes := must.Get(c.Next(t.Context(), time.Second))(t); len(changes) != 1 || changes[0].Key != "large" {
			t.Fatalf("received %d events, want only that of the large value", len(changes))
		}
		if reads := a.reads.Load(); reads > 3*readConcurrency {
			t.Errorf("%d keys were read for one event", reads)
		}
		collectKeys(t, c, smallValues)
	})
}

// No read reflects the records of a collected key. It is still read only once per page, and its last event is not older
// than its last write.
func TestFeed_CollectedKeyIsReadOnce(t *testing.T) {
	withFeed(t, func(t *testing.T, feed *Feed, a *singleNode) {
		const writes = 200
		a.collected = true
		time.Sleep(time.Hour) // so that the feed's start is within the log
		since := time.Now().Format(time.RFC3339Nano)
		var lastWrite time.Time
		for range writes {
			time.Sleep(time.Second)
			lastWrite = time.Now()
			a.put(t, "k")
		}
		time.Sleep(time.Minute) // so that only the consumer reads these records

		c := must.Get(feed.Watch("b", request.ChangeOptions{Since: since, UntilNow: true}))(t)
		defer c.Close()
		changes := must.Get(c.Next(t.Context(), time.Second))(t)
		if last := changes[len(changes)-1]; !last.Deleted || last.At.Before(lastWrite) {
			t.Errorf("the last event is %+v, want a delete at %v", last, lastWrite)
		}
		if reads := a.reads.Load(); reads > writes/10 {
			t.Errorf("the key was read %d times for %d records", reads, writes)
		}
	})
}

// A log may have a write that a quorum read does not find yet. The event must still reflect it.
func TestFeed_EventReflectsUnreplicatedWrite(t *testing.T) {
	withFeed(t, func(t *testing.T, feed *Feed, a *singleNode) {
		a.staleReads = true
		c := must.Get(feed.Watch("b", request.ChangeOptions{Values: true}))(t)
		defer c.Close()
		a.put(t, "k")
		collectKeys(t, c, 1)
	})
}

// Even with a wait of zero, Next retries a failed read once. If the failure lasts longer, Next returns on time and the
// event is delivered later.
func TestFeed_RetriesFailedRead(t *testing.T) {
	for name, tc := range map[string]struct {
		fails  time.Duration
		events int
	}{"brief failure": {retryInterval / 2, 1}, "long failure": {10 * time.Second, 0}} {
		t.Run(name, func(t *testing.T) {
			withFeed(t, func(t *testing.T, feed *Feed, a *singleNode) {
				c := must.Get(feed.Watch("b", request.ChangeOptions{}))(t)
				defer c.Close()
				a.put(t, "k")
				began := time.Now()
				a.failUntil = began.Add(tc.fails)
				if changes, err := c.Next(t.Context(), 0); err != nil || len(changes) != tc.events || time.Since(began) != retryInterval {
					t.Errorf("%d events after %v, %v; want %d after %v", len(changes), time.Since(began), err, tc.events, retryInterval)
				}
				if tc.events == 0 {
					collectKeys(t, c, 1)
				}
			})
		})
	}
}

// If a consumer disconnects before it has received a pending Reset, the resumed feed delivers it.
func TestFeed_PendingResetSurvivesResume(t *testing.T) {
	withFeed(t, func(t *testing.T, feed *Feed, a *singleNode) {
		c, err := feed.Watch("b", request.ChangeOptions{})
		if err != nil {
			t.Fatal(err)
		}
		c.Close()
		older := cursor{cluster: hashName(a.ClusterState().Cluster), bucket: hashName("b"), logNumber: 1 << 40, positions: c.positions}
		since := older.String()
		for range 2 {
			if c, err = feed.Watch("b", request.ChangeOptions{Since: since}); err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			since = c.Cursor()
		}
		changes, err := c.Next(t.Context(), time.Minute)
		if err != nil || len(changes) != 1 || !changes[0].Reset {
			t.Errorf("the feed begins with %+v, %v; want a reset", changes, err)
		}
	})
}

func TestFeed_ConsumerLimit(t *testing.T) {
	withFeed(t, func(t *testing.T, feed *Feed, _ *singleNode) {
		for range maxConsumers {
			c := must.Get(feed.Watch("b", request.ChangeOptions{}))(t)
			defer c.Close()
		}
		if _, err := feed.Watch("b", request.ChangeOptions{}); !errors.Is(err, request.ErrOverload) {
			t.Errorf("a consumer over the limit: got %v, want ErrOverload", err)
		}
	})
}

// A write in flight hides all later records of the log. A feed with UntilNow must wait for it, or it would miss writes
// that were acknowledged before the feed began.
func TestFeed_UntilNowWaitsForSlowWrite(t *testing.T) {
	withFeed(t, func(t *testing.T, feed *Feed, a *singleNode) {
		c := must.Get(feed.Watch("b", request.ChangeOptions{}))(t)
		o := request.ChangeOptions{Since: c.Cursor(), UntilNow: true}
		c.Close()
		a.put(t, "first")
		slow, begun := errors.New("planted"), make(chan struct{})
		go a.Store.Write(t.Context(), storage.Key{Bucket: "b", Key: "slow"}, storage.KindPut, func(*storage.Tx) error { //nolint:errcheck // the write is meant to fail
			close(begun)
			time.Sleep(5 * time.Second)
			return slow
		})
		<-begun
		a.put(t, "last")
		delivered := make(map[string]bool)
		for change, err := range request.FollowFor(t.Context(), o, func() (request.Feed, error) { return feed.Watch("b", o) }) {
			must.Do(t, err)
			delivered[change.Key] = true
		}
		if !delivered["first"] || !delivered["last"] {
			t.Errorf("the feed ended after only %v", delivered)
		}
	})
}

// Two concurrent writes of a key each got an event. A later record of the first write must trigger a new read instead
// of reusing the first event, which lacks the second value.
func TestEventCache_IgnoresSupersededEvent(t *testing.T) {
	var r eventCache
	first, second := causal.Dot{Actor: 1, Counter: 1}, causal.Dot{Actor: 2, Counter: 1}
	r.add(&event{key: "k", seen: causal.NewContext(1, first)})
	r.add(&event{key: "large", size: maxCacheGenerationBytes + 1})
	r.add(&event{key: "k", seen: causal.NewContext(2, second)})
	if r.lookup(storage.Change{Key: storage.Key{Key: "k"}, Dots: []causal.Dot{second}}, anyEvent) == nil {
		t.Error("the latest event is not cached")
	}
	if r.lookup(storage.Change{Key: storage.Key{Key: "k"}, Dots: []causal.Dot{first}}, anyEvent) != nil {
		t.Error("the cache returned a superseded event")
	}
}

// A Reset makes the consumer discard its state, and the listing that follows may miss a recent change. That change must
// be delivered again rather than suppressed as a duplicate.
func TestFeed_ResetClearsDeduplication(t *testing.T) {
	withFeed(t, func(t *testing.T, feed *Feed, a *singleNode) {
		c := must.Get(feed.Watch("b", request.ChangeOptions{}))(t)
		defer c.Close()
		a.put(t, "k")
		collectKeys(t, c, 1)
		c.startListing(c.state, true)
		var events []request.Event
		for range 3 {
			events = append(events, must.Get(c.Next(t.Context(), time.Minute))(t)...)
		}
		if len(events) != 3 || !events[0].Reset || !events[1].Current || events[2].Key != "k" {
			t.Errorf("got events %+v; want a reset, a current and the key", events)
		}
	})
}

// A consumer gets past more records of renewals than one read of a log examines, although it receives none of them.
func TestFeed_SkipsManyRenewals(t *testing.T) {
	withFeed(t, func(t *testing.T, feed *Feed, a *singleNode) {
		c := must.Get(feed.Watch("b", request.ChangeOptions{}))(t)
		cursor := c.Cursor()
		c.Close()

		for i := range 1<<14 + 10 {
			must.Get(a.Store.Write(t.Context(), storage.Key{Bucket: "b", Key: "renewed"}, storage.KindPut, func(tx *storage.Tx) error {
				if tx.Object() == nil {
					dot, stamp, err := tx.NextDot(causal.Context{})
					tx.SetObject(tx.Object().Put(causal.Write{Dot: dot, Stamp: stamp, Value: []byte("renewed"), Policy: causal.LWW, Generation: a.ClusterState().Version}))
					return err
				}
				tx.SetObject(tx.Object().Renew(time.Now().UnixMilli() + 1e6 + int64(i)))
				return nil
			}))(t)
			if i == 0 {
				c = must.Get(feed.Watch("b", request.ChangeOptions{Since: cursor}))(t)
				collectKeys(t, c, 1)
				cursor = c.Cursor()
				c.Close()
			}
		}
		a.put(t, "last")

		c = must.Get(feed.Watch("b", request.ChangeOptions{Since: cursor}))(t)
		defer c.Close()
		if keys := collectKeys(t, c, 1); keys[0] != "last" {
			t.Errorf("got the keys %q, want the one after the renewals", keys)
		}
	})
}

package write_test

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// An update has the result that it would have on a single server, although its coordinator has missed the write before.
func TestMerge_StaleCoordinator(t *testing.T) {
	const deleteCart = "delete"
	for name, tc := range map[string]struct {
		missed, update, want string
		wantErr              error
	}{
		"set after inc":         {missed: `{"inc":{"eggs":3}}`, update: `{"set":{"eggs":1}}`, want: `{"eggs":1}`},
		"merge patch after inc": {missed: `{"inc":{"eggs":3}}`, update: `{"patch":{"eggs":1}}`, want: `{"eggs":1}`},
		"set of an object":      {missed: `{"set":{"to":{"locker":7}}}`, update: `{"set":{"to":{"street":"Elm"}}}`, want: `{"eggs":3,"to":{"street":"Elm"}}`},
		"inc after drop":        {missed: `{"drop":["eggs"]}`, update: `{"inc":{"eggs":1}}`, want: `{"eggs":1}`},
		"inc after delete":      {missed: deleteCart, update: `{"inc":{"eggs":1}}`, want: `{"eggs":1}`},
		"inc after set":         {missed: `{"set":{"eggs":10}}`, update: `{"inc":{"eggs":1}}`, want: `{"eggs":11}`},
		"add to a string":       {missed: `{"set":{"tags":"x"}}`, update: `{"add":{"tags":["y"]}}`, want: `{"eggs":3,"tags":"x"}`, wantErr: request.ErrBadUpdate},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.RunWithBucket(t, ring.PolicyMerge, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
				must.Do(t, p[0].MergeUpdate(t, key, `{"inc":{"eggs":3}}`, request.WriteOptions{W: request.All}))
				c.MissWrite(p, func() {
					if tc.missed == deleteCart {
						must.Get(p[1].Delete(t.Context(), key.Bucket, key.Key, request.WriteOptions{}))(t)
					} else {
						must.Do(t, p[1].MergeUpdate(t, key, tc.missed, request.WriteOptions{}))
					}
				})

				if err := p[0].MergeUpdate(t, key, tc.update, request.WriteOptions{}); !errors.Is(err, tc.wantErr) {
					t.Errorf("the update returned %v, want %v", err, tc.wantErr)
				}
				expectDocument(t, p[2], key, tc.want)
			})
		})
	}
}

// A fallback that coordinates an update reads the primaries too, if it can reach them.
func TestMerge_FallbackReadsPrimaries(t *testing.T) {
	nodetest.Run(t, 5, func(t *testing.T, c *nodetest.Cluster) {
		key, p := c.CreateBucketAndKey(t, ring.PolicyMerge)
		must.Do(t, p[0].MergeUpdate(t, key, `{"inc":{"eggs":3}}`, request.WriteOptions{W: request.All}))

		// Coordinate on the fallback, as for a forwarding node that cannot reach the primaries.
		w := must.Get(p[4].Writes.Begin(t.Context(), nil, datapath.OpMerge, key, []byte(`{"set":{"eggs":1}}`), request.WriteOptions{}))(t)
		must.Get(p[4].Writes.Coordinate(t.Context(), w))(t)
		wantDocument(t, p[0], key, `{"eggs":1}`)
	})
}

// An update is not applied to a copy that may be stale, although the replicas would acknowledge it.
func TestMerge_FailsWithoutItsRead(t *testing.T) {
	nodetest.RunWithBucket(t, ring.PolicyMerge, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		c.MissWrite(p, func() { must.Do(t, p[1].MergeUpdate(t, key, `{"inc":{"eggs":3}}`, request.WriteOptions{})) })

		reads := p[0].Machine.Hold(message.MethodRead)
		err := p[0].MergeUpdate(t, key, `{"set":{"eggs":1}}`, request.WriteOptions{})
		reads.Release()

		if !errors.Is(err, request.ErrQuorum) || request.OutcomeOf(err) != request.None {
			t.Errorf("got %v, want a quorum error with the outcome none", err)
		}
		wantDocument(t, p[2], key, `{"eggs":3}`)
	})
}

// Every node accepts updates at once, whichever two nodes a network partition cuts off, and before any node has noticed.
func TestMerge_AvailableOnBothSides(t *testing.T) {
	for _, minority := range [][2]int{{0, 1}, {0, 3}, {2, 4}, {3, 4}} {
		t.Run(fmt.Sprint(minority), func(t *testing.T) {
			nodetest.RunWithLatency(t, 5, ring.PolicyMerge, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
				a, b := p[minority[0]], p[minority[1]]
				for _, n := range p {
					if n != a && n != b {
						c.Disconnect(n, a, b)
					}
				}

				var writers sync.WaitGroup
				for _, n := range p {
					writers.Go(func() {
						if err := n.MergeUpdate(t, key, `{"inc":{"n":1}}`, request.WriteOptions{}); err != nil {
							t.Errorf("%s: %v", n.Host, err)
						}
					})
				}
				writers.Wait()
			})
		})
	}
}

// An increment takes two calls to replicate. Leases, and reads that concurrent writes share, keep the read before it
// from adding a third.
func TestMerge_CallsPerIncrement(t *testing.T) {
	for name, tc := range map[string]struct {
		callers, each int
		pause         time.Duration
		options       request.WriteOptions
		maxCalls      float64
	}{
		"rare":            {callers: 1, each: 10, pause: time.Second, maxCalls: 3},
		"rare, w=1":       {callers: 1, each: 10, pause: time.Second, options: request.WriteOptions{W: 1}, maxCalls: 2},
		"steady":          {callers: 1, each: 100, maxCalls: 2.2},
		"steady, strict":  {callers: 1, each: 20, options: request.WriteOptions{Strict: request.On}, maxCalls: 3},
		"hot key":         {callers: 64, each: 5, maxCalls: 1},
		"hot key, strict": {callers: 64, each: 5, options: request.WriteOptions{Strict: request.On}, maxCalls: 0.7},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.RunWithLatency(t, 3, ring.PolicyMerge, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
				must.Do(t, p[0].MergeUpdate(t, key, `{"inc":{"n":0}}`, request.WriteOptions{W: request.All}))
				callsBefore := p[0].Counters.Messages.Load()
				began := time.Now()

				var callers sync.WaitGroup
				for range tc.callers {
					callers.Go(func() {
						for range tc.each {
							time.Sleep(tc.pause)
							if err := p[0].MergeUpdate(t, key, `{"inc":{"n":1}}`, tc.options); err != nil {
								t.Error(err)
							}
						}
					})
				}
				callers.Wait()

				total := tc.callers * tc.each
				calls := float64(p[0].Counters.Messages.Load()-callsBefore) / float64(total)
				t.Logf("%.2f calls and %v of virtual time per increment", calls, time.Since(began)/time.Duration(tc.each)-tc.pause)
				if calls > tc.maxCalls {
					t.Errorf("an increment took %.2f calls, want at most %.2f", calls, tc.maxCalls)
				}
				wantDocument(t, p[1], key, fmt.Sprintf(`{"n":%d}`, total))
			})
		})
	}
}

// The concurrent increments of a key share their reads. The number of calls does not show that, because the reads of
// different requests also share their messages.
func TestMerge_HotKeySharesReads(t *testing.T) {
	nodetest.RunWithLatency(t, 3, ring.PolicyMerge, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		countLookups := func() (n int64) {
			for _, replica := range p[1:] {
				n += replica.Store.Counters.Reads.Load() + replica.Store.Counters.Heads.Load()
			}
			return n
		}
		before := countLookups()

		const total = 64
		var callers sync.WaitGroup
		for range total {
			callers.Go(func() {
				if err := p[0].MergeUpdate(t, key, `{"inc":{"n":1}}`, request.WriteOptions{Strict: request.On}); err != nil {
					t.Error(err)
				}
			})
		}
		callers.Wait()

		if lookups := countLookups() - before; lookups > total/2 {
			t.Errorf("%d increments have cost the other replicas %d lookups", total, lookups)
		}
	})
}

package write_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// A delete has failed in the first run, and the put after it has left the old value as a sibling.
func TestBatch_SkippedDeleteLeavesNoOlderValue(t *testing.T) {
	nodetest.RunWithLatency(t, 3, ring.PolicySiblings, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		must.Do(t, p[0].PutRetried(t, key, request.WriteOptions{OpID: "1"}))
		stored := must.Get(p[0].Store.Read(t.Context(), key))(t)
		old := causal.Write{Dot: causal.Dot{Actor: 1, Counter: 1}, Policy: causal.Siblings, Generation: stored.Generation, Value: []byte("old")}
		must.Get(p[0].Replica.JoinLocal(t.Context(), key, (*causal.Object)(nil).Put(old), storage.KindJoin))(t)
		nodetest.Settle()

		errs := runBatch(t, p[0], key.Bucket, []request.Item{{Delete: key.Key}, {Put: key.Key, Value: []byte(nodetest.RetriedValue)}})
		if !errors.Is(errs[0], request.ErrWriteConflict) || errs[1] != nil {
			t.Errorf("the batch returned %v, want a write conflict for the delete only", errs)
		}
	})
}

// A put is stored only on an isolated node, and the second run of its batch goes on to the delete. The third run finds
// both, and must not acknowledge them with the value still there.
func TestBatch_RevealedPutStaysOverwritten(t *testing.T) {
	for policy, want := range map[string]error{ring.PolicySiblings: nil, ring.PolicyMerge: request.ErrWriteConflict} {
		nodetest.RunWithLatency(t, 3, policy, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
			c.Disconnect(p[0], p[1:]...)
			must.Do(t, p[0].PutRetried(t, key, request.WriteOptions{OpID: "0", W: 1}))
			must.Do(t, runBatch(t, p[1], key.Bucket, []request.Item{{Get: "other"}, {Delete: key.Key}})[1]) // the get stands for the failed put
			c.HealAround(p[0], p[1:]...)
			p[2].ExpectValues(t, key, nodetest.RetriedValue)

			items := []request.Item{{Put: key.Key, Value: []byte(nodetest.RetriedValue), Write: nodetest.RetryAttempt}, {Delete: key.Key, Write: nodetest.RetryAttempt}}
			err := errors.Join(runBatch(t, p[0], key.Bucket, items)...)
			if !errors.Is(err, want) {
				t.Errorf("the third run returned %v in a %s bucket, want %v", err, policy, want)
			}
			if err == nil {
				p[2].ExpectValues(t, key)
			}
		})
	}
}

// A later put of a document keeps the entries of an earlier one that it has missed, or that it has left unchanged. Only in
// the second case may a further run of the batch succeed.
func TestBatch_RevealedDocumentIsNoSuccess(t *testing.T) {
	for _, want := range []error{request.ErrWriteConflict, nil} {
		nodetest.RunWithLatency(t, 3, ring.PolicyMerge, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
			later := request.Item{Put: key.Key, Value: []byte(`{"later":1,"x":1}`)}
			if want != nil {
				later.Value = []byte(nodetest.LaterValue)
				c.Disconnect(p[0], p[1:]...)
			}
			must.Do(t, p[0].PutRetried(t, key, request.WriteOptions{OpID: "0", W: 1}))
			must.Do(t, runBatch(t, p[1], key.Bucket, []request.Item{{Get: "other"}, later})[1])
			c.HealAround(p[0], p[1:]...)
			p[2].ExpectValues(t, key, `{"later":1,"x":1}`)

			later.Write = nodetest.RetryAttempt
			items := []request.Item{{Put: key.Key, Value: []byte(nodetest.RetriedValue), Write: nodetest.RetryAttempt}, later}
			if err := errors.Join(runBatch(t, p[0], key.Bucket, items)...); !errors.Is(err, want) {
				t.Errorf("the third run returned %v, want %v", err, want)
			}
		})
	}
}

// As above, but the node is still isolated during the third run. Its copy of a document cannot be hidden, so the put must
// not be acknowledged.
func TestBatch_HiddenDocumentIsNoSuccess(t *testing.T) {
	for _, later := range []request.Item{{Put: "k", Value: []byte(nodetest.LaterValue)}, {Delete: "k"}} {
		nodetest.RunWithLatency(t, 3, ring.PolicyMerge, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
			p[0].Overwrite(t, key, 12) // more than a key remembers
			time.Sleep(time.Minute)
			c.Disconnect(p[0], p[1:]...)
			must.Do(t, p[0].PutRetried(t, key, request.WriteOptions{OpID: "0", W: 1}))
			p[1].Overwrite(t, key, 2)
			must.Do(t, p[1].MergeUpdate(t, key, `{"set":{"y":1}}`, request.WriteOptions{}))
			must.Do(t, runBatch(t, p[1], key.Bucket, []request.Item{{Get: "other"}, later})[1])

			later.Write = request.WriteOptions{RetryAge: 5 * time.Second}
			items := []request.Item{{Put: key.Key, Value: []byte(nodetest.RetriedValue), Write: later.Write}, later}
			if errs := runBatch(t, p[1], key.Bucket, items); !errors.Is(errs[0], request.ErrWriteConflict) || errs[1] != nil {
				t.Errorf("the third run returned %v, want a conflict and a success", errs)
			}
		})
	}
}

// A batch leaves the same values however often it runs, on the coordinator or through other nodes.
func TestBatch_NeverStepsBack(t *testing.T) {
	nodetest.RunWithEachBucket(t, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		named := func(name string) storage.Key { return storage.Key{Bucket: key.Bucket, Key: name} }
		p[0].Overwrite(t, named("deleted"), 1)
		items := []request.Item{
			{Put: "deleted", Value: []byte(nodetest.RetriedValue), Write: request.WriteOptions{IfNoneMatch: "*"}}, {Delete: "deleted"},
			{Delete: "guarded", Write: request.WriteOptions{IfMatch: "*"}}, {Put: "guarded", Value: []byte(nodetest.RetriedValue)},
			{Delete: "created"}, {Put: "created", Value: []byte(nodetest.RetriedValue)},
		}
		for i := range 12 { // more than a key remembers
			items = append(items, request.Item{Put: "long", Value: fmt.Appendf(nil, `{"n":%d}`, i)})
		}

		began := time.Now()
		for run := range 6 {
			if run >= 3 { // these runs are retries, of which the first is forwarded
				time.Sleep(time.Second)
				for i := range items {
					items[i].Write.RetryAge = time.Since(began)
				}
			}
			for i, err := range runBatch(t, p[2-run%3], key.Bucket, items) {
				if isConditional := i == 0 || i == 2; (err != nil) != isConditional {
					t.Errorf("item %d of run %d returned %v", i, run, err)
				}
			}
			if run == 0 {
				p[0].Overwrite(t, named("long"), 1)
			}
			p[0].ExpectValues(t, named("deleted"))
			p[0].ExpectValues(t, named("guarded"), nodetest.RetriedValue)
			p[0].ExpectValues(t, named("created"), nodetest.RetriedValue)
			p[0].ExpectValues(t, named("long"), nodetest.LaterValue)
		}
	})
}

// A batch whose first attempt was lost leaves only its last value, even if it has more puts than the key remembers.
func TestBatch_ResentPutsLeaveLastValue(t *testing.T) {
	nodetest.RunWithEachBucket(t, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		time.Sleep(2 * time.Second)
		var items []request.Item
		for i := range 100 {
			value := fmt.Appendf(nil, `{"later":%d}`, 100-i)
			items = append(items, request.Item{Put: key.Key, Value: value, Write: request.WriteOptions{RetryAge: time.Second}})
		}

		must.Do(t, errors.Join(runBatch(t, p[1], key.Bucket, items)...))
		p[2].ExpectValues(t, key, nodetest.LaterValue)
	})
}

// An update that failed in the first run is skipped in the second, and must not be acknowledged.
func TestBatch_SkippedFailureIsNoSuccess(t *testing.T) {
	nodetest.RunWithLatency(t, 3, ring.PolicyMerge, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		must.Do(t, p[0].MergeUpdate(t, key, `{"set":{"n":"text"}}`, request.WriteOptions{}))
		increment := request.Item{Merge: key.Key, Edits: []request.Edit{request.Inc("n", 1)}}
		items := append([]request.Item{increment, {Merge: key.Key, Edits: []request.Edit{request.Set("n", 0)}}}, slices.Repeat([]request.Item{increment}, 12)...)

		for _, want := range []error{request.ErrBadUpdate, request.ErrWriteConflict} {
			errs := runBatch(t, p[1], key.Bucket, items)
			if !errors.Is(errs[0], want) || errors.Join(errs[1:]...) != nil {
				t.Errorf("the batch returned %v, want only %v", errs, want)
			}
			p[0].ExpectValues(t, key, `{"n":12}`)
		}
	})
}

// A put fails in the first run, and the next item's condition holds only because of that. The second run skips the put,
// and must not acknowledge it as overwritten.
func TestBatch_ConditionalItemOverwritesNothing(t *testing.T) {
	nodetest.RunWithEachBucket(t, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		key.Key = "absent"
		create := request.Item{Put: key.Key, Value: []byte(nodetest.LaterValue), Write: request.WriteOptions{IfNoneMatch: "*"}}
		must.Do(t, runBatch(t, p[0], key.Bucket, []request.Item{{Get: key.Key}, create})[1]) // the get stands for the failed put

		errs := runBatch(t, p[0], key.Bucket, []request.Item{{Put: key.Key, Value: []byte(nodetest.RetriedValue)}, create})
		if !errors.Is(errs[0], request.ErrWriteConflict) || errs[1] != nil {
			t.Errorf("the second run returned %v, want a write conflict and a success", errs)
		}
		p[0].ExpectValues(t, key, nodetest.LaterValue)
	})
}

package scan_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

func numberedTags(count int) (tags []string) {
	for i := range count {
		tags = append(tags, fmt.Sprintf("tag%04d", i))
	}
	return tags
}

// Each of two replicas reads a value for the page that lists it and for one more, however many elements are in the range.
func TestArrayRange_ReadsIndependentOfElements(t *testing.T) {
	const keys, elements = 30, 50
	for _, policy := range []string{ring.PolicyLWW, ring.PolicyMerge} {
		nodetest.RunWithBucket(t, policy, func(t *testing.T, c *nodetest.Cluster, _ storage.Key, p []*nodetest.Node) {
			createIndex(t, c, "tags/*")

			// The values do not fit on one page.
			value := must.Get(json.Marshal(map[string]any{"tags": numberedTags(elements), "padding": make([]byte, 40<<10)}))(t)
			for i := range keys {
				must.Get(p[0].Put(t.Context(), "b", fmt.Sprint(i), value, request.WriteOptions{W: request.All}))(t)
			}

			before := storeReads(c)
			listed := must.Get(queryPages(t, p[:1], request.ScanOptions{Query: &request.Query{Index: "ix"}}, 0))(t)
			if reads := storeReads(c) - before; len(listed) != keys || reads > 4*keys {
				t.Errorf("%s: listed %d of %d keys with %d reads", policy, len(listed), keys, reads)
			}
		})
	}
}

// Each replica has removed other elements, so the first element of a merged document can be the first of no copy. Every
// key is still listed once and in its place, on pages of any size.
func TestArrayRange_DivergentDocuments(t *testing.T) {
	seed := seeds.Next(t)
	t.Logf("seed %d", seed)
	for _, isReverse := range []bool{false, true} {
		for _, pageSize := range []int{1, 5, 100} {
			nodetest.RunWithBucket(t, ring.PolicyMerge, func(t *testing.T, c *nodetest.Cluster, _ storage.Key, p []*nodetest.Node) {
				createIndex(t, c, "tags/*")
				rng := rand.New(rand.NewPCG(seed, 0))
				tags := numberedTags(12)
				if isReverse {
					slices.Reverse(tags)
				}

				// Key i loses its first i tags, which decides its place.
				var want []string
				for i := range tags {
					key := storage.Key{Bucket: "b", Key: fmt.Sprint(rng.Uint32())}
					removeOnDifferentNodes(t, rng, p, key, tags, i)
					want = append(want, key.Key)
				}

				o := request.ScanOptions{R: request.All, Reverse: isReverse, Query: &request.Query{Index: "ix"}}
				if got := must.Get(queryPages(t, p, o, pageSize))(t); !slices.Equal(got, want) {
					t.Errorf("reverse %t, pages of %d: got %q, want %q", isReverse, pageSize, got, want)
				}
			})
		}
	}
}

// removeOnDifferentNodes stores a set of tags on all nodes, and then removes each of the first count on only one of them.
func removeOnDifferentNodes(t *testing.T, rng *rand.Rand, nodes []*nodetest.Node, key storage.Key, tags []string, count int) {
	t.Helper()
	add := fmt.Sprintf(`{"add":{"tags":%s}}`, must.Get(json.Marshal(tags))(t))
	must.Do(t, nodes[0].MergeUpdate(t, key, add, request.WriteOptions{W: request.All}))

	// All removals read the document before any is stored, so that none learns of another.
	var removals []nodetest.PhasedWrite
	for _, tag := range tags[:count] {
		remove := fmt.Sprintf(`{"remove":{"tags":[%q]}}`, tag)
		removals = append(removals, nodes[rng.IntN(len(nodes))].PrepareWrite(t, datapath.OpMerge, key, remove, request.WriteOptions{}))
	}
	for _, removal := range removals {
		must.Do(t, removal.Attempt.Store(t.Context(), removal.Operation))
	}
	synctest.Wait()
}

// A query examines no further row of its page once its caller has gone.
func TestQuery_StopsWhenCanceled(t *testing.T) {
	withIndexedRegisters(t, func(t *testing.T, _ *nodetest.Cluster, p []*nodetest.Node, _ []*nodetest.DelayedDisk) {
		putVotedKeys(t, p[0], votedValue)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()

		var errs []error
		for _, err := range p[0].Scan(ctx, "b", scansWithValues["query"]) {
			errs = append(errs, err)
			cancel()
		}
		if len(errs) != 2 || !errors.Is(errs[1], context.Canceled) {
			t.Errorf("got %v, want one key and then the cancellation", errs)
		}
	})
}

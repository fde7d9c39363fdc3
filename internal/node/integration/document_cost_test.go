package integration

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/storage"
)

// A repeated get of a document with 1,000 fields reads no disk on any node, and allocates about as much as a get of the same JSON
// as a plain value. To decode or render it would take twenty times as much.
func TestCost_DocumentGet(t *testing.T) {
	configure := func(o *henge.Options) {
		o.AntiEntropyInterval = -1
		o.CacheBytes = storage.DefaultCacheBytes
	}
	withClusterOptions(t, 3, configure, func(t *testing.T, c *testCluster) {
		fields := make([]string, 1000)
		for i := range fields {
			fields[i] = fmt.Sprintf(`"field%04d":"%08d"`, i, i)
		}
		text := "{" + strings.Join(fields, ",") + "}"

		allocated := make(map[string]uint64)
		for _, policy := range []string{henge.PolicySiblings, henge.PolicyMerge} {
			must.Get(c.nodes[0].CreateBucket(t.Context(), policy, henge.BucketChange{Policy: new(policy)}))(t)
			bucket := c.nodes[0].Bucket(policy)
			must.Get(bucket.Put(t.Context(), "k", []byte(text), henge.WriteOptions{W: henge.All}))(t)
			get := func() {
				value := must.Get(bucket.Get(t.Context(), "k", henge.ReadOptions{Strict: henge.On}))(t)
				if string(value.Latest()) != text {
					t.Fatalf("%s: got %.100s", policy, value.Latest())
				}
			}

			if cost := measureCost(t, c, get); cost.keysRead != 0 {
				t.Errorf("%s: a get reads %v keys from disk", policy, cost.keysRead)
			}

			var before, after runtime.MemStats
			synctest.Wait()
			runtime.ReadMemStats(&before)
			for range 100 {
				get()
			}
			runtime.ReadMemStats(&after)
			allocated[policy] = (after.TotalAlloc - before.TotalAlloc) / 100
		}

		t.Logf("bytes allocated per get: %v", allocated)
		if allocated[henge.PolicyMerge] > 2*allocated[henge.PolicySiblings] {
			t.Error("a get of the document allocates more than twice as much as one of its JSON")
		}
	})
}

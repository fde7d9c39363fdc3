package read_test

import (
	"reflect"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

var writeAll = request.WriteOptions{W: request.All}

// getRepeatedly returns the result of a get without its answers, and checks that further gets find the same in the cache,
// although the caller has overwritten the bytes that it got.
func getRepeatedly(t *testing.T, n *nodetest.Node, key storage.Key, o request.ReadOptions, want string) request.Value {
	t.Helper()
	var values [3]request.Value
	for i := range values {
		got := must.Get(n.Get(t.Context(), key.Bucket, key.Key, o))(t)
		got.Answers = request.Answers{}
		values[i] = got.Clone()
		clear(got.Siblings[0].Data)

		if string(values[i].Siblings[0].Data) != want || !reflect.DeepEqual(values[i], values[0]) {
			t.Fatalf("get %d returned %s in %+v, want %s as in %+v", i, values[i].Siblings[0].Data, values[i], want, values[0])
		}
	}
	return values[0]
}

func hasRendering(n *nodetest.Node, key storage.Key) bool {
	return n.Store.CachedRendering(n.Store.CachedDigest(key)) != nil
}

// A cached rendering equals a new one in every field, and ends with the next write.
func TestRendering_FollowsWrites(t *testing.T) {
	for name, o := range map[string]request.ReadOptions{"default": {}, "strict": {Strict: request.On}, "all": {R: request.All}} {
		t.Run(name, func(t *testing.T) {
			nodetest.RunWithBucket(t, ring.PolicyMerge, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
				must.Do(t, p[0].MergeUpdate(t, key, `{"set":{"a":1},"inc":{"n":1}}`, request.WriteOptions{W: request.All, TTL: time.Hour}))
				getRepeatedly(t, p[0], key, o, `{"a":1,"n":1}`)
				if !hasRendering(p[0], key) {
					t.Fatal("the rendering is not cached")
				}

				must.Do(t, p[1].MergeUpdate(t, key, `{"inc":{"n":1}}`, writeAll))
				getRepeatedly(t, p[0], key, o, `{"a":1,"n":2}`)

				o.Conflicts = true
				getRepeatedly(t, p[0], key, o, `{}`)
			})
		})
	}
}

// A field disappears from a rendering when it expires, and returns if the cluster time moves back.
func TestRendering_FollowsExpiries(t *testing.T) {
	nodetest.RunWithBucket(t, ring.PolicyMerge, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		must.Do(t, p[0].MergeUpdate(t, key, `{"set":{"a":1,"b":2},"ttl":{"b":"1m"}}`, writeAll))
		before := getRepeatedly(t, p[0], key, request.ReadOptions{}, `{"a":1,"b":2}`)

		c.StepAllClocks(time.Minute)
		after := getRepeatedly(t, p[0], key, request.ReadOptions{}, `{"a":1}`)
		if after.ETag == before.ETag || !after.Siblings[0].Modified.After(before.Siblings[0].Modified) {
			t.Errorf("the expiry has changed %+v to %+v", before, after)
		}

		c.StepAllClocks(0)
		getRepeatedly(t, p[0], key, request.ReadOptions{}, `{"a":1,"b":2}`)
	})
}

// If a replica differs, a get merges its response with the local object, and repairs both copies.
func TestRendering_IsMergedWithOtherReplicas(t *testing.T) {
	nodetest.RunWithBucket(t, ring.PolicyMerge, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		must.Do(t, p[0].MergeUpdate(t, key, `{"set":{"a":1}}`, writeAll))
		c.MissWrite(p, func() {
			must.Do(t, p[0].MergeUpdate(t, key, `{"set":{"b":1}}`, request.WriteOptions{W: 1}))
			getRepeatedly(t, p[0], key, request.ReadOptions{R: 1}, `{"a":1,"b":1}`)
			must.Do(t, p[1].MergeUpdate(t, key, `{"set":{"c":1}}`, request.WriteOptions{}))
		})
		if !hasRendering(p[0], key) {
			t.Fatal("the rendering is not cached")
		}

		getRepeatedly(t, p[0], key, request.ReadOptions{Strict: request.On}, `{"a":1,"b":1,"c":1}`)
		time.Sleep(time.Millisecond)
		for _, n := range []*nodetest.Node{p[0], p[2]} {
			if stored := must.Get(n.Store.Read(t.Context(), key))(t); len(stored.Siblings) != 3 {
				t.Errorf("a replica stores %d entries", len(stored.Siblings))
			}
		}
	})
}

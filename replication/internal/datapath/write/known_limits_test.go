package write_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// These tests reproduce limits that docs/rare-cases.md lists, each beside the nearest schedule that has the right result.
// "Limits" in docs/protocol-retries.md says why they remain.

// One primary and a fallback acknowledge a removal. A later put on the other side loses that field, unless its coordinator
// has noticed the fault.
func TestLimit_PutOnStaleReplica(t *testing.T) {
	for hasNoticed, want := range map[bool]string{true: `{"f":1,"g":2}`, false: `{"g":2}`} {
		nodetest.Run(t, 5, func(t *testing.T, c *nodetest.Cluster) {
			key, p := c.CreateBucketAndKey(t, ring.PolicyMerge)
			putDocument(t, p[0], key, `{"f":1,"g":1}`, request.WriteOptions{W: request.All})
			stale, cutOff := []*nodetest.Node{p[0], p[1], p[4]}, []*nodetest.Node{p[2], p[3]}
			for _, n := range cutOff {
				c.IsolateAndMarkDown(n, stale...)
			}
			if hasNoticed {
				c.IsolateAndMarkDown(p[0], cutOff...)
			}

			must.Do(t, p[2].MergeUpdate(t, key, `{"drop":["f"]}`, request.WriteOptions{}))
			time.Sleep(time.Millisecond)
			putDocument(t, p[0], key, `{"f":1,"g":2}`, request.WriteOptions{})

			c.Reconnect(p[2], stale...)
			c.HealAround(p[3], stale...)
			p[1].ExpectValues(t, key, want)
		})
	}
}

// One side of a network partition puts a field back unchanged, and the other then removes it. The removal is undone if it has
// left the history before the two sides meet.
func TestLimit_RemovalBeyondHistory(t *testing.T) {
	const first = `{"f":1,"g":1}`
	for replacements, want := range map[int]string{causal.MaxReplaced - 1: `{"g":1}`, causal.MaxReplaced: first} {
		t.Run(fmt.Sprint(replacements), func(t *testing.T) {
			inPartition(t, first, want, func(t *testing.T, key storage.Key, one, other *nodetest.Node) {
				putDocument(t, one, key, first, request.WriteOptions{})
				time.Sleep(10 * time.Millisecond)
				must.Do(t, other.MergeUpdate(t, key, `{"drop":["f"]}`, request.WriteOptions{}))
				for range replacements {
					must.Do(t, other.MergeUpdate(t, key, `{"set":{"g":1}}`, request.WriteOptions{}))
					time.Sleep(time.Millisecond) // a replica that lags behind would still have the removal in its history
				}
			})
		})
	}
}

// One side of a network partition renews a value, and the other later updates it. The renewal reaches the updated value, unless a
// put has replaced the renewed one in between. The update then keeps the expiry that it has read.
func TestLimit_PutBetweenRenewalAndUpdate(t *testing.T) {
	for hasPut, ttl := range map[bool]time.Duration{false: time.Hour, true: 5 * time.Minute} {
		nodetest.Run(t, 5, func(t *testing.T, c *nodetest.Cluster) {
			key, p := c.CreateBucketAndKey(t, ring.PolicyLWW)
			putEverywhere(t, p[0], key, "v", 5*time.Minute)
			began := time.Now()
			some, others := []*nodetest.Node{p[0], p[3]}, []*nodetest.Node{p[1], p[2], p[4]}
			c.SplitNetwork(some, others)

			p[0].MustRenew(t, key, time.Hour)
			if hasPut {
				must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte("put"), request.WriteOptions{TTL: 2 * time.Hour}))(t)
			}
			time.Sleep(10 * time.Millisecond)
			appendAround(t, p[1], key, func() {})

			c.Reconnect(p[0], others...)
			c.HealAround(p[3], others...)
			time.Sleep(10*time.Second - time.Since(began))
			expectValue(t, p[2], key, "v+", ttl-10*time.Second)
		})
	}
}

package admin_test

import (
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// verifyAll verifies every partition through n, following the cursors.
func (n *testNode) verifyAll(t *testing.T, opts request.VerifyOptions) (keys, repaired int64, differing []request.DifferingKey, away []string) {
	t.Helper()
	for p := range n.Agent.ClusterState().Partitions {
		opts.Partition, opts.After = ring.Partition(p), ""
		for {
			v, err := n.Verify(t.Context(), opts)
			if err != nil {
				t.Fatalf("partition %d: %v", p, err)
			}
			keys, repaired, differing = keys+v.Keys, repaired+v.Repaired, append(differing, v.Differing...)
			away = append(away, v.Away...)
			if opts.After = v.Next; opts.After == "" {
				break
			}
		}
	}
	slices.Sort(away)
	return keys, repaired, differing, slices.Compact(away)
}

func TestVerify_FindsAndRepairsDifferences(t *testing.T) {
	withCluster(t, 4, func(t *testing.T, c *testCluster) {
		const all = 200
		for _, n := range c.nodes {
			n.governor.Pause(background.AntiEntropy) // anti-entropy would repair the differences first
		}
		for i := range all {
			c.nodes[i%4].mustPut(t, fmt.Sprintf("key-%d", i), "v", request.WriteOptions{W: request.All})
		}

		keys, _, differing, away := c.nodes[1].verifyAll(t, request.VerifyOptions{})
		if keys != all || len(differing) != 0 || len(away) != 0 {
			t.Fatalf("want %d identical keys; compared %d, differing %v, unreachable %q", all, keys, differing, away)
		}
		if keys, _, _, _ := c.nodes[1].verifyAll(t, request.VerifyOptions{Bucket: "other"}); keys != 0 {
			t.Errorf("compared %d keys in an unused bucket", keys)
		}

		// One key is missing from one replica, and another exists on only one replica.
		key := "key-1"
		p := c.primaries(key)
		dropLocalKey(t, p[1], key)
		c.primaries("planted")[0].plantKey(t, "planted")
		keys, _, differing, _ = c.nodes[0].verifyAll(t, request.VerifyOptions{})
		named := make([]string, len(differing))
		for i, diff := range differing {
			named[i] = diff.Key
		}
		slices.Sort(named)
		if keys != all+1 || !slices.Equal(named, []string{key, "planted"}) || differing[0].Digests == nil {
			t.Fatalf("%d keys were compared, and %v differ; want %s and planted", keys, differing, key)
		}

		if _, repaired, left, _ := c.nodes[2].verifyAll(t, request.VerifyOptions{Repair: true}); repaired != 2 || len(left) != 0 {
			t.Errorf("%d keys were repaired, and %v still differ", repaired, left)
		}
		for _, n := range p {
			if o, err := n.Store.Read(t.Context(), storage.Key{Bucket: "default", Key: key}); o == nil {
				t.Errorf("%s lacks the key after the repair: %v", n.Name, err)
			}
		}
		if _, _, left, _ := c.nodes[3].verifyAll(t, request.VerifyOptions{}); len(left) != 0 {
			t.Errorf("%v differ after a repair", left)
		}
	})
}

func TestVerify_ReportsSkippedReplicas(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.nodes[0].mustPut(t, "k", "v", request.WriteOptions{})
		c.cut(c.nodes[0], c.nodes[2])
		c.nodes[0].health.MarkDown(c.nodes[2].ID, "it died")
		if _, _, _, away := c.nodes[0].verifyAll(t, request.VerifyOptions{}); !slices.Equal(away, []string{"n2"}) {
			t.Errorf("unreachable: %q, want n2", away)
		}
		c.cut(c.nodes[0], c.nodes[1])
		c.nodes[0].health.MarkDown(c.nodes[1].ID, "it died")
		if _, err := c.nodes[0].Verify(t.Context(), request.VerifyOptions{}); !errors.Is(err, request.ErrNotReady) || !strings.Contains(err.Error(), "at least two are needed") {
			t.Errorf("alone: %v", err)
		}
		for name, o := range map[string]request.VerifyOptions{"partition": {Partition: 8}, "place": {After: "!"}, "incomplete cursor": {After: base64.RawURLEncoding.EncodeToString([]byte(`["Yg==",""]`))}} {
			if _, err := c.nodes[0].Verify(t.Context(), o); !errors.Is(err, request.ErrBadValue) {
				t.Errorf("a bad %s: %v", name, err)
			}
		}
	})
}

// dropLocalKey silently removes a key from one replica, as disk corruption would.
func dropLocalKey(t *testing.T, n *testNode, key string) {
	t.Helper()
	must.Get(n.Store.Write(t.Context(), storage.Key{Bucket: "default", Key: key}, storage.KindRepair, func(tx *storage.Tx) error {
		tx.SetObject((*causal.Object)(nil))
		return nil
	}))(t)
}

// A replica that is briefly unresponsive, as on a busy machine, is retried instead of skipped.
func TestVerify_WaitsForFlappingReplica(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.nodes[0].mustPut(t, "k", "v", request.WriteOptions{W: request.All})
		c.cut(c.nodes[1], c.nodes[0])
		c.nodes[1].health.MarkDown(c.nodes[0].Store.NodeID(), "briefly unresponsive")
		time.AfterFunc(300*time.Millisecond, func() { c.heal(c.nodes[1], c.nodes[0]) })
		if keys, _, _, away := c.nodes[1].verifyAll(t, request.VerifyOptions{}); keys != 1 || len(away) > 0 {
			t.Errorf("compared %d keys, skipped %q", keys, away)
		}
	})
}

// plantKey writes a key to one replica only.
func (n *testNode) plantKey(t *testing.T, key string) {
	t.Helper()
	bucket, _ := n.Agent.ClusterState().Bucket("default")
	object := (*causal.Object)(nil).Put(causal.Write{Dot: causal.Dot{Actor: 77, Counter: 1}, Stamp: 1, Policy: causal.Siblings, Generation: bucket.Generation, Value: []byte("w")})
	must.Get(n.Store.Write(t.Context(), storage.Key{Bucket: "default", Key: key}, storage.KindJoin, func(tx *storage.Tx) error {
		tx.Join(object)
		return nil
	}))(t)
}

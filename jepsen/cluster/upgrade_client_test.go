//go:build unix && long

package cluster_test

import (
	"fmt"
	"testing"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// The Go clients of both releases work with the nodes of both. One client of this version lives through the whole
// upgrade.
func TestUpgrade_GoClientsOfBothReleases(t *testing.T) {
	t.Parallel()
	c := startPrevious(t, cluster.Options{})
	current := must.Get(client.New(client.Options{URLs: []string{c.Nodes()[0].URL}, Timeout: waitTimeout}))(t)
	t.Cleanup(func() { must.Do(t, current.Close()) })
	bucket := current.Bucket(ring.DefaultBucket)

	for stage, upgraded := range [][]*cluster.Node{nil, c.Nodes()[:1], c.Nodes()[1:]} {
		c.roll(c.current, upgraded...)
		c.run(c.previous, "bench", "--bucket", ring.DefaultBucket, "--clients", "8", "--keys", "50", "--duration", "300ms", "--timeout", "30s")

		var gets []request.Item
		for i := range upgradeKeys {
			key := fmt.Sprint(stage, "/", i)
			must.Get(bucket.Put(t.Context(), key, []byte(key), request.WriteOptions{}))(t)
			if value, err := bucket.Get(t.Context(), key, request.ReadOptions{}); err != nil || string(value.Latest()) != key {
				t.Fatalf("get %s: %+v, %v", key, value, err)
			}
			gets = append(gets, request.Item{Get: key})
		}
		for i, r := range bucket.Batch(t.Context(), gets, request.BatchOptions{}) {
			if r.Err != nil || string(r.Value.Latest()) != gets[i].Get {
				t.Errorf("batch get %s: %+v", gets[i].Get, r)
			}
		}
	}
}

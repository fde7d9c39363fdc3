package nodetest

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// NthKey returns the n-th test key, with its primaries and the other nodes in preference order.
func (c *Cluster) NthKey(n int) (key string, primaries, others []*Node) {
	c.T.Helper()
	key = fmt.Sprintf("key-%d", n)
	state := c.Nodes[0].Agent.ClusterState()
	p := storage.Key{Bucket: "default", Key: key}.Position().Partition(state.Partitions)
	for _, id := range slices.Concat(state.Primaries(p), slices.Collect(state.Fallbacks(p))) {
		i := slices.IndexFunc(c.Nodes, func(n *Node) bool { return n.Self == id })
		if state.IsPrimary(p, id) {
			primaries = append(primaries, c.Nodes[i])
		} else {
			others = append(others, c.Nodes[i])
		}
	}
	return key, primaries, others
}

// KeyInReadOrder returns the n-th test key, with its primaries in the order in which a read at the first one contacts
// them.
func (c *Cluster) KeyInReadOrder(n int) (key string, p []*Node) {
	c.T.Helper()
	key, p, _ = c.NthKey(n)
	for i, id := range p[0].Locator.ListFor(p[0].Agent.ClusterState(), storage.Key{Bucket: "default", Key: key}.Position()).Up {
		p[i] = c.Nodes[slices.IndexFunc(c.Nodes, func(n *Node) bool { return n.Self == id })]
	}
	return key, p
}

// PartitionOf returns the partition of a key in the default bucket.
func PartitionOf(c *Cluster, key string) ring.Partition {
	return storage.Key{Bucket: "default", Key: key}.Position().Partition(c.Nodes[0].Agent.ClusterState().Partitions)
}

// RunWithBucket runs f on a three-node cluster with a bucket of the given policy. p has the nodes in the key's
// preference order.
func RunWithBucket(t *testing.T, policy string, f func(t *testing.T, c *Cluster, key storage.Key, p []*Node)) {
	t.Helper()
	Run(t, 3, func(t *testing.T, c *Cluster) {
		key, p := c.CreateBucketAndKey(t, policy)
		f(t, c, key, p)
	})
}

// CreateBucketAndKey creates a bucket with the given policy, and returns a key and all nodes in its preference order,
// fallbacks last.
func (c *Cluster) CreateBucketAndKey(t *testing.T, policy string) (storage.Key, []*Node) {
	t.Helper()
	must.Get(c.Nodes[0].CreateBucket(t.Context(), ring.Bucket{Name: "b", Policy: policy}))(t)
	time.Sleep(time.Second)
	key, state := storage.Key{Bucket: "b", Key: "k"}, c.Nodes[0].Agent.ClusterState()
	order := state.Primaries(key.Position().Partition(state.Partitions))
	rank := func(n *Node) int {
		if at := slices.Index(order, n.Self); at >= 0 {
			return at
		}
		return len(order)
	}
	p := slices.Clone(c.Nodes)
	slices.SortStableFunc(p, func(a, b *Node) int { return rank(a) - rank(b) })
	return key, p
}

// AnotherKeyOf returns a key that has never been written, and has the same replicas as the given one.
func (n *Node) AnotherKeyOf(t *testing.T, key storage.Key) string {
	t.Helper()
	partitions := n.Agent.ClusterState().Partitions
	for i := 0; ; i++ {
		other := storage.Key{Bucket: key.Bucket, Key: fmt.Sprint(key.Key, "+", i)}
		if other.Position().Partition(partitions) == key.Position().Partition(partitions) {
			return other.Key
		}
	}
}

// Except returns all nodes but n.
func (c *Cluster) Except(n *Node) []*Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(other *Node) bool { return other == n })
}

// CoordinatorOf returns the node that coordinated a put, which is the first in its results.
func CoordinatorOf(r request.Receipt) ring.NodeID { return r.Results[0].Node }

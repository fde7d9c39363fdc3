package nodetest

import (
	"context"
	"testing"
	"time"

	"github.com/hengedb/henge/replication/internal/health"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage"
)

// Disconnect cuts the links between n and each of others, in both directions.
func (c *Cluster) Disconnect(n *Node, others ...*Node) {
	for _, other := range others {
		c.Net.Cut(n.Host, other.Host)
	}
}

// Reconnect undoes Disconnect.
func (c *Cluster) Reconnect(n *Node, others ...*Node) {
	for _, other := range others {
		c.Net.Mend(n.Host, other.Host)
	}
}

// IsolateAndMarkDown disconnects n from others, and makes n mark them down.
func (c *Cluster) IsolateAndMarkDown(n *Node, others ...*Node) {
	c.Disconnect(n, others...)
	for _, other := range others {
		n.Health.MarkDown(other.Self, "gone")
	}
}

// SplitNetwork partitions the nodes into two groups, each of which marks the other down.
func (c *Cluster) SplitNetwork(some, others []*Node) {
	for _, n := range some {
		c.IsolateAndMarkDown(n, others...)
	}
	for _, n := range others {
		c.IsolateAndMarkDown(n, some...)
	}
}

// MarkTimedOut makes n consider the other nodes down after a timeout, until they respond to a probe.
func (n *Node) MarkTimedOut(others ...*Node) {
	for _, other := range others {
		n.Health.MarkDown(other.Self, health.ReasonUnresponsive)
	}
}

// AddLatency delays each write on a connection, so that concurrent requests all start before the first response
// arrives.
func AddLatency(int) { time.Sleep(time.Millisecond) }

// RunWithLatency runs f on a network whose messages take a millisecond.
func RunWithLatency(t *testing.T, size int, policy string, f func(t *testing.T, c *Cluster, key storage.Key, p []*Node)) {
	t.Helper()
	RunWithEnv(t, size, Env{Write: AddLatency}, func(t *testing.T, c *Cluster) {
		key, p := c.CreateBucketAndKey(t, policy)
		f(t, c, key, p)
	})
}

// HealAround is Reconnect, and then waits until the nodes have noticed.
func (c *Cluster) HealAround(n *Node, others ...*Node) {
	c.Reconnect(n, others...)
	time.Sleep(3 * time.Second)
}

// BaseReplicaTimeout is the replica timeout of a small message on a local link.
const BaseReplicaTimeout = health.MinTimeout

// ConnContext returns the context of a request that arrived on a client connection.
func ConnContext(t *testing.T, hungUp bool) context.Context {
	return request.WithConnection(t.Context(), func() bool { return hungUp })
}

// LongTimeout is a request timeout far above the default.
const LongTimeout = 30 * time.Second

//go:build unix

package drill

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/hengedb/henge/jepsen/internal/workload"
	"github.com/hengedb/henge/replication/request"
)

// balancedNode implements workload.Node for a node behind a load balancer: while the node is draining, its requests go
// to the next node.
type balancedNode struct {
	workload.Remote
	name   string
	next   *balancedNode
	drains atomic.Int64 // incremented when draining starts and ends, so odd while draining
}

var _ workload.Node = (*balancedNode)(nil)

// Name implements workload.Node.
func (node *balancedNode) Name() string { return node.name }

// Serving reports whether the node is in rotation.
func (node *balancedNode) Serving() bool { return node.drains.Load()%2 == 0 }

// setServing adds the node to the rotation or removes it.
func (node *balancedNode) setServing(yes bool) {
	if yes != node.Serving() {
		node.drains.Add(1)
	}
}

// Side implements workload.Node. It always reports the whole cluster as connected, because only the availability
// checker uses the result and drills do not run it.
func (*balancedNode) Side() int { return clusterSize }

// Process implements workload.Node.
func (node *balancedNode) Process() workload.Process { return node }

// sendBalanced sends a request to node or, if that is draining, to the next node that is not. It retries a failure only
// if the node started draining during the request.
func sendBalanced[T any](node *balancedNode, send func(workload.Remote) (T, error)) (T, error) {
	for ; ; node = node.next {
		drains := node.drains.Load()
		if drains%2 == 1 {
			continue
		}
		if resp, err := send(node.Remote); err == nil || node.drains.Load() == drains {
			return resp, err
		}
	}
}

// Get implements workload.Process.
func (node *balancedNode) Get(ctx context.Context, bucket, key string, o request.ReadOptions) (request.Value, error) {
	return sendBalanced(node, func(r workload.Remote) (request.Value, error) { return r.Get(ctx, bucket, key, o) })
}

// Put implements workload.Process.
func (node *balancedNode) Put(ctx context.Context, bucket, key string, value []byte, o request.WriteOptions) (request.Receipt, error) {
	return sendBalanced(node, func(r workload.Remote) (request.Receipt, error) { return r.Put(ctx, bucket, key, value, o) })
}

// Delete implements workload.Process.
func (node *balancedNode) Delete(ctx context.Context, bucket, key string, o request.WriteOptions) (request.Receipt, error) {
	return sendBalanced(node, func(r workload.Remote) (request.Receipt, error) { return r.Delete(ctx, bucket, key, o) })
}

// Explain lists all nodes as primaries without sending a request, since the cluster size equals the replication factor.
func (*balancedNode) Explain(context.Context, string, string) (e request.Explanation, err error) {
	for i := range clusterSize {
		e.Preference = append(e.Preference, request.PreferenceNode{Name: fmt.Sprintf("n%d", i+1), Role: request.Primary})
	}
	return e, nil
}

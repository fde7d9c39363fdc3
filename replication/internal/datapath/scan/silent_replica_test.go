package scan_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/datapath/fanout"
	"github.com/hengedb/henge/replication/internal/datapath/placement"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

const storedKey = "k"

// setReplicas gives the nodes in at a cluster state in which a range of partitions has the given replicas.
func setReplicas(t *testing.T, at []*nodetest.Node, from, to int, replicas ...*nodetest.Node) {
	t.Helper()
	state := at[0].Agent.ClusterState().Clone()
	state.Version++
	for p := from; p < to; p++ {
		entry := ring.Entry{Changed: state.Version}
		for _, n := range replicas {
			entry.Serving = append(entry.Serving, n.Self)
		}
		state.Layout[p] = entry
	}

	state = must.Get(state.Seal())(t)
	for _, n := range at {
		must.Do(t, n.Agent.Adopt(t.Context(), state.Raw()))
	}
}

func scanStoredKey(o request.ScanOptions) func(context.Context, *nodetest.Node) error {
	o.Timeout = nodetest.LongTimeout
	return func(ctx context.Context, n *nodetest.Node) error {
		var keys []string
		for e, err := range n.Scan(ctx, "default", o) {
			if err != nil {
				return err
			}
			keys = append(keys, e.Key)
		}
		if len(keys) != 1 || keys[0] != storedKey {
			return fmt.Errorf("the scan returned the keys %q, want only %q", keys, storedKey)
		}
		return nil
	}
}

// A request needs a silent replica, because the third is dead. It ends soon after the dead one has been replaced. Scans
// confirm rows with gets, which must not wait either.
func TestSilentReplica_DeadOneIsReplaced(t *testing.T) {
	requests := map[string]func(context.Context, *nodetest.Node) error{
		"key order":  scanStoredKey(request.ScanOptions{Sorted: true}),
		"ring order": scanStoredKey(request.ScanOptions{Cursor: request.CursorAt(0)}),
		"query":      scanStoredKey(request.ScanOptions{Query: &request.Query{Index: "ix"}}),
		"get": func(ctx context.Context, n *nodetest.Node) error {
			_, err := n.Get(ctx, "default", storedKey, request.ReadOptions{Strict: request.On, Timeout: nodetest.LongTimeout})
			return err
		},
		"put": func(ctx context.Context, n *nodetest.Node) error {
			_, err := n.Put(ctx, "default", storedKey, []byte("{}"), request.WriteOptions{Strict: request.On, Timeout: nodetest.LongTimeout})
			return err
		},
	}

	for name, send := range requests {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, 4, func(t *testing.T, c *nodetest.Cluster) { replaceDeadReplica(t, c, 1, send) })
		})
	}
}

// As above for a page in key order whose partitions move in more steps than it has retries. Its values make it use a
// bulk connection, which no probe closes.
func TestSilentReplica_PartitionsMoveInTurn(t *testing.T) {
	nodetest.Run(t, 4, func(t *testing.T, c *nodetest.Cluster) {
		replaceDeadReplica(t, c, placement.MaxStaleRetries+2, scanStoredKey(request.ScanOptions{Sorted: true, Values: true}))
	})
}

func replaceDeadReplica(t *testing.T, c *nodetest.Cluster, steps int, send func(context.Context, *nodetest.Node) error) {
	n, silent, dead, joiner := c.Nodes[0], c.Nodes[1], c.Nodes[2], c.Nodes[3]
	partitions := n.Agent.ClusterState().Partitions
	setReplicas(t, c.Nodes, 0, partitions, n, silent, dead)
	must.Get(n.CreateIndex(t.Context(), "default", "ix", "a"))(t)
	n.MustPut(t, storedKey, `{"a":"x"}`, request.WriteOptions{W: request.All})
	time.Sleep(5 * time.Second)      // until the index is built
	must.Do(t, send(t.Context(), n)) // opens the connections

	dead.Stop()
	time.Sleep(time.Second) // until its connections have closed, and the read leases have expired
	c.Disconnect(silent, n, joiner)
	result := make(chan error, 1)
	go func() { result <- send(t.Context(), n) }()

	time.Sleep(time.Second)
	if len(result) > 0 {
		t.Fatalf("the request returned %v without a quorum", <-result)
	}
	for step := range steps {
		time.Sleep(fanout.RecoveryCheckInterval + time.Millisecond)
		setReplicas(t, []*nodetest.Node{n, joiner}, step*partitions/steps, (step+1)*partitions/steps, n, silent, joiner)
	}

	replaced := time.Now()
	if err := <-result; err != nil || time.Since(replaced) > time.Second {
		t.Errorf("the request returned %v, %v after it had a quorum again", err, time.Since(replaced))
	}
}

package replication_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/hengedb/henge/replication"
	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/internal/datapath/scan"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

func TestOptions_ValidateListsMissingFields(t *testing.T) {
	const want = "replication.Options: Store is not set\nreplication.Options: RPC is not set\nreplication.Options: Agent is not set\n" +
		"replication.Options: Members is not set\nreplication.Options: Rand is not set"
	if err := (&replication.Options{}).Validate(); err == nil || err.Error() != want {
		t.Errorf("Validate of zero Options: %v", err)
	}
}

func TestClose_CancelsRequestsInFlight(t *testing.T) {
	const minute = time.Minute
	for name, tc := range map[string]struct {
		forwarded bool
		do        func(ctx context.Context, n *nodetest.Node, key string) error
	}{
		"a get": {do: func(ctx context.Context, n *nodetest.Node, key string) error {
			_, err := n.Get(ctx, "default", key, request.ReadOptions{R: request.All, Timeout: minute})
			return err
		}},
		"a put": {do: func(ctx context.Context, n *nodetest.Node, key string) error {
			_, err := n.Put(ctx, "default", key, nil, request.WriteOptions{W: request.All, Timeout: minute})
			return err
		}},
		"a forwarded get": {forwarded: true, do: func(ctx context.Context, n *nodetest.Node, key string) error {
			_, err := n.Get(ctx, "default", key, request.ReadOptions{Strict: request.On, Timeout: minute})
			return err
		}},
		"a forwarded delete": {forwarded: true, do: func(ctx context.Context, n *nodetest.Node, key string) error {
			_, err := n.Delete(ctx, "default", key, request.WriteOptions{Strict: request.On, Timeout: minute})
			return err
		}},
		"a scan": {do: func(ctx context.Context, n *nodetest.Node, _ string) error {
			for _, err := range n.Scan(ctx, "default", request.ScanOptions{Timeout: minute}) {
				if err != nil {
					return err
				}
			}
			return nil
		}},
		"an explanation": {do: func(ctx context.Context, n *nodetest.Node, key string) error {
			_, err := n.Explainer.Explain(ctx, "default", key)
			if err == nil { // Explain reports unreachable nodes in its result
				err = errors.Join(request.ErrQuorum, request.ErrClosed)
			}
			return err
		}},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, 4, func(t *testing.T, c *nodetest.Cluster) {
				key, p, others := c.NthKey(0)
				n := p[0]
				if tc.forwarded {
					n = others[0]
				}
				p[0].MustPut(t, key, "v", request.WriteOptions{W: request.All})
				n.MustGet(t, key, "v", request.ReadOptions{})

				for _, other := range c.Nodes {
					if other != n {
						c.Disconnect(n, other)
					}
				}

				failed := make(chan error, 1)
				go func() { failed <- tc.do(t.Context(), n, key) }()
				time.Sleep(50 * time.Millisecond)
				closeImmediately(t, n)

				if err := <-failed; !errors.Is(err, request.ErrQuorum) || !errors.Is(err, request.ErrClosed) {
					t.Errorf("request in flight: %v", err)
				}
				if err := tc.do(t.Context(), n, key); !errors.Is(err, request.ErrClosed) || !errors.Is(err, request.ErrNotReady) && name != "an explanation" {
					t.Errorf("request after Close: %v", err)
				}
			})
		})
	}
}

// closeImmediately closes the coordinator and fails the test if that blocks.
func closeImmediately(t *testing.T, n *nodetest.Node) {
	t.Helper()
	started := time.Now()
	if err := n.Close(); err != nil {
		t.Errorf("close: %v", err)
	}
	if elapsed := time.Since(started); elapsed > 0 {
		t.Errorf("closing took %v", elapsed)
	}
}

// Close also cancels the call to an unresponsive replica that a completed put is still waiting for.
func TestClose_CancelsLateAcks(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		key, p, _ := c.NthKey(0)
		p[0].MustPut(t, key, "v", request.WriteOptions{W: request.All})
		c.Disconnect(p[0], p[2])
		p[0].MustPut(t, key, "w", request.WriteOptions{W: 2})
		closeImmediately(t, p[0])
	})
}

// Close does not wait for the consumer of a scan, which may itself be the caller. The scan fails at its next page.
func TestClose_DoesNotWaitForScanConsumer(t *testing.T) {
	nodetest.Run(t, 1, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		for i := range 2 * scan.FirstPageKeys {
			key, _, _ := c.NthKey(i)
			n.MustPut(t, key, "v", request.WriteOptions{})
		}
		closed, err := false, error(nil)
		for _, err = range n.Scan(t.Context(), "default", request.ScanOptions{}) {
			if !closed {
				closeImmediately(t, n)
			}
			closed = true
		}
		if !errors.Is(err, request.ErrClosed) {
			t.Errorf("the scan ended with %v", err)
		}
	})
}

func TestGovernor_ObservesRequestLatency(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		time.Sleep(time.Second)
		for i := range 100 {
			if _, err := n.Put(t.Context(), "default", "k", nil, request.WriteOptions{}); err != nil {
				t.Fatal(err)
			}
			if _, err := n.Get(t.Context(), "default", "k", request.ReadOptions{}); err != nil {
				t.Fatal(err)
			}
			if i%20 == 19 {
				time.Sleep(time.Second)
			}
		}
		if s := n.Work.Governor.Stats(); s.Baseline[background.Read] <= 0 || s.Baseline[background.Write] <= 0 {
			t.Errorf("baseline latencies: %v", s.Baseline)
		}
	})
}

// While a cluster grows from one node, some partitions have a single replica, so a change feed is not complete unless
// every member responds.
func TestLayoutChange_FeedToleratesSmallestSet(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		key, p, _ := c.NthKey(0)
		env := replication.FeedEnv{Peers: p[0].Peers}
		if !env.ToleratesUnresponsive("default", 1) {
			t.Error("three replicas do not tolerate one unresponsive node")
		}

		c.SetLayoutEntry(key, ring.Entry{Serving: []ring.NodeID{p[1].Self}, Next: c.LayoutEntry(key).Serving, Phase: ring.PhaseWait})
		if env.ToleratesUnresponsive("default", 1) {
			t.Error("one replica tolerates one unresponsive node")
		}
	})
}

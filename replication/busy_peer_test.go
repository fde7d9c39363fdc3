package replication_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/embedded"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication"
	"github.com/hengedb/henge/replication/internal/health"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
)

// Replicas whose acks are all late, but keep arriving, stay up. One that is late while the other is prompt is avoided.
func TestLiveness_LateReplicas(t *testing.T) {
	for name, tc := range map[string]struct {
		lateReplicas int
		isAvoided    bool
	}{
		"all are busy":     {2, false},
		"another has room": {1, true},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
				key, p, _ := c.NthKey(0)
				for _, n := range p[1 : 1+tc.lateReplicas] {
					n.RPC.Handle(message.MethodJoin, rpc.Spawn, n.Replica.WithEpochCheck(func(ctx context.Context, r *rpc.Request) ([]byte, error) {
						time.Sleep(2 * health.MinTimeout)
						return n.Replica.HandleJoin(ctx, r)
					}))
				}

				firstAck := time.Now().Add(3 * health.MinTimeout)
				var wg sync.WaitGroup
				for range 30 {
					wg.Go(func() { p[0].MustPut(t, key, "v", request.WriteOptions{}) })
					time.Sleep(health.MinTimeout / 3)
				}
				wg.Wait()

				if wasDown := p[0].Health.Node(p[1].Self).ChangedAt.After(firstAck); wasDown != tc.isAvoided {
					t.Errorf("the late replica was marked down: %t", wasDown)
				}
				time.Sleep(time.Second)
			})
		})
	}
}

// Embedded callers wait for a slot, however many they are.
func TestAdmission_EmbeddedCallersWait(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		for range n.Gate.Admission().Limit {
			permit := must.Get(n.Gate.Clients().Enter(t.Context(), "default", time.Second))(t)
			time.AfterFunc(700*time.Millisecond, permit.Release)
		}

		var wg sync.WaitGroup
		for i := range replication.DefaultMaxInFlight + 10 {
			wg.Go(func() {
				if _, err := n.Put(embedded.WithCall(t.Context()), "default", fmt.Sprint(i), nil, request.WriteOptions{}); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
	})
}

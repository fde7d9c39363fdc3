package gc

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/replication/internal/testcluster"
)

// A new member rejects writes until it has the epochs, so it must not wait for a member that does not respond.
func TestEpochs_SilentMemberIsHedged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		state := c.Nodes[0].ClusterState()
		self, others := c.members[state.Members[0].ID], state.Members[1:]
		c.Before(func(ctx context.Context, m *testcluster.Message) error {
			if m.To.ID == others[0].ID {
				<-ctx.Done()
			}
			return ctx.Err()
		})

		began := time.Now()
		awaited := awaitedEpochs{0: nil}
		if !self.queryMembers(state, others, awaited) || len(awaited) > 0 || time.Since(began) > 2*epochHedgeDelay {
			t.Errorf("after %v, the epochs of %d partitions are unknown", time.Since(began), len(awaited))
		}
	})
}

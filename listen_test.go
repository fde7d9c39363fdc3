package henge

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication"
	"github.com/hengedb/henge/replication/rpc/memnet"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/ring/roster"
)

// A node outlasts a brief loss of its address, and stops after a lasting one.
func TestWatchAddress_StopsNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := must.Get(Open(t.Context(), "node", Options{RPC: "n1:7421", Gossip: "n1:7422", Init: true, Expect: 3, Seams: Seams{
			FS: vfs.NewMem(), Network: memnet.New().Host("n1"),
			Membership: func(self ring.Peer) (replication.Membership, error) { return new(roster.Roster).Join(self), nil },
		}}))(t)
		defer func() { must.Do(t, n.Close()) }()
		start := time.Now()
		n.watchAddress(func(context.Context, string) bool {
			at := time.Since(start)
			return at > time.Second && at < 12*time.Second || at > time.Minute
		})
		if at := time.Since(start); at != 75*time.Second || n.Err() == nil || !strings.Contains(n.Err().Error(), "address n1 is no longer assigned") {
			t.Errorf("stopped after %v with %v", at, n.Err())
		}
	})
}

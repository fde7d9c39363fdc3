package integration

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring/secret"
)

type dialCountingNetwork struct {
	rpc.Network
	dials atomic.Int64
}

func (n *dialCountingNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	n.dials.Add(1)
	return n.Network.Dial(ctx, addr)
}

// A copy of a member's directory that is opened without RPC and gossip addresses contacts no member, directs no client
// to one, and says why it has no quorum.
func TestStandalone_CopyOfMember(t *testing.T) {
	for name, clusterSecret := range map[string][]byte{"no secret": nil, "secret": []byte(secret.New())} {
		t.Run(name, func(t *testing.T) {
			configure := func(o *henge.Options) {
				o.Secret = clusterSecret
				o.ClientAddr = o.Name + ":7420"
			}
			withClusterOptions(t, 3, configure, func(t *testing.T, c *testCluster) {
				ctx := t.Context()
				live := c.nodes[0].Bucket("default")
				must.Get(live.Put(ctx, "old", []byte("v"), henge.WriteOptions{W: henge.All}))(t)
				c.close(2)
				disk := vfs.NewMem()
				must.Get(vfs.Clone(c.disks[2], disk, "node", "node"))(t)
				c.open(2)

				// With only an RPC address, the copy would be neither standalone nor detected by gossip.
				network := &dialCountingNetwork{Network: c.net.Host("laptop")}
				o := henge.Options{RPC: "laptop:7421", Secret: clusterSecret, Seams: henge.Seams{FS: disk, Network: network}}
				if _, err := henge.Open(ctx, "node", o); !errors.Is(err, henge.ErrBadOptions) {
					t.Fatalf("open with only RPC: %v", err)
				}

				var log strings.Builder
				o.RPC = ""
				o.Logger = slog.New(slog.NewTextHandler(&log, nil))
				node := openNode(t, "node", o)
				must.Do(t, node.Ready(ctx))
				copied := node.Bucket("default")

				// Whatever needs a quorum fails.
				_, putErr := copied.Put(ctx, "new", []byte("v"), henge.WriteOptions{})
				_, deleteErr := copied.Delete(ctx, "old", henge.WriteOptions{})
				for _, err := range []error{putErr, deleteErr} {
					if !errors.Is(err, henge.ErrQuorum) || !strings.Contains(err.Error(), "runs standalone") {
						t.Errorf("a write to the copy returned %v", err)
					}
				}
				if _, err := node.OpenBucket(ctx, "trial", henge.BucketSettings{}); err == nil {
					t.Error("the copy created a bucket")
				}

				// The rest stays in the copy, although it has hints to deliver.
				must.Get(copied.Get(ctx, "old", henge.ReadOptions{R: 1}))(t)
				must.Get(copied.Put(ctx, "new", []byte("v"), henge.WriteOptions{W: 1}))(t)
				time.Sleep(5 * time.Second)
				if _, err := live.Get(ctx, "new", henge.ReadOptions{R: henge.All}); !errors.Is(err, henge.ErrNotFound) {
					t.Errorf("the cluster's read of the copy's key returned %v", err)
				}
				for _, member := range node.Layout().Nodes {
					if member.HTTP != "" {
						t.Errorf("the copy directs clients to %s", member.HTTP)
					}
				}
				if alarms := node.Status(ctx).Alarms; !strings.Contains(strings.Join(alarms, " "), "runs standalone") {
					t.Errorf("the alarms are %q", alarms)
				}

				must.Do(t, node.Close())
				if dials := network.dials.Load(); dials != 0 {
					t.Errorf("the copy dialed %d times", dials)
				}
				if !strings.Contains(log.String(), "use henge backup and henge restore") {
					t.Errorf("the log has no warning:\n%s", log.String())
				}
			})
		})
	}
}

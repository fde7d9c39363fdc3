package combined

import (
	"context"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/cmd/henge/backup"
	"github.com/hengedb/henge/jepsen/internal/features"
	"github.com/hengedb/henge/jepsen/internal/sim"
)

// clientHost is the network endpoint of the Redis and HTTP clients.
const clientHost = "clients"

// labCluster implements features.Cluster.
type labCluster struct {
	*sim.Sometimes
	*sim.Host // of the clients
	lab       *sim.Lab
}

func (c *labCluster) Nodes() []features.Node { return c.wrap(c.lab.Nodes()) }

func (c *labCluster) Members() []features.Node { return c.wrap(c.lab.Members()) }

func (c *labCluster) wrap(nodes []*sim.Node) (wrapped []features.Node) {
	for _, n := range nodes {
		wrapped = append(wrapped, labNode{n, c})
	}
	return wrapped
}

// labNode implements features.Node.
type labNode struct {
	*sim.Node
	cluster *labCluster
}

func (n labNode) Process() features.Process {
	if p := n.Node.Process(); p != nil {
		return labProcess{p, n.cluster}
	}
	return nil
}

// labProcess implements features.Process with the embedded API.
type labProcess struct {
	*henge.Node
	cluster *labCluster
}

func (p labProcess) Bucket(name string) kv.ExtendedBucket { return p.Node.Bucket(name) }

func (p labProcess) NearCache(bucket string, maxAge time.Duration) features.NearCache {
	return p.Node.Bucket(bucket).Near(henge.NearOptions{MaxAge: maxAge})
}

func (p labProcess) ChangeSettings(ctx context.Context, change wire.SettingsChange) error {
	_, err := p.SetSettings(ctx, change.Apply)
	return err
}

func (p labProcess) Backups() backup.Cluster {
	var peers []*henge.Node
	for _, n := range p.cluster.lab.Members() {
		if peer := n.Process(); peer != nil {
			peers = append(peers, peer)
		}
	}
	return backup.Embedded(p.Node, peers...)
}

//go:build linux

package trial

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/cmd/henge/backup"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/features"
	"github.com/hengedb/henge/jepsen/internal/model"
	"github.com/hengedb/henge/jepsen/internal/nemesis"
	"github.com/hengedb/henge/jepsen/internal/workload"
	"github.com/hengedb/henge/storage"
)

// This file runs the workloads and the model of the combined simulation on real processes.

const (
	combinedWorkload             = "combined"
	combinedLinearizableWorkload = "combined-linearizable"
)

func (o *Options) isCombined() bool {
	return o.Workload == combinedWorkload || o.Workload == combinedLinearizableWorkload
}

// featureConfig enables all features at once, because a run with real processes is too slow to sample subsets.
func (o *Options) featureConfig() features.Config {
	c := features.Config{
		Seed: o.Seed, Length: o.Length, Speedup: 2, DropAt: o.Length / 4, CreateAt: o.Length / 10,
		BackupDir: filepath.Join(o.Dir, "backup"), IsRemote: true,
		Inspect: func(features.Node) (*henge.Node, *storage.Store) { return nil, nil },
		Enabled: map[string]bool{
			features.WithTTLs: true, features.WithFieldTTLs: true, features.WithLargeValues: true, features.WithStrict: true,
			features.WithHTTP: true, features.WithProxy: true, features.WithLinearizable: o.Workload == combinedLinearizableWorkload,
			features.WithUpgrade: o.Old != "", features.WithAutomaticScope: true,
		},
	}
	for _, f := range features.All() {
		c.Enabled[f.Name] = f.Name != "setting changes" // the model would have to assume the weakest quorums throughout
	}

	// The cost of checking a key grows with the cube of its operations, so a longer run has more keys.
	c.DrawSettings(draw.NewRand(o.Seed, "config"))
	c.Keys = 4 + int(o.Length/(2*time.Second))
	return c
}

// prepareFeatures creates the workload and its buckets.
func (t *testRun) prepareFeatures(ctx context.Context) (err error) {
	config := t.opts.featureConfig()
	config.Secret = t.testbed.cluster.Secret()

	recorder := &model.Recorder{Opened: t.world.Began}
	t.features, err = features.New(ctx, config, featureCluster{t}, recorder, t.world.Logger)
	if err != nil {
		return err
	}
	if err := t.features.CreateBuckets(); err != nil {
		return errors.Join(fmt.Errorf("create the buckets: %w", err), t.features.Close())
	}
	return nil
}

// finishFeatures sends the final reads, which also repair the replicas, and returns the state of those.
func (t *testRun) finishFeatures(ctx context.Context, members []workload.Node) (dumps []checker.Dump, err error) {
	t.features.Finish()
	for _, bucket := range t.features.CheckedBuckets() {
		dumps = append(dumps, workload.DumpKeys(ctx, bucket, t.features.UsedKeys(bucket), members)...)
	}
	return dumps, t.features.Close()
}

// modelKinds maps the faults of package nemesis to the model's, where their names differ.
var modelKinds = map[nemesis.Kind][]string{
	nemesis.Links: {"split"}, nemesis.Stop: {"kill"}, nemesis.Release: {"kill"}, nemesis.Fill: {"full"},
	nemesis.Pause: {"stall"}, nemesis.Quota: {"stall"}, nemesis.Throttle: {"stall", "slowdisk"},
}

// stepDuration is how long a step may take to have its effect, which is recorded when it begins.
const stepDuration = 2 * time.Second

// checkFeatures adds the operations of the features and the model's verdicts to a run.
func (t *testRun) checkFeatures(r *evidence.Run) {
	options := model.Options{
		Nodes: t.opts.Nodes, Spares: 1, Replicas: 3, MayFailOver: true, Linearizable: t.features.Enabled[features.WithLinearizable],
	}
	for _, f := range r.Faults {
		kinds := modelKinds[nemesis.Kind(f.Kind)]
		if kinds == nil {
			kinds = []string{f.Kind}
		}

		f.To += stepDuration
		for _, kind := range kinds {
			f.Kind = kind
			options.Faults = append(options.Faults, f)
		}
	}

	m := model.New(t.features.Recorder, options)
	merged, report := m.Check(r.History)
	m.Reindex(r.Report)
	r.History = merged
	r.Excused = m.CountExcused()
	r.Report = model.MergeResults(report, "causal ", r.Report...)
	r.Facts["buckets"] = t.features.DescribeSettings()
}

// featureCluster implements features.Cluster.
type featureCluster struct{ run *testRun }

// Nodes implements features.Cluster.
func (c featureCluster) Nodes() (nodes []features.Node) {
	for _, r := range c.run.testbed.remotes {
		nodes = append(nodes, featureNode{r, c.run.testbed.network.Address(r.node.Index(), cluster.Redis)})
	}
	return nodes
}

// Members implements features.Cluster.
func (c featureCluster) Members() (members []features.Node) {
	nodes := c.Nodes()
	for _, n := range c.run.testbed.field.Members() {
		members = append(members, nodes[n.Index()])
	}
	return members
}

// Dial implements features.Cluster.
func (c featureCluster) Dial(ctx context.Context, address string) (net.Conn, error) {
	return c.run.dial(ctx, "tcp", address)
}

// dial connects to a node from its own network namespace, outside of which it cannot be reached.
func (t *testRun) dial(ctx context.Context, protocol, address string) (net.Conn, error) {
	network := t.testbed.network
	for i := range t.testbed.remotes {
		if address == network.Address(i, cluster.HTTP) || address == network.Address(i, cluster.Redis) {
			return network.Dial(ctx, i, protocol, address)
		}
	}
	return nil, fmt.Errorf("dial %s: no node of this run has that address", address)
}

// SawIf implements features.Cluster.
func (c featureCluster) SawIf(occurred bool, event string) {
	if occurred {
		c.run.world.Saw(event, 1)
	}
}

// featureNode implements features.Node.
type featureNode struct {
	*remoteNode
	redisAddr string
}

// URL implements features.Node.
func (n featureNode) URL() string { return n.node.URL }

// RedisAddr implements features.Node.
func (n featureNode) RedisAddr() string { return n.redisAddr }

// Process implements features.Node.
func (n featureNode) Process() features.Process {
	if !n.Serving() {
		return nil
	}
	return featureProcess{n.client}
}

// featureProcess implements features.Process over HTTP.
type featureProcess struct{ *client.Client }

// Bucket implements features.Process.
func (p featureProcess) Bucket(name string) kv.ExtendedBucket { return p.Client.Bucket(name) }

// NearCache implements features.Process.
func (p featureProcess) NearCache(bucket string, maxAge time.Duration) features.NearCache {
	return p.Client.Bucket(bucket).Near(client.NearOptions{MaxAge: maxAge})
}

// ChangeSettings implements features.Process.
func (p featureProcess) ChangeSettings(ctx context.Context, change wire.SettingsChange) error {
	_, err := p.SetSettings(ctx, change)
	return err
}

// Backups implements features.Process.
func (p featureProcess) Backups() backup.Cluster { return backup.Remote(p.Client) }

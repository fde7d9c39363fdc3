package replication

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/internal/admin"
	"github.com/hengedb/henge/replication/internal/consensus"
	"github.com/hengedb/henge/replication/internal/health"
	"github.com/hengedb/henge/replication/internal/testcluster"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// cluster is a set of coordinators with real stores and an in-memory network, running in a synctest bubble.
type cluster struct {
	t     *testing.T
	net   *testcluster.Network
	nodes []*testNode
	env   clusterEnv
}

// clusterEnv customizes a cluster. The zero value has the current format level, in-memory disks and a network without
// latency.
type clusterEnv struct {
	level   int // the format level; 0 is ring.Level
	disk    func(i int) vfs.FS
	write   func(bytes int) // called before each write on a connection
	queue   int64           // the send queue limit per connection, in bytes; 0 is the default
	install func(i int)     // blocks until node i may install its first cluster state; the test starts without waiting
}

// testNode is one node of a cluster. Most fields are shortcuts to those of its machine.
type testNode struct {
	*Coordinator
	*admin.Operator
	machine      *testcluster.Host
	host         string
	store        *storage.Store
	agent        *consensus.Agent
	dropOutgoing *atomic.Bool
	skew         *atomic.Int64  // the clock offset in nanoseconds
	suspended    *atomic.Int64  // nanoseconds for which the machine was suspended
	free         *atomic.Uint64 // free disk space in bytes; puts are rejected below diskMark
}

const diskMark = testcluster.LowWater

var settle = testcluster.Settle

// inCluster runs f on a cluster of size nodes, with N = 3 and cluster state version 1.
func inCluster(t *testing.T, size int, f func(t *testing.T, c *cluster)) {
	t.Helper()
	inClusterWithEnv(t, size, clusterEnv{}, f)
}

// inClusterAt is inCluster at the given format level.
func inClusterAt(t *testing.T, level, size int, f func(t *testing.T, c *cluster)) {
	t.Helper()
	inClusterWithEnv(t, size, clusterEnv{level: level}, f)
}

// inClusterAtEachLevel is inCluster at the levels of testcluster.ForEachLevel. It is for the tests of quorums, hints and
// forwarding.
func inClusterAtEachLevel(t *testing.T, size int, f func(t *testing.T, c *cluster)) {
	t.Helper()
	testcluster.ForEachLevel(t, func(t *testing.T, level int) { inClusterAt(t, level, size, f) })
}

// inClusterWithDisks is inCluster with the given file systems.
func inClusterWithDisks(t *testing.T, size int, disk func(i int) vfs.FS, f func(t *testing.T, c *cluster)) {
	t.Helper()
	inClusterWithEnv(t, size, clusterEnv{disk: disk}, f)
}

// inClusterWithEnv is inCluster with a custom environment.
func inClusterWithEnv(t *testing.T, size int, on clusterEnv, f func(t *testing.T, c *cluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, env: on}
		c.net = testcluster.NewNetwork(t, testcluster.NetworkOptions{
			Hosts: size, Level: on.level, Coordinate: c.newCoordinator, Abstain: Abstains, Disk: on.disk, Write: on.write, Queue: on.queue,
		})
		f(t, c)
	})
}

// slowInstaller is a coordinator that blocks before it installs a cluster state.
type slowInstaller struct {
	*Coordinator
	wait func()
}

func (i slowInstaller) Adopted(d *ring.State) {
	i.wait()
	i.Coordinator.Adopted(d)
}

// newCoordinator creates the coordinator of a host that is starting or restarting.
func (c *cluster) newCoordinator(net *testcluster.Network, h *testcluster.Host) (testcluster.Coordinator, error) {
	i := slices.IndexFunc(c.nodes, func(n *testNode) bool { return n.machine == h })
	if i < 0 {
		i = len(c.nodes)
		c.nodes = append(c.nodes, &testNode{machine: h, host: h.Name, dropOutgoing: &h.DropOutgoing, skew: &h.Clock.Ahead, suspended: &h.Clock.Suspended, free: &h.Free})
	}
	n := c.nodes[i]
	n.store, n.agent = h.Store, h.Agent
	var err error
	if n.Coordinator, err = New(Options{Name: h.Name, Store: h.Store, RPC: h.RPC, Agent: h.Agent, Members: net, Rand: h.Rand, Clock: &h.Clock, Update: applyTestCommand}); err != nil {
		return nil, err
	}
	n.Operator, h.Target = n.Coordinator.Operator, n.Health.Target
	if c.env.install != nil {
		return slowInstaller{n.Coordinator, func() { c.env.install(i) }}, nil
	}
	return n.Coordinator, nil
}

// openStore reopens the node's store on disk.
func (n *testNode) openStore(_ *testing.T, disk vfs.FS) {
	n.machine.Disk = disk
	n.machine.Open()
	n.store = n.machine.Store
}

func (c *cluster) startNode(n *testNode) { c.net.Start(n.machine) }

func (n *testNode) stop() { n.machine.Stop() }

// nthKey returns the n-th test key, with its primaries and the other nodes in preference order.
func (c *cluster) nthKey(n int) (key string, primaries, others []*testNode) {
	c.t.Helper()
	key = fmt.Sprintf("key-%d", n)
	state := c.nodes[0].agent.ClusterState()
	p := storage.Key{Bucket: "default", Key: key}.Position().Partition(state.Partitions)
	for _, id := range slices.Concat(state.Primaries(p), slices.Collect(state.Fallbacks(p))) {
		i := slices.IndexFunc(c.nodes, func(n *testNode) bool { return n.self == id })
		if state.IsPrimary(p, id) {
			primaries = append(primaries, c.nodes[i])
		} else {
			others = append(others, c.nodes[i])
		}
	}
	return key, primaries, others
}

// keyInReadOrder returns the n-th test key, with its primaries in the order in which a read at the first one contacts
// them.
func (c *cluster) keyInReadOrder(n int) (key string, p []*testNode) {
	c.t.Helper()
	key, p, _ = c.nthKey(n)
	for i, id := range p[0].locator.ListFor(p[0].agent.ClusterState(), storage.Key{Bucket: "default", Key: key}.Position()).Up {
		p[i] = c.nodes[slices.IndexFunc(c.nodes, func(n *testNode) bool { return n.self == id })]
	}
	return key, p
}

// disconnect cuts the links between n and each of others, in both directions.
func (c *cluster) disconnect(n *testNode, others ...*testNode) {
	for _, other := range others {
		c.net.Cut(n.host, other.host)
	}
}

func (c *cluster) reconnect(n *testNode, others ...*testNode) {
	for _, other := range others {
		c.net.Mend(n.host, other.host)
	}
}

// pullState makes n fetch another node's cluster state.
func (n *testNode) pullState(_ *testing.T, from *testNode) { n.machine.Pull(from.machine) }

// storedValues returns the values in the node's own copy of a key, or "" if it has none.
func (n *testNode) storedValues(t *testing.T, key string) string {
	t.Helper()
	o := must.Get(n.store.Read(t.Context(), storage.Key{Bucket: "default", Key: key}))(t)
	return joinValues(o)
}

func (n *testNode) storedHint(t *testing.T, key string) *storage.Hint {
	t.Helper()
	return must.Get(n.store.ReadHint(t.Context(), storage.Key{Bucket: "default", Key: key}))(t)
}

// joinValues lists the siblings, except for the copy that a put adds beside its first version. Whether it needs one
// depends on a race between the put and the replication of its predecessor.
func joinValues(o *causal.Object) string {
	if o == nil {
		return ""
	}
	var all []string
	for i := range o.Siblings {
		if o.Siblings[i].Tombstone {
			all = append(all, "†")
			continue
		}

		isOriginal := func(s causal.Sibling) bool { return s.Op == o.Siblings[i].Op && s.Stamp == o.Siblings[i].CopyOf }
		if o.Siblings[i].CopyOf == 0 || !slices.ContainsFunc(o.Siblings, isOriginal) {
			all = append(all, string(o.Siblings[i].Value))
		}
	}
	slices.Sort(all)
	return strings.Join(all, "+")
}

// mustPut fails the test unless the put is acknowledged by a quorum.
func (n *testNode) mustPut(t *testing.T, key, value string, o request.WriteOptions) request.Receipt {
	t.Helper()
	receipt, err := n.Put(t.Context(), "default", key, []byte(value), o)
	if err != nil {
		t.Fatalf("put %s=%s at %s: %v", key, value, n.host, err)
	}
	if receipt.Acks < receipt.Need {
		t.Errorf("put %s=%s at %s was acknowledged by %d of %d nodes", key, value, n.host, receipt.Acks, receipt.Need)
	}
	return receipt
}

// mustGet fails the test unless a quorum read returns want: the sorted values, joined by "+".
func (n *testNode) mustGet(t *testing.T, key, want string, o request.ReadOptions) request.Value {
	t.Helper()
	v, err := n.Get(t.Context(), "default", key, o)
	var got []string
	for _, s := range v.Siblings {
		got = append(got, string(s.Data))
	}
	slices.Sort(got)
	if text := strings.Join(got, "+"); text != want {
		t.Fatalf("get %s at %s: %q, %v; want %q", key, n.host, text, err, want)
	}
	if v.Answers.Got < v.Answers.Need {
		t.Errorf("get %s at %s had responses from %d of %d nodes", key, n.host, v.Answers.Got, v.Answers.Need)
	}
	return v
}

func partitionOf(c *cluster, key string) ring.Partition {
	return storage.Key{Bucket: "default", Key: key}.Position().Partition(c.nodes[0].agent.ClusterState().Partitions)
}

// updateSettings gives the nodes a new cluster state with changed settings.
func (c *cluster) updateSettings(t *testing.T, change func(*ring.Settings), nodes ...*testNode) {
	t.Helper()
	next := nodes[0].agent.ClusterState().Clone()
	next.Version++
	change(&next.Settings)
	next = must.Get(next.Seal())(t)
	for _, n := range nodes {
		must.Do(t, n.agent.Adopt(t.Context(), next.Raw()))
	}
}

// isolateAndMarkDown disconnects n from others, and makes n mark them down.
func (c *cluster) isolateAndMarkDown(n *testNode, others ...*testNode) {
	c.disconnect(n, others...)
	for _, other := range others {
		n.Health.MarkDown(other.self, "gone")
	}
}

// splitNetwork partitions the nodes into two groups, each of which marks the other down.
func (c *cluster) splitNetwork(some, others []*testNode) {
	for _, n := range some {
		c.isolateAndMarkDown(n, others...)
	}
	for _, n := range others {
		c.isolateAndMarkDown(n, some...)
	}
}

// markTimedOut makes n consider the other nodes down after a timeout, until they respond to a probe.
func (n *testNode) markTimedOut(others ...*testNode) {
	for _, other := range others {
		n.Health.MarkDown(other.self, health.ReasonUnresponsive)
	}
}

// setClockOffset skews a node's wall clock.
func (n *testNode) setClockOffset(off time.Duration) { n.skew.Store(int64(off)) }

// storeVersion writes a value directly to the given nodes, as if the others had missed it.
func storeVersion(t *testing.T, key, value string, actor causal.Actor, nodes ...*testNode) {
	t.Helper()
	bucket, _ := nodes[0].agent.ClusterState().Bucket("default")
	var none *causal.Object
	object := none.Put(causal.Write{
		Dot: causal.Dot{Actor: actor, Counter: 1}, Stamp: 1, Policy: causal.Siblings, Generation: bucket.Generation, Value: []byte(value),
	})
	for _, n := range nodes {
		must.Get(n.replica.JoinLocal(t.Context(), storage.Key{Bucket: "default", Key: key}, object, storage.KindJoin))(t)
	}
}

// dropLocalCopy removes a key from one replica, as disk corruption might.
func dropLocalCopy(t *testing.T, n *testNode, key string) {
	t.Helper()
	must.Get(n.store.Write(t.Context(), storage.Key{Bucket: "default", Key: key}, storage.KindRepair, func(tx *storage.Tx) error {
		tx.SetObject((*causal.Object)(nil))
		return nil
	}))(t)
}

// sampleObject returns an object of the default bucket.
func sampleObject(state *ring.State) *causal.Object {
	bucket, _ := state.Bucket("default")
	var none *causal.Object
	return none.Put(causal.Write{Dot: causal.Dot{Actor: 1, Counter: 1}, Stamp: 1, Policy: causal.Siblings, Generation: bucket.Generation, Value: []byte("x")})
}

// addLatency delays each write on a connection, so that concurrent requests all start before the first response
// arrives.
func addLatency(int) { time.Sleep(time.Millisecond) }

// inBucketCluster runs f on a three-node cluster with a bucket of the given policy. p has the nodes in the key's
// preference order.
func inBucketCluster(t *testing.T, policy string, f func(t *testing.T, c *cluster, key storage.Key, p []*testNode)) {
	t.Helper()
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		key, p := c.createBucketAndKey(t, policy)
		f(t, c, key, p)
	})
}

// createBucketAndKey creates a bucket with the given policy, and returns a key and all nodes in its preference order,
// fallbacks last.
func (c *cluster) createBucketAndKey(t *testing.T, policy string) (storage.Key, []*testNode) {
	t.Helper()
	must.Get(c.nodes[0].CreateBucket(t.Context(), ring.Bucket{Name: "b", Policy: policy}))(t)
	time.Sleep(time.Second)
	key, state := storage.Key{Bucket: "b", Key: "k"}, c.nodes[0].agent.ClusterState()
	order := state.Primaries(key.Position().Partition(state.Partitions))
	rank := func(n *testNode) int {
		if at := slices.Index(order, n.self); at >= 0 {
			return at
		}
		return len(order)
	}
	p := slices.Clone(c.nodes)
	slices.SortStableFunc(p, func(a, b *testNode) int { return rank(a) - rank(b) })
	return key, p
}

// layoutEntry returns the layout entry of a key's partition.
func (c *cluster) layoutEntry(key string) ring.Entry {
	d := c.nodes[0].agent.ClusterState()
	return d.Entry(storage.Key{Bucket: "default", Key: key}.Position().Partition(d.Partitions))
}

// setLayoutEntry gives all nodes a cluster state with a new layout entry for a key's partition.
func (c *cluster) setLayoutEntry(key string, e ring.Entry) *ring.State {
	c.t.Helper()
	d := c.stateWithEntry(key, e)
	for _, n := range c.nodes {
		must.Do(c.t, n.agent.Adopt(c.t.Context(), d.Raw()))
	}
	return d
}

// stateWithEntry returns the next cluster state, with a new layout entry for a key's partition.
func (c *cluster) stateWithEntry(key string, e ring.Entry) *ring.State {
	c.t.Helper()
	d := c.nodes[0].agent.ClusterState().Clone()
	d.Version++
	e.Changed = d.Version
	d.Layout[storage.Key{Bucket: "default", Key: key}.Position().Partition(d.Partitions)] = e
	d = must.Get(d.Seal())(c.t)
	return d
}

// setReplicasAt gives the nodes in at a cluster state in which serving are the key's replicas.
func (c *cluster) setReplicasAt(t *testing.T, key string, serving []*testNode, at ...*testNode) {
	t.Helper()
	next := at[0].agent.ClusterState().Clone()
	next.Version++
	entry := ring.Entry{Changed: next.Version}
	for _, n := range serving {
		entry.Serving = append(entry.Serving, n.self)
	}
	next.Layout[storage.Key{Bucket: "default", Key: key}.Position().Partition(next.Partitions)] = entry
	next = must.Get(next.Seal())(t)
	for _, n := range at {
		must.Do(t, n.agent.Adopt(t.Context(), next.Raw()))
	}
}

// mustMiss reads a key that has no value, and returns the context of that read.
func (n *testNode) mustMiss(t *testing.T, bucket, key string) request.Context {
	t.Helper()
	v, err := n.Get(t.Context(), bucket, key, request.ReadOptions{})
	if !errors.Is(err, request.ErrNotFound) || v.Context == "" {
		t.Fatalf("get %s/%s at %s: %+v, %v; want ErrNotFound with a context", bucket, key, n.host, v, err)
	}
	return v.Context
}

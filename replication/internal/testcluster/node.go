package testcluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// Node is a member of a Cluster. It implements the workers' Cluster interfaces and background.Budget.
type Node struct {
	Machine

	Down              atomic.Bool  // messages to the node fail, and it is reported as down
	Unresponsive      atomic.Bool  // messages to the node fail, but it is reported as up
	ProposalsFail     atomic.Bool  // the node cannot reach a majority of voters
	StateNotInstalled atomic.Bool  // the store has not installed the current cluster state yet
	BudgetBlocked     atomic.Bool  // Wait blocks, as if the background bandwidth budget were exhausted
	BytesCharged      atomic.Int64 // total bytes charged to the bandwidth budget through Pay

	cluster *Cluster
	state   atomic.Pointer[ring.State]

	mu      sync.Mutex // guards the fields below
	handler Handler
	workers background.Workers
}

// Handler serves a request from a node whose cluster state has the given version.
type Handler func(ctx context.Context, version uint64, req []byte) ([]byte, error)

// Errors caused by injected faults.
var (
	ErrNotInstalled = errors.New("store has not installed the cluster state yet")
	errNoQuorum     = errors.New("no majority of voters is reachable")
)

// Open opens the node's store and installs the current cluster state, as after a restart.
func (n *Node) Open() {
	n.Machine.Open()
	if err := n.Store.Install(n.ClusterState()); err != nil {
		n.cluster.t.Fatal(err)
	}
}

// Run starts the workers and routes requests from other nodes to handler. The workers are closed when the test ends.
func (n *Node) Run(handler Handler, workers ...*background.Worker) {
	n.cluster.t.Cleanup(background.Workers(workers).Close)
	n.mu.Lock()
	n.handler, n.workers = handler, workers
	n.mu.Unlock()
	background.Workers(workers).Start()
}

// Install installs a cluster state on this node only, and wakes its workers.
func (n *Node) Install(state *ring.State) { installState(state, n) }

func (n *Node) wakeWorkers() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.workers.Wake(background.StateChanged)
}

// ClusterState returns the last cluster state installed on this node.
func (n *Node) ClusterState() *ring.State { return n.state.Load() }

// WaitInstalled returns ErrNotInstalled while StateNotInstalled is set.
func (n *Node) WaitInstalled(context.Context) error {
	if n.StateNotInstalled.Load() {
		return ErrNotInstalled
	}
	return nil
}

// Up reports whether a node's Down flag is clear.
func (n *Node) Up(id ring.NodeID) bool { return !n.cluster.Node(id).Down.Load() }

// SendRequest calls another node's Handler, subject to the hooks and injected faults.
func (n *Node) SendRequest(ctx context.Context, to ring.NodeID, _ ring.Partition, req []byte) ([]byte, error) {
	m := &Message{From: n, To: n.cluster.Node(to), Request: req}
	if err := n.transmit(ctx, m); err != nil {
		return nil, err
	}
	m.To.mu.Lock()
	handler := m.To.handler
	m.To.mu.Unlock()
	if handler == nil {
		return nil, ErrUnreachable
	}
	resp, err := handler(ctx, n.ClusterState().Version, req)
	if after := n.cluster.after.Load(); after != nil && err == nil {
		resp = (*after)(resp)
	}
	return resp, err
}

// Deliver merges an object into another node's store. Like a real replica, the receiver rejects the object if a
// rebalance has reassigned the partition.
func (n *Node) Deliver(ctx context.Context, to ring.NodeID, bucket, key string, o *causal.Object) error {
	m := &Message{From: n, To: n.cluster.Node(to), Key: storage.Key{Bucket: bucket, Key: key}, Object: o}
	if err := n.transmit(ctx, m); err != nil {
		return err
	}
	return m.To.Store.WriteSynced(ctx, m.Key, storage.KindJoin, func(tx *storage.Tx) error {
		if e := tx.Partition().Entry; e.Changed > n.ClusterState().Version || !e.StoresWrites(to) {
			return background.ErrNotReplica
		}
		tx.Join(o)
		return nil
	})
}

// transmit applies the Before hook and injected faults, and returns nil if the message is to be delivered.
func (n *Node) transmit(ctx context.Context, m *Message) error {
	if before := n.cluster.before.Load(); before != nil {
		if err := (*before)(ctx, m); err != nil {
			return err
		}
	}
	if m.To.Down.Load() || m.To.Unresponsive.Load() {
		return ErrUnreachable
	}
	return nil
}

// Propose applies an edit to the cluster state and installs the result on all nodes immediately.
func (n *Node) Propose(_ context.Context, edit func(*ring.State) (*ring.State, error)) error {
	c := n.cluster
	c.proposeMu.Lock()
	defer c.proposeMu.Unlock()
	if c.NoQuorum.Load() || n.ProposalsFail.Load() {
		return errNoQuorum
	}
	next, err := edit(n.ClusterState())
	if err == nil && next != nil {
		c.Install(next)
	}
	return err
}

// Wait implements background.Budget. It blocks while BudgetBlocked is set.
func (n *Node) Wait(ctx context.Context) error {
	for n.BudgetBlocked.Load() && ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-time.After(time.Second):
		}
	}
	return context.Cause(ctx)
}

// Pay implements background.Budget by adding to BytesCharged.
func (n *Node) Pay(bytes int) { n.BytesCharged.Add(int64(bytes)) }

// Key returns the i-th test key.
func Key(i int) storage.Key {
	return storage.Key{Bucket: ring.DefaultBucket, Key: fmt.Sprintf("k%d", i)}
}

// Write returns a write with the dot (actor, counter). An empty value makes it a delete.
func Write(actor, counter uint64, value string) causal.Write {
	return causal.Write{
		Dot: causal.Dot{Actor: causal.Actor(actor), Counter: counter}, Stamp: causal.Stamp(4 + counter), Policy: causal.Siblings,
		Generation: 1, Value: []byte(value), Tombstone: value == "",
	}
}

// Object returns the result of applying the writes in order.
func Object(writes ...causal.Write) (o *causal.Object) {
	for _, w := range writes {
		o = o.Put(w)
	}
	return o
}

// Put merges an object into the node's store without replicating it.
func (n *Node) Put(k storage.Key, o *causal.Object) {
	n.cluster.t.Helper()
	must.Do(n.cluster.t, n.Store.WriteSynced(context.Background(), k, storage.KindJoin, func(tx *storage.Tx) error {
		tx.Join(o)
		return nil
	}))
}

// Read returns the node's object for k, or nil.
func (n *Node) Read(k storage.Key) *causal.Object {
	n.cluster.t.Helper()
	return must.Get(n.Store.Read(context.Background(), k))(n.cluster.t)
}

// Count returns the number of objects in the node's store.
func (n *Node) Count() (objects int) {
	n.cluster.t.Helper()
	for _, err := range n.Store.Scan(context.Background(), storage.ScanFrom{}, ^ring.Position(0)) {
		if err != nil {
			n.cluster.t.Fatal(err)
		}
		objects++
	}
	return objects
}

// SetQuarantined sets or clears the quarantine flag, which takes a rolled-back partition out of service, on the given
// partitions, or on all partitions if none are given.
func (n *Node) SetQuarantined(quarantined bool, partitions ...ring.Partition) {
	n.cluster.t.Helper()
	all := len(partitions) == 0
	for p := 0; len(partitions) < n.ClusterState().Partitions && all; p++ {
		partitions = append(partitions, ring.Partition(p))
	}
	must.Do(n.cluster.t, n.Store.Epochs.Change(context.Background(), partitions, func(_ ring.Partition, e storage.Epochs) (storage.Epochs, bool) {
		e.Fenced = quarantined
		return e, true
	}))
}

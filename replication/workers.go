package replication

import (
	"context"
	"encoding/binary"
	"fmt"
	"iter"
	"time"

	"github.com/hengedb/henge/replication/admission"
	"github.com/hengedb/henge/replication/internal/admin"
	"github.com/hengedb/henge/replication/internal/antientropy"
	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/internal/changefeed"
	"github.com/hengedb/henge/replication/internal/consensus"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/datapath/placement"
	"github.com/hengedb/henge/replication/internal/datapath/read"
	"github.com/hengedb/henge/replication/internal/datapath/scan"
	"github.com/hengedb/henge/replication/internal/gc"
	"github.com/hengedb/henge/replication/internal/handoff"
	"github.com/hengedb/henge/replication/internal/lease"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/peers"
	"github.com/hengedb/henge/replication/internal/rebalance"
	"github.com/hengedb/henge/replication/internal/repair"
	"github.com/hengedb/henge/replication/internal/replica"
	"github.com/hengedb/henge/replication/internal/streaming"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// This file connects the background workers, the change feed, scans and admin.Explainer to the rest of the node.

// Work holds the node's background workers.
type Work struct {
	Governor    *background.Governor // throttles the workers in favor of client requests
	Handoff     *handoff.Handoff
	Transfer    *rebalance.Rebalancer
	AntiEntropy *antientropy.Syncer
	Index       *repair.IndexBuilder
	BucketPurge *gc.BucketPurger
	GC          *gc.Collector
	TableRepair *repair.TableRepairer
	Quarantine  *repair.Quarantiner
	Workers     background.Workers // every worker of the node, to start, wake and stop them together

}

func newWork(o *Options, p *peers.Peers, r *replica.Replica, leases *lease.Grantor, t *datapath.ClusterClock) *Work {
	// The governor limits the bandwidth of all background work to the cluster's transfer rate, in bytes per second.
	w := &Work{Governor: background.NewGovernor(background.GovernorOptions{Clock: o.Clock, Budget: func() float64 {
		var settings ring.Settings
		if d := o.Agent.ClusterState(); d != nil {
			settings = d.Settings
		}
		return float64(settings.TransferRate())
	}})}
	wake := func(e background.Event) { w.Workers.Wake(e) }
	voters := stateProposer{o.Agent}

	w.Handoff = handoff.New(handoff.Options{
		Store: o.Store, Cluster: p, Budget: w.Governor.For(background.Hints), Clock: o.Clock, Rand: o.Rand, Logger: o.Logger,
	})
	w.Transfer = rebalance.New(rebalance.Options{
		Store: o.Store, Cluster: rebalanceEnv{p, voters}, Acceptor: r, Budget: w.Governor.For(background.Transfers), Clock: o.Clock, Logger: o.Logger,
		HasClients: w.Governor.HasClients, AwaitLeases: leases.AwaitOutdated,
	})
	w.AntiEntropy = antientropy.New(antientropy.Options{
		Store: o.Store, Cluster: antiEntropyEnv{p}, Clock: o.Clock, Logger: o.Logger, Interval: o.AntiEntropyInterval,
		SyncBudget: w.Governor.For(background.AntiEntropy), TreeBudget: w.Governor.For(background.Rebuilds),
	})
	w.Index = repair.NewIndexBuilder(repair.IndexOptions{Store: o.Store, Clock: o.Clock, Logger: o.Logger, Governor: w.Governor})

	w.BucketPurge = gc.NewBucketPurger(gc.PurgeOptions{
		Store: o.Store, Cluster: p, Clock: o.Clock, Logger: o.Logger, OnPurged: func() { w.GC.Reclaimer.Expedite() },
	})
	w.GC = gc.NewCollector(gc.Options{
		Self: o.Store.NodeID(), Store: o.Store, Cluster: gcEnv{p, voters, t, o.Store}, Budget: w.Governor.For(background.GarbageCollection),
		Clock: o.Clock, Rand: o.Rand, Logger: o.Logger, Interval: o.GCInterval,
	})

	w.TableRepair = repair.NewTableRepairer(repair.TableOptions{
		Store: o.Store, Cluster: repairEnv{p}, Clock: o.Clock, Logger: o.Logger, Budget: w.Governor.For(background.Rebuilds), OnRepaired: func() { wake(background.DataRepaired) },
	})
	w.Quarantine = repair.NewQuarantiner(repair.QuarantineOptions{
		Store: o.Store, Cluster: quarantineEnv{p, w.Transfer, wake}, Budget: w.Governor.For(background.Transfers), Clock: o.Clock, Logger: o.Logger,
	})

	return w
}

// These types implement the interfaces through which each background worker uses the rest of the node. Every worker has
// its own RPC method, whose handler first fetches the sender's cluster state if that is newer than its own.
type (
	antiEntropyEnv struct{ *peers.Peers }
	repairEnv      struct{ *peers.Peers }
	rebalanceEnv   struct {
		*peers.Peers
		stateProposer
	}
	gcEnv struct {
		*peers.Peers
		stateProposer
		*datapath.ClusterClock
		store *storage.Store
	}
	quarantineEnv struct {
		*peers.Peers
		rebalancer *rebalance.Rebalancer
		wake       func(background.Event)
	}
)

var (
	_ rebalance.Cluster        = rebalanceEnv{}
	_ antientropy.Cluster      = antiEntropyEnv{}
	_ streaming.Cluster        = repairEnv{}
	_ gc.Cluster               = gcEnv{}
	_ repair.QuarantineCluster = quarantineEnv{}
)

// stateProposer proposes changes of the cluster state.
type stateProposer struct{ agent *consensus.Agent }

// Propose runs consensus on an edit of the cluster state.
func (p stateProposer) Propose(ctx context.Context, edit func(*ring.State) (*ring.State, error)) error {
	_, err := p.agent.Propose(ctx, edit)
	return err
}

// SendRequest sends a rebalancing request.
func (t rebalanceEnv) SendRequest(ctx context.Context, to ring.NodeID, p ring.Partition, body []byte) ([]byte, error) {
	return t.CallWithEpochs(ctx, to, p, rpc.Call{Method: message.MethodTransfer, Class: rpc.Bulk, Body: body})
}

// SendRequest sends an anti-entropy request.
func (e antiEntropyEnv) SendRequest(ctx context.Context, to ring.NodeID, p ring.Partition, body []byte) ([]byte, error) {
	return e.CallWithEpochs(ctx, to, p, rpc.Call{Method: message.MethodAntiEntropy, Class: rpc.Bulk, Body: body})
}

// SendRequest asks another node for data that is needed to repair local corruption.
func (h repairEnv) SendRequest(ctx context.Context, to ring.NodeID, _ ring.Partition, body []byte) ([]byte, error) {
	return h.Call(ctx, to, rpc.Call{Method: message.MethodRepair, Class: rpc.Bulk, Body: body})
}

// SendRequest sends a request that is part of a round of tombstone garbage collection.
func (r gcEnv) SendRequest(ctx context.Context, to ring.NodeID, body []byte) ([]byte, error) {
	return r.Call(ctx, to, rpc.Call{Method: message.MethodGC, Class: rpc.Bulk, Body: body})
}

// ReconcileEpochs compares this node's GC epochs for a partition, which number its tombstone garbage collections, with
// another member's. It adopts the other member's epochs if ours are behind or not yet known. The caller must have
// checked that both nodes are members in the same cluster state.
func (r gcEnv) ReconcileEpochs(ctx context.Context, p ring.Partition, theirs storage.Epochs) error {
	if local := r.store.Epochs.Of(p); !local.Awaited && !local.Raised.Less(theirs.Raised) {
		return nil
	}
	return r.AdoptEpochs(ctx, p, theirs)
}

// Undecided reports whether this node, as a Paxos acceptor, has accepted a newer cluster state than the one that it
// uses.
func (r gcEnv) Undecided(ctx context.Context) (bool, error) { return r.agent.Undecided(ctx) }

// FetchEpochs fetches another node's GC epochs, which number the tombstone garbage collections, for a partition that is
// being rebuilt after a disk rollback. Unlike other RPCs it does not compare them with our own epochs, because that
// would only detect the same rollback again.
func (f quarantineEnv) FetchEpochs(ctx context.Context, node ring.NodeID, p ring.Partition) (storage.Epochs, error) {
	body := f.AppendEpochs(binary.BigEndian.AppendUint32(nil, uint32(p)), p)
	raw, err := f.Call(ctx, node, rpc.Call{Method: message.MethodEpochs, Class: rpc.Small, Body: body})
	if message.IsQuarantined(err) {
		return storage.Epochs{}, fmt.Errorf("%w: %w", storage.ErrQuarantined, err)
	}
	if err != nil {
		return storage.Epochs{}, err
	}
	_, _, theirs, err := message.CutEpochs(raw)
	return theirs, err
}

// ReadPage reads a page of objects from a primary.
func (f quarantineEnv) ReadPage(ctx context.Context, from ring.NodeID, a *streaming.Request) (streaming.Page, error) {
	return f.rebalancer.CopyPage(ctx, from, a)
}

// OnEmptied is called when this node's copy of a partition has been discarded because the disk was rolled back. If a
// rebalance is copying the partition to this node, it restarts that transfer.
func (f quarantineEnv) OnEmptied(ctx context.Context, p ring.Partition) error {
	return f.rebalancer.ResetCopy(ctx, p)
}

// OnReleased is called when a partition has been rebuilt after a disk rollback. It wakes the workers, so that they
// fetch the writes that the partition missed meanwhile, and purge the buckets that were dropped in that time.
func (f quarantineEnv) OnReleased(ring.Partition) { f.wake(background.DataRepaired) }

// workerHandler serves an RPC for a background worker. stateVersion is the version of the sender's cluster state.
type workerHandler = func(ctx context.Context, stateVersion uint64, body []byte) ([]byte, error)

// afterStateInstalled wraps handle so that it runs only once this node's cluster state is as new as the sender's, and
// the store has installed it. By then, every write that began under an older state has been applied.
func afterStateInstalled(p *peers.Peers, handle workerHandler) rpc.Handler {
	return withCurrentState(p, func(ctx context.Context, stateVersion uint64, body []byte) ([]byte, error) {
		if err := p.WaitInstalled(ctx); err != nil {
			return nil, err
		}
		return handle(ctx, stateVersion, body)
	})
}

// withCurrentState calls handle once this node's cluster state is at least as new as the sender's (protocol rule R3). It also maps
// storage errors to request errors.
func withCurrentState(p *peers.Peers, handle workerHandler) rpc.Handler {
	return func(ctx context.Context, req *rpc.Request) ([]byte, error) {
		err := p.PullNewerState(ctx, req)
		if err == nil {
			var resp []byte
			if resp, err = handle(ctx, req.Document, req.Body); err == nil {
				return resp, nil
			}
		}
		return nil, message.Rejection{Err: message.ToClientError(err)}
	}
}

// Abstains returns the reason why the node that owns s must not vote in consensus, or "" if it may. A node whose disk
// was rolled back may have forgotten an earlier vote.
func Abstains(s *storage.Store) string {
	if n := len(s.Epochs.Quarantined()); n > 0 {
		return fmt.Sprintf("this node's disk was rolled back: %d partitions are quarantined", n)
	}
	return ""
}

// feedEnv is the interface through which package changefeed uses the rest of the node.
type feedEnv struct {
	*peers.Peers
	agent   *consensus.Agent
	reads   *read.Path
	scanner *scan.Scanner
	gate    *Gate
	get     func(ctx context.Context, bucket, key string, o request.ReadOptions) (request.Value, error)
}

var _ changefeed.Cluster = feedEnv{}

// Watch opens a change feed for a bucket. The caller must close it.
func (c *Coordinator) Watch(bucket string, o request.ChangeOptions) (request.Feed, error) {
	if err := c.Gate.checkServing(); err != nil {
		return nil, err
	}
	if err := request.CheckBucket(bucket); err != nil {
		return nil, err
	}
	consumer, err := c.Feed.Watch(bucket, o)
	if err != nil {
		return nil, err // avoid a non-nil interface that holds a nil pointer
	}
	return consumer, nil
}

// Changes yields the changes of a bucket until ctx is done. The sequence ends with an error.
func (c *Coordinator) Changes(ctx context.Context, bucket string, o request.ChangeOptions) iter.Seq2[request.Event, error] {
	return request.FollowFor(ctx, o, func() (request.Feed, error) { return c.Watch(bucket, o) })
}

// SendRequest sends a request for another node's change log.
func (f feedEnv) SendRequest(ctx context.Context, to ring.NodeID, body []byte) ([]byte, error) {
	return f.Call(ctx, to, rpc.Call{Method: message.MethodChanges, Class: rpc.Bulk, Body: body})
}

// Pull fetches another node's cluster state.
func (f feedEnv) Pull(ctx context.Context, from ring.NodeID) error { return f.agent.Pull(ctx, from) }

// Time returns the cluster time, in Unix milliseconds.
func (f feedEnv) Time() int64 { return f.reads.ClusterTime.Time() }

// Leaving reports whether this node is shutting down.
func (f feedEnv) Leaving() bool { return f.gate.Leaving() }

// Read reads a key's object from R primaries, where R is the bucket's read quorum. Fallbacks do not count.
func (f feedEnv) Read(ctx context.Context, k storage.Key, values bool) (*causal.Object, error) {
	return f.readObject(ctx, k, request.ReadOptions{Strict: request.On, NoValue: !values})
}

// Get reads a key as a client would.
func (f feedEnv) Get(ctx context.Context, k storage.Key, o request.ReadOptions) (request.Value, error) {
	return f.get(ctx, k.Bucket, k.Key, o)
}

// ReadQuorum reads a key's object from a majority of its replicas.
func (f feedEnv) ReadQuorum(ctx context.Context, k storage.Key, values bool) (*causal.Object, error) {
	return f.readObject(ctx, k, request.ReadOptions{R: request.Quorum, Strict: request.On, NoValue: !values})
}

func (f feedEnv) readObject(ctx context.Context, k storage.Key, options request.ReadOptions) (*causal.Object, error) {
	if !f.reads.Lifecycle.Enter() {
		return nil, request.ErrClosed
	}
	defer f.reads.Lifecycle.Done()
	o, err := f.reads.ReadObject(ctx, storage.Key{Bucket: k.Bucket, Key: k.Key}, options)
	if options.NoValue && o.NeedsValues(f.reads.ClusterTime.Time()) { // the values are needed to detect siblings that are equal
		options.NoValue = false
		return f.readObject(ctx, k, options)
	}
	return o, err
}

// ReadAt reads a key's object, or its hint, from a single node.
func (f feedEnv) ReadAt(ctx context.Context, node ring.NodeID, k storage.Key, values bool) (*causal.Object, error) {
	state := f.ClusterState()
	p := k.Position().Partition(state.Partitions)
	if node == f.reads.Self {
		object, _, err := f.reads.Replica.ReadLocal(ctx, k, state.Entry(p).StoresWrites(f.reads.Self))
		return object, message.ToClientError(err)
	}
	bucket, _ := state.Bucket(k.Bucket)
	// Always read the values if the bucket holds JSON CRDTs (the merge policy), because such a document cannot be
	// rendered from metadata alone.
	read := message.ReadRequest{Key: k, NoValue: !values && bucket.Policy != ring.PolicyMerge}
	raw, err := f.CallWithEpochs(ctx, node, p, rpc.Call{Method: message.MethodRead, Class: rpc.Small, Body: read.Encode()})
	if err != nil {
		return nil, err
	}
	resp, err := message.DecodeReadResponse(raw)
	if err != nil {
		return nil, err
	}
	return resp.Object, nil
}

// ToleratesUnresponsive reports whether reads of the bucket can still see every acknowledged write if the given number
// of nodes are unresponsive. That requires the remaining replicas to be a majority, and at least R.
func (f feedEnv) ToleratesUnresponsive(bucket string, unresponsive int) bool {
	state := f.ClusterState()
	b, _ := state.Bucket(bucket)

	// While a rebalance changes the effective replica count, the smallest replica set decides.
	n := state.Replicas
	for i := range state.Layout {
		n = min(n, len(state.Layout[i].Serving))
	}

	params, err := placement.ResolveRead(b, state.Settings, n, request.ReadOptions{})
	return err == nil && unresponsive <= n-max(params.Quorum, n/2+1) // reads from a minority of replicas could miss acknowledged writes
}

// Scan lists a bucket, omitting large values.
func (f feedEnv) Scan(ctx context.Context, bucket string, o request.ScanOptions) iter.Seq2[request.Entry, error] {
	return f.scanner.Scan(ctx, bucket, o, changefeed.MaxSharedValueBytes)
}

// Value converts an object to the value that a get would return.
func (f feedEnv) Value(k storage.Key, o *causal.Object) request.Value {
	state := f.ClusterState()
	bucket, _ := state.Bucket(k.Bucket)
	value, err := f.reads.ToListedValue(state, bucket, storage.Key{Bucket: k.Bucket, Key: k.Key}, o)
	if err != nil {
		f.reads.Log.Error("cannot render value for change feed", datapath.AttrKey(storage.Key{Bucket: k.Bucket, Key: k.Key}), datapath.AttrErr(err))
	}
	if o.Stripped() {
		for i := range value.Siblings {
			value.Siblings[i].Data = nil
		}
	}
	return value
}

// explainEnv is the interface through which admin.Explainer uses the rest of the node.
type explainEnv struct {
	reads *read.Path
	gate  *Gate
}

var _ admin.Node = explainEnv{}

// BeginRead admits a long-running request, and gives it the timeout that a get of the key would have.
func (e explainEnv) BeginRead(ctx context.Context, bucket, key string) (readCtx context.Context, get *read.Request, end func(), err error) {
	var options request.ReadOptions
	slot, err := e.gate.admit(ctx, e.gate.longRunning, bucket, &options.Timeout)
	if err != nil {
		return nil, nil, nil, err
	}
	q, err := e.reads.NewRequest(storage.Key{Bucket: bucket, Key: key}, options)
	if err != nil {
		slot.Release()
		return nil, nil, nil, err
	}
	readCtx, cancel := slot.Lifecycle.WithTimeout(ctx, q.Params.Timeout)
	return readCtx, q, func() { cancel(); slot.Release() }, nil
}

// scanEnv is the interface through which scans use the rest of the node.
type scanEnv struct {
	gate *Gate
	get  func(ctx context.Context, bucket, key string, o request.ReadOptions) (request.Value, error)
}

// CheckServing implements scan.Frontend.
func (e scanEnv) CheckServing() error { return e.gate.checkServing() }

// AdmitPage implements scan.Frontend.
func (e scanEnv) AdmitPage(ctx context.Context, bucket string, timeout time.Duration) (*admission.Slot, error) {
	slot := new(admission.Slot)
	if err := e.gate.acquireSlot(ctx, e.gate.longRunning, admission.Request{Bucket: bucket, Timeout: timeout}, slot); err != nil {
		return nil, err
	}
	return slot, nil
}

// IsThrottling implements scan.Frontend.
func (e scanEnv) IsThrottling(ctx context.Context) bool { return e.gate.bulk.isThrottling(ctx) }

// Get implements scan.Frontend.
func (e scanEnv) Get(ctx context.Context, bucket, key string, o request.ReadOptions) (request.Value, error) {
	return e.get(ctx, bucket, key, o)
}

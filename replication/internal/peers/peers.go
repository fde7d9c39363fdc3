package peers

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/hengedb/henge/replication/internal/codec"
	"github.com/hengedb/henge/replication/internal/consensus"
	"github.com/hengedb/henge/replication/internal/health"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/clock"
)

// Options configure Peers. All fields are required.
type Options struct {
	// WasBusy reports whether many requests have been in flight, or have waited for admission, within the last period.
	WasBusy func(period time.Duration) bool

	Store        *storage.Store
	RPC          *rpc.Endpoint
	Agent        *consensus.Agent
	Health       *health.Health
	Clock        clock.Clock
	Logger       *slog.Logger
	OnQuarantine func() // called after a partition whose data was rolled back has been taken out of service for a rebuild
}

// Peers ranks and calls the other nodes. It is safe for concurrent use.
type Peers struct {
	unloadedDistances sync.Map // of time.Duration, by ring.NodeID

	firstPull chan struct{} // held while a node without a cluster state fetches one

	Hedging      Hedging
	SlowReplicas SlowNodes
	Disks        *DiskMonitor

	opts Options
	self ring.NodeID
}

// New returns a Peers without latency history.
func New(opts Options) *Peers {
	p := &Peers{firstPull: make(chan struct{}, 1), opts: opts, self: opts.Store.NodeID()}
	p.Disks = newDiskMonitor(p)
	return p
}

// MaxFallbacks returns the maximum number of fallbacks that a request may contact: two for each primary.
func MaxFallbacks(replicas int) int { return 2 * replicas }

// ClusterState returns the current cluster state, or nil if the node has none yet.
func (p *Peers) ClusterState() *ring.State { return p.opts.Agent.ClusterState() }

// Up reports whether the failure detector considers a node up.
func (p *Peers) Up(id ring.NodeID) bool { return p.opts.Health.Up(id) }

// IsQuarantined reports whether this node's copy of a partition is out of service until it has been rebuilt after a
// rollback. This node then counts as down for that partition.
func (p *Peers) IsQuarantined(partition ring.Partition) bool {
	return p.opts.Store.Epochs.Of(partition).Fenced
}

// Epochs returns this node's GC epochs for a partition.
func (p *Peers) Epochs(partition ring.Partition) storage.Epochs {
	return p.opts.Store.Epochs.Of(partition)
}

// CanServe reports whether a node can serve a partition: it is up and, if it is this node, its copy is not quarantined
// after a rollback.
func (p *Peers) CanServe(id ring.NodeID, partition ring.Partition) bool {
	return p.Up(id) && (id != p.self || !p.IsQuarantined(partition))
}

// WaitInstalled waits until the local store has applied the current cluster state. A request that was rejected for a
// stale partition layout must not be retried earlier, because it would be rejected again.
func (p *Peers) WaitInstalled(ctx context.Context) error {
	if err := p.opts.Agent.Settled(ctx); err != nil {
		return fmt.Errorf("%w: the new cluster state is not installed yet: %w", request.ErrNotReady, err)
	}
	return nil
}

// LayoutChangedSince reports whether a partition's replica assignment has changed since the given cluster state.
func (p *Peers) LayoutChangedSince(state *ring.State, partition ring.Partition) bool {
	return p.ClusterState().Entry(partition).Changed > state.Version
}

// PullNewerState fetches the cluster state from the sender of a request if the sender's version is newer, because a
// request must be handled with a state at least as new as the sender's (protocol rule R3).
func (p *Peers) PullNewerState(ctx context.Context, req *rpc.Request) error {
	state := p.ClusterState()
	if state == nil {
		// Fetch the first state from one sender at a time. In a new cluster dozens of members call at once, and a whole
		// state from each would keep this node too busy to install any.
		select {
		case p.firstPull <- struct{}{}:
			defer func() { <-p.firstPull }()
		case <-ctx.Done():
			return fmt.Errorf("%w: waiting for the first cluster state: %w", request.ErrNotReady, context.Cause(ctx))
		}
		state = p.ClusterState()
	}

	if state != nil && state.Version >= req.Document {
		return nil
	}
	if err := p.opts.Agent.Pull(ctx, req.From.ID); err != nil {
		return fmt.Errorf("%w: fetch cluster state version %d: %w", request.ErrNotReady, req.Document, err)
	}
	state = p.ClusterState()
	if state == nil || state.Version < req.Document {
		return fmt.Errorf("%w: cluster state version %d is not available", request.ErrNotReady, req.Document)
	}
	return nil
}

// defaultCallTimeout limits the remote node's work on a call that sets no limit. It equals the longest timeout that any
// caller uses, which is for rebalancing. Without it, abandoned calls would accumulate on a paused or throttled node.
const defaultCallTimeout = 30 * time.Second

// Call calls another node, and marks it down if it reports that its disk has failed.
func (p *Peers) Call(ctx context.Context, to ring.NodeID, call rpc.Call) ([]byte, error) {
	call.Within = cmp.Or(call.Within, defaultCallTimeout)
	raw, err := p.opts.RPC.Call(ctx, p.opts.Health.Target(to), call)
	p.opts.Health.ObserveResult(to, err)
	return raw, err
}

// CallWithEpochs makes a call that concerns one partition. The request and the response carry the partition's GC
// epochs, so that either node can catch up with a new GC round or detect that its data was rolled back (protocol rule
// R5).
func (p *Peers) CallWithEpochs(ctx context.Context, to ring.NodeID, partition ring.Partition, call rpc.Call) ([]byte, error) {
	call.Body = p.AppendEpochs(call.Body, partition)
	raw, err := p.Call(ctx, to, call)
	if err != nil {
		return nil, err
	}
	body, _, err := p.ReceiveEpochs(ctx, raw)
	return body, err
}

// Deliver merges an object into a primary's copy, and returns once that node has fsynced it. Read repair, anti-entropy
// and rebalancing use it.
func (p *Peers) Deliver(ctx context.Context, to ring.NodeID, bucket, key string, object *causal.Object) error {
	return p.sendRepair(ctx, to, message.Join{Repair: true, Key: storage.Key{Bucket: bucket, Key: key}, Object: object})
}

// DeliverHint is Deliver for hinted handoff.
func (p *Peers) DeliverHint(ctx context.Context, to ring.NodeID, key storage.Key, object *causal.Object) error {
	return p.sendRepair(ctx, to, message.Join{Repair: true, IsHandoff: true, Key: key, Object: object})
}

func (p *Peers) sendRepair(ctx context.Context, to ring.NodeID, m message.Join) error {
	partition := m.Key.Position().Partition(p.ClusterState().Partitions)
	resp, err := p.CallWithEpochs(ctx, to, partition, rpc.Call{Method: message.MethodJoin, Class: rpc.Bulk, Body: m.Encode()})
	switch {
	// The peer rejected the object because it was read before the peer's latest round of tombstone GC began. Catch up
	// with that round, so that the caller can read the object again and retry.
	case message.IsStaleEpoch(err):
		return errors.Join(err, p.PullEpochs(ctx, to, partition))
	case errors.Is(err, rpc.ErrUnreachable), errors.Is(err, rpc.ErrBroken), errors.Is(err, rpc.ErrRefused):
		p.opts.Health.MarkDown(to, err.Error())
		return err
	case errors.Is(err, context.DeadlineExceeded):
		p.opts.Health.Suspect(to) // probe the node rather than mark it down: the object may just be large, and no client is waiting
		return err
	case err != nil:
		return err
	}

	// The sender relies on the object being durable, so an ack without an fsync is a protocol error.
	synced, err := message.AckIsSynced(resp)
	if err == nil && !synced {
		err = message.ErrMalformed
	}
	return err
}

// FetchWallTime returns a node's wall clock time in Unix milliseconds. A timeout does not mark the node down.
func (p *Peers) FetchWallTime(ctx context.Context, id ring.NodeID) (int64, error) {
	resp, err := p.Call(ctx, id, rpc.Call{Method: message.MethodPing, Class: rpc.Small, Immediate: true})
	if err != nil {
		return 0, err
	}
	r := codec.NewReader(resp, message.ErrMalformed)
	r.Uint64() // the response has the time twice; see message.MethodPing
	wall := int64(r.Uint64())
	return wall, r.End()
}

// PullEpochs catches up with another node's GC epoch for a partition. That node rejects objects that were read in an
// earlier epoch, so after PullEpochs returns, it accepts objects that are freshly read here.
func (p *Peers) PullEpochs(ctx context.Context, from ring.NodeID, partition ring.Partition) error {
	body := binary.BigEndian.AppendUint32(nil, uint32(partition))
	if _, err := p.CallWithEpochs(ctx, from, partition, rpc.Call{Method: message.MethodEpochs, Class: rpc.Small, Body: body}); err != nil {
		return err
	}
	return p.opts.Store.Epochs.Await(ctx)
}

// AppendEpochs appends this node's GC epochs for a partition to a message.
func (p *Peers) AppendEpochs(body []byte, partition ring.Partition) []byte {
	return message.AppendEpochs(body, partition, p.opts.Store.Epochs.Of(partition))
}

// ReceiveEpochs strips the sender's tombstone GC epochs from a message, and adopts them if they are newer. It returns
// storage.ErrQuarantined if this node lacks an epoch that all members had confirmed, which means that its data was
// rolled back.
func (p *Peers) ReceiveEpochs(ctx context.Context, raw []byte) (body []byte, partition ring.Partition, err error) {
	body, partition, remote, err := message.CutEpochs(raw)
	if err == nil && p.IsNewerEpoch(partition, remote) {
		err = p.AdoptEpochs(ctx, partition, remote)
	}
	return body, partition, err
}

// IsNewerEpoch reports whether another node is in a later GC epoch for a partition than this node. It returns false on
// a new store that does not know the current epoch yet, because package gc fetches it separately.
func (p *Peers) IsNewerEpoch(partition ring.Partition, remote storage.Epochs) bool {
	local := p.opts.Store.Epochs.Of(partition)
	return !local.Awaited && local.Raised.Less(remote.Raised)
}

// AdoptEpochs adopts another node's GC epoch if it is higher than the local one (protocol rule R5). An epoch is
// committed only after every member has persisted it, so a node that is behind a committed epoch must have been rolled
// back, for example to an old disk image. The partition is then quarantined until it is rebuilt, and the call that
// detects this returns storage.ErrQuarantined.
func (p *Peers) AdoptEpochs(ctx context.Context, partition ring.Partition, remote storage.Epochs) error {
	var quarantined bool
	err := p.opts.Store.Epochs.Change(ctx, []ring.Partition{partition}, func(_ ring.Partition, local storage.Epochs) (storage.Epochs, bool) {
		rolledBack := !local.Awaited && local.Raised.Less(remote.Committed)
		switch {
		case rolledBack && local.Fenced:
			return local, false
		case rolledBack:
			local.Fenced = true
			quarantined = true
		case local.Awaited:
			// A new store has no epochs of its own yet.
			local.Raised = remote.Raised
			local.Committed = remote.Committed
		case local.Raised.Less(remote.Raised):
			local.Raised = remote.Raised
		default:
			return local, false
		}
		return local, true
	})

	switch {
	case err != nil:
		return fmt.Errorf("update GC epochs of partition %d: %w", partition, err)
	case quarantined:
		p.opts.Logger.Error("partition was rolled back, for example to an old disk image; "+
			"quarantining it and rebuilding it from the other replicas", slog.Int("partition", int(partition)))
		p.opts.OnQuarantine()
		return storage.ErrQuarantined
	}
	return nil
}

package write

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/datapath/fanout"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// This file coordinates a unit: plain puts of distinct keys that share a goroutine, a timeout and one message per
// replica. Each is a quorumWrite. The unit completes only those whose primaries acknowledge promptly and report nothing
// else. Any other gets its writeRound after all, which adopts the requests that the unit has sent.

// UnitWrite is a write of a unit, and its result.
type UnitWrite struct {
	*Operation
	Receipt request.Receipt
	Err     error
}

// AttemptFunc runs one attempt of a write; see Path.Retry.
type AttemptFunc func(context.Context, *Operation) (request.Receipt, error)

// Resume is Retry for a write whose first attempt has begun in a unit. first finishes that attempt.
func (wp *Path) Resume(ctx context.Context, w *UnitWrite, first, later AttemptFunc) {
	next := first
	w.Receipt, w.Err = wp.Retry(ctx, w.Operation, func(ctx context.Context, w *Operation) (request.Receipt, error) {
		run := next
		next = later
		return run(ctx, w)
	})
}

// FitsUnit reports whether w can be part of a unit under the given cluster state: it needs no preceding read, fallback or
// second replica set, and all its replicas are nearby.
func (wp *Path) FitsUnit(w *Operation, state *ring.State) bool {
	p := &w.Placement
	isPlain := w.Op == datapath.OpPut && !w.Plan.ReadsFirst() && w.req.options.IfExpires == nil
	isSteady := p.State == state && state.Entry(p.Partition).Phase == ring.PhaseSteady
	isReachable := len(p.Down) == 0 && len(p.Distant) == 0
	needsOwnRound := w.Params.SkipFsync || wp.Tracer.Wants(w.Trace)
	return isPlain && isSteady && isReachable && !needsOwnRound
}

// unit is the replication of a unit's writes.
type unit struct {
	writes *Path
	calls  map[ring.NodeID]*fanout.SharedCall
	wake   chan struct{} // signaled by each ack, and when isLate is set
	isLate atomic.Bool   // the replica timeout has passed

	// The acks that countAcks has found for one write.
	counted []*fanout.Call
	acks    fanout.PerCall[writeAck]
}

// storedWrite is a write of a unit after its Store phase.
type storedWrite struct {
	*UnitWrite
	attempt     *quorumWrite
	hasLocalAck atomic.Bool
	hasLocalErr atomic.Bool
}

// CoordinateUnit coordinates writes that have the same timeout, and returns when each has its result. ordinary runs the
// attempts that the unit does not begin.
func (wp *Path) CoordinateUnit(ctx context.Context, writes []*UnitWrite, ordinary AttemptFunc) {
	var detached sync.WaitGroup
	defer detached.Wait()
	detach := func(w *UnitWrite, first AttemptFunc) {
		detached.Go(func() { wp.Resume(ctx, w, first, ordinary) })
	}

	u := &unit{writes: wp, calls: map[ring.NodeID]*fanout.SharedCall{}, wake: make(chan struct{}, 1)}
	route := writes[0].Route // a copy, because a retry modifies the original
	timeout := route.Params.ReplicaTimeout(0)

	// Detecting a disconnect takes a system call, so the writes share one.
	hungUp := sync.OnceValue(func() bool { return request.HungUp(ctx) })
	storeCtx := request.WithConnection(ctx, hungUp)

	// Store the writes one by one. If that is slow, as when keys are read from disk, the rest run concurrently.
	var stored []*storedWrite
	storeUntil := wp.Clock.Now().Add(timeout / 4)
	for _, w := range writes {
		if wp.FitsUnit(w.Operation, route.Placement.State) && wp.Clock.Now().Before(storeUntil) {
			if s := u.store(storeCtx, w); s != nil {
				stored = append(stored, s)
				continue
			}
		}
		detach(w, ordinary)
	}

	for _, node := range slices.Sorted(maps.Keys(u.calls)) {
		wp.Counters.Messages.Add(1)
		u.calls[node].Send(wp.dispatcher, node, message.MethodJoinUnit, &route, u.signal)
	}
	timer := wp.Clock.AfterFunc(timeout, func() {
		u.isLate.Store(true)
		u.signal()
	})

	// Wait for W acks of each write.
	var acknowledged []*storedWrite
	u.await(ctx, stored, func(s *storedWrite, mustEnd bool) bool {
		acks, isUsual := u.countAcks(s)
		local := &s.attempt.local
		hasQuorum := acks >= s.Params.Quorum && wp.Store.Clock.IsDurable(local.stamp) // see awaitDurableStamp
		switch {
		case isUsual && !hasQuorum && !mustEnd:
			return false
		case isUsual && hasQuorum && local.commit.Applied(ctx) == nil && wp.stillHasWrite(ctx, &s.Route, local): // see collectAcks
			s.Receipt = wp.buildReceipt(s.Operation, local, u.counted[:1+len(local.targets)], &u.acks)
			wp.Turns.ObserveWrite(s.Key)
			acknowledged = append(acknowledged, s)
		default:
			detach(s.UnitWrite, s.attempt.Replicate)
		}
		return true
	})

	u.finishAsync(acknowledged, func() { timer.Stop() })
}

// store runs a write's Store phase, and adds its object to the replicas' messages. It returns nil if nothing was stored,
// and leaves it to the write's next attempt to handle the cause.
func (u *unit) store(ctx context.Context, w *UnitWrite) *storedWrite {
	wp := u.writes
	attempt, _ := wp.NewAttempt(w.Operation)
	q, ok := attempt.(*quorumWrite)
	if !ok || !w.Placement.IsReplica || q.Store(ctx, w.Operation) != nil {
		return nil
	}

	// The local ack follows the rule of writeRound.ServeLocal.
	s := &storedWrite{UnitWrite: w, attempt: q}
	partition := w.Placement.Partition
	q.local.fsync.onResolved(func(err error) {
		wp.leaseGrantor.AckWhenSafe(partition, w.Key.Bucket, wp.Self, func() {
			s.hasLocalAck.Store(err == nil)
			s.hasLocalErr.Store(err != nil)
			u.signal()
		})
	})
	if len(q.local.targets) == 0 {
		return s
	}

	join := message.Join{W: w.Params.Quorum, Key: w.Key, Object: q.local.object}
	body := wp.Peers.AppendEpochs(join.Encode(), partition)
	for _, target := range q.local.targets {
		if u.calls[target.node] == nil {
			u.calls[target.node] = new(fanout.SharedCall)
		}
		part, ok := u.calls[target.node].Add(body)
		if !ok {
			break
		}
		q.local.sent = append(q.local.sent, part)
	}
	return s
}

func (u *unit) signal() {
	select {
	case u.wake <- struct{}{}:
	default:
	}
}

// await calls finish for each write whenever acks have arrived, until it returns true. It must do so if mustEnd is set.
func (u *unit) await(ctx context.Context, writes []*storedWrite, finish func(s *storedWrite, mustEnd bool) bool) {
	for {
		mustEnd := u.isLate.Load() || ctx.Err() != nil
		writes = slices.DeleteFunc(writes, func(s *storedWrite) bool { return finish(s, mustEnd) })
		if len(writes) == 0 {
			return
		}

		select {
		case <-u.wake:
		case <-ctx.Done():
		}
	}
}

// countAcks returns the number of a write's acks so far. isUsual is false if the write needs a writeRound, because a
// request is unsent or has failed, or an ack reports a concurrent version or a new GC epoch.
func (u *unit) countAcks(s *storedWrite) (acks int, isUsual bool) {
	wp, local := u.writes, &s.attempt.local
	if own := u.resetCall(0, s.Placement.MemberFor(wp.Self)); s.hasLocalAck.Load() {
		own.State = quorum.OK
		u.acks.Of(own).durable = true
		acks++
	}

	for i, part := range local.sent {
		call := u.resetCall(1+i, s.Placement.MemberFor(local.targets[i].node))
		reply, hasReply := part.Reply()
		if !hasReply {
			continue
		}
		body, partition, epochs, err := message.CutEpochs(reply.Body)
		if reply.Err != nil || err != nil || wp.Peers.IsNewerEpoch(partition, epochs) {
			return acks, false
		}
		if ack := u.acks.Of(call); ack.decode(body, s.Params) != nil || ack.hasConcurrent {
			return acks, false
		}

		call.State = quorum.OK
		call.Elapsed = reply.Elapsed
		acks++
	}
	return acks, len(local.sent) == len(local.targets) && !s.hasLocalErr.Load()
}

func (u *unit) resetCall(tag int, m quorum.Member) *fanout.Call {
	if tag == len(u.counted) {
		u.counted = append(u.counted, new(fanout.Call))
	}
	*u.counted[tag] = fanout.Call{Call: quorum.Call{Member: m, State: quorum.Pending}, Tag: tag}
	return u.counted[tag]
}

// finishAsync waits in the background for the remaining acks of acknowledged writes, and then calls done. If one is
// missing, the write's round takes care of fallbacks and hints.
func (u *unit) finishAsync(writes []*storedWrite, done func()) {
	wp := u.writes
	collect := func() {
		defer done()
		u.await(wp.Lifecycle.Context(), writes, func(s *storedWrite, mustEnd bool) bool {
			acks, isUsual := u.countAcks(s)
			isComplete := acks > len(s.attempt.local.targets)
			if !isComplete && (mustEnd || !isUsual) {
				wp.startRound(&s.Route, &s.attempt.local).finishAsync()
				return true
			}
			return isComplete
		})
	}

	releaseTask, err := wp.Lifecycle.ReserveAsync()
	if err != nil { // too many tasks, or the node is closing
		collect()
		return
	}
	go func() {
		defer releaseTask()
		collect()
	}()
}

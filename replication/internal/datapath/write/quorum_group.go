package write

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage"
)

// This file implements group commit for an ordinary key. The writes that arrive while one of them, the leader, waits for
// the store's key lock join its transaction, in which each is applied as if it were alone. Only the last one's object is
// replicated, because it includes the others. Without groups, every replica commits a hot key's writes one by one, and
// soon responds so late that it counts as down.

const (
	// maxGroupWrites bounds the time for which a transaction holds the key lock.
	maxGroupWrites = 128
	// numGroupSlots makes it rare for another key to end a group early.
	numGroupSlots = 256
)

// groupSlot has the latest leader of the keys that share the slot, for as long as it waits for its key lock.
type groupSlot struct {
	mu     sync.Mutex
	leader *quorumWrite
}

// writeGroup is the writes of one transaction.
type writeGroup struct {
	// Guarded by groupSlot.mu until isSealed is set.
	members  []*quorumWrite // the leader first
	isSealed bool

	// From then on the leader owns all members, and these fields, until it closes stored.
	stored     chan struct{}
	accepted   []*quorumWrite // the members that the transaction has not rejected
	last       *quorumWrite   // the last of them that has created a version, or nil
	hasResults bool           // otherwise the leader has failed before its transaction, and the others must try again

	// The last member owns these fields until it closes replicated.
	replicated chan struct{}
	receipt    request.Receipt
	err        error
}

// groupMember is the state of a quorumWrite that can be part of a group.
type groupMember struct {
	w     *Operation
	group *writeGroup // nil if the write is alone; a leader's is guarded by groupSlot.mu until seal has returned
	err   error       // the write's result in the group's transaction
}

// canJoinGroup reports whether w adds a value whatever the key holds, so that it needs nothing of its own from the acks.
func (wp *Path) canJoinGroup(w *Operation) bool {
	addsValue := w.Op == datapath.OpPut || w.Op == datapath.OpMerge
	isUnconditional := !w.req.isConditional() && w.req.options.IfExpires == nil
	return addsValue && isUnconditional && w.Placement.IsReplica && !wp.Tracer.Wants(w.Trace)
}

// canShareAcks reports whether the acks that complete one write also complete the other. Only a blind write replaces
// the versions that its acks report, so it cannot leave that to a write with a causal context.
func canShareAcks(a, b *Operation) bool {
	params := b.Params
	params.Timeout = a.Params.Timeout
	hasSameQuorum := a.Placement.State == b.Placement.State && a.Params == params
	return a.Key == b.Key && hasSameQuorum && a.req.isBlind() == b.req.isBlind()
}

// commitInGroup is Commit for a write that can join a group.
func (q *quorumWrite) commitInGroup(ctx context.Context, w *Operation) (receipt request.Receipt, err error) {
	q.member.w = w
	err = q.Store(ctx, w)

	// If the last member fails, the others replicate their own objects, because they may have more time left.
	switch g := q.member.group; {
	case g == nil:
	case g.last == q:
		defer func() {
			g.receipt, g.err = receipt, err
			close(g.replicated)
		}()
	case err == nil && q.local.effect.isApplied && g.awaitAcks(ctx):
		return q.writes.buildSharedReceipt(w, &q.local, &g.receipt), nil
	}

	if err != nil {
		return request.Receipt{}, err
	}
	return q.Replicate(ctx, w)
}

// awaitAcks reports whether the last member has succeeded before ctx ends.
func (g *writeGroup) awaitAcks(ctx context.Context) bool {
	select {
	case <-g.replicated:
		return g.err == nil
	case <-ctx.Done():
		return false
	}
}

// groupSlotOf gives blind writes another slot than those with a causal context, so that a mix of both forms groups too.
func (wp *Path) groupSlotOf(w *Operation) *groupSlot {
	index := uint64(w.Key.Position()) + uint64(datapath.BoolToInt(w.req.isBlind()))
	return &wp.groupSlots[index%numGroupSlots]
}

// hasWaitingLeader reports whether a write of the same key is waiting for the key lock, so that w may join its group.
func (wp *Path) hasWaitingLeader(w *Operation) bool {
	slot := wp.groupSlotOf(w)
	slot.mu.Lock()
	defer slot.mu.Unlock()
	return slot.leader != nil && slot.leader.member.w.Key == w.Key
}

// storeInGroup submits the write to the store, in its own transaction or in that of a leader.
func (q *quorumWrite) storeInGroup(ctx context.Context) error {
	slot := q.writes.groupSlotOf(q.member.w)
	for {
		g := slot.join(q)
		if g == nil {
			return q.leadGroup(ctx, slot)
		}

		select {
		case <-g.stored:
		case <-ctx.Done():
			if slot.leave(g, q) {
				return context.Cause(ctx)
			}
			<-g.stored // the leader has the key lock, and does not wait for the fsync
		}

		if g.hasResults {
			q.member.group = g
			return q.member.err
		}
	}
}

// leadGroup stores the write together with those that join it until it has the key lock.
func (q *quorumWrite) leadGroup(ctx context.Context, slot *groupSlot) error {
	defer func() {
		if g := slot.seal(q); g != nil {
			close(g.stored)
		}
	}()

	w := q.member.w
	var applied *writeGroup
	commit, err := q.writes.Store.WriteThen(ctx, w.Key, storage.KindPut, func(tx *storage.Tx) error {
		applied = slot.seal(q)
		if applied == nil {
			return q.writeTx(tx, w, applyAndComplete)
		}
		applied.apply(tx)
		return nil
	}, q.resolveFsyncs)

	if applied == nil {
		q.local.commit = commit
		return err
	}
	applied.setResults(commit, err)
	return q.member.err
}

// apply applies the members in order. One that is rejected leaves the transaction unchanged.
func (g *writeGroup) apply(tx *storage.Tx) {
	for _, m := range g.members {
		w := m.member.w
		if err := m.writeTx(tx, w, applyAndComplete); err != nil {
			m.member.err = fmt.Errorf("write %q in bucket %q: %w", w.Key.Key, w.Key.Bucket, err) // as the store would
			continue
		}
		g.accepted = append(g.accepted, m)
	}
}

// setResults passes the result of the transaction to the members that it has accepted.
func (g *writeGroup) setResults(commit *storage.Commit, err error) {
	g.hasResults = true
	for _, m := range g.accepted {
		m.local.commit = commit
		m.member.err = err
		if err == nil && m.local.effect.isApplied {
			g.last = m
		}
	}
}

// resolveFsyncs reports the fsync of a leader's transaction to all its writes.
func (q *quorumWrite) resolveFsyncs(err error) {
	if q.member.group == nil {
		q.local.fsync.resolve(err)
		return
	}
	for _, m := range q.member.group.accepted {
		m.local.fsync.resolve(err)
	}
}

// join adds q to the group of the slot's leader. If that is not possible, it makes q the leader and returns nil.
func (s *groupSlot) join(q *quorumWrite) *writeGroup {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.leader == nil || !canShareAcks(s.leader.member.w, q.member.w) {
		s.leader = q
		return nil
	}

	g := s.leader.member.group
	if g == nil {
		g = &writeGroup{members: []*quorumWrite{s.leader}, stored: make(chan struct{}), replicated: make(chan struct{})}
		s.leader.member.group = g
	}
	g.members = append(g.members, q)
	if len(g.members) == maxGroupWrites {
		s.leader = nil
	}
	return g
}

// leave removes q from g, unless that has been sealed.
func (s *groupSlot) leave(g *writeGroup, q *quorumWrite) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if g.isSealed {
		return false
	}
	g.members = slices.DeleteFunc(g.members, func(m *quorumWrite) bool { return m == q })
	return true
}

// seal fixes the members of a leader's group, and returns it, or nil if no write has joined. It is idempotent.
func (s *groupSlot) seal(leader *quorumWrite) *writeGroup {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.leader == leader {
		s.leader = nil
	}

	g := leader.member.group
	if g != nil {
		g.isSealed = true
	}
	return g
}

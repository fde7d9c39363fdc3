package replica

import (
	"context"
	"encoding/binary"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

const (
	// ballotBoundRecord is the name of the metadata record that holds the ballotBound, as 8 big-endian bytes.
	ballotBoundRecord = "ballot-bound"
	// registerBoundRecord is the same for linearizable keys.
	registerBoundRecord = "register-bound"
	// ballotBoundLead is how far the bound is set past the ballot that exceeds it, and so the shortest time between two
	// fsyncs of it. After a quicker restart, conditional writes get timestamps up to this far in the future.
	ballotBoundLead = time.Second
)

// ballotBound is a durable upper bound on the ballots that this node has prepared. It saves an fsync for each ballot:
// after a restart, every key counts as prepared at the bound.
type ballotBound struct {
	meta   *storage.Meta
	record string
	stamp  atomic.Uint64
	saving chan struct{} // a semaphore that serializes saves
}

// load reads the bound that the previous process persisted, or 0 if there is none.
func (b *ballotBound) load(meta *storage.Meta, record string) (causal.Stamp, error) {
	b.meta = meta
	b.record = record
	b.saving = make(chan struct{}, 1)

	switch raw, err := meta.Read(record); {
	case err != nil:
		return 0, fmt.Errorf("read ballot bound: %w", err)
	case len(raw) == 8:
		b.stamp.Store(binary.BigEndian.Uint64(raw))
	case raw != nil:
		return 0, fmt.Errorf("%w: ballot bound has %d bytes, want 8", storage.ErrCorrupt, len(raw))
	}
	return causal.Stamp(b.stamp.Load()), nil
}

func (b *ballotBound) covers(stamp causal.Stamp) bool { return uint64(stamp) <= b.stamp.Load() }

// CoverBallot returns once a restart can no longer make this node vote for a write that the ballot outranks. A node
// must call it before it counts towards the majority that prepares the ballot. It ignores a ballot above
// the horizon; see ballot.Acceptor.Promise.
func (r *Replica) CoverBallot(ctx context.Context, stamp causal.Stamp) error {
	if r.ballotBound.covers(stamp) || stamp > r.ballotHorizon() {
		return nil
	}
	return r.ballotBound.cover(ctx, stamp)
}

// cover returns once the durable bound is at least stamp.
func (b *ballotBound) cover(ctx context.Context, stamp causal.Stamp) error {
	if b.covers(stamp) {
		return nil
	}

	select {
	case b.saving <- struct{}{}:
		defer func() { <-b.saving }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if b.covers(stamp) { // another request has raised the bound while we waited
		return nil
	}

	next := uint64(causal.StampOf(stamp.Time().Add(ballotBoundLead)))
	if err := b.meta.Save(ctx, b.record, binary.BigEndian.AppendUint64(nil, next)); err != nil {
		return fmt.Errorf("persist ballot bound: %w", err)
	}
	b.stamp.Store(next)
	return nil
}

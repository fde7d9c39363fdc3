package storage

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// turnover tracks how the cluster's replicas have changed, to detect when the members' change logs, taken together,
// may lack a change.
//
// The log of a removed member is lost. Most of its records are recreated when a rebalance copies the objects (see
// Tx.Copied), but a tombstone or expired value that has been garbage collected is not copied. Its change is then only in
// the logs of the nodes that were its replicas at the time, which by rule R5 all had it. A reader needs a majority of
// the logs, so it finds the change until a majority of the replicas is new.
//
// Each store tracks this itself, because a cursor does not show the members that joined and left after it was issued.
type turnover struct {
	Members  []ring.NodeID `json:"members"`
	Replicas int           `json:"replicas"` // the size of the smallest serving replica set

	replacements
	// Linearizable is for the expiry logs of linearizable buckets. There, a get replaces an expired value by a tombstone
	// whose copies get no record, so a key counts as collected from the moment at which it expires.
	Linearizable replacements `json:"linearizable,omitzero"`
}

// replacements tracks the replicas that may lack the records of collected keys.
type replacements struct {
	// Events has an entry for each time that a member was removed or the replica sets grew, newest first. Either adds
	// one replica that may never have seen a collected key. The entry is a time after the records of all such keys.
	Events []causal.Stamp `json:"events,omitempty"`
	// CompleteSince is the time before which the members' logs may lack changes.
	CompleteSince causal.Stamp `json:"complete_since,omitempty"`
}

// maxTurnoverLag is how far a reader may be behind when a majority of the replicas has changed, in a store that has
// seen no later GC round. It covers the rounds in which the store took no part. A key is collected no sooner than a
// minute after its last change, whatever grace_ms is or has been; half of that is left as a margin for clock skew.
const maxTurnoverLag = 30 * time.Second

// NoteCollection records that a GC round may now purge keys. A reader that is behind this point resets once a majority
// of the replicas has changed, even if wrong clocks have cut the grace period short.
func (cs *Changes) NoteCollection() { cs.lastCollection.Store(uint64(cs.clock.hybrid.Next(0))) }

// next returns the turnover after the store has installed cluster state d. The changes of all keys that have been
// collected so far were logged before collectedBefore.
func (t turnover) next(d *ring.State, collectedBefore, now causal.Stamp) turnover {
	next := turnover{Replicas: d.Replicas, replacements: t.replacements, Linearizable: t.Linearizable}
	for _, m := range d.Members {
		next.Members = append(next.Members, m.ID)
	}
	for _, e := range d.Layout {
		next.Replicas = min(next.Replicas, len(e.Serving))
	}

	// A new store has nothing to compare with.
	if t.Members == nil {
		return next
	}

	events := max(0, next.Replicas-t.Replicas)
	for _, id := range t.Members {
		if !slices.Contains(next.Members, id) {
			events++
		}
	}

	next.Linearizable.add(events, now, next.Replicas, d.Replicas)
	if d.Reaping { // until the first GC round, every change has its copies
		next.add(events, collectedBefore, next.Replicas, d.Replicas)
	}
	return next
}

// add records events that follow the collection of keys up to the given time. The smallest replica set now has the given
// size, and none will exceed maxReplicas.
func (r *replacements) add(events int, collectedBefore causal.Stamp, replicas, maxReplicas int) {
	r.Events = append(slices.Repeat([]causal.Stamp{collectedBefore}, events), r.Events...)
	r.Events = r.Events[:min(len(r.Events), maxReplicas)]

	// A majority of the replicas may be new for any key that was collected before the event at this index.
	if i := replicas / 2; events > 0 && i < len(r.Events) {
		r.CompleteSince = max(r.CompleteSince, r.Events[i])
	}
}

// installTurnover records the members and replica sets of cluster state d. The caller holds installSem.
func (cs *Changes) installTurnover(d *ring.State) {
	if cs.turnover.Load() == nil {
		cs.turnover.Store(cs.loadTurnover())
		if cs.turnover.Load().Members != nil {
			cs.NoteCollection() // the time of the previous process's last GC round is not saved
		}
	}

	previous := cs.turnover.Load()
	now := cs.clock.Time()
	graceStart := causal.StampOf(now.Add(-maxTurnoverLag))
	next := previous.next(d, max(graceStart, causal.Stamp(cs.lastCollection.Load())), causal.StampOf(now))
	if next.Replicas == previous.Replicas && slices.Equal(next.Members, previous.Members) {
		return
	}
	cs.turnover.Store(&next)

	// If the record is not saved, the next start finds the same differences again, which errs towards a reset.
	raw, err := json.Marshal(next)
	if err == nil {
		err = cs.meta.put(context.Background(), metaTurnover, raw)
	}
	if err != nil {
		cs.engine.log.Warn("cannot persist the membership history of the change logs; feeds may reset after a restart", err)
	}
}

// loadTurnover returns the saved turnover. If that is unreadable, the logs count as complete only from now on.
func (cs *Changes) loadTurnover() *turnover {
	saved := &turnover{}
	raw, err := cs.meta.get(metaTurnover)
	if raw != nil {
		err = json.Unmarshal(raw, saved)
	}
	if err != nil {
		cs.engine.log.Warn("cannot read the membership history of the change logs; feeds will reset", err)
		return &turnover{replacements: replacements{CompleteSince: cs.clock.Now()}}
	}
	return saved
}

package changefeed

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// This file decides which events a consumer receives: none twice without a reason, and no stale one last. See "The last
// event" in doc.go.

// deliveredSet remembers the last event returned for each recent key, to suppress the duplicates from the other
// replicas' change logs. It approximates LRU eviction with two maps: when current is full, it replaces previous.
type deliveredSet struct {
	current, previous map[string]*keyState

	// floor follows every record that the consumer has passed of a key that is in neither map. nextFloor does the same for
	// the keys that are only in previous.
	floor, nextFloor readFloor
}

// maxDeliveredKeys bounds each of the two maps with which a consumer remembers recent keys to suppress duplicate
// events. It exceeds the number of changes in one page of a change log.
const maxDeliveredKeys = 4 * maxPageChanges

// keyState identifies the version of a key that an event reflected.
type keyState struct {
	deliveredAt time.Time

	// The other fields are those of the event.
	seen     causal.Context
	revision causal.Revision
	etag     string
	readSeq  int64

	isLinearizableDelete, isUnreplicated bool

	// An expiry event has neither seen nor revision, because its key may have been collected.
	expiry int64
	at     time.Time
}

func stateOf(e *event, deliveredAt time.Time) *keyState {
	return &keyState{
		seen: e.seen, revision: e.revision, etag: e.value.ETag, readSeq: e.readSeq, deliveredAt: deliveredAt,
		isLinearizableDelete: e.isLinearizableDelete, isUnreplicated: e.isUnreplicated, expiry: e.logRecord.Expiry, at: e.at,
	}
}

// A readFloor is a moment in a consumer's life, by the reads of its stream and by its own positions.
type readFloor struct {
	readSeq   int64
	positions memberPositions
}

// precedes reports whether the read of e began after every record before the floor had been logged by the nodes that it
// may have read. The positions let consumers that reconnect all the time, as they do in long polling, share reads.
func (f readFloor) precedes(e *event) bool {
	isBehind := func(end logEnd) bool { return end.at < f.positions[end.member].at }
	return e.readSeq > f.readSeq || !slices.ContainsFunc(e.logEnds, isBehind)
}

func (c *Consumer) currentFloor() readFloor {
	return readFloor{c.stream.readSeq.Load(), maps.Clone(c.positions)}
}

// forgetDeliveries starts with no memory of earlier events, as a consumer does that has just connected.
func (c *Consumer) forgetDeliveries() {
	floor := c.currentFloor()
	c.delivered = deliveredSet{current: make(map[string]*keyState), floor: floor, nextFloor: floor}
}

// noteDelivery records that the consumer receives e. A listed key is not remembered, because a scan returns no version vector.
func (c *Consumer) noteDelivery(e *event) {
	c.noteUnreplicated(e)
	if c.listing == nil {
		c.remember(e.key, stateOf(e, c.feed.opts.Clock.Now()))
	}
}

func (c *Consumer) remember(key string, state *keyState) {
	if t := &c.delivered; len(t.current) >= maxDeliveredKeys {
		*t = deliveredSet{current: make(map[string]*keyState), previous: t.current, floor: t.nextFloor, nextFloor: c.currentFloor()}
	}
	c.delivered.current[key] = state
}

// last returns the state of the last event of a key, or nil if that is not remembered.
func (t *deliveredSet) last(key string) *keyState { return cmp.Or(t.current[key], t.previous[key]) }

// needsEvent reports whether the consumer must receive e for a record of a change log.
func (c *Consumer) needsEvent(e *event, record storage.Change) bool {
	if e.isSkipped || !strings.HasPrefix(e.key, c.opts.Prefix) {
		return false
	}
	last := c.delivered.last(e.key)
	return !last.includes(e) || !c.opts.Values && endsStaleReads(record, c.feed.opts.Clock.Now().Sub(last.deliveredAt))
}

// endsStaleReads reports whether a replica has stored a version so late that it may have served the previous one after
// the version's first event. A consumer without values reads the key itself, as a near cache does, so it needs the event
// again. Such a cache invalidates the key a second time after request.DefaultTimeout, and a replica that receives a copy
// serves no reads yet.
//
// The record's own times exclude a consumer that merely reads it late, and sinceEvent excludes clocks that differ.
func endsStaleReads(record storage.Change, sinceEvent time.Duration) bool {
	isVersion := record.Version != 0 && record.Renewal == nil && record.Expiry == 0
	delay := min(sinceEvent, record.At.Time().Sub(record.Version.Time()))
	return isVersion && !record.Copied && delay > request.DefaultTimeout
}

// includes reports whether a consumer with this state, which may be nil, already has the version in e or a later one.
func (s *keyState) includes(e *event) bool {
	switch {
	case s == nil:
		return false
	case e.isExpiry():
		return s.expiry == e.logRecord.Expiry && s.at.Equal(e.at)
	case e.seen.Len() == 0, e.isLinearizableDelete && !s.isLinearizableDelete:
		return false
	case !s.seen.Includes(e.seen) || e.revision.Renews(s.revision):
		return false
	}

	// Once GC has dropped an actor from a key, each of that actor's records looks like a reversal or like new pins. Only an
	// event that differs from the last one is therefore sent again.
	isSameContext := e.seen.Includes(s.seen)
	isSame := isSameContext && s.at.Equal(e.at) && s.etag == e.value.ETag && s.revision == e.revision
	mayDiffer := e.isReversal || e.mayHaveNewPins && isSameContext
	return isSame || !mayDiffer
}

// canUse reports whether an event from a shared buffer or cache may serve this consumer for a record. Otherwise the consumer
// may already have a later state, whose records it has passed, so the key must be read again.
func (c *Consumer) canUse(e *event, record storage.Change) bool {
	if e.isExpiry() || !c.needsEvent(e, record) {
		return true
	}
	last := c.delivered.last(e.key)
	if last == nil {
		return c.delivered.floor.precedes(e)
	}
	return e.readSeq >= last.readSeq && e.seen.Includes(last.seen) && !last.revision.Renews(e.revision)
}

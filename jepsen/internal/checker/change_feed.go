package checker

import (
	"slices"
	"time"

	"github.com/hengedb/henge/jepsen/internal/history"
)

// Event is a change feed event that a consumer received.
type Event struct {
	Bucket string
	Key    string
	At     time.Time     // the cluster's timestamp, which orders the events of a key
	Values []string      // the key's values; empty for a delete
	T      time.Duration // when it was received, relative to the start of the run
}

// FeedComplete checks that a change feed is complete. Every acknowledged write, or a successor of it, must appear in an event.
// The newest event of each key must also match the final read, because otherwise a cache fed from it would stay stale
// forever. The history must not contain expiring values, since expiry produces no event.
func FeedComplete(h history.History, events []Event) Result {
	r := newResult("told")
	byKey := make(map[keyName][]Event)
	for _, e := range events {
		k := keyName{e.Bucket, e.Key}
		byKey[k] = append(byKey[k], e)
	}
	for _, k := range splitByKey(h) {
		if len(k.writesInOrder) == 0 {
			continue
		}
		keyEvents := byKey[k.name]
		shown := k.writesCoveredBy(keyEvents)
		for _, w := range k.writesInOrder {
			if !w.isAcked() {
				continue
			}
			r.Stats["acknowledged"]++
			if !shown[w] {
				r.addAnomaly(k.name, []int{w.Invoke.Index, w.End.Index}, "%s %q was acknowledged, but none of the key's %d events includes it or a successor", w.Invoke.F, w.value, len(keyEvents))
			}
		}
		switch newest := newestEvent(keyEvents); {
		case k.finalRead == nil:
			r.markUnknown("key %s/%s has no final read", k.name.bucket, k.name.key)
		case newest == nil && len(k.finalRead.Values) == 0:
		case newest == nil || !sameValues(newest.Values, k.finalRead.Values):
			r.addAnomaly(k.name, []int{k.finalRead.Index}, "final read returned %q, but the newest event is %+v", k.finalRead.Values, newest)
		}
	}
	r.Stats["events"] = len(events)
	if r.Stats["acknowledged"] == 0 {
		r.markUnknown("no write was acknowledged")
	}
	return r
}

// writesCoveredBy returns the writes whose values appear in the change feed events, and all writes that those
// superseded. A delete has no value, so it counts as delivered if any event was received after its invocation.
func (k *keyHistory) writesCoveredBy(events []Event) map[*writeOp]bool {
	var roots []*writeOp
	last := time.Duration(-1)
	for _, e := range events {
		last = max(last, e.T)
		for _, value := range e.Values {
			roots = append(roots, k.writes[value])
		}
	}
	for _, w := range k.writesInOrder {
		if w.isDelete() && w.mayHaveHappened() && w.Invoke.T < last {
			roots = append(roots, w)
		}
	}
	return k.withAncestors(roots)
}

// newestEvent returns the event with the latest timestamp, or nil if there are none. Of several with that timestamp, it
// returns the last one received.
func newestEvent(events []Event) *Event {
	var newest *Event
	for i := range events {
		if newest == nil || !events[i].At.Before(newest.At) {
			newest = &events[i]
		}
	}
	return newest
}

func sameValues(a, b []string) bool {
	return slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
}

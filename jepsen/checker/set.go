package checker

import (
	"slices"
	"time"

	"github.com/hengedb/henge/jepsen/history"
)

// SetFull follows each put from its acknowledgement or first read until a write that had seen it
// began. It measures how stale reads were: the time for which they still missed the put. It is
// invalid only if the final read misses an acknowledged put that nothing replaced. Keys with blind
// writes and values that expire are not followed. This is Jepsen's set-full.
//
// Stats has the quantiles in microseconds, over the puts that were read when known.
func SetFull(h history.History) Result {
	r := newResult("set-full")
	began := beginnings(h)
	var stale []time.Duration
	for _, k := range split(h) {
		if slices.ContainsFunc(k.order, func(w *write) bool { return w.Invoke.Blind }) {
			continue
		}
		replaced := k.replacedAt()
		for _, w := range k.order {
			if w.isDelete() || w.Invoke.Expires > 0 {
				continue
			}
			life := k.follow(w, began, replaced[w.value])
			switch {
			case life.known == nil:
				r.Stats["never known"]++
				continue
			case life.looks == 0:
				r.Stats["never read"]++
				continue
			case life.lost && w.acked():
				r.add(k.name, []int{w.Invoke.Index, w.End.Index, k.final.Index}, "%q was known at %v, nothing replaced it, and the final read misses it", w.value, life.known.T)
			}
			r.Stats["followed"]++
			if life.stale > 0 {
				r.Stats["stale for a while"]++
			}
			stale = append(stale, life.stale)
		}
	}
	if len(stale) == 0 && r.Stats["never known"]+r.Stats["never read"] > 0 {
		r.unknown("no put was read once it was known")
	}
	r.quantiles("stale", stale)
	return r
}

// quantiles enters how times are distributed.
func (r *Result) quantiles(name string, times []time.Duration) {
	if len(times) == 0 {
		return
	}
	slices.Sort(times)
	for text, q := range map[string]float64{"p50": 0.5, "p95": 0.95, "p99": 0.99, "most": 1} {
		at := min(int(q*float64(len(times))), len(times)-1)
		r.Stats[name+" "+text+" µs"] = int(times[at].Microseconds())
	}
}

// life is the record of one put in the reads of its key.
type life struct {
	known *history.Op
	looks int           // reads between known and replaced
	stale time.Duration // from known to the beginning of the last read that missed it
	lost  bool          // the final read is one of those that missed it
}

// follow reads off the life of w, which a write that began at the index replaced had seen.
func (k *keyHistory) follow(w *write, began map[int]history.Op, replaced int) (l life) {
	if w.acked() {
		l.known = &w.End
	}
	for _, read := range k.reads {
		if slices.Contains(read.Values, w.value) && (l.known == nil || read.Index < l.known.Index) {
			l.known = read
		}
	}
	for _, read := range k.reads {
		start := began[read.Index]
		if l.known == nil || start.Index < l.known.Index || read.Index > replaced {
			continue
		}
		l.looks++
		if !slices.Contains(read.Values, w.value) {
			l.stale = max(l.stale, start.T-l.known.T)
			l.lost = l.lost || read == k.final
		}
	}
	return l
}

// replacedAt has the index at which the first write began that had seen a value and may have
// happened. Without such a write, the index lies behind the history.
func (k *keyHistory) replacedAt() map[string]int {
	at := make(map[string]int)
	for _, w := range k.order {
		at[w.value] = 1<<63 - 1
	}
	for _, w := range k.order {
		for _, value := range w.Invoke.Saw {
			if first, written := at[value]; written && w.happened() {
				at[value] = min(first, w.Invoke.Index)
			}
		}
	}
	return at
}

// beginnings are the invokes of operations by their ends' indexes.
func beginnings(h history.History) map[int]history.Op {
	began := make(map[int]history.Op)
	for _, p := range h.Pairs() {
		began[p.End.Index] = p.Invoke
	}
	return began
}

package checker

import (
	"math"
	"slices"
	"time"

	"github.com/hengedb/henge/jepsen/internal/history"
)

// SetFull is modelled on Jepsen's set-full checker. It tracks each put from the time it is known (acknowledged or first
// read) until a superseding write is invoked, and measures for how long reads still missed it. The verdict is Invalid
// only if the final read misses an acknowledged put that was never superseded. Expiring values and keys with blind
// writes are skipped.
//
// Stats has staleness quantiles in microseconds, over the puts whose key was read while they were tracked.
func SetFull(h history.History) Result {
	r := newResult("set-full")
	invocations := invocationsByCompletion(h)
	var stale []time.Duration
	for _, k := range splitByKey(h) {
		if slices.ContainsFunc(k.writesInOrder, func(w *writeOp) bool { return w.Invoke.Blind }) {
			continue
		}
		replaced := k.supersededAt()
		for _, w := range k.writesInOrder {
			if w.isDelete() || w.Invoke.Expires > 0 {
				continue
			}
			visibility := k.trackVisibility(w, invocations, replaced[w.value])
			switch {
			case visibility.knownAt == nil:
				r.Stats["never known"]++
				continue
			case visibility.reads == 0:
				r.Stats["never read"]++
				continue
			case visibility.lost && w.isAcked():
				r.addAnomaly(k.name, []int{w.Invoke.Index, w.End.Index, k.finalRead.Index}, "%q was known at %v and never superseded, but is missing from the final read", w.value, visibility.knownAt.T)
			}
			r.Stats["followed"]++
			if visibility.staleFor > 0 {
				r.Stats["stale for a while"]++
			}
			stale = append(stale, visibility.staleFor)
		}
	}
	if len(stale) == 0 && r.Stats["never known"]+r.Stats["never read"] > 0 {
		r.markUnknown("no key was read after one of its puts became known")
	}
	r.addQuantiles("stale", stale)
	return r
}

// addQuantiles sorts times and adds its quantiles and maximum to Stats.
func (r *Result) addQuantiles(name string, times []time.Duration) {
	if len(times) == 0 {
		return
	}
	slices.Sort(times)
	for text, q := range map[string]float64{"p50": 0.5, "p95": 0.95, "p99": 0.99, "most": 1} {
		at := min(int(q*float64(len(times))), len(times)-1)
		r.Stats[name+" "+text+" µs"] = int(times[at].Microseconds())
	}
}

// putVisibility summarizes how the reads of a key observed one put.
type putVisibility struct {
	knownAt *history.Op
	reads   int // reads after the put was acknowledged or first read, and before it was superseded
	// staleFor is the time from when the put was acknowledged or first read to the invocation of the last read that
	// missed it.
	staleFor time.Duration
	lost     bool // the final read of the key did not return the put's value
}

// trackVisibility measures for how long reads failed to return the value of the put w after it was acknowledged or
// first read. It considers only reads that completed before w was superseded; the last argument is the history index at
// which that happened.
func (k *keyHistory) trackVisibility(w *writeOp, invocations map[int]history.Op, replaced int) (vis putVisibility) {
	if w.isAcked() {
		vis.knownAt = &w.End
	}
	for _, read := range k.reads {
		if slices.Contains(read.Values, w.value) && (vis.knownAt == nil || read.Index < vis.knownAt.Index) {
			vis.knownAt = read
		}
	}
	for _, read := range k.reads {
		start := invocations[read.Index]
		if vis.knownAt == nil || start.Index < vis.knownAt.Index || read.Index > replaced {
			continue
		}
		vis.reads++
		if !slices.Contains(read.Values, w.value) {
			vis.staleFor = max(vis.staleFor, start.T-vis.knownAt.T)
			vis.lost = vis.lost || read == k.finalRead
		}
	}
	return vis
}

// supersededAt maps each value to the invocation index of the first write that superseded it and did not fail, or to
// the maximum int if there is none.
func (k *keyHistory) supersededAt() map[string]int {
	at := make(map[string]int)
	for _, w := range k.writesInOrder {
		at[w.value] = math.MaxInt
	}
	for _, w := range k.writesInOrder {
		for _, value := range w.Invoke.Saw {
			if first, written := at[value]; written && w.mayHaveHappened() {
				at[value] = min(first, w.Invoke.Index)
			}
		}
	}
	return at
}

// invocationsByCompletion maps the index of each completion to its invocation.
func invocationsByCompletion(h history.History) map[int]history.Op {
	invocations := make(map[int]history.Op)
	for _, p := range h.Pairs() {
		invocations[p.End.Index] = p.Invoke
	}
	return invocations
}

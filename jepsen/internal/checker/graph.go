package checker

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hengedb/henge/jepsen/internal/history"
)

type keyName struct{ bucket, key string }

func keyOf(o *history.Op) keyName { return keyName{o.Bucket, o.Key} }

// writeOp is a put or a delete. It is a vertex in a key's causality graph, whose edges lead to the writes that it
// superseded.
type writeOp struct {
	*history.Pair
	value string
	dots  []dot // every dot under which a client observed the value
}

func (w *writeOp) isAcked() bool         { return w.End.Type == history.OK }
func (w *writeOp) mayHaveHappened() bool { return w.End.Type != history.Fail }

func (w *writeOp) isExpiredAt(t time.Duration) bool {
	return w.Invoke.Expires > 0 && w.Invoke.Expires <= t
}

func (w *writeOp) isDelete() bool { return w.Invoke.F == history.Delete }

// latestApplyTime returns the latest time at which a coordinator can have applied the write: when it was acknowledged,
// or otherwise at its deadline.
func (w *writeOp) latestApplyTime() time.Duration {
	switch {
	case w.End.Type == history.OK:
		return w.End.T
	case w.Invoke.Limit == 0:
		return 1<<63 - 1
	}
	return w.Invoke.T + w.Invoke.Limit
}

// keyHistory is the part of a history that concerns one key.
type keyHistory struct {
	name             keyName
	writes           map[string]*writeOp
	writesInOrder    []*writeOp // in invocation order
	reads            []*history.Op
	observations     []*history.Op       // completed reads, and writes whose response lists the key's values
	finalRead        *history.Op         // the last read in the history.Final session
	observedCounters map[uint64][]uint64 // by actor, the sorted counters of the dots that clients observed
}

// splitByKey partitions h by key. The result is sorted by bucket and key.
func splitByKey(h history.History) []*keyHistory {
	keys := make(map[keyName]*keyHistory)
	historyOf := func(k keyName) *keyHistory {
		if keys[k] == nil {
			keys[k] = &keyHistory{name: k, writes: make(map[string]*writeOp)}
		}
		return keys[k]
	}
	pairs := h.Pairs()
	for i := range pairs {
		p := &pairs[i]
		k := historyOf(keyOf(&p.Invoke))
		if p.Invoke.Writes() {
			w := &writeOp{Pair: p, value: p.Invoke.Value}
			k.writes[w.value] = w
			k.writesInOrder = append(k.writesInOrder, w)
			if p.End.Type == history.OK && len(p.End.Values) > 0 {
				k.observations = append(k.observations, &p.End)
			}
		} else if p.End.Type == history.OK {
			k.reads = append(k.reads, &p.End)
			k.observations = append(k.observations, &p.End)
		}
	}
	names := slices.SortedFunc(maps.Keys(keys), func(a, b keyName) int {
		return strings.Compare(a.bucket+"\x00"+a.key, b.bucket+"\x00"+b.key)
	})
	list := make([]*keyHistory, 0, len(names))
	for _, name := range names {
		keys[name].buildIndex()
		list = append(list, keys[name])
	}
	return list
}

// buildIndex collects the dots of each write and finds the final read.
func (k *keyHistory) buildIndex() {
	for _, w := range k.writesInOrder {
		k.recordDot(w.value, w.End.Dot)
	}
	for _, read := range k.reads {
		for n, d := range read.Dots {
			k.recordDot(read.Values[n], d)
		}
		if read.Session == history.Final && (k.finalRead == nil || read.T >= k.finalRead.T) {
			k.finalRead = read
		}
	}
	k.observedCounters = make(map[uint64][]uint64)
	for _, w := range k.writesInOrder {
		for _, d := range w.dots {
			k.observedCounters[d.actor] = append(k.observedCounters[d.actor], d.counter)
		}
	}
	for _, counters := range k.observedCounters {
		slices.Sort(counters)
	}
}

func (k *keyHistory) recordDot(value, text string) {
	w := k.writes[value]
	d, ok := parseDot(text)
	if w != nil && ok && !slices.Contains(w.dots, d) {
		w.dots = append(w.dots, d)
	}
}

// supersedes reports whether the causal context or ETag that was sent with the write w covers the write v.
func supersedes(w, v *writeOp) bool { return slices.Contains(w.Invoke.Saw, v.value) }

// isDuplicateVersion reports whether the given dot belongs to a second copy of the write v, created when a coordinator
// failover applied v twice. That is the case if the client of the later write w last saw v under a different dot. Then
// w superseded only the copy that its client saw, and the survival of the second copy is not an anomaly. It returns
// false if the history has no dots.
func (k *keyHistory) isDuplicateVersion(w, v *writeOp, text string) bool {
	d, ok := parseDot(text)
	if !ok {
		return false
	}
	sawOtherDot := false
	for _, op := range k.observations {
		at := slices.Index(op.Values, v.value)
		if at < 0 || op.Process != w.Invoke.Process || op.Index > w.Invoke.Index {
			continue
		}
		sawOtherDot = false
		if at < len(op.Dots) {
			saw, ok := parseDot(op.Dots[at])
			sawOtherDot = ok && saw != d
		}
	}
	return sawOtherDot
}

// dotOf returns the dot (version ID) of the i-th value that the given read returned, or "" if the history has none.
func dotOf(read *history.Op, i int) string {
	if i < len(read.Dots) {
		return read.Dots[i]
	}
	return ""
}

// receiptCovers reports whether w is a blind write (one without a causal context) whose response has a version vector
// that covers the write v.
func receiptCovers(w, v *writeOp) bool {
	return w != v && w.Invoke.Blind && contextCovers(w.End.Covers, v.dots)
}

// receiptSupersedes reports whether the response (receipt) to w, a write without a causal context, shows that w
// superseded the version of the write v that has the given dot. The response's version vector must cover that dot, and
// the response must not list the dot among the surviving siblings, which the vector also covers.
func receiptSupersedes(w, v *writeOp, text string) bool {
	if d, ok := parseDot(text); ok {
		return w != v && w.Invoke.Blind && contextCovers(w.End.Covers, []dot{d}) && !slices.Contains(w.End.Dots, text)
	}
	return receiptCovers(w, v)
}

// maySupersede reports whether the write w may have superseded the write v, so that a missing v is not a lost write. A
// blind write has no causal context, so it is judged by the version vector in its response or, if that is inconclusive,
// by timing (see the package comment). hasUnobservedDot is the result of coversUnobservedDot for w.
func maySupersede(w, v *writeOp, hasUnobservedDot bool) bool {
	switch {
	case w == v || !w.mayHaveHappened():
		return false
	case supersedes(w, v):
		return true
	case !w.Invoke.Blind:
		return false
	case w.isAcked() && len(w.End.Covers) > 0 && len(v.dots) > 0 && !hasUnobservedDot:
		return receiptCovers(w, v)
	}
	return v.Invoke.T < w.latestApplyTime()
}

// coversUnobservedDot reports whether the version vector in the response to w covers a dot that no client observed.
// Such a dot could belong to any write, so the vector does not show exactly what w superseded.
func (k *keyHistory) coversUnobservedDot(w *writeOp) bool {
	return slices.ContainsFunc(w.End.Covers, func(text string) bool {
		entry, ok := parseDot(text)
		if !ok {
			return false
		}
		observed, _ := slices.BinarySearch(k.observedCounters[entry.actor], entry.counter+1)
		return entry.counter > uint64(observed)
	})
}

// accountedWrites returns the writes that are not lost: the values in the final read, deletes, expired values, and
// everything that those may have superseded.
func (k *keyHistory) accountedWrites() map[*writeOp]bool {
	var roots []*writeOp
	for _, value := range k.finalRead.Values {
		roots = append(roots, k.writes[value])
	}
	for _, w := range k.writesInOrder {
		if (w.isDelete() || w.isExpiredAt(k.finalRead.T)) && w.mayHaveHappened() {
			roots = append(roots, w)
		}
	}
	return k.withAncestors(roots)
}

// withAncestors returns the given writes and all writes that they may have superseded, transitively.
func (k *keyHistory) withAncestors(roots []*writeOp) map[*writeOp]bool {
	visited := make(map[*writeOp]bool)
	var queue []*writeOp
	visit := func(w *writeOp) {
		if w != nil && !visited[w] { // w is nil if a read returned a value that nobody wrote
			visited[w] = true
			queue = append(queue, w)
		}
	}
	for _, w := range roots {
		visit(w)
	}
	for len(queue) > 0 {
		w := queue[0]
		queue = queue[1:]
		hasUnobservedDot := k.coversUnobservedDot(w)
		for _, v := range k.writesInOrder {
			if !visited[v] && maySupersede(w, v, hasUnobservedDot) {
				visit(v)
			}
		}
	}
	return visited
}

// dot identifies one version of a key. Its text form is "actor-counter" in hexadecimal.
type dot struct{ actor, counter uint64 }

func parseDot(text string) (dot, bool) {
	actor, counter, ok := strings.Cut(text, "-")
	if !ok {
		return dot{}, false
	}
	a, err := strconv.ParseUint(actor, 16, 64)
	if err != nil {
		return dot{}, false
	}
	c, err := strconv.ParseUint(counter, 16, 64)
	if err != nil {
		return dot{}, false
	}
	return dot{a, c}, true
}

// contextCovers reports whether the version vector covers any of a value's dots. A write that was applied twice has
// several dots, and covering one suffices because readers see its copies as a single value.
func contextCovers(context []string, dots []dot) bool {
	return slices.ContainsFunc(context, func(text string) bool {
		entry, ok := parseDot(text)
		return ok && slices.ContainsFunc(dots, func(d dot) bool {
			return d.actor == entry.actor && d.counter <= entry.counter
		})
	})
}

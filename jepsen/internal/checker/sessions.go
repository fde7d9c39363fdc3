package checker

import (
	"slices"

	"github.com/hengedb/henge/jepsen/internal/history"
)

// Sessions counts violations of the read-your-writes and monotonic-reads session guarantees. A violation is a read that
// returns neither a value that its session wrote or read earlier nor a successor of it, or that returns a value the
// session deleted. Sloppy quorums do not provide these guarantees, so violations are only counted in Stats. The
// exception is a strict read that misses its session's strict write, which is an anomaly (law 5: a strict read sees
// every acknowledged strict write).
//
// Keys with blind writes are skipped. The verdict is Unknown if the history has sessions but no read that could be
// checked.
func Sessions(h history.History) Result {
	r := newResult("sessions")
	var sessions []string
	bySession := make(map[string]map[keyName][]history.Pair)
	for _, p := range h.Pairs() {
		s := p.Invoke.Session
		if s == "" || s == history.Final || p.End.Type != history.OK {
			continue
		}
		if bySession[s] == nil {
			sessions, bySession[s] = append(sessions, s), make(map[keyName][]history.Pair)
		}
		k := keyOf(&p.Invoke)
		bySession[s][k] = append(bySession[s][k], p)
	}
	blind := 0
	for _, k := range splitByKey(h) {
		successors, judged := k.successorsByWrite()
		if !judged {
			blind++
			continue
		}
		for _, s := range sessions {
			k.checkSession(&r, bySession[s][k.name], successors)
		}
	}
	if r.Stats["reads"] == 0 && blind == 0 && len(sessions) > 0 {
		r.markUnknown("no session read a key that it had previously written or observed")
	}
	return r
}

// successorsByWrite maps each write to the writes that directly superseded it. known is false if the key has blind
// writes, which carry no causal context, so that what they superseded is unknown.
func (k *keyHistory) successorsByWrite() (by map[*writeOp][]*writeOp, known bool) {
	by = make(map[*writeOp][]*writeOp)
	for _, v := range k.writesInOrder {
		if v.Invoke.Blind {
			return nil, false
		}
		for _, value := range v.Invoke.Saw {
			if w := k.writes[value]; w != nil && v.mayHaveHappened() {
				by[w] = append(by[w], v)
			}
		}
	}
	return by, true
}

// checkSession checks one session's operations on the key, which must be in invocation order.
func (k *keyHistory) checkSession(r *Result, pairs []history.Pair, successors map[*writeOp][]*writeOp) {
	var expected []*writeOp // writes that the session's next read must return, unless they were superseded
	for _, p := range pairs {
		if p.Invoke.Writes() {
			written := k.writes[p.Invoke.Value]
			expected = append(slices.DeleteFunc(expected, func(w *writeOp) bool { return supersedes(written, w) }), written)
			continue
		}
		if len(expected) > 0 {
			r.Stats["reads"]++
		}
		isOwnStrictWrite := func(w *writeOp) bool { return w.Invoke.Session == p.Invoke.Session && w.isAcked() && w.Invoke.Strict }
		if p.Invoke.Strict && slices.ContainsFunc(expected, isOwnStrictWrite) {
			r.Stats["strict reads"]++
		}

		e := readExplainer{read: &p.End, successors: successors, reflected: make(map[*writeOp]bool)}
		for _, value := range p.End.Values {
			e.reflected[k.writes[value]] = true
		}
		var missed []*writeOp
		for _, w := range expected {
			if k.readReflects(&e, w) {
				continue
			}
			missed = append(missed, w)
			r.recordMissedWrite(k.name, w, p)
		}
		expected = missed
		for _, value := range p.End.Values {
			if w := k.writes[value]; w != nil && !slices.Contains(expected, w) {
				expected = append(expected, w)
			}
		}
	}
}

// readReflects reports whether a read shows the effect of w, which may be a put or a delete. For a put, see
// reflectsWrite. A read reflects a delete if it returns none of the values that the delete superseded.
func (k *keyHistory) readReflects(e *readExplainer, w *writeOp) bool {
	if !w.isDelete() {
		return e.reflectsWrite(w)
	}
	for i, value := range e.read.Values {
		if v := k.writes[value]; v != nil && supersedes(w, v) && !k.isDuplicateVersion(w, v, dotOf(e.read, i)) {
			return false
		}
	}
	return true
}

// recordMissedWrite classifies and counts a read that missed w, a write that its session had made or seen earlier.
func (r *Result) recordMissedWrite(k keyName, w *writeOp, read history.Pair) {
	if w.Invoke.Session != read.Invoke.Session || !w.isAcked() {
		r.Stats["monotonic reads broken"]++
		return
	}
	r.Stats["read your writes broken"]++
	if w.Invoke.Strict && read.Invoke.Strict {
		r.addAnomaly(k, []int{w.Invoke.Index, w.End.Index, read.Invoke.Index, read.End.Index},
			"strict read reflects neither its session's strict %s %q nor a successor", w.Invoke.F, w.value)
	}
}

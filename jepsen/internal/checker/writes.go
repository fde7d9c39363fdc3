package checker

import (
	"slices"

	"github.com/hengedb/henge/jepsen/internal/history"
)

// Lost finds acknowledged writes that are neither in the final read nor superseded. The verdict is Unknown if a written
// key has no final read or no write was acknowledged. If a lost write had superseded others, only that write is reported,
// because its loss explains theirs.
func Lost(h history.History) Result {
	r := newResult("lost")
	for _, k := range splitByKey(h) {
		if len(k.writesInOrder) == 0 {
			continue
		}
		if k.finalRead == nil {
			r.markUnknown("key %s/%s has no final read", k.name.bucket, k.name.key)
			continue
		}
		for _, w := range k.writesInOrder {
			if w.isAcked() {
				r.Stats["acknowledged"]++
			}
		}
		for _, w := range k.lastLostWrites() {
			r.addAnomaly(k.name, []int{w.Invoke.Index, w.End.Index, k.finalRead.Index},
				"%s %q was acknowledged, but the final read has neither it nor a write that superseded it", w.Invoke.F, w.value)
		}
	}
	if r.Stats["acknowledged"] == 0 {
		r.markUnknown("no write was acknowledged")
	}
	return r
}

// lastLostWrites returns, in invocation order, the acknowledged writes that are lost and that no later lost write is known
// to have superseded. The result is empty only if no acknowledged write is lost.
func (k *keyHistory) lastLostWrites() (last []*writeOp) {
	accounted := k.accountedWrites()
	var lost []*writeOp // the reported writes and their ancestors, acknowledged or not
	for _, w := range slices.Backward(k.writesInOrder) {
		if accounted[w] || !w.mayHaveHappened() {
			continue
		}

		isSuperseded := slices.ContainsFunc(lost, func(later *writeOp) bool { return supersedes(later, w) || receiptCovers(later, w) })
		if isSuperseded || w.isAcked() {
			lost = append(lost, w)
		}
		if !isSuperseded && w.isAcked() {
			last = append(last, w)
		}
	}

	slices.Reverse(last)
	return last
}

// Resurrected finds values in the final read that an acknowledged put or delete had superseded.
func Resurrected(h history.History) Result {
	r := newResult("resurrected")
	for _, k := range splitByKey(h) {
		if k.finalRead == nil {
			if len(k.writesInOrder) > 0 {
				r.markUnknown("key %s/%s has no final read", k.name.bucket, k.name.key)
			}
			continue
		}
		for i, value := range k.finalRead.Values {
			r.Stats["visible"]++
			u := k.writes[value]
			if u == nil {
				continue // a value that nobody wrote, which the Phantom checker reports
			}
			for _, w := range k.writesInOrder {
				shown := dotOf(k.finalRead, i)
				switch {
				case !w.isAcked() || (!supersedes(w, u) && !receiptSupersedes(w, u, shown)):
				case supersedes(w, u) && k.isDuplicateVersion(w, u, shown):
					r.Stats["twins"]++
				default:
					r.addAnomaly(k.name, []int{u.Invoke.Index, w.Invoke.Index, w.End.Index, k.finalRead.Index},
						"%q is in the final read, although the acknowledged %s %q superseded it", value, w.Invoke.F, w.value)
				}
			}
		}
	}
	if r.Stats["visible"] == 0 {
		r.markUnknown("no final read returned a value")
	}
	return r
}

// Phantom finds reads that return a value that should not exist: one whose put on that key had not been invoked when
// the read completed, or one whose put failed. It also reports a value that occurs twice in one read.
func Phantom(h history.History) Result {
	r := newResult("phantom")
	for _, k := range splitByKey(h) {
		for _, read := range k.reads {
			r.Stats["reads"]++
			seen := make(map[string]bool)
			for _, value := range read.Values {
				w := k.writes[value]
				switch {
				case w == nil || w.isDelete() || w.Invoke.Index > read.Index:
					r.addAnomaly(k.name, []int{read.Index}, "read returned %q, which no client had written", value)
				case w.End.Type == history.Fail:
					r.addAnomaly(k.name, []int{w.Invoke.Index, w.End.Index, read.Index}, "read returned %q, whose write was reported as failed", value)
				case seen[value]:
					r.addAnomaly(k.name, []int{read.Index}, "read returned %q twice", value)
				}
				seen[value] = true
			}
		}
	}
	return r
}

// OneValueADot finds dots that were assigned to two different values. Dot reuse is the root cause of most lost writes,
// because a context then covers a value that its client never read.
func OneValueADot(h history.History) Result {
	r := newResult("one value a dot")
	for _, k := range splitByKey(h) {
		owner := make(map[dot]*writeOp)
		for _, w := range k.writesInOrder {
			for _, d := range w.dots {
				r.Stats["dots"]++
				if other := owner[d]; other != nil {
					r.addAnomaly(k.name, []int{other.Invoke.Index, w.Invoke.Index}, "dot %x-%x was assigned to both %q and %q", d.actor, d.counter, other.value, w.value)
				}
				owner[d] = w
			}
		}
	}
	return r
}

// Ordered checks keys to which a single client sends sequential blind writes. As on a single machine, the final read
// must return the last acknowledged write and nothing else.
//
// If coordinatorChanged is set, an earlier value may survive as a sibling of the last one, or instead of it in a
// last-write-wins bucket. These cases are counted in Stats and are not anomalies.
func Ordered(h history.History, isLWW func(bucket string) bool, coordinatorChanged bool) Result {
	r := newResult("ordered")
	for _, k := range splitByKey(h) {
		i := len(k.writesInOrder) - 1
		for i >= 0 && !k.writesInOrder[i].isAcked() {
			i--
		}
		switch {
		case i < 0:
			continue
		case k.finalRead == nil:
			r.markUnknown("key %s/%s has no final read", k.name.bucket, k.name.key)
			continue
		}
		last := k.writesInOrder[i]
		r.Stats["keys"]++
		present := slices.Contains(k.finalRead.Values, last.value)
		alone := len(k.finalRead.Values) == 1
		ops := []int{last.Invoke.Index, last.End.Index, k.finalRead.Index}
		switch {
		case present && alone:
		case coordinatorChanged && present:
			r.Stats["beside"]++
		case coordinatorChanged && alone && isLWW(k.name.bucket):
			r.Stats["overtaken"]++
		default:
			r.addAnomaly(k.name, ops, "the last write was %q, but the final read returned %q", last.value, k.finalRead.Values)
		}
	}
	if r.Stats["keys"] == 0 {
		r.markUnknown("no write was acknowledged")
	}
	return r
}

// Restored checks a cluster that was restored from a backup. The final reads in h must come from that cluster, and the
// second argument is the length of h when the backup started. Writes acknowledged after that point are treated as
// indeterminate, because the backup may or may not include them.
func Restored(h history.History, before int) Report {
	then := append(history.History{}, h...)
	for i := before; i < len(then); i++ {
		if then[i].Writes() && then[i].Type == history.OK {
			then[i].Type = history.Info
		}
	}
	return Report{Lost(then), Resurrected(then), Phantom(then)}
}

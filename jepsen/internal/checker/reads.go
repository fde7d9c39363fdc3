package checker

import (
	"slices"
	"time"

	"github.com/hengedb/henge/jepsen/internal/history"
)

// Antichain checks that the siblings in every read are concurrent, that is, none of them supersedes another. It uses
// only the causal dependencies that clients recorded, so it needs no final read and does not trust the version vectors
// that the cluster reports.
func Antichain(h history.History) Result {
	r := newResult("antichain")
	for _, k := range splitByKey(h) {
		for _, read := range k.reads {
			r.Stats["reads"]++
			if len(read.Values) > 1 {
				r.Stats["siblings"]++
			}
			for _, newer := range read.Values {
				w := k.writes[newer]
				if w == nil {
					continue
				}
				for i, older := range read.Values {
					v := k.writes[older]
					switch {
					case v == nil || v == w || !supersedes(w, v):
					case k.isDuplicateVersion(w, v, dotOf(read, i)):
						r.Stats["twins"]++
					default:
						r.addAnomaly(k.name, []int{v.Invoke.Index, w.Invoke.Index, read.Index},
							"read returned both %q and %q, although the write of the former had seen %q", newer, older, older)
					}
				}
			}
		}
	}
	if r.Stats["reads"] == 0 {
		r.markUnknown("no read succeeded")
	}
	return r
}

// Progress guards against runs that pass vacuously. The verdict is Unknown if the history is empty, or if some kind of
// operation (get, put or delete) was invoked but never succeeded.
func Progress(h history.History) Result {
	r := newResult("progress")
	tried := make(map[history.F]int)
	done := make(map[history.F]int)
	for _, p := range h.Pairs() {
		tried[p.Invoke.F]++
		if p.End.Type == history.OK {
			done[p.Invoke.F]++
		}
		r.Stats[string(p.Invoke.F)+" "+string(p.End.Type)]++
	}
	for _, f := range []history.F{history.Put, history.Get, history.Delete} {
		if tried[f] > 0 && done[f] == 0 {
			r.markUnknown("none of the %d %q operations succeeded", tried[f], f)
		}
	}
	if len(tried) == 0 {
		r.markUnknown("the history is empty")
	}
	return r
}

// clientErrorCodes are the errors caused by the request itself. They do not count against availability.
// write_conflict is also how a failed precondition is reported after a failover.
var clientErrorCodes = map[string]bool{"precondition_failed": true, "write_conflict": true, "sibling_limit": true}

// codeNoReplica is returned by a node that can reach none of a key's replicas. It is acceptable for a write with an
// ETag, because only a replica can evaluate the precondition.
const codeNoReplica = "no_replica"

// MaxLinkDelay is the one-way delay between nodes up to which requests must succeed. The default timeout of one second
// then allows four round trips: to connect, to forward a write, to read a quorum and to replicate. No such bound exists
// for a link that loses packets.
const MaxLinkDelay = 125 * time.Millisecond

// Available finds operations that failed although their node's side of the network partition had at least the given
// number of live nodes, with the same size at invocation and completion. It skips operations that require a strict
// quorum, and those for which that size (Op.Side) is unknown.
func Available(h history.History, need int) Result {
	r := newResult("available")
	for _, p := range h.Pairs() {
		if p.Invoke.Strict || p.Invoke.Side == 0 || p.Invoke.Side < need || p.End.Side != p.Invoke.Side {
			r.Stats["not judged"]++
			continue
		}
		r.Stats["judged"]++
		served := p.End.Type == history.OK || clientErrorCodes[p.End.Err] || p.Invoke.Tagged && p.End.Err == codeNoReplica
		if !served {
			r.addAnomaly(keyOf(&p.Invoke), []int{p.Invoke.Index, p.End.Index},
				"%s on %s, in a partition of %d nodes, completed with %s (%s)", p.Invoke.F, p.Invoke.Node, p.Invoke.Side, p.End.Type, p.End.Err)
		}
	}
	if r.Stats["judged"] == 0 {
		r.markUnknown("no operation ran in a partition of at least %d nodes", need)
	}
	return r
}

// Check runs all checkers whose only input is a history. The second argument is the number of connected nodes with
// which every operation must succeed; see Available. A history of a linearizable bucket needs only Linearizable,
// because the other checkers assume siblings and sloppy quorums.
func Check(h history.History, need int) Report {
	if slices.ContainsFunc(h, func(op history.Op) bool { return op.Linearizable }) {
		return Report{Linearizable(h), Progress(h)}
	}
	return Report{
		Lost(h), Resurrected(h), Phantom(h), OneValueADot(h), Antichain(h), Expired(h), Recent(h), Stale(h),
		SetFull(h), Sessions(h), Available(h, need), Progress(h),
	}
}

// Expired finds reads that return a value that had expired before the read was invoked. A history without expiring
// values is valid.
func Expired(h history.History) Result {
	r := newResult("expired")
	invocations := make(map[int]*history.Op) // maps the history index of each completion to its invocation
	for _, p := range h.Pairs() {
		invocations[p.End.Index] = &p.Invoke
	}
	for _, k := range splitByKey(h) {
		for _, read := range k.reads {
			for _, value := range read.Values {
				w := k.writes[value]
				if w == nil || w.Invoke.Expires == 0 {
					continue
				}
				r.Stats["mortal values shown"]++
				if w.isExpiredAt(invocations[read.Index].T) {
					r.addAnomaly(k.name, []int{w.Invoke.Index, invocations[read.Index].Index, read.Index},
						"read returned %q, which expired at %v", value, w.Invoke.Expires)
				}
			}
		}
	}
	return r
}

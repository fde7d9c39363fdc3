package checker

import (
	"slices"

	"github.com/hengedb/henge/jepsen/internal/history"
)

// DoubleGrant finds conditional writes on the same version of a key that both succeeded. It examines the writes that
// set history.Op.Condition.
//
// Stats counts the "races", which are the versions that several writes tried to replace, and those of them that were
// "won". A store that rejects every write has no double grants, so the caller should also require winners.
func DoubleGrant(h history.History) Result {
	r := newResult("double-grant")
	type version struct {
		key       keyName
		condition string
	}
	var versions []version // in order of first use, for a reproducible report
	writes := make(map[version][]history.Pair)
	for _, p := range h.Pairs() {
		if p.Invoke.Condition == "" {
			continue
		}
		v := version{keyName{bucket: p.Invoke.Bucket, key: p.Invoke.Key}, p.Invoke.Condition}
		if writes[v] == nil {
			versions = append(versions, v)
		}
		writes[v] = append(writes[v], p)
	}
	for _, v := range versions {
		if len(writes[v]) < 2 {
			continue
		}
		r.Stats["races"]++
		winners := slices.DeleteFunc(writes[v], func(p history.Pair) bool { return p.End.Type != history.OK })
		r.Stats["won"] += min(len(winners), 1)
		if len(winners) > 1 {
			a, b := winners[0], winners[1]
			r.addAnomaly(v.key, []int{a.Invoke.Index, a.End.Index, b.Invoke.Index, b.End.Index},
				"%q and %q both succeeded on the version %q", a.Invoke.Value, b.Invoke.Value, v.condition)
		}
	}
	if r.Stats["races"] == 0 {
		r.markUnknown("no two conditional writes had the same condition")
	}
	return r
}

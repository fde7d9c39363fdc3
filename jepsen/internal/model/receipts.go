package model

import (
	"fmt"
	"slices"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/replication/request"
)

// checkReceipts checks that a majority of the key's primaries has acknowledged a strict put. While a cluster grows, a
// receipt lists the larger replica set, which needs its own majority (rule R4). If a member leaves, the receipt lists
// the union of both sets, which does not show their sizes.
func (m *Model) checkReceipts(result *checker.Result) {
	for _, o := range m.ops {
		isStrictMajority := o.isExclusive || o.Quorums.Strict == henge.On && o.Quorums.W != 1
		if !o.IsOK() || o.F != history.Put || !isStrictMajority || len(o.Replicas) == 0 || m.isDisturbed(o.Began, o.Ended, m.removesMember) {
			continue
		}
		result.Stats["writes"]++
		m.countJudged(result, o)

		var primaries, acks int
		for _, r := range o.Replicas {
			if r.Role == request.Primary {
				primaries++
			}
			if r.Result == request.ResultOK {
				acks++
			}
		}
		if acks <= min(primaries, slices.Min(m.factorsDuring(o)))/2 {
			report(result, fmt.Sprintf("%v succeeded with %d acks, but the key has %d primaries", o, acks, primaries), o)
		}
	}
}

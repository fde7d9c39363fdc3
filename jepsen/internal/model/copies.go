package model

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/history"
)

// checkFeeds checks that every consumer ends with the bucket's final state.
func (m *Model) checkFeeds(result *checker.Result) { m.checkCopies("feeds", result) }

// checkBackups checks that the final backup restores the final state. The model checks the earlier one as a strong read.
func (m *Model) checkBackups(result *checker.Result) { m.checkCopies("backups", result) }

// checkCopies checks that the final reads of a feature, which keeps a copy of the data, equal those of the cluster.
func (m *Model) checkCopies(feature string, result *checker.Result) {
	for _, k := range m.keys {
		i := slices.IndexFunc(k.reads, func(o *Operation) bool { return o.Feature == FinalRead })
		if i < 0 {
			continue
		}

		final := k.reads[i]
		for _, copied := range k.reads {
			if copied.Feature != feature || !copied.IsFinal || copied.IsCache {
				continue
			}
			result.Stats["keys"]++
			m.countJudged(result, copied)
			got, want := lastingState(copied), lastingState(final)
			if got != want && !m.mayShowVanishedWrite(k, copied, final) && !m.mayHaveExpiredAgain(copied, final) {
				report(result, fmt.Sprintf("the copy has %s, but the cluster has %s", got, want), final, copied)
			}
		}
	}
}

// mayShowVanishedWrite reports whether a copy may differ from the final state by a write that it had received before a
// crash undid it.
func (m *Model) mayShowVanishedWrite(k *keyHistory, copied, final *Operation) bool {
	return m.allows(vanishedWrite) && slices.ContainsFunc(slices.Concat(k.writes, k.renewals, k.updates), func(o *Operation) bool {
		mayHaveVanished := o.MayHaveEffect() && (!o.IsOK() || !o.isDurable) && !hasID(final.Shown, o.ID) && m.isFollowedByCrash(o)

		// Only a put that has not expired can be recognized in the copy.
		return mayHaveVanished && (o.F != history.Put || hasID(copied.Shown, o.ID) || m.mayHaveExpired(k, o, copied))
	})
}

// mayHaveExpiredAgain reports whether a copy may lack a document's expired elements that the final read has shown, because
// the cluster time had stepped back before their expiry.
func (m *Model) mayHaveExpiredAgain(copied, final *Operation) bool {
	hasOthers := slices.ContainsFunc(copied.Shown, func(v Version) bool { return !hasID(final.Shown, v.ID) })
	hasFewer := len(copied.Shown) < len(final.Shown) && !hasOthers
	wasAhead := func(f evidence.Fault) bool { return f.Offset > 0 && final.Began < f.To+f.Offset }
	return strings.HasPrefix(final.Key, ExpiringPrefix) && hasFewer && slices.ContainsFunc(m.Faults, wasAhead) && m.allows(wrongClock)
}

// lastingState describes what a read returned, without the values that expire during the run.
func lastingState(read *Operation) string {
	var values []string
	for _, v := range read.Shown {
		switch {
		case v.Expires == 0 || v.Expires == Never:
			values = append(values, v.ID)
		case v.Expires > LongTTL/2:
			values = append(values, fmt.Sprintf("%s until %v", v.ID, v.Expires.Round(time.Hour)))
		}
	}
	slices.Sort(values)

	count := read.Number
	if strings.HasPrefix(read.Key, ExpiringPrefix) && len(values) == 0 { // the counter expires with the elements
		count = 0
	}
	return fmt.Sprintf("%q and the count %d", slices.Compact(values), count)
}

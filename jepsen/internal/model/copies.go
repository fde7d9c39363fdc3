package model

import (
	"fmt"
	"slices"
	"time"

	"github.com/hengedb/henge/jepsen/checker"
)

// checkFeeds checks that every consumer ends with the bucket's final state.
func (m *Model) checkFeeds(result *checker.Result) { m.checkCopies("feeds", result) }

// checkBackups checks that the final backup restores the final state. The model checks the earlier one as a strong read.
func (m *Model) checkBackups(result *checker.Result) { m.checkCopies("backups", result) }

// checkCopies checks that the final reads of a feature, which keeps a copy of the data, equal those of the cluster.
func (m *Model) checkCopies(feature string, result *checker.Result) {
	for _, k := range m.keys {
		i := slices.IndexFunc(k.reads, func(o *Operation) bool { return o.Feature == FinalRead })
		if i < 0 || m.mayHaveVanishedWrite(k) {
			continue
		}

		final := k.reads[i]
		for _, copied := range k.reads {
			if copied.Feature != feature || !copied.IsFinal || copied.IsCache {
				continue
			}
			result.Stats["keys"]++
			if got, want := lastingState(copied), lastingState(final); got != want {
				report(result, fmt.Sprintf("the copy has %s, but the cluster has %s", got, want), final, copied)
			}
		}
	}
}

// mayHaveVanishedWrite reports whether a crash may have undone a write that a read had already returned.
func (m *Model) mayHaveVanishedWrite(k *keyHistory) bool {
	return m.firstCrash != Never && slices.ContainsFunc(slices.Concat(k.writes, k.renewals, k.updates), func(o *Operation) bool {
		return o.MayHaveEffect() && (!o.IsOK() || !o.isDurable)
	})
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
	return fmt.Sprintf("%q and the count %d", slices.Compact(values), read.Number)
}

package model

import (
	"fmt"
	"slices"
	"time"

	"github.com/hengedb/henge/jepsen/internal/checker"
)

// ExpiringPrefix begins the keys of the documents that expire as a whole during the run. Nothing is removed from them.
const ExpiringPrefix = "expiring"

// checkDocumentExpiry checks that a read returns all of a document or nothing, and nothing once it has expired. It
// reports whether the document may have expired, because otherwise the checks of any other document apply.
func (m *Model) checkDocumentExpiry(result *checker.Result, k *keyHistory, read *Operation) (mayHaveExpired bool) {
	judgedAt := max(read.Ended, read.AsOf)
	margin := 2 * m.clockError(k.all[0].Began, judgedAt) // one clock sets the expiry, and another judges it
	earliest, latest := m.documentExpiryRange(k, read, margin)
	if judgedAt < earliest {
		result.Stats["before expiry"]++
		return false
	}

	// A later update may have begun a new document.
	early := slices.DeleteFunc(slices.Clone(k.updates), func(o *Operation) bool { return o.latestEffect >= earliest })
	shown := slices.IndexFunc(early, func(o *Operation) bool { return hasID(read.Shown, o.ID) })
	missing := slices.IndexFunc(early, func(o *Operation) bool { return !hasID(read.Shown, o.ID) && mustSee(read, o) })
	if len(early) > 0 && latest < read.Began {
		result.Stats["after expiry"]++
	}

	switch {
	case shown < 0:
	case latest < read.Began:
		report(result, fmt.Sprintf("%v returned the element of %v, whose document had expired by %v", read, early[shown], latest), early[shown], read)
	case missing >= 0:
		report(result, fmt.Sprintf("%v returned a part of a document, without the element of %v", read, early[missing]), early[missing], read)
	}
	return true
}

// documentExpiryRange returns the bounds of the true time at which a key's first document expires for a read.
func (m *Model) documentExpiryRange(k *keyHistory, read *Operation, margin time.Duration) (earliest, latest time.Duration) {
	sources := slices.DeleteFunc(slices.Clone(k.all), func(o *Operation) bool { return o.DocumentTTL == 0 || !o.MayHaveEffect() })

	earliest = Never
	for _, o := range sources {
		expiry := o.Began + o.DocumentTTL - margin
		isRenewed := slices.ContainsFunc(sources, func(r *Operation) bool {
			return r != o && mustSee(read, r) && r.latestEffect < expiry && o.latestStamp < r.earliestStamp
		})
		if !isRenewed {
			earliest = min(earliest, expiry)
		}
		latest = max(latest, o.latestEffect+o.DocumentTTL+margin)
	}

	if !slices.ContainsFunc(sources, func(o *Operation) bool { return mustSee(read, o) }) {
		latest = Never
	}
	return earliest, latest
}

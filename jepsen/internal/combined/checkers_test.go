package combined

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/hengedb/henge/jepsen/checker"
	"github.com/hengedb/henge/jepsen/history"
)

// keyCheckers returns the checkers of the shared buckets, by name.
func keyCheckers() map[string]func(*model, *keyHistory, *checker.Result) {
	return map[string]func(*model, *keyHistory, *checker.Result){
		"phantom":     (*model).checkPhantoms,
		"lost":        (*model).checkLost,
		"resurrected": (*model).checkResurrected,
		"one winner":  (*model).checkWinners,
		"expiry":      (*model).checkExpiry,
	}
}

// observations returns the reads of a key. They include exclusive writes, whose success shows what the key held.
func (k *keyHistory) observations() []*operation {
	reads := slices.Clone(k.reads)
	for _, w := range k.writes {
		if w.isOK() && w.isExclusive {
			reads = append(reads, conditionOf(w))
		}
	}
	return reads
}

// conditionOf returns the read that a successful exclusive write implies.
func conditionOf(w *operation) *operation {
	read := *w
	read.shown = w.seen
	return &read
}

func hasID(versions []version, id string) bool {
	return slices.ContainsFunc(versions, func(v version) bool { return v.id == id })
}

// checkPhantoms checks that a read returns only values that were written, and not rejected.
func (m *model) checkPhantoms(k *keyHistory, result *checker.Result) {
	for _, read := range k.observations() {
		for _, v := range read.shown {
			result.Stats["values"]++
			switch w := k.byID[v.id]; {
			case w == nil || w.began > read.ended:
				report(result, fmt.Sprintf("%v returned %s, which nobody had written", read, v.id), read)
			case !w.mayHaveEffect():
				report(result, fmt.Sprintf("%v returned %s, whose write was rejected with %s", read, v.id, w.code), w, read)
			}
		}
	}
}

// checkLost checks that a read returns every put that it must see, unless that may have been replaced or have expired.
func (m *model) checkLost(k *keyHistory, result *checker.Result) {
	for _, read := range k.observations() {
		if !read.isStrong && !read.isFinal {
			continue
		}

		explained := m.explain(k, read)
		for _, w := range k.writes {
			if w.f != history.Put || !mustSee(read, w) {
				continue
			}
			result.Stats["required"]++
			if !explained[w] {
				report(result, fmt.Sprintf("%v returned %v, and nothing can have replaced %v", read, idsOf(read.shown), w), w, read)
				break
			}
		}
	}
}

func idsOf(versions []version) []string {
	ids := make([]string, len(versions))
	for i, v := range versions {
		ids[i] = v.id
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// explain returns the writes that are consistent with a read: those that it returned, those that may be invisible, and
// those that one of these may have replaced.
func (m *model) explain(k *keyHistory, read *operation) map[*operation]bool {
	explained := make(map[*operation]bool)
	var queue []*operation
	for _, w := range k.writes {
		if !w.mayHaveEffect() || w.began > read.ended || w.id == read.id {
			continue
		}

		isDropped := slices.ContainsFunc(k.drops, func(d *operation) bool { return w.began <= d.ended && d.began <= read.ended })
		isInvisible := w.f == history.Delete || isDropped || m.mayHaveExpired(k, w, read)
		if hasID(read.shown, w.id) || isInvisible {
			explained[w] = true
			queue = append(queue, w)
		}
	}

	for ; len(queue) > 0; queue = queue[1:] {
		newer := queue[0]
		for _, w := range k.writes {
			switch {
			case explained[w]:
			case k.bucket == lwwBucket:
				explained[w] = m.mayBeNewer(newer, w) // timestamps are totally ordered, so chains add nothing
			case hasID(newer.seen, w.id) || newer.isBlind && w.began <= m.latestEffect(newer):
				explained[w] = true
				if w.mayHaveEffect() {
					queue = append(queue, w)
				}
			}
		}
	}
	return explained
}

// checkResurrected checks that a read returns no value that was replaced by a write that the read must see.
func (m *model) checkResurrected(k *keyHistory, result *checker.Result) {
	for _, read := range k.observations() {
		for _, v := range read.shown {
			put := k.byID[v.id]
			if put == nil {
				continue
			}
			result.Stats["values"]++

			// Deleting an expired value produces no event, and a consumer that ignores renewals is recorded with its
			// expired values (see catchUpFeeds). It does not know of a renewal that has shortened the TTL.
			silentDeletesFrom := never
			if read.isCache && read.feature == "feeds" {
				silentDeletesFrom = min(cmp.Or(v.expires, never), m.earliestExpiry(k, put, never))
			}

			isSame := func(seen version) bool { return m.isSameVersion(k, seen, v) }
			for _, w := range k.writes {
				if w.f == history.Delete && w.began > silentDeletesFrom {
					continue
				}

				deletesNothing := w.f == history.Delete && w.hasContext && len(w.seen) == 0
				isNewer := k.bucket == lwwBucket && !deletesNothing && mustSee(w, put) && !m.mayBeNewer(put, w)
				isOverwritten := w.isBlind && m.isUndisturbed(w) && mustSee(w, put) && k.bucket == siblingsBucket
				isReplaced := isNewer || isOverwritten || slices.ContainsFunc(w.seen, isSame)
				if isReplaced && w != put && (mustSee(read, w) || !read.isCache && hasID(read.shown, w.id) && hasID(w.seen, v.id)) {
					report(result, fmt.Sprintf("%v returned %s, which %v had replaced", read, v.id, w), put, w, read)
					break
				}
			}

			for _, d := range k.drops {
				if m.latestEffect(put) < d.began && d.ended < read.began && (read.isFinal || !read.isCache) {
					report(result, fmt.Sprintf("%v returned %s of the dropped bucket", read, v.id), put, d, read)
				}
			}
		}
	}
}

// isSameVersion reports whether two reads have certainly returned the same version. A write that failed over or was
// retried may have two, and one may survive the replacement of the other (docs/limits.md, Consistency).
func (m *model) isSameVersion(k *keyHistory, a, b version) bool {
	put := k.byID[a.id]
	switch {
	case a.id != b.id || put == nil:
		return false
	case a.dot != "" && b.dot != "":
		return a.dot == b.dot
	}

	return !m.enabled[withDistance] && !m.isDisturbed(put.began, put.ended, isAnyFault)
}

// checkWinners checks that of the exclusive writes on one version at most one succeeds, and that in an lww bucket no
// other replaces it.
func (m *model) checkWinners(k *keyHistory, result *checker.Result) {
	reads := k.observations()
	for _, winner := range k.writes {
		if !winner.isOK() || !winner.isExclusive {
			continue
		}
		result.Stats["winners"]++

		for _, rival := range k.writes {
			if rival == winner || !rival.isExclusive || !rival.mayHaveEffect() {
				continue
			}

			isSame := m.haveSameCondition(k, winner, rival)
			if isSame && rival.isOK() && winner.index < rival.index {
				report(result, fmt.Sprintf("both %v and %v succeeded on %v", winner, rival, idsOf(winner.seen)), winner, rival)
			}

			// A winner outranks every ballot that was prepared before it, whatever the clocks and conditions were.
			isEarlier := m.latestArrival(rival)+maxLateness < winner.began && !m.losesDisk
			if rival.isOK() || k.bucket != lwwBucket || !isSame && !isEarlier {
				continue
			}

			result.Stats["losers"]++
			for _, read := range reads {
				if mustSee(read, winner) && hasID(read.shown, rival.id) {
					report(result, fmt.Sprintf("%v returned %v, which had lost to %v", read, rival, winner), winner, rival, read)
					break
				}
			}
		}
	}
}

// haveSameCondition reports whether two conditional writes require the same version. Two that require the key to be
// absent do so only if neither can have been removed before the other.
func (m *model) haveSameCondition(k *keyHistory, a, b *operation) bool {
	if !slices.EqualFunc(a.seen, b.seen, func(v, w version) bool { return m.isSameVersion(k, v, w) }) {
		return false
	}
	if len(a.seen) > 0 {
		return true
	}

	mayBeGone := func(first, second *operation) bool {
		read := conditionOf(second)
		read.ended = m.latestEffect(second)
		return m.explain(k, read)[first]
	}
	return !mayBeGone(a, b) && !mayBeGone(b, a)
}

// expiryRange returns the bounds of the expiry that a put or renewal sets, in the time of the node that stores it.
func (m *model) expiryRange(o *operation) (earliest, latest time.Duration) {
	if o.ttl == 0 {
		return o.expiresAt, o.expiresAt
	}
	end := m.latestEffect(o)
	return o.began + o.ttl - m.clockError(end), end + o.ttl + m.clockError(end)
}

// expirySources returns the operations that may have set the expiry of a put's value.
func (m *model) expirySources(k *keyHistory, put *operation) []*operation {
	sources := []*operation{put}
	for _, o := range slices.Concat(k.renewals, k.writes) {
		isInherited := put.keepsExpiry && o.f != history.Delete && o.began <= m.latestEffect(put)
		isRenewal := o.f == history.Renew && m.latestEffect(o) >= put.began
		if o != put && o.mayHaveEffect() && (isInherited || isRenewal) {
			sources = append(sources, o)
		}
	}
	return sources
}

// mayHaveExpired reports whether a put's value may have expired for a read.
func (m *model) mayHaveExpired(k *keyHistory, put, read *operation) bool {
	// A backup lacks the renewals that followed it.
	if read.asOf != 0 {
		return m.earliestExpiry(k, put, read.began) <= read.asOf
	}

	if put.earliestExpiry == 0 {
		put.earliestExpiry = m.earliestExpiry(k, put, never)
	}
	return put.earliestExpiry <= read.ended
}

// earliestExpiry returns the first true time at which a put's value may be invisible. Only renewals that ended before
// the given time can postpone that.
func (m *model) earliestExpiry(k *keyHistory, put *operation, before time.Duration) time.Duration {
	first := never
	for _, source := range m.expirySources(k, put) {
		earliest, _ := m.expiryRange(source)
		earliest -= m.clockError(earliest + m.maxClockOffset)

		isExtended := slices.ContainsFunc(k.renewals, func(r *operation) bool {
			return m.overrides(r, source) && mustSee(r, put) && r.ended < min(earliest, before)
		})
		if !isExtended {
			first = min(first, earliest)
		}
	}
	return first
}

// overrides reports whether a renewal has certainly replaced the expiry that an earlier operation set.
func (m *model) overrides(renewal, earlier *operation) bool {
	return renewal.isOK() && renewal.isDurable && mustSee(renewal, earlier) && !m.mayBeNewer(earlier, renewal)
}

// checkExpiry checks that a read returns no expired value, that some request has set each expiry, and that a
// read-modify-write does not undo a renewal.
func (m *model) checkExpiry(k *keyHistory, result *checker.Result) {
	for _, read := range k.reads {
		for _, v := range read.shown {
			put := k.byID[v.id]
			if put == nil || v.expires == 0 || read.isCache {
				continue
			}
			result.Stats["values"]++
			if v.expires < read.began-m.clockError(read.ended) {
				report(result, fmt.Sprintf("%v returned %s, which had expired at %v", read, v.id, v.expires), put, read)
			}

			sources := slices.DeleteFunc(m.expirySources(k, put), func(o *operation) bool {
				earliest, latest := m.expiryRange(o)
				return v.expires < earliest || v.expires > latest
			})
			if len(sources) == 0 {
				report(result, fmt.Sprintf("%v returned %s with the expiry %v, which no request has set", read, v.id, v.expires), put, read)
				continue
			}

			for _, renewal := range k.renewals {
				if mustSee(read, renewal) && m.isUndone(k, renewal, put, sources) {
					report(result, fmt.Sprintf("%v returned %s with the expiry from before %v", read, v.id, renewal), put, renewal, read)
					break
				}
			}
		}
	}
}

// isUndone reports whether a renewal is lost, given the operations that may have set the expiry of put's value.
func (m *model) isUndone(k *keyHistory, renewal, put *operation, sources []*operation) bool {
	// A read-modify-write may miss a renewal that races with it during a fault (docs/limits.md, Consistency).
	if put.keepsExpiry && m.isDisturbed(renewal.began, m.latestEffect(renewal), isAnyFault) {
		return false
	}

	// A source that only passed on an expiry counts through the one that set it.
	return !slices.ContainsFunc(sources, func(o *operation) bool {
		isInherited := o.keepsExpiry && o.isOK() && o.isExclusive && len(k.drops) == 0
		return !isInherited && !m.overrides(renewal, o)
	})
}

// checkCopies checks that the final reads of a feature, which keeps a copy of the data, equal those of the cluster.
func (m *model) checkCopies(feature string, result *checker.Result) {
	for _, k := range m.keys {
		i := slices.IndexFunc(k.reads, func(o *operation) bool { return o.feature == finalRead })
		if i < 0 || m.mayHaveVanishedWrite(k) {
			continue
		}

		final := k.reads[i]
		for _, copied := range k.reads {
			if copied.feature != feature || !copied.isFinal || copied.isCache {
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
func (m *model) mayHaveVanishedWrite(k *keyHistory) bool {
	return m.firstCrash != never && slices.ContainsFunc(slices.Concat(k.writes, k.renewals, k.updates), func(o *operation) bool {
		return o.mayHaveEffect() && (!o.isOK() || !o.isDurable)
	})
}

// lastingState describes what a read returned, without the values that expire during the run.
func lastingState(read *operation) string {
	var values []string
	for _, v := range read.shown {
		switch {
		case v.expires == 0 || v.expires == never:
			values = append(values, v.id)
		case v.expires > longTTL/2:
			values = append(values, fmt.Sprintf("%s until %v", v.id, v.expires.Round(time.Hour)))
		}
	}
	slices.Sort(values)
	return fmt.Sprintf("%q and the count %d", slices.Compact(values), read.number)
}

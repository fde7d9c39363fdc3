package model

import (
	"slices"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/replication/request"
)

// An update keeps the renewals of the values from which it descends, whatever the quorums and the faults. This file has
// that rule, and the two cases in which racingRenewal lifts it: a concurrent put, and a freed value.

// originOf returns the write that has set the expiry which w has inherited, or w itself.
func (k *keyHistory) originOf(w *Operation) *Operation {
	for range k.writes { // bounds the cycle that an invalid history can have
		if !w.KeepsExpiry || len(w.Seen) != 1 || k.byID[w.Seen[0].ID] == nil {
			break
		}
		w = k.byID[w.Seen[0].ID]
	}
	return w
}

// soleOrigin returns the put from whose only version all other writes of a key descend, or nil if there is none. Every
// successful renewal has then found that version or a descendant, even if it has read no majority.
func (m *Model) soleOrigin(k *keyHistory) (origin *Operation) {
	for _, w := range k.writes {
		switch {
		case !w.MayHaveEffect():
		case origin == nil:
			origin = k.originOf(w)
		case origin != k.originOf(w):
			return nil
		}
	}

	if origin == nil || origin.F != history.Put || len(k.drops) > 0 || m.mayHaveDuplicate(origin) {
		return nil
	}
	return origin
}

// mayHaveDuplicate reports whether a put may have two versions, each of which has set its own expiry.
func (m *Model) mayHaveDuplicate(put *Operation) bool {
	return m.mayBeSentTwice(put) && (put.LastDelivery > 0 || !m.isPrompt(put))
}

// mayMissRenewal reports whether the manual allows that an update lacks a renewal by the time of a read.
func (m *Model) mayMissRenewal(k *keyHistory, update, renewal, read *Operation) bool {
	isRace := update.KeepsExpiry && m.isDisturbed(renewal.Began, renewal.latestEffect+m.maxLateness(), causesFailover)
	return isRace && (m.hasConcurrentPut(k, update) || m.mayBeFreed(k, update, renewal, read)) && m.allows(racingRenewal)
}

// hasConcurrentPut reports whether a write of another origin may lie between an update and its own origin. It can have
// discarded a renewal together with the old value, or have received it, and the update then wins by its timestamp.
func (m *Model) hasConcurrentPut(k *keyHistory, update *Operation) bool {
	origin := k.originOf(update)
	return m.mayHaveDuplicate(origin) || slices.ContainsFunc(k.writes, func(w *Operation) bool {
		return w.MayHaveEffect() && m.mayBeNewer(w, origin) && m.mayBeNewer(update, w) && k.originOf(w) != origin
	})
}

// mayBeFreed reports whether an update may have expired before a read, and have been reclaimed without a renewal. A
// replica that has stored the renewal prevents that, unless a disk is nearly full or the replica is replaced.
func (m *Model) mayBeFreed(k *keyHistory, update, renewal, read *Operation) bool {
	origin := k.originOf(update)
	expiry, _ := m.expiryRange(origin)
	if expiry > read.Ended+m.clockError(origin.Began, read.Ended) {
		return false
	}

	isOnPrimary := slices.ContainsFunc(renewal.Replicas, func(r henge.ReplicaResult) bool {
		return r.Role == request.Primary && r.Result == request.ResultOK
	})
	mayBeReplaced := slices.ContainsFunc(m.Changes, func(f evidence.Fault) bool { return renewal.Began <= f.To+settleTime })
	return !isOnPrimary || mayBeReplaced || m.isFollowedByDiskLoss(renewal) || m.isDisturbed(origin.Began, read.Ended, isKind("full"))
}

// isKeptAlive reports whether a renewal must have kept a put's value alive until the final read, or have revived it.
func (m *Model) isKeptAlive(k *keyHistory, put, read *Operation) bool {
	mayShorten := func(renewal *Operation) bool {
		expiry, _ := m.expiryRange(renewal)
		return renewal.MayHaveEffect() && expiry <= read.Ended+m.clockError(renewal.Began, read.Ended)
	}
	if len(k.renewals) == 0 || slices.ContainsFunc(k.renewals, mayShorten) || m.soleOrigin(k) == nil {
		return false
	}
	return slices.ContainsFunc(k.renewals, func(r *Operation) bool { return mustSee(read, r) && !m.mayMissRenewal(k, put, r, read) })
}

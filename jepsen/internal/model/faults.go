package model

import (
	"slices"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/evidence"
	"github.com/hengedb/henge/replication"
)

// settleTime is how long a fault has effects after it has ended: stalled connections resume, and nodes notice that.
const settleTime = 13 * time.Second

// isDisturbed reports whether a fault for which the filter holds had effects between two times.
func (m *Model) isDisturbed(from, to time.Duration, filter func(evidence.Fault) bool) bool {
	return slices.ContainsFunc(m.Faults, func(f evidence.Fault) bool { return f.From <= to && from <= f.To+settleTime && filter(f) })
}

func (m *Model) removesMember(f evidence.Fault) bool { return slices.Contains(m.Removals, f.From) }

func isAnyFault(evidence.Fault) bool { return true }

// IsNetworkFault reports whether a kind of fault affects only the links between nodes.
func IsNetworkFault(kind string) bool {
	return slices.Contains([]string{"split", "oneway", "slow", "reorder", "keyisolation", "reset", "heal"}, kind)
}

// ClientLinkFault is the kind of fault that delays the requests of all clients to one node.
const ClientLinkFault = "client link"

func isKind(kinds ...string) func(evidence.Fault) bool {
	return func(f evidence.Fault) bool { return slices.Contains(kinds, f.Kind) }
}

// isCrash selects the faults that discard what a node has not synced.
func isCrash(f evidence.Fault) bool { return f.Kind == "kill" || f.Kind == "power" || f.Kind == "swap" }

// causesFailover selects the faults during which a key can change its coordinator, or use fallbacks.
func causesFailover(f evidence.Fault) bool {
	if f.Kind == "clock" {
		return f.Offset.Abs() > replication.DefaultMaxSkew
	}
	return f.Kind != "copy" && f.Kind != ClientLinkFault
}

// isOtherFault selects the causes of a failover that do more than make nodes unreachable.
func isOtherFault(f evidence.Fault) bool {
	return causesFailover(f) && !IsNetworkFault(f.Kind) && f.Kind != "kill" && f.Kind != "power"
}

// isStable reports whether every key had one coordinator and all its primaries between two times.
func (m *Model) isStable(from, to time.Duration) bool {
	return !m.MayFailOver && !m.isDisturbed(from, to, causesFailover)
}

// mayInvolve reports whether a node of the fault may have stored a write.
func mayInvolve(f evidence.Fault, write *Operation) bool {
	isUnknown := len(f.Nodes) == 0 || len(write.Replicas) == 0 || !write.IsOK()
	return isUnknown || slices.ContainsFunc(write.Replicas, func(r henge.ReplicaResult) bool { return slices.Contains(f.Nodes, r.Name) })
}

// isFollowedByCrash reports whether a node that may have stored a write has crashed since.
func (m *Model) isFollowedByCrash(write *Operation) bool {
	return slices.ContainsFunc(m.Faults, func(f evidence.Fault) bool { return isCrash(f) && write.Began <= f.To && mayInvolve(f, write) })
}

// isFollowedByDiskLoss reports whether a node that may have stored a write has lost its data since.
func (m *Model) isFollowedByDiskLoss(write *Operation) bool {
	return slices.ContainsFunc(m.Faults, func(f evidence.Fault) bool {
		return isKind("wipe", "restore", "swap", "amend", "silent")(f) && write.Began <= f.To && mayInvolve(f, write)
	})
}

// findRollback returns when a disk that may have changed a key since it was copied was rolled back, or Never.
func (m *Model) findRollback(k *keyHistory) time.Duration {
	var copiedAt time.Duration
	for _, f := range m.Faults {
		if f.Kind == "copy" {
			copiedAt = f.From
		}

		// Reads count too, because they repair replicas and choose proposals. A holder renews its lock until HeldTo.
		isUndone := func(o *Operation) bool {
			return o.Began <= f.From && copiedAt <= max(o.latestEffect, o.HeldTo)+m.maxLateness()
		}
		if f.Kind == "restore" && m.allows(rolledBackDisk) && slices.ContainsFunc(k.all, isUndone) {
			return f.From
		}
	}
	return Never
}

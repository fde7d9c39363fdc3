package model

import (
	"slices"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/replication"
)

const (
	// maxRetransmitDelay is the longest that a simulated connection stays stalled after its link has healed.
	maxRetransmitDelay = 10 * time.Second
	// detectionTime is how long gossip and probes take to find a node that has returned.
	detectionTime = 3 * time.Second
	// settleTime is the longest that any fault has effects after it has ended.
	settleTime = maxRetransmitDelay + detectionTime
	// clockProbeInterval is how long nodes may take to notice that a peer's clock has stepped.
	clockProbeInterval = 5 * time.Second
	// replicaTimeout is the shortest silence after which a request turns to another node.
	replicaTimeout = 100 * time.Millisecond
)

// settleTimeOf returns how long a fault has effects after it has ended. Only a simulation bounds that for each kind.
func (m *Model) settleTimeOf(f evidence.Fault) time.Duration {
	if len(m.Views) == 0 {
		return settleTime
	}

	switch f.Kind {
	case "split", "oneway", ClientLinkFault: // TCP has backed off for at most as long as the outage
		return min(f.To-f.From, maxRetransmitDelay) + detectionTime
	case "reorder", "slowdisk":
		return f.Delay + detectionTime
	case "keyisolation":
		return 2*f.Delay + detectionTime
	case "power", "clock", "full":
		return settleTime
	case HostStallFault:
		return 0
	}
	return detectionTime
}

// isDisturbed reports whether a fault for which the filter holds had effects between two times.
func (m *Model) isDisturbed(from, to time.Duration, filter func(evidence.Fault) bool) bool {
	return slices.ContainsFunc(m.Faults, func(f evidence.Fault) bool {
		return f.From <= to && from <= f.To+settleTime && filter(f) && from <= f.To+m.settleTimeOf(f)
	})
}

func (m *Model) removesMember(f evidence.Fault) bool { return slices.Contains(m.Removals, f.From) }

func isAnyFault(evidence.Fault) bool { return true }

// IsNetworkFault reports whether a kind of fault affects only the links between nodes.
func IsNetworkFault(kind string) bool {
	return slices.Contains([]string{"split", "oneway", "slow", "reorder", "keyisolation", "reset", "heal"}, kind)
}

// ClientLinkFault is the kind of fault that delays the requests of all clients to one node.
const ClientLinkFault = "client link"

// HostStallFault is the kind of fault in which the machine of a run with real processes does not schedule them in time.
const HostStallFault = "host stall"

func isKind(kinds ...string) func(evidence.Fault) bool {
	return func(f evidence.Fault) bool { return slices.Contains(kinds, f.Kind) }
}

// isCrash selects the faults that discard what a node has not synced.
func isCrash(f evidence.Fault) bool { return f.Kind == "kill" || f.Kind == "power" || f.Kind == "swap" }

// isSimple selects the crashes, pauses and cuts, after which a node is entirely silent for its peer.
func isSimple(f evidence.Fault) bool { return isCrash(f) || isKind("stall", "split", "oneway")(f) }

// causesFailover selects the faults during which a key can change its coordinator, or use fallbacks.
func causesFailover(f evidence.Fault) bool {
	if f.Kind == "clock" {
		return f.Offset.Abs() > replication.DefaultMaxSkew
	}
	return f.Kind != "copy" && f.Kind != ClientLinkFault
}

// isOutage selects the faults that stop, delay or separate nodes. Wrong clocks and layout changes are not among them.
func isOutage(f evidence.Fault) bool {
	return IsNetworkFault(f.Kind) || isKind("kill", "power", "stall", "slowdisk", "full")(f)
}

// impairsNode selects the faults whose nodes need not serve requests, and count towards no quorum.
func impairsNode(f evidence.Fault) bool {
	switch f.Kind {
	case "clock":
		return causesFailover(f)
	case "slowdisk":
		return f.Delay >= replicaTimeout
	}
	return isKind("kill", "power", "swap", "stall", "full", "restore")(f)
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

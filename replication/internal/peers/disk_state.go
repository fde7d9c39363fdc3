package peers

import (
	"cmp"
	"context"
	"time"

	"github.com/hengedb/henge/replication/internal/health"
	"github.com/hengedb/henge/ring"
)

// This file has the rules by which a node steps aside as a coordinator. They perform no I/O; disk_monitor.go applies them.

// DiskState ranks a node as a coordinator, the lowest first. Its values are part of the wire format.
type DiskState byte

// Values of DiskState.
const (
	DiskOK   DiskState = iota
	DiskSlow           // much slower than the other nodes' disks, or stalled
	DiskFull           // below the low watermark
)

func (s DiskState) String() string { return [...]string{"ok", "slow", "full"}[s] }

// DiskView is an immutable snapshot of the states of all nodes' disks. In a nil view, all are DiskOK.
type DiskView struct {
	// SteppedAside ends when this node next steps aside. The requests that were routed under the view must then fail over.
	SteppedAside context.Context

	degraded map[ring.NodeID]diskReport
}

type diskReport struct {
	state DiskState
	at    time.Time
}

// State returns the state of a node's disk.
func (v *DiskView) State(id ring.NodeID) DiskState {
	if v == nil {
		return DiskOK
	}
	return v.degraded[id].state
}

// IsDegraded reports whether a node has stepped aside.
func (v *DiskView) IsDegraded(id ring.NodeID) bool { return v.State(id) != DiskOK }

// Compare orders nodes by their states.
func (v *DiskView) Compare(a, b ring.NodeID) int { return cmp.Compare(v.State(a), v.State(b)) }

const (
	// slowLatency is the latency from which a disk can count as slow. Its node then exceeds the replica timeout.
	slowLatency = health.MinTimeout
	// A lower latency counts once it has lasted for elevatedChecks checks, or about a second. It fails no request, but
	// the updates of a busy key queue up behind it.
	elevatedLatency = slowLatency / 4
	elevatedChecks  = 10
	// readsPerLookup weighs reads against fsyncs. A write waits for one fsync, but a lookup that misses the block cache
	// reads an index block and then a data block, and may do so for several LSM levels.
	readsPerLookup = 2
	// If the page cache serves most reads, a few misses in a row elevate a short average on any disk. Reads therefore count
	// as elevated only by their mean over longReadPeriod, and the other disks must be faster over that period too. The mean
	// over shortReadPeriod must be at least half as high, or a node would step aside after a slow period of all disks, as
	// soon as the others had forgotten it.
	longReadPeriod  = 10 * time.Second
	shortReadPeriod = 2 * time.Second
	// The mean over shortReadPeriod suffices if the reads in that period add up to minSlowReads times the slowest one, which
	// a few misses cannot do. Otherwise a node's updates would queue up for seven seconds while the long mean rose.
	minSlowReads = 10
	// warmUpPeriod is how long after its start a node accepts elevated reads, because it is filling its caches while the
	// others serve from theirs. A rolling restart would otherwise make each node step aside in turn.
	warmUpPeriod = 5 * time.Minute
	// stallFactor is how much longer a single fsync or read must take, because healthy disks also pause now and then.
	stallFactor = 3
	// slowFactor is how much faster the other disks must be. Otherwise another coordinator would gain little.
	slowFactor = 4
	// maxElevatedLimit is the highest limit of a probe for an elevated latency. The limit for a slow or stalled disk is always
	// above it, so the probed node can distinguish the two.
	maxElevatedLimit = slowLatency/slowFactor - time.Millisecond
	// maxProbeLimit is the slowest fsync with which another node could serve a write within the default timeout.
	maxProbeLimit = 250 * time.Millisecond

	// A node resumes coordinating once its disk has been healthy for a delay between these bounds, because each change of
	// coordinator can create siblings and conflicts. The delay doubles with each relapse within maxResumeDelay.
	minResumeDelay = 3 * time.Second
	maxResumeDelay = time.Minute
)

// diskLatency is the measure of a slow disk. Each figure is the greater of those for fsyncs and for reads, of which it
// includes only the kinds that the disk is performing.
type diskLatency struct {
	isInUse  bool
	recent   time.Duration
	mean     time.Duration // like recent, but reads are averaged over seconds, and count only after the warmUpPeriod
	steady   time.Duration // like mean, but reads count readsPerLookup times
	inFlight time.Duration // how long the oldest operation in progress has taken
}

// isUsualDelay reports whether a read in flight is no sign of a stall, given its age and the slowest read that has ended
// recently. On a throttled volume, where reads that miss the page cache routinely take slowLatency, about one in a hundred
// takes stallFactor times as long. A read on such a disk must take twice that to count. An earlier stall is no excuse.
func isUsualDelay(age, slowest time.Duration) bool {
	return slowest >= slowLatency && max(age, slowest) < 2*stallFactor*slowLatency
}

// canMissesExplain reports whether the limit of a probe is for a latency that counts as slow, but is less than twice that, as
// it can be after a few misses of the page cache.
func canMissesExplain(limit time.Duration) bool {
	latency := limit * slowFactor
	return slowLatency <= latency && latency < 2*slowLatency
}

// ownDisk decides the state of this node's disk. The zero value is DiskOK.
type ownDisk struct {
	state       DiskState
	lastFault   time.Time
	resumeDelay time.Duration
	elevated    int // consecutive checks with a latency of at least elevatedLatency
}

// recordLatency must be called once per check, before probeLimit.
func (d *ownDisk) recordLatency(l diskLatency) {
	if l.steady < elevatedLatency {
		d.elevated = 0
		return
	}
	d.elevated = min(d.elevated+1, elevatedChecks)
}

// probeLimit returns how fast the other nodes' disks must be for this disk to count as slow, or 0 if it is fast enough
// in any case.
func (d *ownDisk) probeLimit(l diskLatency) time.Duration {
	if latency := d.withHysteresis(max(l.recent, l.inFlight/stallFactor)); latency >= slowLatency {
		return min(latency/slowFactor, maxProbeLimit)
	}
	return d.elevatedLimit(l)
}

// elevatedLimit is like probeLimit, but considers only a latency that has lasted.
func (d *ownDisk) elevatedLimit(l diskLatency) time.Duration {
	if d.elevated < elevatedChecks || l.steady < elevatedLatency {
		return 0
	}
	return min(d.withHysteresis(l.mean)/slowFactor, maxElevatedLimit)
}

// withHysteresis doubles the latency of a slow disk, so that one that is close to a threshold does not alternate.
func (d *ownDisk) withHysteresis(latency time.Duration) time.Duration {
	if d.state == DiskSlow {
		return 2 * latency
	}
	return latency
}

// observe records a measurement. A fault takes effect at once, and a recovery after resumeDelay.
func (d *ownDisk) observe(measured DiskState, now time.Time) {
	healthyFor := now.Sub(d.lastFault).Abs()
	if measured == DiskOK {
		if healthyFor >= d.resumeDelay {
			d.state = DiskOK
		}
		return
	}

	switch {
	case d.state != DiskOK:
	case healthyFor < d.resumeDelay+maxResumeDelay:
		d.resumeDelay = min(2*d.resumeDelay, maxResumeDelay)
	default:
		d.resumeDelay = minResumeDelay
	}
	d.state = measured
	d.lastFault = now
}

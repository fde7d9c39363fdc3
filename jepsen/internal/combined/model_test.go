package combined

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/jepsen/checker"
	"github.com/hengedb/henge/jepsen/evidence"
	"github.com/hengedb/henge/jepsen/history"
	"github.com/hengedb/henge/jepsen/lab"
	"github.com/hengedb/henge/replication/request"
)

// model is the reference model: the history of each key, and what the faults of the run permit.
type model struct {
	*config
	*recorder
	faults []evidence.Fault
	keys   []*keyHistory

	maxClockOffset time.Duration // of any node at any time
	// When the first fault of each kind began, or never.
	firstFault, firstCrash, firstWrongClock, firstRollback time.Duration
	losesDisk                                              bool
}

// keyHistory has the operations on one key, in the order of their invocation.
type keyHistory struct {
	bucket, key string
	writes      []*operation // puts and deletes
	renewals    []*operation
	updates     []*operation
	reads       []*operation // only those that succeeded
	grants      []*operation
	drops       []*operation // of the bucket
	byID        map[string]*operation
}

func newModel(c *config, r *recorder, faults []evidence.Fault) *model {
	m := &model{config: c, recorder: r, faults: faults}
	m.firstFault = m.firstOf()
	m.firstCrash = m.firstOf("kill", "power", "swap", "slowdisk")
	m.firstWrongClock = m.firstOf("clock")
	m.firstRollback = m.firstOf("restore")
	m.losesDisk = m.firstOf("wipe", "restore", "swap", "amend", "silent") != never
	for _, step := range c.plan {
		m.maxClockOffset = max(m.maxClockOffset, step.Offset.Abs())
	}

	drops := make(map[string][]*operation)
	for _, o := range r.ops {
		if o.feature == "bucket drops" {
			drops[o.bucket] = append(drops[o.bucket], o)
		}
	}

	byName := make(map[string]*keyHistory)
	for _, o := range r.ops {
		if o.key == "" {
			continue
		}
		name := o.bucket + "/" + o.key
		if byName[name] == nil {
			byName[name] = &keyHistory{bucket: o.bucket, key: o.key, drops: drops[o.bucket], byID: make(map[string]*operation)}
		}
		m.classify(o, drops[o.bucket])
		m.markLinearizable(o)
		byName[name].add(o)
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		m.keys = append(m.keys, byName[name])
	}
	return m
}

func (k *keyHistory) add(o *operation) {
	switch {
	case o.isWrite():
		k.writes = append(k.writes, o)
		k.byID[o.id] = o
	case o.f == history.Renew:
		k.renewals = append(k.renewals, o)
	case o.f == history.Update:
		k.updates = append(k.updates, o)
	case o.f == history.Get && o.isOK():
		k.reads = append(k.reads, o)
	case o.f == history.Lock && o.isOK():
		k.grants = append(k.grants, o)
	}
}

func (m *model) keysOf(buckets ...string) []*keyHistory {
	return slices.DeleteFunc(slices.Clone(m.keys), func(k *keyHistory) bool { return !slices.Contains(buckets, k.bucket) })
}

// firstOf returns when the first fault of the given kinds began, or of any kind if none is given.
func (m *model) firstOf(kinds ...string) time.Duration {
	first := never
	for _, f := range m.faults {
		if len(kinds) == 0 && f.Kind != string(lab.FaultCopy) || slices.Contains(kinds, f.Kind) {
			first = min(first, f.From)
		}
	}
	return first
}

// settleTime is how long a fault has effects after it has ended: stalled connections resume, and nodes notice that.
const settleTime = 13 * time.Second

// isDisturbed reports whether a fault for which the filter holds had effects between two times.
func (m *model) isDisturbed(from, to time.Duration, filter func(evidence.Fault) bool) bool {
	return slices.ContainsFunc(m.faults, func(f evidence.Fault) bool { return f.From <= to && from <= f.To+settleTime && filter(f) })
}

func (m *model) removesMember(f evidence.Fault) bool { return slices.Contains(m.removals, f.From) }

func isAnyFault(evidence.Fault) bool { return true }

func isNetworkFault(kind string) bool {
	return slices.Contains([]string{"split", "oneway", "slow", "reset", "heal"}, kind)
}

// isOtherFault selects the faults that do more than make nodes unreachable.
func isOtherFault(f evidence.Fault) bool {
	return !isNetworkFault(f.Kind) && f.Kind != "kill" && f.Kind != "power"
}

// isUndisturbed reports whether a request ended before any key can have had a second coordinator.
func (m *model) isUndisturbed(o *operation) bool {
	return o.ended < m.firstFault && !m.enabled[withDistance]
}

// isRolledBack reports whether a disk had been rolled back by the given time, which suspends the guarantees of strict
// quorums, conditional writes and locks (docs/limits.md, Consistency).
func (m *model) isRolledBack(at time.Duration) bool { return at >= m.firstRollback }

// classify decides which guarantees the manual gives for an operation.
func (m *model) classify(o *operation, drops []*operation) {
	// A node serves the old bucket until it learns of the drop, and then discards it.
	if slices.ContainsFunc(drops, func(d *operation) bool { return o.began <= d.ended && d.began <= m.latestEffect(o) }) {
		return
	}

	q := o.quorums
	isSynced, isMajority := q.unsynced != henge.On, q.w != 1
	if o.f == history.Get {
		isSynced, isMajority = true, q.r != 1
	}
	o.isDurable = isSynced && (isMajority || !m.losesDisk)
	if !isSynced || !isMajority || m.isRolledBack(o.ended) || o.isCache {
		return
	}

	// A condition needs no majority of the primaries if the request says so, or if a loser is kept as a sibling.
	keepsLoser := o.bucket == siblingsBucket && o.hasContext
	isSloppy := q.strict == henge.Off || keepsLoser && q.strict != henge.On
	o.isExclusive = o.isConditional && !isSloppy || o.bucket == counterBucket && o.f == history.Update

	// A sloppy quorum is as good as a strict one if only primaries took part. That is certain before the first fault.
	hasOnlyPrimaries := o.usedNoFallbacks && !m.isDisturbed(o.began, o.ended, isOtherFault) || m.isUndisturbed(o)
	o.isStrong = q.strict == henge.On || o.isExclusive || hasOnlyPrimaries
}

// mustSee reports whether a read must reflect a write, or a later one.
func mustSee(read, write *operation) bool {
	if !write.isOK() || write.ended >= read.began && read.follows != write {
		return false
	}
	return read.isFinal && write.isDurable || read.isStrong && write.isStrong
}

// clockOffset bounds the difference between any node's wall clock and true time, up to the given time.
func (m *model) clockOffset(at time.Duration) time.Duration {
	if at < m.firstWrongClock {
		return 0
	}
	return m.maxClockOffset
}

// clockError is like clockOffset, but for the cluster time, which nodes estimate over the network.
func (m *model) clockError(at time.Duration) time.Duration {
	return m.clockOffset(at) + 250*time.Millisecond
}

// maxLateness is how long after its end a request may still be applied: its timeout, with a margin, and one slow fsync.
const maxLateness = 2*time.Second + maxSyncDelay

// latestEffect returns the time after which no coordinator can apply a write. One that failed over, or has no response,
// may be applied until its deadline, by the clock of that coordinator.
func (m *model) latestEffect(o *operation) time.Duration {
	if o.f == history.Get || o.isOK() && m.isUndisturbed(o) {
		return o.ended
	}
	end := m.latestArrival(o) + maxLateness
	return end + m.clockError(end)
}

// latestArrival returns the time by which every attempt of a request has reached its node. The Go client abandons an
// attempt at a stalled node, which reads it before the disconnect and within the client's longer timeout
// (docs/limits.md, Clocks and suspended machines).
func (m *model) latestArrival(o *operation) time.Duration {
	arrival := o.ended
	for _, f := range m.faults {
		if o.node == goClientName && f.Kind == "stall" && f.From <= o.ended {
			arrival = max(arrival, min(f.To, o.began+client.DefaultTimeout))
		}
	}
	return arrival
}

// mayBeNewer reports whether a may have a later timestamp than b. Timestamps follow true time, except that a clock
// resumes ahead of it after a crash or a stalled fsync, or is wrong (docs/limits.md, Clocks).
func (m *model) mayBeNewer(a, b *operation) bool {
	end := m.latestEffect(a)
	lead := 20*time.Millisecond + 2*m.clockOffset(max(end, b.ended)) // a ballot is a millisecond above its rival
	if end >= m.firstCrash {
		lead += 10 * time.Second
	}
	return end+lead >= b.began
}

// check runs the checkers of plain keys and those of the given features.
func (m *model) check(features []feature) checker.Report {
	results := make(map[string]*checker.Result)
	resultOf := func(name string) *checker.Result {
		if results[name] == nil {
			results[name] = &checker.Result{Checker: name, Valid: checker.Valid, Stats: make(map[string]int)}
		}
		return results[name]
	}

	for name, check := range keyCheckers() {
		for _, k := range m.keysOf(sharedBuckets...) {
			check(m, k, resultOf(name))
		}
	}
	for _, f := range features {
		if f.check != nil {
			f.check(m, resultOf(f.name))
		}
	}
	m.checkAvailability(resultOf("available"))
	m.checkDefinite(resultOf("definite"))
	m.checkReceipts(resultOf("receipts"))
	m.checkProgress(resultOf("progress"))

	for _, a := range m.anomalies {
		if a.op == nil {
			report(resultOf(a.checker), a.text)
		} else {
			report(resultOf(a.checker), a.text, a.op)
		}
	}

	var all checker.Report
	for _, name := range slices.Sorted(maps.Keys(results)) {
		all = append(all, *results[name])
	}
	return all
}

// report adds an anomaly that involves the given operations on one key.
func report(result *checker.Result, text string, ops ...*operation) {
	a := checker.Anomaly{Text: text}
	for _, o := range ops {
		a.Bucket, a.Key = o.bucket, cmp.Or(o.key, a.Key)
		a.Ops = append(a.Ops, o.index)
	}
	slices.Sort(a.Ops)

	result.Valid = checker.Invalid
	result.Anomalies = append(result.Anomalies, a)
}

// checkAvailability checks law 4: a request with a sloppy quorum succeeds on any side with enough nodes.
func (m *model) checkAvailability(result *checker.Result) {
	for _, o := range m.ops {
		isPlain := o.feature == "puts" || o.feature == "gets"
		isSloppy := o.quorums.strict != henge.On && o.quorums.r == henge.Quorum && o.quorums.w == henge.Quorum
		isSlow := func(f evidence.Fault) bool {
			return slices.Contains([]string{"stall", "slowdisk", "full", "clock", "wipe"}, f.Kind)
		}

		hasEnoughNodes := m.usableNodes(o.side, o.began, o.ended) >= m.minSide()
		if !isPlain || !isSloppy || !hasEnoughNodes || m.isRolledBack(o.ended) || m.isDisturbed(o.began, o.ended, isSlow) {
			continue
		}

		result.Stats["judged"]++
		if o.code == "quorum" && !m.lackedCoordinator(o) || o.code == "timeout" {
			report(result, o.String()+" failed although its side of the network had enough nodes: "+o.detail, o)
		}
	}
}

// lackedCoordinator reports whether a request's side may have had only replicas that do not serve the key, because its
// partition was moving (docs/limits.md, Consistency).
func (m *model) lackedCoordinator(o *operation) bool {
	isMoving := slices.ContainsFunc(m.changes, func(f evidence.Fault) bool { return f.From <= o.ended && o.began <= f.To })
	if !isMoving || o.side > m.options.Replicas {
		return false
	}

	// A request that reached a coordinator lists that node, or a fallback.
	return len(o.replicas) > 0 && !slices.ContainsFunc(o.replicas, func(r henge.ReplicaResult) bool {
		return r.Role != request.Primary || r.Result != request.ResultDown
	})
}

// minSide returns how many nodes a side needs: a majority of the replicas, plus those that a preference list may omit.
func (m *model) minSide() int {
	return m.options.Replicas/2 + 1 + max(0, m.options.Nodes+m.options.Spares-3*m.options.Replicas)
}

// usableNodes returns how many nodes of a side a request can rely on. A member that is being removed counts towards its
// side, although it is no fallback.
func (m *model) usableNodes(side int, from, to time.Duration) int {
	if !m.isDisturbed(from, to, m.removesMember) {
		return side
	}

	maxLeaving := 0
	for _, step := range m.plan {
		maxLeaving = max(maxLeaving, len(step.Leaving))
	}
	return side - maxLeaving
}

// checkReceipts checks that a majority of the key's primaries has acknowledged a strict put. While a cluster grows, a
// receipt lists the larger replica set, which needs its own majority (rule R4). If a member leaves, the receipt lists
// the union of both sets, which does not show their sizes.
func (m *model) checkReceipts(result *checker.Result) {
	for _, o := range m.ops {
		isStrictMajority := o.isExclusive || o.quorums.strict == henge.On && o.quorums.w != 1
		if !o.isOK() || o.f != history.Put || !isStrictMajority || len(o.replicas) == 0 || m.isDisturbed(o.began, o.ended, m.removesMember) {
			continue
		}
		result.Stats["writes"]++

		var primaries, acks int
		for _, r := range o.replicas {
			if r.Role == request.Primary {
				primaries++
			}
			if r.Result == request.ResultOK {
				acks++
			}
		}
		if acks <= min(primaries, m.options.Replicas)/2 {
			report(result, fmt.Sprintf("%v succeeded with %d acks, but the key has %d primaries", o, acks, primaries), o)
		}
	}
}

// checkProgress guards against a run that passes because nothing succeeded. A rare feature may fail throughout a run,
// which the coverage of pairs shows.
func (m *model) checkProgress(result *checker.Result) {
	for _, o := range m.ops {
		result.Stats[o.feature+" "+string(o.outcome)]++
	}
	if !slices.ContainsFunc(m.ops, func(o *operation) bool { return (o.f == history.Put || o.f == history.Update) && o.isOK() }) {
		result.Valid, result.Reason = checker.Unknown, "no write succeeded"
	}
}

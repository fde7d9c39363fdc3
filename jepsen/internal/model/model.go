package model

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/jepsen/checker"
	"github.com/hengedb/henge/jepsen/evidence"
	"github.com/hengedb/henge/jepsen/history"
)

// Model is the reference model: the history of each key, and what the faults of the run permit.
type Model struct {
	Options
	*Recorder
	keys []*keyHistory

	maxClockOffset time.Duration // of any node at any time
	// When the first fault of each kind began, or never.
	firstFault, firstCrash, firstWrongClock, firstRollback time.Duration
	losesDisk                                              bool
}

// keyHistory has the operations on one key, in the order of their invocation.
type keyHistory struct {
	bucket, key string
	writes      []*Operation // puts and deletes
	renewals    []*Operation
	updates     []*Operation
	reads       []*Operation // only those that succeeded
	grants      []*Operation
	drops       []*Operation // of the bucket
	byID        map[string]*Operation
}

// New returns the model of a run whose clients have all returned.
func New(r *Recorder, options Options) *Model {
	m := &Model{Options: options, Recorder: r}
	m.firstFault = m.firstOf()
	m.firstCrash = m.firstOf("kill", "power", "swap", "slowdisk")
	m.firstWrongClock = m.firstOf("clock")
	m.firstRollback = m.firstOf("restore")
	m.losesDisk = m.firstOf("wipe", "restore", "swap", "amend", "silent") != Never
	for _, f := range m.Faults {
		m.maxClockOffset = max(m.maxClockOffset, f.Offset.Abs())
	}

	drops := make(map[string][]*Operation)
	for _, o := range r.ops {
		if o.Feature == "bucket drops" {
			drops[o.Bucket] = append(drops[o.Bucket], o)
		}
	}

	byName := make(map[string]*keyHistory)
	for _, o := range r.ops {
		if o.Key == "" {
			continue
		}
		name := o.Bucket + "/" + o.Key
		if byName[name] == nil {
			byName[name] = &keyHistory{bucket: o.Bucket, key: o.Key, drops: drops[o.Bucket], byID: make(map[string]*Operation)}
		}
		m.classify(o, drops[o.Bucket])
		m.markLinearizable(o)
		byName[name].add(o)
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		m.keys = append(m.keys, byName[name])
	}
	return m
}

func (k *keyHistory) add(o *Operation) {
	switch {
	case o.isWrite():
		k.writes = append(k.writes, o)
		k.byID[o.ID] = o
	case o.F == history.Renew:
		k.renewals = append(k.renewals, o)
	case o.F == history.Update:
		k.updates = append(k.updates, o)
	case o.F == history.Get && o.IsOK():
		k.reads = append(k.reads, o)
	case o.F == history.Lock && o.IsOK():
		k.grants = append(k.grants, o)
	}
}

func (m *Model) keysOf(buckets ...string) []*keyHistory {
	return slices.DeleteFunc(slices.Clone(m.keys), func(k *keyHistory) bool { return !slices.Contains(buckets, k.bucket) })
}

// firstOf returns when the first fault of the given kinds began, or of any kind if none is given.
func (m *Model) firstOf(kinds ...string) time.Duration {
	first := Never
	for _, f := range m.Faults {
		if len(kinds) == 0 && f.Kind != "copy" || slices.Contains(kinds, f.Kind) {
			first = min(first, f.From)
		}
	}
	return first
}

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
	return slices.Contains([]string{"split", "oneway", "slow", "reset", "heal"}, kind)
}

// isOtherFault selects the faults that do more than make nodes unreachable.
func isOtherFault(f evidence.Fault) bool {
	return !IsNetworkFault(f.Kind) && f.Kind != "kill" && f.Kind != "power"
}

// isUndisturbed reports whether a request ended before any key can have had a second coordinator.
func (m *Model) isUndisturbed(o *Operation) bool {
	return o.Ended < m.firstFault && !m.MayFailOver
}

// isRolledBack reports whether a disk had been rolled back by the given time, which suspends the guarantees of strict
// quorums, conditional writes and locks (docs/limits.md, Consistency).
func (m *Model) isRolledBack(at time.Duration) bool { return at >= m.firstRollback }

// classify decides which guarantees the manual gives for an operation.
func (m *Model) classify(o *Operation, drops []*Operation) {
	// A node serves the old bucket until it learns of the drop, and then discards it.
	if slices.ContainsFunc(drops, func(d *Operation) bool { return o.Began <= d.Ended && d.Began <= m.latestEffect(o) }) {
		return
	}

	q := o.Quorums
	isSynced, isMajority := q.Unsynced != henge.On, q.W != 1
	if o.F == history.Get {
		isSynced, isMajority = true, q.R != 1
	}
	o.isDurable = isSynced && (isMajority || !m.losesDisk)
	if !isSynced || !isMajority || m.isRolledBack(o.Ended) || o.IsCache {
		return
	}

	// A condition needs no majority of the primaries if the request says so, or if a loser is kept as a sibling.
	keepsLoser := o.Bucket == SiblingsBucket && o.HasContext
	isSloppy := q.Strict == henge.Off || keepsLoser && q.Strict != henge.On
	o.isExclusive = o.IsConditional && !isSloppy || o.Bucket == CounterBucket && o.F == history.Update

	// A sloppy quorum is as good as a strict one if only primaries took part. That is certain before the first fault.
	hasOnlyPrimaries := o.UsedNoFallbacks && !m.isDisturbed(o.Began, o.Ended, isOtherFault) || m.isUndisturbed(o)
	o.isStrong = q.Strict == henge.On || o.isExclusive || hasOnlyPrimaries
}

// mustSee reports whether a read must reflect a write, or a later one.
func mustSee(read, write *Operation) bool {
	if !write.IsOK() || write.Ended >= read.Began && read.Follows != write {
		return false
	}
	return read.IsFinal && write.isDurable || read.isStrong && write.isStrong
}

// clockOffset bounds the difference between any node's wall clock and true time, up to the given time.
func (m *Model) clockOffset(at time.Duration) time.Duration {
	if at < m.firstWrongClock {
		return 0
	}
	return m.maxClockOffset
}

// clockError is like clockOffset, but for the cluster time, which nodes estimate over the network.
func (m *Model) clockError(at time.Duration) time.Duration {
	return m.clockOffset(at) + 250*time.Millisecond
}

// maxLateness is how long after its end a request may still be applied: its timeout, with a margin, and one slow fsync.
const maxLateness = 2*time.Second + MaxSyncDelay

// latestEffect returns the time after which no coordinator can apply a write. One that failed over, or has no response,
// may be applied until its deadline, by the clock of that coordinator.
func (m *Model) latestEffect(o *Operation) time.Duration {
	if o.F == history.Get || o.IsOK() && m.isUndisturbed(o) {
		return o.Ended
	}
	end := m.latestArrival(o) + maxLateness
	return end + m.clockError(end)
}

// latestArrival returns the time by which every attempt of a request has reached its node. The Go client abandons an
// attempt at a stalled node, which reads it before the disconnect and within the client's longer timeout
// (docs/limits.md, Clocks and suspended machines).
func (m *Model) latestArrival(o *Operation) time.Duration {
	arrival := o.Ended
	for _, f := range m.Faults {
		if o.Node == GoClientName && f.Kind == "stall" && f.From <= o.Ended {
			arrival = max(arrival, min(f.To, o.Began+client.DefaultTimeout))
		}
	}
	return arrival
}

// mayBeNewer reports whether a may have a later timestamp than b. Timestamps follow true time, except that a clock
// resumes ahead of it after a crash or a stalled fsync, or is wrong (docs/limits.md, Clocks).
func (m *Model) mayBeNewer(a, b *Operation) bool {
	end := m.latestEffect(a)
	lead := 20*time.Millisecond + 2*m.clockOffset(max(end, b.Ended)) // a ballot is a millisecond above its rival
	if end >= m.firstCrash {
		lead += 10 * time.Second
	}
	return end+lead >= b.Began
}

// Check runs all checkers. It also returns the history to which their anomalies refer: the operations, merged into
// base, which may be nil.
func (m *Model) Check(base history.History) (history.History, checker.Report) {
	h := m.buildHistory(base)
	return h, append(m.runCheckers(), m.checkLinearizable(h))
}

// runCheckers runs the checkers that need no search.
func (m *Model) runCheckers() checker.Report {
	results := make(map[string]*checker.Result)
	resultOf := func(name string) *checker.Result {
		if results[name] == nil {
			results[name] = &checker.Result{Checker: name, Valid: checker.Valid, Stats: make(map[string]int)}
		}
		return results[name]
	}

	for name, check := range keyCheckers() {
		result := resultOf(name)
		for _, k := range m.keysOf(SharedBuckets...) {
			check(m, k, result)
		}
	}
	m.checkCounters(resultOf("counters"))
	m.checkHashes(resultOf("hashes"))
	m.checkDocuments(resultOf("documents"))
	m.checkLocks(resultOf("locks"))
	m.checkQuota(resultOf("quotas"))
	m.checkFeeds(resultOf("feeds"))
	m.checkBackups(resultOf("backups"))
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
func report(result *checker.Result, text string, ops ...*Operation) {
	a := checker.Anomaly{Text: text}
	for _, o := range ops {
		a.Bucket, a.Key = o.Bucket, cmp.Or(o.Key, a.Key)
		a.Ops = append(a.Ops, o.index)
	}
	slices.Sort(a.Ops)

	result.Valid = checker.Invalid
	result.Anomalies = append(result.Anomalies, a)
}

package consensus

import (
	"bytes"
	"container/heap"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
	"github.com/hengedb/henge/ring"
)

// Nodes repeatedly propose values in a single Paxos instance under random faults. Safety: every node that learns a
// decision learns the same value, under any ballot. Liveness: once the faults stop, every node learns it.
//
// The test has caught each of these planted bugs within one default run:
//   - promises lost on restart: LocalState.castVote without the first half of "save = ..."
//   - acceptances lost on restart: the same line without its second half
//   - rounds lost on restart: LocalState.Record without "Round: s.Round"
//   - accepted values ignored: Round.receivePromise does not set r.Value
//   - any accepted value chosen, not the highest: Round.receivePromise without the ballot comparison
//   - a lower ballot accepted: Acceptor.Accept without its first condition
//   - a duplicate response counted twice: Round.countVote ignores the sender
//   - half of the voters treated as a majority: majority returns len(voters)/2
func TestPaxos_RandomFaults(t *testing.T) {
	const nodes = 5
	var bases []*ring.State
	for voters := 1; voters <= nodes; voters++ {
		state := firstState(t, nodes).Clone()
		state.Voters = state.Voters[:voters]
		sealed, err := state.Seal()
		if err != nil {
			t.Fatal(err)
		}
		bases = append(bases, sealed)
	}
	runSeeds(t, func(t *testing.T, seed uint64, trace bool) simCounts {
		t.Helper()
		in := &instanceSim{sim: newSim(t, seed, nodes, trace), base: bases[seed%nodes]}
		for i := range nodes {
			in.nodes = append(in.nodes, &simNode{in: in, index: i, up: true, state: LocalState{Self: ring.NodeID(i + 1), Current: in.base}})
		}
		in.run()
		return in.counts
	})
}

// instanceSim simulates one Paxos instance. The values are a few arbitrary bytes, and no node adopts the decision, so
// the instance stays open to further ballots.
type instanceSim struct {
	*sim
	base    *ring.State
	nodes   []*simNode
	decided []byte
}

func (in *instanceSim) run() {
	for range in.rng.IntN(4) {
		in.after(in.between(0, simFaultPeriod), in.partitionNetwork)
	}
	for _, n := range in.nodes {
		for range 3 {
			in.after(in.between(0, 4*simDelay), func() { n.startProposing() })
		}
	}
	in.runUntil(simFaultPeriod, func() bool { return false })
	in.endFaults()
	for _, n := range in.nodes {
		n.start()
		n.learned = false
		n.startProposing()
	}
	in.runUntil(simFaultPeriod+simSettleTimeout, in.allLearned)
	if !in.allLearned() {
		in.failf("a node has not learned the decision although all faults have stopped")
	}
}

func (in *instanceSim) allLearned() bool {
	for _, n := range in.nodes {
		if !n.learned {
			return false
		}
	}
	return true
}

func (in *instanceSim) send(from, to *simNode, m Message) {
	in.transmit(from.index, to.index, func() {
		if to.up {
			to.receive(from, m)
		}
	})
}

// simNode is a simulated proposer and acceptor. It proposes a different value after each restart.
type simNode struct {
	in          *instanceSim
	index       int
	up          bool
	incarnation int
	state       LocalState
	record      []byte // simulated disk
	round       *Round // nil unless a round is in progress
	proposing   bool
	learned     bool
	tries       int64
}

func (n *simNode) crash() {
	if !n.up {
		return
	}
	n.in.counts.Crashes++
	n.in.logf("%s crashes", n.state.Self)
	n.up, n.round, n.proposing = false, nil, false
	n.in.after(n.in.between(1, n.in.faults.down), n.start)
}

func (n *simNode) start() {
	if n.up {
		return
	}
	restored, err := LocalState{Self: n.state.Self, Current: n.in.base}.withRecord(n.record)
	if err != nil {
		n.in.failf("restart: %v", err)
	}
	n.up, n.state = true, restored
	n.incarnation++
	n.in.logf("%s starts, promised %s, accepted %s", n.state.Self, restored.Acceptor.Promised, restored.Acceptor.Accepted)
	if n.in.chance(0.5) || n.in.now >= simFaultPeriod {
		n.startProposing()
	}
}

// step moves to state next, persisting it first if save is set. It returns false if the write fails or the node
// crashes.
func (n *simNode) step(next LocalState, save bool) bool {
	if save {
		record, err := next.Record()
		if err != nil {
			n.in.failf("record: %v", err)
		}
		if !n.in.write(&n.record, record, n.crash) {
			return false
		}
	}
	n.state = next
	return true
}

func (n *simNode) receive(from *simNode, m Message) {
	if m.Kind != KindPrepare && m.Kind != KindAccept {
		n.receiveResponse(from, m)
		return
	}
	next, resp, save := n.state.Respond(from.state.Self, m)
	if !n.step(next, save) {
		return
	}
	n.in.logf("%s: %s with ballot %s: %s", n.state.Self, m.Kind, m.Ballot, resp.Kind)
	n.in.send(n, from, resp)
	if resp.Kind == KindPromise || resp.Kind == KindAccepted {
		n.maybeCrashAfterSend()
	}
}

// maybeCrashAfterSend injects a crash right after the node has sent a message that depends on persisted state.
func (n *simNode) maybeCrashAfterSend() {
	if n.in.chance(n.in.faults.crashAfterSend) {
		n.crash()
	}
}

func (n *simNode) startProposing() {
	if n.up && !n.proposing {
		n.proposing, n.tries = true, 0
		n.propose(0)
	}
}

func (n *simNode) propose(above uint64) {
	next, ballot := n.state.Reserve(above)
	if !n.step(next, true) {
		n.retry(above)
		return
	}
	value := fmt.Appendf(nil, "%s.%d", n.state.Self, n.incarnation)
	round := NewRound(n.in.base.Name(), n.in.base.Voters, ballot, value)
	n.round = round
	n.sendRequests()
	n.in.after(n.in.between(simDelay, 6*simDelay), func() {
		if n.round == round {
			n.retry(round.HighestRound)
		}
	})
}

func (n *simNode) sendRequests() {
	request := n.round.Request()
	for _, voter := range n.in.nodes[:len(n.in.base.Voters)] {
		n.in.send(n, voter, request)
	}
	n.maybeCrashAfterSend()
}

// retry proposes again after a randomized, growing backoff.
func (n *simNode) retry(above uint64) {
	n.round = nil
	n.tries++
	incarnation := n.incarnation
	n.in.after(n.in.between(1, min(n.tries, 20)*simDelay/2), func() {
		if n.up && n.incarnation == incarnation && n.proposing && n.round == nil {
			n.propose(above)
		}
	})
}

func (n *simNode) receiveResponse(from *simNode, m Message) {
	if n.round == nil {
		return
	}
	before := n.round.Phase()
	n.round.Receive(from.state.Self, m)
	switch n.round.Phase() {
	case before:
	case Accepting:
		if !n.round.ValueIsLocal {
			n.in.counts.Recovered++
		}
		n.sendRequests()
	case Decided:
		n.learnDecision(n.round.Value)
	case Lost:
		n.in.counts.Rejected++
		n.retry(n.round.HighestRound)
	default:
		n.in.failf("%s is in phase %d", n.state.Self, n.round.Phase())
	}
}

func (n *simNode) learnDecision(value []byte) {
	n.in.logf("%s learns %s", n.state.Self, value)
	n.in.counts.Decided++
	if n.in.decided == nil {
		n.in.decided = value
	}
	if !bytes.Equal(n.in.decided, value) {
		n.in.failf("both %s and %s were decided", n.in.decided, value)
	}
	n.round, n.proposing, n.learned = nil, false, true
}

// sim is a deterministic discrete-event simulator. It injects message loss, duplication, delay and reordering, crashes
// that lose unpersisted state, disk write errors and network partitions. Time is in microseconds, and simultaneous
// events run in the order in which they were scheduled.
type sim struct {
	t     *testing.T
	seed  uint64
	rng   *rand.Rand
	trace bool

	now    int64
	seq    int64
	queue  eventQueue
	faults simFaults
	group  []int // each node's side of the current network partition
	counts simCounts
}

func newSim(t *testing.T, seed uint64, nodes int, trace bool) *sim {
	t.Helper()
	s := &sim{t: t, seed: seed, rng: rand.New(rand.NewPCG(seed, 0)), trace: trace, group: make([]int, nodes)}
	// Each fault is independently absent, rare or common, because a run in which everything fails at once never gets
	// far enough for two proposals to collide.
	s.faults = simFaults{
		loss: s.pickLevel(0, 0.05, 0.3), dup: s.pickLevel(0, 0.05, 0.3), late: s.pickLevel(0, 0.05, 0.3),
		saveFails: s.pickLevel(0, 0.05), crashAtSave: s.pickLevel(0, 0.02, 0.1), crashAfterSend: s.pickLevel(0, 0.1, 0.5),
		delay: simDelay,
		// A quick restart is what exposes a forgotten promise.
		down: int64(s.pickLevel(0.2, 5, 100) * float64(simMillis)),
	}
	return s
}

func (s *sim) pickLevel(levels ...float64) float64 { return levels[s.rng.IntN(len(levels))] }

// simFaults holds the probability of each fault.
type simFaults struct {
	loss, dup, saveFails, crashAtSave float64
	crashAfterSend                    float64 // crash right after sending a message that depends on persisted state
	late                              float64 // a message takes ten times as long
	delay                             int64   // maximum message delay
	down                              int64   // maximum downtime after a crash
}

type event struct {
	at, seq int64
	run     func()
}

type eventQueue []event

func (q eventQueue) Len() int { return len(q) }
func (q eventQueue) Less(i, j int) bool {
	return q[i].at < q[j].at || q[i].at == q[j].at && q[i].seq < q[j].seq
}
func (q eventQueue) Swap(i, j int) { q[i], q[j] = q[j], q[i] }
func (q *eventQueue) Push(x any)   { *q = append(*q, x.(event)) } //nolint:errcheck // heap.Push is only called with events
func (q *eventQueue) Pop() any {
	old := *q
	last := old[len(old)-1]
	*q = old[:len(old)-1]
	return last
}

const (
	simMillis        = int64(1000)
	simDelay         = 10 * simMillis    // maximum delay of a message that is not late
	simFaultPeriod   = 500 * simMillis   // how long faults are injected
	simSettleTimeout = 60000 * simMillis // time allowed for all nodes to learn the decision after that
)

func (s *sim) after(delay int64, f func()) {
	s.seq++
	heap.Push(&s.queue, event{at: s.now + delay, seq: s.seq, run: f})
}

// runUntil processes events up to time end, or until done returns true.
func (s *sim) runUntil(end int64, done func() bool) {
	for s.queue.Len() > 0 && s.queue[0].at <= end && !s.t.Failed() && !done() {
		next := heap.Pop(&s.queue).(event) //nolint:errcheck // the queue contains only events
		s.now = next.at
		next.run()
	}
	s.now = max(s.now, min(end, s.now+1))
}

func (s *sim) chance(p float64) bool { return s.rng.Float64() < p }

func (s *sim) between(low, high int64) int64 { return low + s.rng.Int64N(high-low+1) }

func (s *sim) logf(format string, args ...any) {
	if s.trace {
		s.t.Logf("%8.3f ms %s", float64(s.now)/1000, fmt.Sprintf(format, args...))
	}
}

func (s *sim) failf(format string, args ...any) {
	s.t.Helper()
	s.t.Errorf("seed %d at %.3f ms: %s", s.seed, float64(s.now)/1000, fmt.Sprintf(format, args...))
}

// transmit schedules the delivery of a message, subject to network faults.
func (s *sim) transmit(from, to int, deliver func()) {
	if s.chance(s.faults.loss) {
		s.counts.Lost++
		return
	}
	copies := 1
	if s.chance(s.faults.dup) {
		s.counts.Duplicated++
		copies = 2
	}
	for range copies {
		delay := s.between(1, s.faults.delay)
		if s.chance(s.faults.late) {
			delay *= 10
		}
		s.after(delay, func() {
			if s.group[from] == s.group[to] {
				deliver()
			}
		})
	}
}

// write simulates a disk write, and calls crash if the node crashes during it. It returns false after an error or a
// crash, in which case the write may or may not have taken effect.
func (s *sim) write(where *[]byte, b []byte, crash func()) bool {
	failed, crashes := s.chance(s.faults.saveFails), s.chance(s.faults.crashAtSave)
	if !failed && !crashes || s.chance(0.5) {
		*where = b
	}
	if failed {
		s.counts.SaveFailures++
	}
	if crashes {
		crash()
	}
	return !failed && !crashes
}

// partitionNetwork splits the nodes into two random groups for a random time.
func (s *sim) partitionNetwork() {
	s.counts.Partitions++
	for i := range s.group {
		s.group[i] = s.rng.IntN(2)
	}
	s.logf("network partition %v", s.group)
	s.after(s.between(20*simMillis, 200*simMillis), s.heal)
}

// endFaults stops injecting faults and heals the network. Events already scheduled still run.
func (s *sim) endFaults() {
	s.faults = simFaults{delay: simDelay, down: 1}
	s.heal()
}

func (s *sim) heal() {
	clear(s.group)
	s.logf("healed")
}

// simBudget is the time that a default test run spends on each simulation.
const simBudget = 1500 * time.Millisecond

// runSeeds runs a simulation for many seeds. If a single seed is selected, it logs a trace of events.
func runSeeds(t *testing.T, run func(t *testing.T, seed uint64, trace bool) simCounts) {
	t.Helper()
	_, single := seeds.Single()
	var sum simCounts
	seeds.Over(t, simBudget, 20, func(t *testing.T, seed uint64) { sum.add(run(t, seed, single)) })
	if !single && must.IsLong(t) { // a few seeds may not cover every event
		t.Logf("%+v", sum)
		sum.requireCoverage(t)
	}
}

// simCounts counts simulated events, so that a test can verify that every kind of fault and outcome occurred.
type simCounts struct {
	Decided, Lost, Duplicated, Crashes, Partitions, SaveFailures, Recovered, Rejected int
}

func (c *simCounts) add(other simCounts) {
	c.Decided += other.Decided
	c.Lost += other.Lost
	c.Duplicated += other.Duplicated
	c.Crashes += other.Crashes
	c.Partitions += other.Partitions
	c.SaveFailures += other.SaveFailures
	c.Recovered += other.Recovered
	c.Rejected += other.Rejected
}

func (c *simCounts) requireCoverage(t *testing.T) {
	t.Helper()
	for name, count := range map[string]int{
		"decided": c.Decided, "lost": c.Lost, "doubled": c.Duplicated, "crashes": c.Crashes, "splits": c.Partitions,
		"save failures": c.SaveFailures, "recovered value": c.Recovered, "refused": c.Rejected,
	} {
		if count == 0 {
			t.Errorf("%s: never happened", name)
		}
	}
}

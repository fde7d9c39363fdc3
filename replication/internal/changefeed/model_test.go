package changefeed

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// clusterModel simulates the change logs of a cluster with network partitions, crashes, node replacements and clocks
// that are seconds apart. One consumer reads the logs using this package's positions and cursors, and moves between
// nodes.
type clusterModel struct {
	rand        *rand.Rand
	now         time.Duration
	nodes       map[ring.NodeID]*modelNode // current and former members
	cut         map[[2]ring.NodeID]bool
	next        ring.NodeID
	latestState *ring.State

	writes      map[int]causal.Stamp // the time of each write, by its coordinator's clock
	server      ring.NodeID
	serverState *ring.State // the cluster state of the node that serves the consumer
	positions   memberPositions
	saved       string
	delivered   map[int]bool
}

type modelNode struct {
	clockOffset time.Duration
	last        causal.Stamp
	up          bool
	has         map[int]bool
	log         []modelRecord
	state       *ring.State
}

type modelRecord struct {
	at     causal.Stamp
	write  int
	copied bool
}

const modelMaxSkew = 10 * time.Second

func newModel(seed uint64) *clusterModel {
	m := &clusterModel{
		rand: rand.New(rand.NewPCG(seed, 0)), now: time.Hour, nodes: map[ring.NodeID]*modelNode{}, cut: map[[2]ring.NodeID]bool{},
		writes: map[int]causal.Stamp{}, delivered: map[int]bool{},
	}
	var members []ring.Member
	for range 3 {
		members = append(members, ring.Member{ID: m.addNode()})
	}
	m.commitMembers(members)
	m.server, m.serverState = members[0].ID, m.latestState
	m.positions = uniformPositions(m.latestState, logPosition{maySkipToStart: true})
	m.saveCursor()
	return m
}

// addNode creates a node whose clock is off by up to 3 s.
func (m *clusterModel) addNode() ring.NodeID {
	m.next++
	m.nodes[m.next] = &modelNode{clockOffset: time.Duration(m.rand.Int64N(int64(6*time.Second))) - 3*time.Second, up: true, has: map[int]bool{}}
	return m.next
}

// commitMembers creates a new cluster state, and installs it on every node that one of its members can reach.
func (m *clusterModel) commitMembers(members []ring.Member) {
	version := uint64(1)
	if m.latestState != nil {
		version = m.latestState.Version + 1
	}
	m.latestState = &ring.State{Version: version, Cluster: "c", Members: members}
	for id, n := range m.nodes {
		if n.state == nil || n.up && slices.ContainsFunc(members, func(o ring.Member) bool { return m.isConnected(id, o.ID) && o.ID != id }) {
			n.state = m.latestState
		}
	}
}

func (m *clusterModel) isConnected(a, b ring.NodeID) bool {
	return m.nodes[a].up && m.nodes[b].up && !m.cut[[2]ring.NodeID{min(a, b), max(a, b)}]
}

// nextTimestamp advances a node's monotonic clock.
func (m *clusterModel) nextTimestamp(n *modelNode) causal.Stamp {
	n.last = max(n.last.Next(), causal.StampOf(time.UnixMilli((m.now + n.clockOffset).Milliseconds())))
	return n.last
}

// storeWrite stores and logs a write on a node that does not have it yet.
func (m *clusterModel) storeWrite(id ring.NodeID, write int, copied bool) {
	n := m.nodes[id]
	if n.has[write] {
		return
	}
	n.has[write] = true
	at := m.nextTimestamp(n)
	if copied {
		at = min(at, m.writes[write])
	}
	n.log = append(n.log, modelRecord{at, write, copied})
}

// pushWrites sends b all writes of a, and a's cluster state if it is newer.
func (m *clusterModel) pushWrites(a, b ring.NodeID, copied bool) {
	for write := range len(m.writes) {
		if m.nodes[a].has[write] {
			m.storeWrite(b, write, copied)
		}
	}
	if m.nodes[a].state.Version > m.nodes[b].state.Version {
		m.nodes[b].state = m.nodes[a].state
	}
}

// put coordinates a write at a random member, and replicates it to most of the reachable ones.
func (m *clusterModel) put() {
	c := m.randomMember()
	if !m.nodes[c].up {
		return
	}
	write := len(m.writes)
	m.writes[write] = 0
	n := m.nodes[c]
	n.has[write] = true
	at := m.nextTimestamp(n)
	m.writes[write] = at.Next()
	n.log, n.last = append(n.log, modelRecord{at, write, false}), at.Next()
	for _, o := range n.state.Members {
		if o.ID != c && m.isConnected(c, o.ID) && m.rand.IntN(10) < 9 {
			m.storeWrite(o.ID, write, false)
		}
	}
}

func (m *clusterModel) randomMember() ring.NodeID {
	return m.latestState.Members[m.rand.IntN(len(m.latestState.Members))].ID
}

// readLogs reads every log that the consumer's node can reach, as Consumer does.
func (m *clusterModel) readLogs() {
	for i := 0; i < len(m.serverState.Members); i++ {
		id := m.serverState.Members[i].ID
		if !m.isConnected(m.server, id) {
			continue
		}
		n, p := m.nodes[id], m.positions[id]
		if n.state.Version > m.serverState.Version { // no position may advance until the new members have one
			m.serverState = n.state
			m.positions.updateMembers(m.serverState.Members, modelMaxSkew)
			i = -1
			continue
		}
		logEnd := m.nextTimestamp(n)
		for _, r := range n.log {
			if r.at < logEnd && (r.at >= p.at || r.copied && r.at >= p.copies) {
				m.delivered[r.write] = true
			}
		}
		m.positions[id] = p.advanceTo(logEnd)
	}
}

func (m *clusterModel) saveCursor() {
	m.saved = (&cursor{cluster: hashName("c"), positions: m.positions}).String()
}

// resumeAt resumes the consumer from its saved cursor at the given node.
func (m *clusterModel) resumeAt(t *testing.T, at ring.NodeID) {
	c, err := parseCursor(m.saved)
	if err != nil {
		t.Fatal(err)
	}
	m.server, m.serverState, m.positions = at, m.nodes[at].state, c.positions
	m.positions.updateMembers(m.serverState.Members, modelMaxSkew)
}

// replaceMember replaces a random member with a new node, which copies the data of a majority.
func (m *clusterModel) replaceMember() {
	members, gone := slices.Clone(m.latestState.Members), m.rand.IntN(3)
	var sources []ring.NodeID
	for i, o := range members {
		if m.nodes[o.ID].up && m.nodes[o.ID].state == m.latestState && (i != gone || m.rand.IntN(2) == 0) {
			sources = append(sources, o.ID)
		}
	}
	if len(sources) < 2 || m.server == members[gone].ID || !m.isConnected(sources[0], sources[1]) {
		return
	}
	y := m.addNode()
	m.nodes[y].state = m.latestState
	for _, from := range sources {
		m.pushWrites(from, y, true)
	}
	left := members[gone].ID
	members[gone] = ring.Member{ID: y}
	if m.nodes[left].up { // a live node hands over its data before it leaves
		for _, o := range members {
			if !m.isConnected(left, o.ID) {
				return
			}
		}
		for _, o := range members {
			m.pushWrites(left, o.ID, false)
		}
	}
	m.commitMembers(members)
	m.nodes[left].up = false
}

func (m *clusterModel) randomStep(t *testing.T, layoutChanges bool) {
	m.now += time.Duration(m.rand.Int64N(int64(time.Second)))
	x := m.rand.IntN(100)
	switch {
	case x < 35:
		m.put()
	case x < 60:
		if m.nodes[m.server].up {
			m.readLogs()
			m.saveCursor()
			return
		}
		fallthrough
	case x < 65:
		if id := m.randomMember(); m.nodes[id].up {
			m.resumeAt(t, id)
		}
	case x < 75:
		if a, b := m.randomMember(), m.randomMember(); a != b && m.isConnected(a, b) {
			m.pushWrites(a, b, false)
			m.pushWrites(b, a, false)
		}
	case x < 85:
		if a, b := m.randomMember(), m.randomMember(); a != b {
			if layoutChanges && m.rand.IntN(2) == 0 && m.nodes[m.server].up && m.server != b { // make the consumer fall behind
				a = m.server
			}
			pair := [2]ring.NodeID{min(a, b), max(a, b)}
			m.cut[pair] = !m.cut[pair]
		}
	case x < 95:
		n := m.nodes[m.randomMember()]
		n.up = !n.up
	case layoutChanges:
		m.replaceMember()
	}
}

// healFaults ends all network partitions and restarts all members.
func (m *clusterModel) healFaults() {
	m.cut = map[[2]ring.NodeID]bool{}
	for _, o := range m.latestState.Members {
		m.nodes[o.ID].up = true
		m.nodes[o.ID].state = m.latestState
	}
	m.now += 10 * time.Second
}

// undeliveredWrites returns the writes that a node has and the consumer has not received.
func (m *clusterModel) undeliveredWrites(id ring.NodeID) (missing []int) {
	for write := range len(m.writes) {
		if m.nodes[id].has[write] && !m.delivered[write] {
			missing = append(missing, write)
		}
	}
	return missing
}

const modelSeeds = 1500

// A resumed cursor misses no write, even if the only node still up is one whose log the feed has not read for a long
// time.
func TestModel_ResumeAtAnyNode(t *testing.T) {
	for seed := range uint64(modelSeeds) {
		m := newModel(seed)
		for range 600 {
			m.randomStep(t, false)
		}
		m.healFaults()
		last := m.randomMember()
		for _, o := range m.latestState.Members {
			m.nodes[o.ID].up = o.ID == last
		}
		m.resumeAt(t, last)
		m.readLogs()
		if missing := m.undeliveredWrites(last); len(missing) > 0 {
			t.Fatalf("seed %d: of %d writes, %v were never delivered, although the only live node has them", seed, len(m.writes), missing)
		}
	}
}

// No write is missed while live and dead nodes are replaced, although new nodes log their copies under the original
// write time.
func TestModel_NodeReplacement(t *testing.T) {
	must.SkipUnlessLong(t)
	replaced := 0
	for seed := range uint64(modelSeeds) {
		m := newModel(seed)
		for range 600 {
			m.randomStep(t, true)
		}
		m.healFaults()
		if !slices.ContainsFunc(m.latestState.Members, func(o ring.Member) bool { return o.ID == m.server }) {
			m.resumeAt(t, m.randomMember())
		}
		m.readLogs()
		m.readLogs()
		for _, o := range m.latestState.Members {
			if missing := m.undeliveredWrites(o.ID); len(missing) > 0 {
				t.Fatalf("seed %d: of %d writes, %v were never delivered, although node %v has them", seed, len(m.writes), missing, o.ID)
			}
		}
		replaced += int(m.latestState.Version - 1)
	}
	if replaced < modelSeeds {
		t.Errorf("%d nodes were replaced in %d runs", replaced, modelSeeds)
	}
}

// A write is only in the log of a member that the consumer cannot reach. A new member copies it and logs it under the
// original time, which the consumer has already passed. Once the first member is removed, the copy must be delivered.
func TestModel_CopiesCoverRemovedMember(t *testing.T) {
	m := newModel(1)
	lost := m.latestState.Members[0].ID
	m.server = m.latestState.Members[1].ID
	for _, o := range m.latestState.Members[1:] {
		m.cut[[2]ring.NodeID{lost, o.ID}] = true
	}
	m.readLogs()
	m.now += time.Second
	m.writes[0] = m.nextTimestamp(m.nodes[lost]).Next()
	m.nodes[lost].has[0], m.nodes[lost].log = true, []modelRecord{{at: m.writes[0] - 1}}

	fresh := m.addNode()
	m.commitMembers(append(slices.Clone(m.latestState.Members), ring.Member{ID: fresh}))
	m.now += time.Minute
	m.readLogs()
	m.pushWrites(lost, fresh, true)
	if m.readLogs(); m.delivered[0] {
		t.Fatal("the copy was delivered before the removal, so the test proves nothing")
	}
	m.nodes[lost].up = false
	m.commitMembers(m.latestState.Members[1:])
	if m.readLogs(); !m.delivered[0] {
		t.Error("the write was never delivered, although the new member has it")
	}
}

package rebalance_test

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/replication/internal/datapath/placement"
	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/internal/rebalance"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// This file has the cluster states of TestSearch_Layouts, and the steps that decide them.

// A version is a decided cluster state, with what the product's functions say about it. All its partitions have the same
// layout entry.
type version struct {
	state   *ring.State
	entry   ring.Entry
	history []versionID // all versions up to this one

	serving, second, copiers nodeSet
	going                    nodeSet         // the nodes that are being removed, or have been
	gone                     nodeSet         // those of them that are expelled, or no longer members
	left                     nodeSet         // those of them that have shut down after a decommission
	tenures                  [numNodes]uint8 // how often each node has begun to serve, which changes its actor ID (rule R1)
	rejects                  []bool          // by position in history, whether rule R3 rejects a request under that version

	readQuorum int
	// Whether the responses of a set of nodes are enough, by nodeSet.
	isWriteQuorum, isMajority, hasWon, isChosenInScan [numSets]bool
}

// stores returns the nodes that store writes as replicas.
func (v *version) stores() nodeSet { return v.serving | v.second }

func (v *version) involved() nodeSet { return v.serving | setOf(v.entry.Next) | setOf(v.entry.Former) }

func (v *version) position() int { return len(v.history) - 1 }

func (s *search) addFirstVersion() {
	first := ring.FirstOptions{
		Cluster: strings.Repeat("a", 32), Secret: make([]byte, 32), Partitions: 8, Replicas: len(s.replicaSets[0]), Levels: map[ring.NodeID]int{},
	}
	for n := range node(numNodes) {
		first.Members = append(first.Members, ring.Member{ID: n.id(), Name: n.String(), Weight: 100, RPC: n.String() + ":1"})
		first.Levels[n.id()] = ring.Level
	}

	state := must.Get(ring.First(first))(s.t).Clone()
	state.Layout[0].Serving = parseSet(s.replicaSets[0]).ids()
	s.addVersion(&version{}, state)
}

// addVersion gives all partitions the entry of the first, and records the result as a successor of parent.
func (s *search) addVersion(parent *version, state *ring.State) versionID {
	state = state.Clone()
	for p := range state.Layout {
		state.Layout[p] = state.Layout[0]
	}
	state = must.Get(state.Seal())(s.t)

	e := state.Entry(0)
	v := &version{state: state, entry: e, serving: setOf(e.Serving), second: setOf(e.Second()), left: setOf(state.Left), tenures: parent.tenures}
	if e.Phase == ring.PhaseCopy {
		v.copiers = setOf(rebalance.Copiers(e))
	}
	for n := range node(numNodes) {
		m, isMember := state.Member(n.id())
		if !isMember || m.Going != "" {
			v.going |= n.set()
		}
		if !isMember || state.IsExpelled(n.id()) {
			v.gone |= n.set()
		}
		if v.serving.has(n) && !parent.serving.has(n) {
			v.tenures[n]++
		}
	}

	for _, earlier := range parent.history {
		err := background.CheckOwnership(state, 0, s.version(earlier).state.Version, func(ring.Entry) bool { return true })
		v.rejects = append(v.rejects, err != nil)
	}
	s.countQuorums(v)

	id := s.versions.add(fmt.Sprint(parent.history, string(state.Raw())), v)
	v.history = append(slices.Clone(parent.history), id)
	return id
}

func (s *search) countQuorums(v *version) {
	bucket := ring.Bucket{Strict: s.protocol != sloppyPuts, Linearizable: s.protocol == registers}
	list := placement.List{Replicas: v.entry.Serving, Second: v.entry.Second()}
	reads := must.Get(placement.ResolveRead(bucket, v.state.Settings, len(list.Replicas), request.ReadOptions{}))(s.t)
	writes := must.Get(placement.ResolveWrite(bucket, v.state.Settings, len(list.Replicas), 0, request.WriteOptions{}))(s.t)
	writes = writes.WithSecondSet(len(list.Second))
	v.readQuorum = reads.Quorum

	for nodes := range numSets {
		isMet := func(serving, second int) bool {
			round := quorum.Round{Strict: writes.Strict, Serving: quorum.Need{Quorum: serving}, Second: quorum.Need{Quorum: second}}
			for _, id := range nodes.ids() {
				round.AddCall(&quorum.Call{Member: list.MemberFor(id), State: quorum.OK})
			}
			return round.IsMet() || round.MergeSets() && round.IsMet()
		}
		voteOf := func(id ring.NodeID) ballot.Vote {
			if nodes.has(nodeOf(id)) {
				return ballot.For
			}
			return ballot.Awaited
		}

		v.isWriteQuorum[nodes] = isMet(writes.Quorum, writes.SecondQuorum)
		v.isMajority[nodes] = isMet(ballot.Majority(list.Replicas), ballot.Majority(list.Second))
		v.hasWon[nodes] = ballot.Decide(voteOf, list.Replicas, list.Second) == ballot.Won
		v.isChosenInScan[nodes] = ballot.IsChosen((nodes & v.serving).ids(), v.entry) // a scan reads only the serving replicas
	}
}

func (s *search) known(w *world, n node) *version { return s.version(w.nodes[n].knows) }

// learn makes a node install a version, unless it knows a later one.
func (s *search) learn(w *world, n node, id versionID) {
	if s.version(id).position() > s.known(w, n).position() {
		w.nodes[n].knows = id
	}
}

// routesOf returns the versions under which a node may send a request.
func (s *search) routesOf(w *world, n node) []versionID {
	latest := s.version(w.latest)
	if latest.left.has(n) {
		return nil
	}
	return latest.history[s.known(w, n).position():]
}

// accepts reports whether a request under the given version passes a node's check of rule R3.
func (s *search) accepts(w *world, n node, route versionID) bool {
	rejects, at := s.known(w, n).rejects, s.version(route).position()
	return at >= len(rejects) || !rejects[at]
}

// serves reports whether a node is sent a request under the given version, and serves it.
func (s *search) serves(w *world, n node, route versionID) bool {
	isAbsent := (s.version(route).gone | s.version(w.latest).left).has(n)
	return !isAbsent && s.accepts(w, n, route)
}

// reaches is serves for a given sender. A node that has been expelled keeps running, but those that know it reject it.
func (s *search) reaches(w *world, from, to node, route versionID) bool {
	return s.serves(w, to, route) && !s.known(w, to).gone.has(from)
}

// An editCall identifies an operator's edit of a version.
type editCall struct {
	of       versionID
	action   string
	argument uint8
}

// edit returns the successor of a version, or 0 if the product rejects the edit or it changes nothing.
func (s *search) edit(call editCall, apply func() (*ring.State, error)) versionID {
	return s.edits.get(call, func() versionID {
		next, err := apply()
		if next == nil || err != nil {
			return 0
		}
		return s.addVersion(s.version(call.of), next)
	})
}

// decide emits w with a new cluster state, which no node knows yet. It does nothing if id is 0.
func (s *search) decide(w world, id versionID, emit func(world)) {
	if id == 0 {
		return
	}

	// A new layout entry voids the progress of all copies.
	if s.version(id).entry.Changed != s.version(w.latest).entry.Changed {
		for n := range w.nodes {
			w.nodes[n].sources = 0
		}
		w.page = page{}
	}

	w.latest = id
	w.step.version = id
	emit(w)
}

func (s *search) changeLayout(w *world, emit func(world)) {
	v := s.version(w.latest)
	switch {
	case v.state.Change != nil:
		s.interruptChange(w, emit)
		s.advanceChange(w, emit)
	case int(w.moves)+1 < len(s.replicaSets):
		next := w.after(step{text: "a change begins: $version"})
		next.moves++
		begin := func() (*ring.State, error) { return beginChange(v, s.replicaSets[next.moves]) }
		s.decide(next, s.edit(editCall{w.latest, "begin", next.moves}, begin), emit)
	case w.acked != 0:
		s.hasFinished = true
	}
}

// beginChange returns the state in which the partition waits to move to one of the sets of scope.moves, or nil if a revert
// or an amendment has made that pointless or impossible.
func beginChange(v *version, move string) (*ring.State, error) {
	target := move
	change := ring.Step{Verb: ring.VerbReplicas, Replicas: len(move)}
	for separator, going := range map[string]ring.Going{"-": ring.Leaves, "!": ring.Expelled} {
		if rest, removed, ok := strings.Cut(move, separator); ok {
			target = rest
			change = ring.Step{Verb: ring.VerbRemove, Node: parseSet(removed).ids()[0], Going: going}
		}
	}

	next := parseSet(target)
	state, err := v.state.ApplySteps(change)
	if err != nil || next&v.gone != 0 || next == v.serving {
		return nil, err
	}
	state = state.Clone()
	state.Layout[0] = ring.Entry{Serving: v.entry.Serving, Next: next.ids(), Phase: ring.PhaseWait, Changed: state.Version}
	return state, nil
}

// interruptChange reverts the change, or amends it by expelling one of the partition's nodes.
func (s *search) interruptChange(w *world, emit func(world)) {
	v := s.version(w.latest)
	if w.used.reverts < s.limit.reverts {
		next := w.after(step{text: "the change is reverted: $version"})
		next.used.reverts++
		s.decide(next, s.edit(editCall{w.latest, "revert", 0}, v.state.Reverted), emit)
	}
	if w.used.amends == s.limit.amends {
		return
	}

	for _, id := range (v.involved() &^ v.gone).ids() {
		next := w.after(step{text: "$from is expelled: $version", from: nodeOf(id)})
		next.used.amends++
		amend := func() (*ring.State, error) { return v.state.Amended(id, nil) }
		s.decide(next, s.edit(editCall{w.latest, "amend", uint8(id)}, amend), emit)
	}
}

func (s *search) advanceChange(w *world, emit func(world)) {
	for _, a := range s.driverSteps(w) {
		next := w.after(step{text: "on the reports of {$nodes}: $version", nodes: a.reporters})
		for n := range node(numNodes) {
			if !a.reporters.has(n) {
				continue
			}
			s.learn(&next, n, w.latest)

			// The report waits for a lease that was granted under an older layout entry.
			if w.lease.isGrantedBy(n) && !s.accepts(&next, n, w.lease.version) && !s.ignoresLeases {
				next.lease = readLease{}
			}
		}
		s.decide(next, a.next, emit)
	}
}

// driverInput is all that the members' reports depend on.
type driverInput struct {
	latest           versionID
	sources          [numNodes]nodeSet
	leftovers, hints nodeSet
}

// An advance is an edit by the driver, with the nodes whose reports it has used.
type advance struct {
	reporters nodeSet
	next      versionID
}

// driverSteps returns the edits that NextEdit makes on the smallest sets of reports.
func (s *search) driverSteps(w *world) []advance {
	v := s.version(w.latest)
	in := driverInput{latest: w.latest}
	for n := range node(numNodes) {
		in.sources[n] = w.nodes[n].sources
		if w.nodes[n].object != 0 && !v.stores().has(n) {
			in.leftovers |= n.set()
		}
		if w.nodes[n].hint != 0 {
			in.hints |= n.set()
		}
	}

	return s.advances.get(in, func() (found []advance) {
		for reporters := range numSets { // a subset precedes its supersets
			hasSubset := slices.ContainsFunc(found, func(a advance) bool { return a.reporters&^reporters == 0 })
			if hasSubset || reporters&v.gone != 0 {
				continue
			}
			if state := s.nextState(v, in, reporters); state != nil {
				found = append(found, advance{reporters, s.addVersion(v, state)})
			}
		}
		return found
	})
}

// nextState returns the state that the driver proposes on the given reports, or nil.
func (s *search) nextState(v *version, in driverInput, reporters nodeSet) *ring.State {
	for down := range numSets {
		if isPossible := down == 0 || s.hasDownNode && down.size() == 1; !isPossible || down&reporters != 0 {
			continue
		}

		isUp := func(id ring.NodeID) bool { return !down.has(nodeOf(id)) }
		edit := rebalance.NextEdit(v.state, isUp, reportsOf(v, in, reporters))
		if edit == nil {
			continue
		}
		if state := must.Get(edit(v.state))(s.t); state != nil {
			return state
		}
	}
	return nil
}

// reportsOf is Rebalancer.Report for each of the reporters.
func reportsOf(v *version, in driverInput, reporters nodeSet) map[ring.NodeID]*rebalance.Report {
	reports := make(map[ring.NodeID]*rebalance.Report)
	for _, id := range reporters.ids() {
		n := nodeOf(id)
		r := &rebalance.Report{Node: id, StateVersion: v.state.Version}
		if in.hints.has(n) {
			r.Hints = 1
		}
		if in.leftovers.has(n) {
			r.Leftovers = 1
		}

		for p := range ring.Partition(v.state.Partitions) {
			if v.copiers.has(n) {
				r.Copied = append(r.Copied, rebalance.CopyReport{Partition: p, Changed: v.entry.Changed, Sources: in.sources[n].ids()})
			}
			if v.entry.Phase == ring.PhaseDrop && r.Leftovers == 0 {
				r.Dropped = append(r.Dropped, rebalance.DropReport{Partition: p, Changed: v.entry.Changed})
			}
		}
		reports[id] = r
	}
	return reports
}

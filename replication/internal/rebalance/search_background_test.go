package rebalance_test

import (
	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/replication/internal/handoff"
	"github.com/hengedb/henge/storage"
)

// This file has the steps of TestSearch_Layouts that no client waits for: transfers, hints, repairs, leases and restarts.

// transfer takes one step of a copy or a drop. Both stop when the layout entry changes, so they use the latest version.
func (s *search) transfer(w *world, emit func(world)) {
	if w.page.isInFlight {
		next := w.after(step{text: "$to merges what it has read from $from", from: w.page.from, to: w.page.to})
		s.mergePage(&next)
		emit(next)
	}

	v := s.version(w.latest)
	for n := range node(numNodes) {
		switch {
		case v.gone.has(n):
		case v.copiers.has(n) && !w.page.isInFlight:
			s.copyFromSources(w, n, emit)
		case !v.stores().has(n) && w.nodes[n].object != 0:
			s.pushLeftover(w, n, emit)
		}
	}
}

// copyFromSources is Rebalancer.copyPartition, for any one of the sources that are left.
func (s *search) copyFromSources(w *world, copier node, emit func(world)) {
	v := s.version(w.latest)
	remaining := v.serving &^ (v.gone | w.nodes[copier].sources | copier.set())
	for source := range node(numNodes) {
		if !remaining.has(source) {
			continue
		}

		next := w.after(step{text: "$to copies $from", from: source, to: copier})
		s.learn(&next, copier, w.latest)
		s.learn(&next, source, w.latest)
		if self := &next.nodes[copier]; self.sources == 0 && !s.keepsVotes {
			self.object = s.withoutVote(self.object)
		}

		next.page = page{object: w.nodes[source].object, acceptor: w.nodes[source].acceptor, from: source, to: copier, isInFlight: true}
		if !s.splitsCopy {
			s.mergePage(&next)
		}
		emit(next)
	}
}

// mergePage merges a source's object, and imports its promises as Replica.ImportPromises does.
func (s *search) mergePage(w *world) {
	read := w.page
	w.page = page{}

	copier := &w.nodes[read.to]
	copier.object = s.join(copier.object, read.object)
	copier.sources |= read.from.set()
	copier.acceptor = s.imports.get([2]acceptorID{copier.acceptor, read.acceptor}, func() acceptorID {
		promises := s.acceptor(read.acceptor).export()
		return s.changeAcceptor(copier.acceptor, func(a *acceptor) {
			a.bound = max(a.bound, promises.Bound(horizon), promises.RegisterFloor)
			a.Import(promises, horizon)
		})
	})
}

// pushLeftover is Rebalancer.pushPartition: a former replica pushes its object to a replica that lacks it, or drops it
// once all have it.
func (s *search) pushLeftover(w *world, former node, emit func(world)) {
	v := s.version(w.latest)
	canDrop := v.stores()&v.gone == 0
	drop := w.after(step{text: "$from drops its object", from: former})
	drop.nodes[former].object = 0
	s.learn(&drop, former, w.latest)

	for to := range node(numNodes) {
		if !(v.stores() &^ v.gone).has(to) {
			continue
		}
		s.learn(&drop, to, w.latest)
		joined := s.join(w.nodes[to].object, w.nodes[former].object)
		if joined == w.nodes[to].object {
			continue
		}

		canDrop = false
		push := w.after(step{text: "$from pushes its object to $to", from: former, to: to})
		s.learn(&push, former, w.latest)
		s.learn(&push, to, w.latest)
		push.nodes[to].object = joined
		emit(push)
	}

	if canDrop {
		emit(drop)
	}
}

// runBackground lets each node restart, or send one message to a replica under any version that it may have learned.
func (s *search) runBackground(w *world, emit func(world)) {
	canExchange := w.used.repairs < s.limit.repairs || w.used.leases < s.limit.leases
	for n := range node(numNodes) {
		if w.used.restarts < s.limit.restarts && w.nodes[n].acceptor != 0 {
			emit(s.restart(w, n))
		}
		if w.nodes[n].hint == 0 && !canExchange {
			continue
		}

		for _, route := range s.routesOf(w, n) {
			v := s.version(route)
			for to := range node(numNodes) {
				if v.gone.has(n) || !v.stores().has(to) || !s.reaches(w, n, to, route) {
					continue
				}

				sent := w.after(step{from: n, to: to, version: route})
				s.learn(&sent, n, route)
				s.learn(&sent, to, route)
				s.deliverHint(sent, emit)
				if to != n && v.serving.has(n) {
					s.repair(sent, emit)
					s.grantLease(sent, emit)
				}
			}
		}
	}
}

// deliverHint, repair and grantLease complete a step whose sender, receiver and version are set, if it is possible.
func (s *search) deliverHint(w world, emit func(world)) {
	holder := &w.nodes[w.step.from]
	if holder.hint == 0 {
		return
	}

	replicas := s.version(w.step.version).stores()
	targets := s.hintTargets.get([2]nodeSet{holder.hintFor, replicas}, func() nodeSet {
		return setOf(handoff.ResolveTargets(&storage.Hint{Targets: holder.hintFor.ids()}, replicas.ids()))
	})
	if !targets.has(w.step.to) {
		return
	}

	w.step.text = "$from delivers its hint to $to under $version"
	w.nodes[w.step.to].object = s.join(w.nodes[w.step.to].object, holder.hint)
	holder.hintAcks |= w.step.to.set()
	if targets&^holder.hintAcks == 0 {
		holder.hint = 0
		holder.hintFor, holder.hintAcks = 0, 0
	}
	emit(w)
}

func (s *search) repair(w world, emit func(world)) {
	to := &w.nodes[w.step.to]
	joined := s.join(to.object, w.nodes[w.step.from].object)
	if w.used.repairs == s.limit.repairs || joined == to.object {
		return
	}

	w.step.text = "$to is repaired from $from"
	w.used.repairs++
	to.object = joined
	emit(w)
}

// grantLease grants a lease between two replicas that have the same data, if they are a read quorum.
func (s *search) grantLease(w world, emit func(world)) {
	holder, grantor := w.step.from, w.step.to
	v := s.version(w.step.version)
	isQuorum := v.serving.has(grantor) && v.readQuorum == 2
	if w.used.leases == s.limit.leases || !isQuorum || w.nodes[holder].object != w.nodes[grantor].object {
		return
	}

	w.step.text = "$to grants $from a lease under $version"
	w.used.leases++
	w.lease = readLease{version: w.step.version, holder: holder, grantor: grantor, isHeld: true}
	emit(w)
}

// restart replaces a node's promises by their persisted bound, and ends the attempts that it has not stored yet.
func (s *search) restart(w *world, n node) world {
	next := w.after(step{text: "$from restarts", from: n})
	next.used.restarts++

	self := &next.nodes[n]
	self.restarts++
	self.acceptor = s.restarts.get(self.acceptor, func() acceptorID {
		return s.changeAcceptor(self.acceptor, func(a *acceptor) {
			a.Acceptor = ballot.Acceptor{}
			if s.protocol == registers {
				a.RaiseRegisterFloor(a.bound)
			} else {
				a.RaiseFloor(a.bound)
			}
		})
	})

	for i := range next.attempts {
		if a := &next.attempts[i]; a.coordinator == n && a.phase == preparing {
			a.end()
		}
	}
	return next
}

package rebalance_test

import (
	"github.com/hengedb/henge/storage/causal"
)

// This file has the steps of TestSearch_Layouts that all writes share, and those of plain puts.

// beginAttempts begins the next write, or a retry of a create that has been stored.
func (s *search) beginAttempts(w *world, emit func(world)) {
	if w.used.writes < s.limit.writes {
		next := *w
		next.used.writes++
		s.beginAnywhere(&next, write(w.used.writes), emit)
	}

	for retried := range write(w.used.writes) {
		if w.used.retries < s.limit.retries && w.created[retried] != 0 {
			next := *w
			next.used.retries++
			s.beginAnywhere(&next, retried, emit)
		}
	}
}

// beginAnywhere begins an attempt on each node that may coordinate it, under each version that the node may have learned.
func (s *search) beginAnywhere(w *world, wr write, emit func(world)) {
	for n := range node(numNodes) {
		for _, route := range s.routesOf(w, n) {
			v := s.version(route)
			isFallback := s.protocol == sloppyPuts && !(v.stores() | v.going).has(n)
			if v.gone.has(n) || !v.serving.has(n) && !isFallback {
				continue
			}

			next := w.after(step{text: "$write begins on $from under $version", write: wr, from: n, version: route})
			s.learn(&next, n, route)
			next.attempts[w.begun] = attempt{write: wr, coordinator: n, route: route, answered: n.set()}
			next.begun++
			if s.protocol.hasBallots() {
				s.beginBallot(next, w.begun, emit)
			} else {
				s.beginPut(next, w.begun, emit)
			}
		}
	}
}

// beginPut creates the version of attempt i, and stores it on its coordinator.
func (s *search) beginPut(w world, i uint8, emit func(world)) {
	a := &w.attempts[i]
	a.phase = stored
	a.object = s.puts.get(a.write, func() objectID {
		dot := causal.Dot{Actor: causal.Actor(a.write + 1), Counter: 1}
		put := causal.Write{Dot: dot, Stamp: stampAt(10), Op: a.write.op(), Policy: causal.Siblings, Generation: 1, Value: []byte(a.write.String())}
		return s.addObject((*causal.Object)(nil).Put(put))
	})
	s.storePut(w, i, a.coordinator, emit)
}

// needsFallbacks reports whether an attempt may still be sent to nodes that are no replicas.
func (s *search) needsFallbacks(a *attempt) bool {
	return s.protocol == sloppyPuts && a.phase == stored
}

// canContinue reports whether any node would still accept the next step of an attempt.
func (s *search) canContinue(w *world, a *attempt) bool {
	if a.phase < stored {
		return a.phase == preparing && s.accepts(w, a.coordinator, a.route)
	}

	for n := range node(numNodes) {
		canStore := s.version(a.route).stores().has(n) || s.needsFallbacks(a)
		if canStore && !a.answered.has(n) && s.accepts(w, n, a.route) {
			return true
		}
	}
	return false
}

// replicate delivers the stored write of attempt i to any one node.
func (s *search) replicate(w *world, i uint8, emit func(world)) {
	a := &w.attempts[i]
	v := s.version(a.route)
	for n := range node(numNodes) {
		isFallback := s.needsFallbacks(a) && !(v.going | s.known(w, n).going).has(n)
		isRecipient := v.stores().has(n) || isFallback
		if !isRecipient || a.answered.has(n) || !s.reaches(w, a.coordinator, n, a.route) {
			continue
		}

		next := w.after(step{text: "$write reaches $to", write: a.write, to: n})
		s.learn(&next, n, a.route)
		if s.protocol.hasBallots() {
			s.requestVote(next, i, n, emit)
		} else {
			s.storePut(next, i, n, emit)
		}
	}
}

// storePut stores a plain put on a replica, or on a fallback as a hint for any replica that has not responded.
func (s *search) storePut(w world, i uint8, n node, emit func(world)) {
	a := w.attempts[i]
	replicas := s.version(a.route).stores()
	if replicas.has(n) {
		w.nodes[n].object = s.join(w.nodes[n].object, a.object)
		s.countAck(w, i, n, emit)
		return
	}

	for target := range node(numNodes) {
		if !(replicas &^ (a.answered | a.hintedFor)).has(target) {
			continue
		}

		next := w
		fallback := &next.nodes[n]
		fallback.hint = s.join(fallback.hint, a.object)
		fallback.hintFor |= target.set()
		fallback.hintAcks = 0
		next.attempts[i].hintedFor |= target.set()
		s.countAck(next, i, n, emit)
	}
}

// countAck counts a node's ack or vote, and acknowledges the write to its client once it has enough.
func (s *search) countAck(w world, i uint8, n node, emit func(world)) {
	a := &w.attempts[i]
	a.answered |= n.set()
	if a.phase == acknowledged {
		emit(w)
		return
	}

	// A grantor delays its ack until the lease has expired, unless the holder is the coordinator.
	if w.lease.isGrantedBy(n) && w.lease.holder != a.coordinator {
		w.lease = readLease{}
	}

	// A replica and its fallback count as one node.
	v, acks := s.version(a.route), a.answered&^a.hintedFor
	if v.isWriteQuorum[acks] && (v.hasWon[acks] || !s.protocol.hasBallots()) {
		a.phase = acknowledged
		a.hintedFor = 0
		w.acked |= a.write.set()
		w.step.isAcked = true
		if s.protocol == registers {
			s.takeEffect(&w, s.object(a.object).value)
		}
	}
	emit(w)
}

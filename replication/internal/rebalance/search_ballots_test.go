package rebalance_test

import (
	"slices"

	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/storage/causal"
)

// This file has the two phases of Paxos in TestSearch_Layouts, for creates and for the writes of a linearizable key.

// actorOf returns the actor ID of an attempt's coordinator, which differs for each node, tenure and process (rule R1).
func (s *search) actorOf(w *world, a *attempt) causal.Actor {
	tenure := s.version(a.route).tenures[a.coordinator]
	return causal.Actor(a.coordinator.id()) | causal.Actor(tenure)<<8 | causal.Actor(w.nodes[a.coordinator].restarts)<<16
}

type (
	beginCall struct {
		acceptor acceptorID
		actor    causal.Actor
		clock    uint8
		write    write
	}
	beginResult struct {
		proposer proposerID
		acceptor acceptorID
	}
)

// beginBallot gives attempt i a ballot, from a clock that is in any order with those of the other attempts.
func (s *search) beginBallot(w world, i uint8, emit func(world)) {
	for clock := uint8(1); clock <= s.limit.writes+s.limit.retries; clock++ {
		if slices.ContainsFunc(w.attempts[:], func(a attempt) bool { return a.clock == clock }) {
			continue
		}

		next := w
		a := &next.attempts[i]
		self := &next.nodes[a.coordinator]
		call := beginCall{self.acceptor, s.actorOf(&w, a), clock, a.write}
		result := s.begins.get(call, func() beginResult { return s.begin(call) })

		self.acceptor = result.acceptor
		a.proposer = result.proposer
		a.phase = preparing
		a.clock = clock
		if s.protocol == registers { // a create reads the coordinator's object only when it is stored
			a.object = s.withoutVote(self.object)
		}
		emit(next)
	}
}

func (s *search) begin(call beginCall) beginResult {
	var p ballot.Proposer
	now := stampAt(10 * int(call.clock))
	if s.protocol == registers {
		p.BeginRegister(max(now, s.acceptor(call.acceptor).Promised(searchKey).Next()))
	} else {
		p.Begin(now, call.actor, call.write.op())
	}

	stamp := p.Ballot().Stamp
	own := s.changeAcceptor(call.acceptor, func(a *acceptor) {
		a.bound = max(a.bound, stamp)
		if s.protocol == registers {
			a.PromiseRegister(searchKey, stamp)
		}
	})
	return beginResult{s.addProposer(p), own}
}

type (
	promiseCall struct {
		proposer proposerID
		acceptor acceptorID
	}
	promiseResult struct {
		acceptor    acceptorID
		isOutranked bool
	}
)

// prepare collects one more promise for attempt i, or stores it if it has its majorities.
func (s *search) prepare(w *world, i uint8, emit func(world)) {
	a := &w.attempts[i]
	v := s.version(a.route)
	if v.isMajority[a.answered] {
		s.storeOnCoordinator(w, i, 0, emit)
		if earlier := w.created[a.write]; earlier != 0 && w.used.retries > 0 {
			s.storeOnCoordinator(w, i, earlier, emit)
		}
		return
	}

	var needed nodeSet
	for _, replicas := range [...]nodeSet{v.serving, v.second} {
		if (a.answered & replicas).size() <= replicas.size()/2 {
			needed |= replicas &^ a.answered
		}
	}

	for n := range node(numNodes) {
		if !needed.has(n) || !s.reaches(w, a.coordinator, n, a.route) {
			continue
		}

		next := w.after(step{text: "$write prepares $to", write: a.write, to: n})
		s.learn(&next, n, a.route)
		call := promiseCall{a.proposer, w.nodes[n].acceptor}
		result := s.promises.get(call, func() promiseResult { return s.promise(call) })

		next.nodes[n].acceptor = result.acceptor
		next.attempts[i].answered |= n.set()
		next.attempts[i].object = s.join(a.object, w.nodes[n].object)
		if result.isOutranked {
			next.step.text = "$write is outranked at $to"
			next.attempts[i].end()
		}
		emit(next)
	}
}

func (s *search) promise(call promiseCall) promiseResult {
	p := s.proposer(call.proposer)
	b := p.Ballot()

	var rival causal.Stamp
	promised := s.changeAcceptor(call.acceptor, func(a *acceptor) {
		a.bound = max(a.bound, b.Stamp)
		if s.protocol == registers {
			rival = a.PromiseRegister(searchKey, b.Stamp)
			return
		}
		a.Promise(searchKey, b, horizon)
		rival = a.Rival(searchKey, b)
	})

	p.ObserveRival(rival)
	if s.protocol == registers {
		return promiseResult{promised, p.CheckPromises(nil) != nil}
	}
	return promiseResult{promised, p.CheckRank() != nil}
}

type (
	storeCall struct {
		proposer    proposerID
		read        objectID // the merged objects of the first phase
		earlier     objectID // what an earlier attempt has stored, if this one was given that
		own         objectID
		acceptor    acceptorID
		coordinator node
		attempt     uint8
		write       write
	}
	storeResult struct {
		sent     objectID // 0 if the attempt has failed
		own      objectID
		proposer proposerID // what the replicas need of it to vote
	}
)

// storeOnCoordinator is the step under the coordinator's key lock, which begins the second phase.
func (s *search) storeOnCoordinator(w *world, i uint8, earlier objectID, emit func(world)) {
	a := &w.attempts[i]
	self := &w.nodes[a.coordinator]
	call := storeCall{a.proposer, a.object, earlier, self.object, self.acceptor, a.coordinator, i, a.write}
	result := s.stores.get(call, func() storeResult {
		if s.protocol == registers {
			return s.propose(call)
		}
		return s.create(call)
	})
	if result.sent == 0 {
		return
	}

	next := w.after(step{text: "$write is stored on $from", write: a.write, from: a.coordinator})
	next.nodes[a.coordinator].object = result.own
	if s.protocol == creates {
		next.created[a.write] = result.sent
	}

	a = &next.attempts[i]
	a.phase = stored
	a.object = result.sent
	a.proposer = result.proposer
	a.answered = 0
	s.countAck(next, i, a.coordinator, emit)
}

// propose appends the write's name to the value with the highest ballot, and casts the coordinator's own vote.
func (s *search) propose(call storeCall) storeResult {
	p, highest := s.proposer(call.proposer), s.object(call.read)
	if p.CheckPromises(highest.Object) != nil {
		return storeResult{}
	}

	put := causal.Write{
		Dot: causal.Dot{Actor: 1, Counter: 1}, Stamp: p.Ballot().Stamp, Op: call.write.op(), Policy: causal.LWW, Generation: 1,
		Value: []byte(s.value(highest.value) + call.write.String()),
	}
	proposal := s.addObject((*causal.Object)(nil).Put(put).WithRegister(causal.RegisterState{Ballot: put.Stamp}))
	own := s.vote(voteCall{voter: call.coordinator, acceptor: call.acceptor, own: call.own, sent: proposal})
	if !own.isFor {
		return storeResult{}
	}
	return storeResult{sent: proposal, own: own.object}
}

// create evaluates If-None-Match: * on all that the coordinator has read. A retry that finds its version confirms it.
func (s *search) create(call storeCall) storeResult {
	p := s.proposer(call.proposer)
	merged := s.object(s.join(s.join(call.own, call.read), call.earlier)).Object
	localRival := func(b ballot.Ballot) causal.Stamp { return s.acceptor(call.acceptor).Rival(searchKey, b) }

	var err error
	switch _, isRetry := merged.Find(call.write.op()); {
	case isRetry:
		err = p.ConfirmRetry(merged, s.object(call.earlier).Object, nil, localRival)
	case merged != nil:
		return storeResult{}
	default:
		dot := causal.Dot{Actor: p.Ballot().Actor, Counter: uint64(call.attempt + 1)}
		put := causal.Write{Dot: dot, Op: call.write.op(), Policy: causal.LWW, Generation: 1, Value: []byte(call.write.String())}
		put.Stamp, err = p.Timestamp(nil, 0, dot.Actor)
		if err == nil {
			merged = merged.Put(put)
			err = p.ConfirmNew(merged, localRival)
		}
	}
	if err != nil {
		return storeResult{}
	}

	created := s.addObject(merged)
	return storeResult{sent: created, own: created, proposer: s.addProposer(p)}
}

type (
	voteCall struct {
		voter     node
		acceptor  acceptorID
		own, sent objectID
		proposer  proposerID
	}
	voteResult struct {
		object objectID // a replica merges the write even if it votes against it
		isFor  bool
	}
)

// requestVote is the second phase of attempt i on node n.
func (s *search) requestVote(w world, i uint8, n node, emit func(world)) {
	a, voter := &w.attempts[i], &w.nodes[n]
	call := voteCall{n, voter.acceptor, voter.object, a.object, a.proposer}
	result := s.votes.get(call, func() voteResult { return s.vote(call) })

	voter.object = result.object
	if result.isFor {
		s.countAck(w, i, n, emit)
		return
	}
	w.step.text = "$write reaches $to, and gets no vote"
	emit(w)
}

func (s *search) vote(call voteCall) voteResult {
	a, own, sent := s.acceptor(call.acceptor), s.object(call.own).Object, s.object(call.sent).Object
	if s.protocol == creates {
		p := s.proposer(call.proposer)
		return voteResult{s.join(call.own, call.sent), !a.VotesAgainst(searchKey, p.Ballot(), sent, own)}
	}

	if accepted := a.Accept(searchKey, call.voter.id(), sent, own); accepted != nil {
		return voteResult{s.addObject(accepted), true}
	}
	return voteResult{s.join(call.own, call.sent), false}
}

package rebalance_test

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// Millions of states share a few hundred cluster states, objects and acceptors. A state therefore refers to them by
// number, and the product's functions run only once for each combination of arguments.

type (
	versionID  uint16 // 0 is the first cluster state
	objectID   uint16 // 0 is an absent key
	acceptorID uint16 // 0 has promised nothing
	proposerID uint16 // 0 has begun no ballot
	valueID    uint16 // 0 is the empty value
)

// A valueSet has one bit per valueID. Three writes can append to each other in 15 ways.
type valueSet uint16

// A table numbers distinct values in the order in which they first occur.
type table[ID ~uint16, T any] struct {
	rows []T
	ids  memo[any, ID]
}

// add returns the ID of the row that key identifies, which is the given one if the key is new.
func (t *table[ID, T]) add(key any, row T) ID {
	return t.ids.get(key, func() ID {
		if len(t.rows) > math.MaxUint16 {
			panic("the scope has too many distinct values for a table")
		}
		t.rows = append(t.rows, row)
		return ID(len(t.rows) - 1)
	})
}

// A memo caches the results of a function. Its key must determine the result.
type memo[K comparable, V any] struct{ results map[K]V }

func (m *memo[K, V]) get(key K, compute func() V) V {
	result, isKnown := m.results[key]
	if isKnown {
		return result
	}

	result = compute()
	if m.results == nil {
		m.results = make(map[K]V)
	}
	m.results[key] = result
	return result
}

type tables struct {
	versions  table[versionID, *version]
	objects   table[objectID, object]
	acceptors table[acceptorID, *acceptor]
	proposers table[proposerID, ballot.Proposer]
	values    table[valueID, string]

	edits       memo[editCall, versionID]
	advances    memo[driverInput, []advance]
	joins       memo[[2]objectID, objectID]
	imports     memo[[2]acceptorID, acceptorID]
	restarts    memo[acceptorID, acceptorID]
	hintTargets memo[[2]nodeSet, nodeSet]
	puts        memo[write, objectID]
	begins      memo[beginCall, beginResult]
	promises    memo[promiseCall, promiseResult]
	stores      memo[storeCall, storeResult]
	votes       memo[voteCall, voteResult]
}

func (t *tables) addZeroValues() {
	t.objects.add(nil, object{})
	t.values.add("", "")
	t.addProposer(ballot.Proposer{})
	t.addAcceptor(&acceptor{})
}

func (t *tables) version(id versionID) *version          { return t.versions.rows[id] }
func (t *tables) object(id objectID) object              { return t.objects.rows[id] }
func (t *tables) acceptor(id acceptorID) *acceptor       { return t.acceptors.rows[id] }
func (t *tables) proposer(id proposerID) ballot.Proposer { return t.proposers.rows[id] }
func (t *tables) value(id valueID) string                { return t.values.rows[id] }

func (t *tables) addProposer(p ballot.Proposer) proposerID { return t.proposers.add(p, p) }

type object struct {
	*causal.Object
	writes writeSet // those that it has a record of
	value  valueID  // of its first sibling
}

func (t *tables) addObject(o *causal.Object) objectID {
	if o == nil {
		return 0
	}

	value := string(o.Siblings[0].Value)
	row := object{Object: o, value: t.values.add(value, value)}
	for w := range write(maxAttempts) {
		if o.HasRecord(w.op()) {
			row.writes |= w.set()
		}
	}
	return t.objects.add(string(o.Append(nil)), row)
}

// join is storage.Tx.Join.
func (t *tables) join(local, incoming objectID) objectID {
	if incoming == 0 {
		return local
	}
	return t.joins.get([2]objectID{local, incoming}, func() objectID {
		return t.addObject(causal.Join(t.object(local).Object, t.object(incoming).WithoutVote()))
	})
}

func (t *tables) withoutVote(o objectID) objectID { return t.join(0, o) }

const searchKey ring.Position = 1

func stampAt(millis int) causal.Stamp { return causal.StampOf(time.UnixMilli(int64(millis))) }

// horizon is above all ballots, because no clock is wrong by much.
var horizon = stampAt(1_000_000)

// An acceptor is immutable once it is in its table.
type acceptor struct {
	ballot.Acceptor
	bound  causal.Stamp      // the upper bound on its promises that the node has persisted
	events []func(*acceptor) // what has happened to it, because a ballot.Acceptor cannot be copied
}

func (a *acceptor) export() ballot.Promises {
	return a.Export(func(ring.Position) bool { return true }, horizon)
}

func (t *tables) addAcceptor(a *acceptor) acceptorID {
	return t.acceptors.add(fmt.Sprint(a.export(), a.Promised(searchKey), a.bound), a)
}

// changeAcceptor returns the acceptor that results from one more event.
func (s *search) changeAcceptor(id acceptorID, event func(*acceptor)) acceptorID {
	next := &acceptor{events: append(slices.Clone(s.acceptor(id).events), event)}
	for _, apply := range next.events {
		apply(next)
	}

	if s.limit.restarts == 0 { // only a restart reads the bound
		next.bound = 0
	}
	return s.addAcceptor(next)
}

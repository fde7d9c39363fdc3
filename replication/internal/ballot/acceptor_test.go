package ballot

import (
	"math/rand/v2"
	"testing"

	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

func everyKey(ring.Position) bool { return true }

// An acceptor's memory is bounded, and a promise that it has evicted still outranks lower ballots. A ballot beyond the
// horizon does not raise the floor, and neither does a key that is still in use.
func TestAcceptor_Eviction(t *testing.T) {
	const cold, hot, wrongClock ring.Position = 1, 2, 3
	var a Acceptor
	a.Promise(cold, Ballot{Stamp: stampAt(500), Actor: 1}, testHorizon)
	a.Promise(wrongClock, Ballot{Stamp: testHorizon + 1, Actor: 1}, testHorizon)

	for key := range ring.Position(2 * keysPerGeneration) {
		a.Promise(100+key, Ballot{Stamp: stampAt(1), Actor: 1}, testHorizon)
		a.Promise(hot, Ballot{Stamp: stampAt(900), Actor: 1}, testHorizon)
	}

	if a.promisesFor(cold) != nil || len(a.current)+len(a.previous) > 2*keysPerGeneration {
		t.Errorf("nothing was evicted: the acceptor has %d keys", len(a.current)+len(a.previous))
	}
	if rival := a.Rival(cold, Ballot{Actor: 2}); rival != stampAt(500) {
		t.Errorf("the evicted key has the rival %v, want %v", rival.Time(), stampAt(500).Time())
	}
}

// An export is bounded and has only the selected keys. The importer outranks whatever the exporter does.
func TestAcceptor_ExportIsBounded(t *testing.T) {
	const keys = 3 * maxExportedPromises
	var source, target Acceptor
	for key := range ring.Position(keys) {
		source.Promise(key, Ballot{Stamp: stampAt(int(key) + 1), Actor: 1}, testHorizon)
	}

	isEven := func(key ring.Position) bool { return key%2 == 0 }
	promises := source.Export(isEven, testHorizon)
	target.Import(promises, testHorizon)

	if len(promises.Ballots) != maxExportedPromises || target.promisesFor(keys-1) != nil {
		t.Errorf("exported %d promises, want the latest %d of the even keys", len(promises.Ballots), maxExportedPromises)
	}
	for key := ring.Position(0); key < keys; key += 2 {
		if rival := target.Rival(key, Ballot{Actor: 2}); rival < source.Rival(key, Ballot{Actor: 2}) {
			t.Fatalf("key %d has the rival %v after the import", key, rival.Time())
		}
	}
}

// Three coordinators race in random interleavings, with retries, repairs, restarts, evictions and lost messages. At
// most one write wins, and the merge of all replicas has its value.
func TestProtocol_RandomInterleavings(t *testing.T) {
	const races = 20_000
	won := 0
	for seed := range uint64(races) {
		winners, merged := runRandomRace(rand.New(rand.NewPCG(seed, 0)))
		if len(winners) > 1 {
			t.Fatalf("seed %d: the winners are %v", seed, winners)
		}
		for winner := range winners {
			won++
			if merged.value() != winner {
				t.Fatalf("seed %d: %s has won, but the key has %s", seed, winner, merged.value())
			}
		}
	}
	if won < races/4 {
		t.Errorf("only %d of %d races had a winner", won, races)
	}
}

// racer drives one write through its steps.
type racer struct {
	write
	prepared, stored bool
}

func (w *racer) step(r *rand.Rand, nodes []*node) {
	other := nodes[r.IntN(len(nodes))]
	switch {
	case w.coordinator == nil || r.IntN(8) == 0:
		w.begin(other, 1+r.IntN(5))
		w.prepared, w.stored = false, false
	case other == w.coordinator:
	case !w.prepared:
		w.prepared = w.prepare(other) == nil
	case !w.stored:
		w.stored = w.store() == nil
		w.prepared = w.stored
	default:
		w.send(other, nil)
	}
}

func runRandomRace(r *rand.Rand) (winners map[string]bool, merged node) {
	nodes := []*node{{id: 1}, {id: 2}, {id: 3}}
	racers := []*racer{{name: "X"}, {name: "Y"}, {name: "Z"}}
	winners = map[string]bool{}

	for range 60 {
		n := nodes[r.IntN(len(nodes))]
		switch r.IntN(30) {
		case 0:
			n.repairFrom(nodes[r.IntN(len(nodes))])
		case 1:
			n.evict()
		case 2:
			n.restart()
		default:
			w := racers[r.IntN(len(racers))]
			w.step(r, nodes)
			if w.stored && w.decide([]ring.NodeID{1, 2, 3}) == Won {
				winners[w.name] = true
			}
		}
	}

	for _, n := range nodes {
		merged.object = causal.Join(merged.object, n.object)
	}
	return winners, merged
}

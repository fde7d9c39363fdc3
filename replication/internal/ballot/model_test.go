package ballot

import (
	"errors"
	"time"

	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// This file models the replicas of one key in a last-write-wins bucket, and writes that each try to create the key.
// Every method is one message or one step under a key lock, so a test decides their order.

const testKey ring.Position = 1

var testHorizon = stampAt(1_000_000)

func stampAt(millis int) causal.Stamp { return causal.StampOf(time.UnixMilli(int64(millis))) }

type node struct {
	id       ring.NodeID
	acceptor Acceptor
	object   *causal.Object
	bound    causal.Stamp // the persisted upper bound on the node's ballots
	counter  uint64       // of the node's dots
}

func (n *node) actor() causal.Actor { return causal.Actor(n.id) }

// restart loses the node's memory.
func (n *node) restart() {
	n.acceptor = Acceptor{}
	n.acceptor.RaiseFloor(n.bound)
}

func (n *node) repairFrom(other *node) { n.object = causal.Join(n.object, other.object) }

// evict drops all promises, as a flood of other keys would.
func (n *node) evict() {
	n.acceptor.startGeneration(testHorizon)
	n.acceptor.startGeneration(testHorizon)
}

// copyFrom transfers the key's partition, as a rebalance does.
func (n *node) copyFrom(source *node) {
	promises := source.acceptor.Export(everyKey, testHorizon)
	n.bound = max(n.bound, promises.Bound(testHorizon))
	n.acceptor.Import(promises, testHorizon)
	n.repairFrom(source)
}

func (n *node) value() string {
	if n.object == nil {
		return "none"
	}
	return string(n.object.Siblings[0].Value)
}

// write is a put with If-None-Match: *.
type write struct {
	name        string
	coordinator *node
	proposer    Proposer
	read        *causal.Object // the merged copies from the first phase
	written     *causal.Object // nil until the write is stored
	votes       map[ring.NodeID]Vote
}

var errExists = errors.New("the key exists")

func (w *write) op() (id causal.OpID) {
	copy(id[:], w.name)
	return id
}

// begin starts an attempt on a coordinator whose clock has the given time.
func (w *write) begin(coordinator *node, millis int) Ballot {
	if coordinator != w.coordinator {
		w.proposer = Proposer{}
	}
	w.coordinator = coordinator
	w.votes = map[ring.NodeID]Vote{}

	b := w.proposer.Begin(stampAt(millis), coordinator.actor(), w.op())
	coordinator.bound = max(coordinator.bound, b.Stamp)
	return b
}

func (w *write) prepare(n *node) error {
	b := w.proposer.Ballot()
	n.bound = max(n.bound, b.Stamp)
	n.acceptor.Promise(testKey, b, testHorizon)

	w.read = causal.Join(w.read, n.object)
	w.proposer.ObserveRival(n.acceptor.Rival(testKey, b))
	return w.proposer.CheckRank()
}

// store evaluates the condition on the coordinator, and stores the version there.
func (w *write) store() error {
	n := w.coordinator
	next := causal.Join(causal.Join(n.object, w.read), w.written)
	localRival := func(b Ballot) causal.Stamp { return n.acceptor.Rival(testKey, b) }

	var err error
	if _, isRetry := next.Find(w.op()); isRetry {
		err = w.proposer.ConfirmRetry(next, w.written, w.read, localRival)
	} else if next, err = w.createVersion(next); err == nil {
		err = w.proposer.ConfirmNew(next, localRival)
	}
	if err != nil {
		return err
	}

	n.object = next
	w.written = next
	w.votes[n.id] = For
	return nil
}

func (w *write) createVersion(merged *causal.Object) (*causal.Object, error) {
	if merged != nil {
		return nil, errExists
	}

	n := w.coordinator
	stamp, err := w.proposer.Timestamp(merged, 0, n.actor())
	n.counter++
	dot := causal.Dot{Actor: n.actor(), Counter: n.counter}
	return merged.Put(causal.Write{Dot: dot, Stamp: stamp, Op: w.op(), Policy: causal.LWW, Generation: 1, Value: []byte(w.name)}), err
}

// send replicates the write. If resent is not nil, the coordinator has re-read that object and sends it instead.
func (w *write) send(n *node, resent *causal.Object) Vote {
	object := w.written
	if resent != nil {
		object = resent
	}

	vote := For
	if n.acceptor.VotesAgainst(testKey, w.proposer.Ballot(), object, n.object) || w.proposer.ResendHidesRival(resent, w.written) {
		vote = Against
	}
	n.object = causal.Join(n.object, object)
	w.votes[n.id] = vote
	return vote
}

func (w *write) decide(replicaSets ...[]ring.NodeID) Decision {
	return Decide(func(id ring.NodeID) Vote {
		if vote, ok := w.votes[id]; ok {
			return vote
		}
		return Awaited
	}, replicaSets...)
}

//go:build long

package write

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"math/big"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/statespace"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/gc"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/causal/document"
)

// This file runs the product's mutations, joins and GC tasks on one counter, beside the sets of increments that specify its
// value. counter_search_test.go chooses the schedules.

// The causes of a wrong counter.
const (
	causeTooHigh = "a counter includes an increment that a reset has seen, or counts one twice"
	causeTooLow  = "a counter lacks an increment that no reset has seen"
)

// incrementSet is an immutable set of the numbers of increments.
type incrementSet struct{ bits big.Int }

func (s incrementSet) has(id int) bool { return s.bits.Bit(id) == 1 }

func (s incrementSet) with(id int) (result incrementSet) {
	result.bits.SetBit(&s.bits, id, 1)
	return result
}

func (s incrementSet) union(other incrementSet) (result incrementSet) {
	result.bits.Or(&s.bits, &other.bits)
	return result
}

func (s incrementSet) without(other incrementSet) (result incrementSet) {
	result.bits.AndNot(&s.bits, &other.bits)
	return result
}

func (s incrementSet) isEmpty() bool { return s.bits.Sign() == 0 }

func (s incrementSet) sum() (sum int64) {
	for id := range s.bits.BitLen() {
		if s.has(id) {
			sum += amountOf(id)
		}
	}
	return sum
}

// amountOf gives each subset of the first 20 increments its own sum.
func amountOf(id int) int64 { return 1<<(id%20) + int64(id/20) }

// counterCopy is an object with the specification of its counter.
type counterCopy struct {
	object    *causal.Object
	received  incrementSet
	cancelled incrementSet // seen by the writer of a reset that it has received
	// implied has the increments that such a writer has seen cancelled already. That earlier reset may still be on its way.
	implied incrementSet
}

func (c counterCopy) join(other counterCopy) counterCopy {
	return counterCopy{
		causal.Join(c.object, other.object), c.received.union(other.received), c.cancelled.union(other.cancelled), c.implied.union(other.implied),
	}
}

// counterNode is a replica, which coordinates writes under its own actor.
type counterNode struct {
	counterCopy
	dot    causal.Dot
	writes int
}

// counterWorld is the state of a model. Its methods change it, and report false if the step is not possible.
type counterWorld struct {
	t         testing.TB
	lacksRuns bool // the replicas keep only what format level 10 has; see withoutRuns
	size      int
	nodes     [3]counterNode
	held      *counterCopy // what the client has read
	now       time.Time
	rounds    uint64

	retryable   int // the latest increment, or -1 once it can no longer be retried
	retryableAt time.Time

	used     counterScope // the steps so far
	step     string
	rejected int // resets, because of their context
}

func newCounterWorld(t testing.TB, size int) counterWorld {
	w := counterWorld{t: t, size: size, now: time.UnixMilli(1e12), retryable: -1}
	for n, actor := range statespace.Actors() {
		w.nodes[n].dot.Actor = causal.Actor(actor)
	}
	return w
}

func counterOpID(id int) causal.OpID { return causal.NewOpID("", fmt.Sprint(id), "", nil) }

// nextID numbers a node's writes by themselves, so that the order of independent steps leaves no trace.
func (w *counterWorld) nextID(n int) int {
	w.nodes[n].writes++
	return (w.nodes[n].writes-1)*w.size + n
}

func (w *counterWorld) newRequest(op, body string, id int) *writeRequest {
	req := &writeRequest{op: op, value: []byte(body), opID: counterOpID(id), start: causal.StampOf(w.now)}
	if op == datapath.OpMerge {
		req.update = must.Get(document.ParseUpdate(req.value))(w.t)
	}
	return req
}

// write applies a request on a node, and reports false if it is rejected as the manual allows.
func (w *counterWorld) write(n int, req *writeRequest, isRetry bool) bool {
	node := &w.nodes[n]
	stamp := max(causal.StampOf(w.now), node.object.MaxStamp())
	m := mutation{
		req: req, bucket: ring.Bucket{Policy: ring.PolicyMerge, Generation: 1}, protocol: ProtocolQuorum, now: w.now,
		mayHaveCopy: isRetry,
		nextDot: func(seen causal.Context) (causal.Dot, causal.Stamp, error) {
			node.dot.Counter++
			stamp = max(stamp, seen.Stamp()).Next()
			return node.dot, stamp, nil
		},
	}

	next, _, err := m.run(node.object, applyAndComplete)
	if errors.Is(err, request.ErrPrecondition) && req.clientContext != nil || errors.Is(err, request.ErrWriteConflict) && isRetry {
		return false
	}
	must.Do(w.t, err)
	if w.lacksRuns {
		next = withoutRuns(next)
	}
	node.object = must.Get(causal.Decode(next.Append(nil)))(w.t)
	return true
}

// withoutRuns returns a document as format level 10 stores it: its counters have no runs, and it has no resets and no history.
func withoutRuns(o *causal.Object) *causal.Object {
	old := *o
	old.History = nil
	old.Resets = nil
	old.Siblings = slices.Clone(o.Siblings)
	for i := range old.Siblings {
		s := &old.Siblings[i]
		s.Meta = slices.DeleteFunc(slices.Clone(s.Meta), func(p causal.Pair) bool { return p.Name == "~" })
	}
	return &old
}

func (w *counterWorld) sendIncrement(n, id int, isRetry bool) bool {
	req := w.newRequest(datapath.OpMerge, fmt.Sprintf(`{"inc":{"n":%d}}`, amountOf(id)), id)
	req.start = causal.StampOf(w.retryableAt)
	if !w.write(n, req, isRetry) {
		return false
	}
	w.nodes[n].received = w.nodes[n].received.with(id)
	return true
}

func (w *counterWorld) increment(n int) bool {
	w.retryable = w.nextID(n)
	w.retryableAt = w.now
	return w.sendIncrement(n, w.retryable, false)
}

func (w *counterWorld) retry(n int) bool {
	return w.retryable >= 0 && w.sendIncrement(n, w.retryable, true)
}

func (w *counterWorld) read(n int) bool {
	w.held = new(w.nodes[n].counterCopy)
	return w.held.object != nil
}

// A counterWrite is a way to reset the counter n.
type counterWrite struct {
	op, body string
}

var (
	resetByDrop   = counterWrite{datapath.OpMerge, `{"drop":["n"]}`}
	resetByDelete = counterWrite{op: datapath.OpDelete}
	resetByPut    = counterWrite{datapath.OpPut, `{"n":0}`}

	counterWrites = []counterWrite{
		resetByDrop, resetByDelete, resetByPut, {datapath.OpPut, `{"m":1}`}, {datapath.OpMerge, `{"set":{"n":0}}`}, {datapath.OpMerge, `{"patch":{"n":null}}`},
	}
)

// reset resets the counter, with the context of the given read or else without one.
func (w *counterWorld) reset(n int, how counterWrite, read *counterCopy) bool {
	node := &w.nodes[n]
	req := w.newRequest(how.op, how.body, w.nextID(n))
	if read == nil {
		read = new(node.counterCopy)
	} else if !w.addContext(n, req, read) {
		return false
	}
	if !w.write(n, req, false) {
		w.rejected++
		return false
	}

	node.cancelled = node.cancelled.union(read.received.without(read.cancelled).without(read.implied))
	node.implied = node.implied.union(read.cancelled).union(read.implied)
	return true
}

// putBack puts the number that the client has read, with another field. That must reset nothing.
func (w *counterWorld) putBack(n int) bool {
	node := &w.nodes[n]
	hasSameResets := w.held != nil && node.cancelled.union(node.implied).without(w.held.cancelled).isEmpty() &&
		w.held.cancelled.union(w.held.implied).without(node.cancelled).isEmpty()
	if !hasSameResets {
		return false
	}

	req := w.newRequest(datapath.OpPut, fmt.Sprintf(`{"m":2,"n":%d}`, w.valueOf(w.held.object)), w.nextID(n))
	return w.addContext(n, req, w.held) && w.write(n, req, false)
}

// addContext reports false if the coordinator would first fetch what the client has read, which is a step of its own.
func (w *counterWorld) addContext(n int, req *writeRequest, read *counterCopy) bool {
	req.clientContext = new(read.object.Seen())
	req.clientContext.Description = describeRead(read.object, 0)

	stored := w.nodes[n].object
	if !req.needsSeenEntries() || req.findsSeenEntries(stored, w.now.UnixMilli()) {
		return true
	}
	return !slices.ContainsFunc(w.nodes[:w.size], func(other counterNode) bool { return !stored.Seen().Context.Includes(other.object.Seen().Context) })
}

func (w *counterWorld) send(from, to int) bool {
	w.nodes[to].counterCopy = w.nodes[to].join(w.nodes[from].counterCopy)
	return from != to
}

func (w *counterWorld) converge() {
	for range 2 {
		for n := range w.size {
			w.send(n, (n+1)%w.size)
		}
	}
}

// restart gives a node a new actor, whose ID is alternately lower and higher than its last.
func (w *counterWorld) restart(n int) bool {
	w.nodes[n].dot = causal.Dot{Actor: w.nodes[n].dot.Actor*0x9e3779b97f4a7c15 + 1}
	return true
}

// wait lets enough time pass for counters to be old, and for all attempts of a write to have run.
func (w *counterWorld) wait() {
	w.now = w.now.Add(2 * causal.PinHorizon)
	w.retryable = -1
}

// collect runs a GC round if the replicas agree. Only the given number of them, beginning with the leader, apply its result.
func (w *counterWorld) collect(kind gc.TaskKind, reached int) bool {
	task := gc.Task{Kind: kind, Cutoff: causal.StampOf(w.now.Add(-time.Minute))}
	leader := w.nodes[0].object
	round := gc.Round{Grace: 24 * time.Hour}
	for _, node := range w.nodes[:w.size] {
		if leader == nil || task.DigestOf(node.object, nil, storage.Key{}) != task.DigestOf(leader, nil, storage.Key{}) {
			return false
		}
		round.LiveActors = append(round.LiveActors, node.dot.Actor)
	}

	w.rounds++
	round.Epoch.Number = w.rounds
	for n := range reached {
		round.IsLeader = n == 0
		w.nodes[n].object = must.Get(task.Apply(w.nodes[n].object, round))(w.t)
	}
	return w.nodes[0].object != leader
}

func (w *counterWorld) valueOf(o *causal.Object) int64 {
	var shown struct{ N int64 }
	if text := must.Get(document.ForReads.Show(o.Live(0)))(w.t); text != nil {
		must.Do(w.t, json.Unmarshal(text, &shown))
	}
	return shown.N
}

// check compares each replica, and their join, with the specification.
func (w *counterWorld) check() (cause string) {
	var all counterCopy
	for _, node := range w.nodes[:w.size] {
		all = all.join(node.counterCopy)
		if cause := w.checkCopy(node.counterCopy); cause != "" {
			return cause
		}
	}
	return w.checkCopy(all)
}

func (w *counterWorld) checkCopy(c counterCopy) (cause string) {
	counting := c.received.without(c.cancelled)
	switch value := w.valueOf(c.object); {
	case value > counting.sum():
		return causeTooHigh
	case value < counting.without(c.implied).sum():
		return causeTooLow
	}
	return ""
}

func (w *counterWorld) hash() uint64 {
	b := fmt.Append(nil, w.used, w.retryable, w.rounds)
	appendCopy := func(c *counterCopy) {
		b = binary.AppendUvarint(c.object.Append(b), c.received.bits.Uint64())
		b = binary.AppendUvarint(binary.AppendUvarint(b, c.cancelled.bits.Uint64()), c.implied.bits.Uint64())
	}
	for n := range w.size {
		appendCopy(&w.nodes[n].counterCopy)
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(w.nodes[n].dot.Actor)), w.nodes[n].dot.Counter)
	}
	if w.held != nil {
		appendCopy(w.held)
	}

	h := fnv.New64a()
	_, _ = h.Write(b) // hash writes never fail
	return h.Sum64()
}

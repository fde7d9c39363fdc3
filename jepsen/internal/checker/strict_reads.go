package checker

import (
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/hengedb/henge/jepsen/internal/history"
)

// maxClockLead is how much too early a node may expire a value. Its hybrid clock can be this far ahead of the wall
// clock after a restart, or after receiving a later timestamp.
const maxClockLead = 15 * time.Second

// Recent finds strict reads that return neither a previously acknowledged strict write nor a direct or transitive
// successor of it. Keys with blind writes are skipped, because their dependencies are unknown. A history without strict
// reads is valid.
func Recent(h history.History) Result {
	r := newResult("recent")
	invocations := make(map[int]int) // completion index to invocation index
	for _, p := range h.Pairs() {
		invocations[p.End.Index] = p.Invoke.Index
	}
	for _, k := range splitByKey(h) {
		k.checkStrictReads(&r, invocations)
	}
	return r
}

func (k *keyHistory) checkStrictReads(r *Result, invocations map[int]int) {
	successors := make(map[*writeOp][]*writeOp)
	for _, v := range k.writesInOrder {
		if v.Invoke.Blind {
			return
		}
		for _, value := range v.Invoke.Saw {
			if w := k.writes[value]; w != nil && v.mayHaveHappened() {
				successors[w] = append(successors[w], v)
			}
		}
	}
	for _, read := range k.reads {
		if !read.Strict {
			continue
		}
		r.Stats["strict reads"]++
		e := readExplainer{read: read, successors: successors, reflected: make(map[*writeOp]bool)}
		for _, value := range read.Values {
			e.reflected[k.writes[value]] = true
		}
		for _, w := range k.writesInOrder {
			if w.isAcked() && w.Invoke.Strict && w.End.Index < invocations[read.Index] && !w.isDelete() && !w.isExpiredAt(read.T+maxClockLead) && !e.reflectsWrite(w) {
				r.addAnomaly(k.name, []int{w.Invoke.Index, w.End.Index, invocations[read.Index], read.Index},
					"strict read returned neither %q nor a successor, although that write was acknowledged before the read was invoked", w.value)
			}
		}
	}
}

// readExplainer determines which writes are visible in (reflected by) one read operation. A read reflects a write if it
// returns the written value or a value that superseded it.
type readExplainer struct {
	read       *history.Op
	successors map[*writeOp][]*writeOp
	reflected  map[*writeOp]bool // by write: memoized result of reflectsWrite; initially true for the writes whose values were read
}

// reflectsWrite reports whether the read being checked (e.read) returned the value of the write w or of a write that
// superseded w, or whether a delete or expiry accounts for the absence of that value.
func (e *readExplainer) reflectsWrite(w *writeOp) bool {
	if w.isExpiredAt(e.read.T + maxClockLead) {
		return true
	}
	if known, found := e.reflected[w]; found {
		return known
	}
	for _, v := range e.successors[w] { // the recursion ends, because a write can only supersede earlier writes
		if v.Invoke.Index < e.read.Index && (v.isDelete() || e.reflectsWrite(v)) {
			e.reflected[w] = true
			return true
		}
	}
	e.reflected[w] = false
	return false
}

// maxSearchSteps bounds the linearization search for one read. Most searches take a few thousand steps, but the cost is
// exponential in the number of indeterminate writes. A timeout would not work, because virtual time does not advance
// during the search.
const maxSearchSteps = 3_000_000

// Stale uses Porcupine to find strict-quorum reads that are inconsistent with every linearization of the writes. The
// model is a multi-value register, whose state is the set of values that have not been superseded. Each read is checked
// separately, so two reads may observe in-flight writes in different orders, because strict quorums promise a regular
// register and not an atomic one (law 5).
//
// A key is checked only if all its writes use a strict quorum and a causal context or precondition, and none expires. A
// history without such keys is valid.
func Stale(h history.History) Result { return staleWithLimit(h, maxSearchSteps) }

func staleWithLimit(h history.History, maxSteps int) Result {
	r := newResult("stale")
	for _, k := range splitByKey(h) {
		reg, ok := newRegisterHistory(h, k)
		if !ok {
			continue
		}
		r.Stats["keys"]++
		reg.maxSteps = maxSteps
		for _, read := range reg.reads {
			r.Stats["strict reads"]++
			switch verdict := reg.checkRead(read); verdict {
			case porcupine.Illegal:
				if without, hasDuplicates := reg.withoutDuplicates(read); hasDuplicates && reg.checkRead(without) == porcupine.Ok {
					r.Stats["twins"]++
					continue
				}
				r.addAnomaly(k.name, []int{read.Invoke.Index, read.End.Index},
					"strict read returned %q, which no linearization of the strict writes allows", read.End.Values)
			case porcupine.Unknown:
				r.markUnknown("key %s/%s: linearization search gave up after %d steps", k.name.bucket, k.name.key, maxSteps)
			case porcupine.Ok:
			}
		}
	}
	return r
}

// registerHistory is the history of one key, prepared for Porcupine.
type registerHistory struct {
	key      *keyHistory
	writes   []porcupine.Operation
	reads    []history.Pair // strict reads only
	maxSteps int
}

// newRegisterHistory prepares a key's operations for the linearizability checker. It returns false if the key cannot be
// checked, because it lacks writes or strict-quorum reads, or has a write that used a sloppy quorum, had no causal
// context or expires.
func newRegisterHistory(h history.History, k *keyHistory) (reg registerHistory, ok bool) {
	reg.key = k
	reg.maxSteps = maxSearchSteps
	shown := k.observedValues()
	for _, w := range k.writesInOrder {
		if !w.Invoke.Strict || w.Invoke.Blind || w.Invoke.Expires > 0 {
			return registerHistory{}, false
		}
		if !w.mayHaveHappened() || (w.End.Type == history.Info && !w.isDelete() && !shown[w.value]) {
			continue // omit a write that failed, and a put of unknown outcome whose value no client observed
		}
		ends := int64(len(h)) // an indeterminate write may take effect at any later time
		if w.isAcked() {
			ends = int64(w.End.Index)
		}
		reg.writes = append(reg.writes, porcupine.Operation{ClientId: w.Invoke.Process, Input: &w.Invoke, Call: int64(w.Invoke.Index), Return: ends})
	}
	if len(k.writesInOrder) == 0 {
		return registerHistory{}, false
	}
	for _, p := range h.Pairs() {
		if p.Invoke.Strict && p.Invoke.F == history.Get && p.End.Type == history.OK && keyOf(&p.Invoke) == k.name {
			reg.reads = append(reg.reads, p)
		}
	}
	return reg, len(reg.reads) > 0
}

// observedValues returns the set of values that appear in the response to any read or write.
func (k *keyHistory) observedValues() map[string]bool {
	shown := make(map[string]bool)
	for i := range k.observations {
		for _, value := range k.observations[i].Values {
			shown[value] = true
		}
	}
	return shown
}

// withoutDuplicates removes from a read's result the superseded values that survive only because their write was
// applied twice after a coordinator failover. It also reports whether there were any.
func (reg *registerHistory) withoutDuplicates(read history.Pair) (without history.Pair, hasDuplicates bool) {
	without = read
	without.End.Values = nil
	without.End.Dots = nil
	for i, value := range read.End.Values {
		v := reg.key.writes[value]
		isDuplicate := v != nil && slices.ContainsFunc(reg.key.writesInOrder, func(w *writeOp) bool {
			return w.mayHaveHappened() && w.Invoke.Index < read.End.Index && supersedes(w, v) && reg.key.isDuplicateVersion(w, v, dotOf(&read.End, i))
		})
		if hasDuplicates = hasDuplicates || isDuplicate; !isDuplicate {
			without.End.Values = append(without.End.Values, value)
		}
	}
	return without, hasDuplicates
}

// checkRead searches for a linearization of one read and of the writes that were invoked before it completed.
func (reg *registerHistory) checkRead(read history.Pair) porcupine.CheckResult {
	ops := []porcupine.Operation{{
		ClientId: read.Invoke.Process, Input: &read.Invoke, Output: encodeState(read.End.Values), Call: int64(read.Invoke.Index), Return: int64(read.End.Index),
	}}
	for _, w := range reg.writes {
		if w.Call < int64(read.End.Index) {
			ops = append(ops, w)
		}
	}
	steps := 0
	model := registerModel()
	step := model.Step
	model.Step = func(state, input, output any) (bool, any) {
		if steps++; steps > reg.maxSteps {
			return false, state // out of search steps; rejecting every further step makes Porcupine give up
		}
		return step(state, input, output)
	}
	verdict := porcupine.CheckOperationsTimeout(model, ops, 0)
	if steps > reg.maxSteps {
		return porcupine.Unknown
	}
	return verdict
}

// valueSeparator joins the values of a register state. No workload value contains it.
const valueSeparator = "\x00"

// encodeState encodes a set of values as a string, which is cheap for Porcupine to compare and cache.
func encodeState(values []string) string {
	values = slices.Clone(values)
	slices.Sort(values)
	return strings.Join(values, valueSeparator)
}

// registerModel returns the model of a multi-value register. A write removes the values that it saw, and a put then
// adds its own.
func registerModel() porcupine.Model {
	return porcupine.Model{
		Init: func() any { return "" },
		Step: func(state, input, output any) (bool, any) {
			current, op := state.(string), input.(*history.Op) //nolint:errcheck // checkRead supplies these types
			if op.F == history.Get {
				return current == output, current
			}
			var values []string
			if current != "" {
				values = strings.Split(current, valueSeparator)
			}
			values = slices.DeleteFunc(values, func(v string) bool { return slices.Contains(op.Saw, v) })
			if op.F == history.Put {
				values = append(values, op.Value)
			}
			return true, encodeState(values)
		},
	}
}

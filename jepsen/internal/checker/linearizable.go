package checker

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/hengedb/henge/jepsen/internal/history"
)

// Linearizable uses Porcupine to check the operations that are marked as linearizable. Each key is a register with a
// TTL, or a counter if it receives updates. A failed condition counts as a read, and a write with an unknown outcome
// may take effect once, at any time after its invocation. A history without marked operations is valid.
func Linearizable(h history.History) Result {
	byKey := make(map[keyName][]*registerOp)
	for _, p := range h.Pairs() {
		if op := (&registerOp{Pair: p}); p.Invoke.Linearizable && op.isRelevant() {
			byKey[keyOf(&p.Invoke)] = append(byKey[keyOf(&p.Invoke)], op)
		}
	}

	r := newResult("linearizable")
	for _, k := range slices.SortedFunc(maps.Keys(byKey), func(a, b keyName) int {
		return cmp.Or(cmp.Compare(a.bucket, b.bucket), cmp.Compare(a.key, b.key))
	}) {
		r.Stats["keys"]++
		r.Stats["operations"] += len(byKey[k])

		switch verdict, op := linearize(byKey[k], h[len(h)-1].Index+1); verdict {
		case porcupine.Illegal:
			r.addAnomaly(k, []int{op.Invoke.Index, op.End.Index}, "no linearization of the key's operations explains %s %s at %.3fs, which ended with %s %s %q",
				op.Invoke.F, op.Invoke.Value, op.Invoke.T.Seconds(), op.End.Type, op.End.Err, op.End.Values)
		case porcupine.Unknown:
			r.markUnknown("key %s/%s: linearization search gave up after %d steps", k.bucket, k.key, maxSearchSteps)
		case porcupine.Ok:
		}
	}
	return r
}

// linearize searches for a linearization of one key's operations, which have history indexes below end. If there is
// none, it also returns the first operation that no order explains.
func linearize(ops []*registerOp, end int) (porcupine.CheckResult, *registerOp) {
	// Most writes with unknown outcomes leave no trace. An order in which they never took effect is valid, and is much
	// cheaper to find.
	fewer := withoutUnobserved(ops)
	verdict, stuckAt := linearizeMerged(fewer, 0, end)

	for verdict == porcupine.Illegal {
		needed := findExplanation(stuckAt, fewer, ops, end)
		if needed == nil {
			break
		}
		fewer = append(fewer, needed)
		verdict, stuckAt = linearizeMerged(fewer, 0, end)
	}

	if verdict == porcupine.Ok || len(fewer) == len(ops) {
		return verdict, stuckAt
	}
	return linearizeExactly(ops, end)
}

// findExplanation returns the latest omitted write with which the search gets past stuckAt, or nil. Although nothing
// has observed its value, it may have changed an expiry.
func findExplanation(stuckAt *registerOp, kept, all []*registerOp, end int) *registerOp {
	for _, op := range slices.Backward(all) {
		if op.Invoke.Index > stuckAt.End.Index || slices.Contains(kept, op) {
			continue
		}
		verdict, next := linearizeMerged(append(slices.Clip(kept), op), 0, end)
		if verdict != porcupine.Illegal || next.End.Index > stuckAt.End.Index {
			return op
		}
	}
	return nil
}

// linearizeMerged is linearizeExactly, but first tries the orders in which concurrent puts that no operation has observed
// are adjacent. That applies to the puts from the history index mergeFrom on.
func linearizeMerged(ops []*registerOp, mergeFrom, end int) (porcupine.CheckResult, *registerOp) {
	if merged := mergeUnobserved(ops, mergeFrom); len(merged) < len(ops) {
		verdict, stuckAt := linearizeMerged(merged, mergeFrom, end)
		if verdict == porcupine.Ok {
			return verdict, nil
		}

		// A failed condition can depend on a put without observing its value. The later puts can still be merged.
		if verdict == porcupine.Illegal && stuckAt.End.Index > mergeFrom {
			return linearizeMerged(ops, stuckAt.End.Index, end)
		}
	}
	return linearizeExactly(ops, end)
}

// linearizeExactly is linearize without omitting any operation.
func linearizeExactly(ops []*registerOp, end int) (porcupine.CheckResult, *registerOp) {
	// A final marker follows all known outcomes. The unknown writes that are ordered after it never took effect.
	operations := []porcupine.Operation{{Input: (*registerOp)(nil), Call: int64(end), Return: int64(end)}}
	unknownUpdates := 0
	for _, op := range ops {
		returned := op.End.Index
		if op.isUnknown() {
			returned = end + 1
		}
		if op.isUnknown() && op.Invoke.F == history.Update {
			op.rank = unknownUpdates
			unknownUpdates++
		}
		operations = append(operations, porcupine.Operation{Input: op, Call: int64(op.Invoke.Index), Return: int64(returned)})
	}

	verdict, info := searchOrders(operations, countObservers(ops))
	if verdict != porcupine.Illegal {
		return verdict, nil
	}

	// That search stops at the write that replaces a value too early. Without the observers it reaches the stale read.
	if verdict, longer := searchOrders(operations, nil); verdict == porcupine.Illegal {
		info = longer
	}

	// Every partial linearization stops at the response of some operation. The latest of those is the anomaly.
	var anomaly *registerOp
	for _, partial := range append(info.PartialLinearizations()[0], nil) {
		var first *registerOp
		for i, op := range ops {
			if !op.isUnknown() && (first == nil || op.End.Index < first.End.Index) && !slices.Contains(partial, i+1) {
				first = op
			}
		}
		if anomaly == nil || first != nil && first.End.Index > anomaly.End.Index {
			anomaly = first
		}
	}
	return porcupine.Illegal, anomaly
}

// withoutUnobserved omits the puts and renewals with unknown outcomes, except those whose value or expiry an
// operation has found.
func withoutUnobserved(ops []*registerOp) []*registerOp {
	isObserved := observedValues(ops)
	return slices.DeleteFunc(slices.Clone(ops), func(op *registerOp) bool {
		if op.Invoke.F == history.Renew {
			return op.isUnknown() && !isExpiryObserved(op, ops)
		}
		return op.isUnknown() && op.Invoke.F == history.Put && !isObserved[op.Invoke.Value]
	})
}

// isExpiryObserved reports whether a read has found an expiry that only the given renewal can have set.
func isExpiryObserved(renewal *registerOp, ops []*registerOp) bool {
	return slices.ContainsFunc(ops, func(read *registerOp) bool {
		mayHaveSet := func(op *registerOp) bool {
			delay := read.End.Expires - op.Invoke.Expires
			return op.Invoke.Expires != 0 && -op.Invoke.ClockError <= delay && delay <= read.End.T-op.Invoke.T+op.Invoke.ClockError
		}
		isOtherSource := func(op *registerOp) bool { return op != renewal && mayHaveSet(op) }
		return read.End.Expires != 0 && mayHaveSet(renewal) && !slices.ContainsFunc(ops, isOtherSource)
	})
}

// mergeUnobserved replaces overlapping blind puts whose values no operation has found by the last of them, within the
// period that they share. Any order of the result is valid for ops too, with the omitted puts just before that one.
func mergeUnobserved(ops []*registerOp, from int) (merged []*registerOp) {
	isObserved := observedValues(ops)
	var group *registerOp
	for _, op := range ops {
		isBlindPut := op.Invoke.F == history.Put && !op.Invoke.Tagged && !op.Invoke.KeepsExpiry
		if !isBlindPut || op.End.Type != history.OK || isObserved[op.Invoke.Value] || op.Invoke.Index < from {
			merged = append(merged, op)
			continue
		}

		last := *op
		if group == nil || group.End.Index < op.Invoke.Index || op.End.Index < group.Invoke.Index {
			group = &last
			merged = append(merged, group)
			continue
		}
		last.Invoke.Index = max(op.Invoke.Index, group.Invoke.Index)
		last.End.Index = min(op.End.Index, group.End.Index)
		*group = last
	}
	return merged
}

func observedValues(ops []*registerOp) map[string]bool {
	isObserved := make(map[string]bool)
	for _, op := range ops {
		isObserved[op.observedValue()] = true
	}
	return isObserved
}

// searchOrders runs Porcupine for at most maxSearchSteps. observers is the result of countObservers, or nil.
func searchOrders(operations []porcupine.Operation, observers map[string]int) (porcupine.CheckResult, porcupine.LinearizationInfo) {
	steps := 0
	model := porcupine.NondeterministicModel{
		Init: func() []any { return []any{searchState{observersLeft: observers[""]}} },
		Step: func(state, input, _ any) []any {
			if steps++; steps > maxSearchSteps {
				return nil // rejecting every further step makes Porcupine give up
			}
			return state.(searchState).follow(input.(*registerOp), observers) //nolint:errcheck // the only types in this model
		},
	}

	verdict, info := porcupine.CheckOperationsVerbose(model.ToModel(), operations, 0)
	if verdict != porcupine.Ok && steps > maxSearchSteps {
		return porcupine.Unknown, info
	}
	return verdict, info
}

// countObservers returns how many operations have found each value in the register. It omits the values that the
// register can take more than once.
func countObservers(ops []*registerOp) map[string]int {
	writers := make(map[string]int)
	observers := make(map[string]int)
	for _, op := range ops {
		if op.Invoke.F == history.Update {
			return countCounterObservers(ops)
		}
		if op.Invoke.F == history.Put {
			writers[op.Invoke.Value]++
		}
		observers[op.observedValue()]++
	}

	maps.DeleteFunc(observers, func(value string, _ int) bool { return value == "" || writers[value] != 1 })
	return observers
}

// countCounterObservers is countObservers for a counter, including its initial absence. It returns nil unless the counter
// only grows, because after a put or delete it can return to its values.
func countCounterObservers(ops []*registerOp) map[string]int {
	observers := make(map[string]int)
	for _, op := range ops {
		if op.Invoke.F != history.Update && op.Invoke.F != history.Get {
			return nil
		}
		if op.End.Type == history.OK {
			observers[op.observedValue()]++
		}
	}
	return observers
}

// register is the state of a key. The zero value is an absent key.
type register struct {
	value string
	// The value's expiry lies in this range of true time, which is history.Never if it has none.
	earliestExpiry, latestExpiry time.Duration
}

// searchState is a register, and what the search needs to skip orders that are equivalent or cannot succeed. Without
// that, its cost would be exponential in the number of concurrent writes, which include all with unknown outcomes.
type searchState struct {
	register
	observersLeft  int      // the operations that have found the value, and are not ordered yet
	followsUnknown bool     // the outcome of the previous operation is unknown
	beforeUnknown  register // the register before that operation
	unknownUpdates int      // how many have taken effect
	hasEnded       bool
}

// follow returns the states in which op, or the final marker if it is nil, can leave the key.
func (s searchState) follow(op *registerOp, observers map[string]int) (states []any) {
	if op == nil || s.hasEnded {
		return []any{searchState{hasEnded: true}}
	}

	// Increments are interchangeable, so one order of them suffices.
	isUnknownUpdate := op.isUnknown() && op.Invoke.F == history.Update
	if isUnknownUpdate && op.rank != s.unknownUpdates {
		return nil
	}

	// A write with an unknown outcome can take effect later or never, so it needs to precede op only if op depends on it.
	var withoutUnknown []register
	if s.followsUnknown {
		withoutUnknown = op.results(s.beforeUnknown)
	}
	canPostponeUnknown := !op.isUnknown() && slices.Contains(withoutUnknown, s.beforeUnknown)

	observersLeft := s.observersLeft
	if observersLeft > 0 && op.End.Type == history.OK && op.observedValue() == s.value {
		observersLeft--
	}

	for _, after := range op.results(s.register) {
		isUnchanged := after == s.register
		if slices.Contains(withoutUnknown, after) || isUnchanged && (op.isUnknown() || canPostponeUnknown) {
			continue
		}

		next := searchState{register: after, observersLeft: observersLeft, unknownUpdates: s.unknownUpdates}
		if after.value != s.value {
			if observersLeft > 0 { // a value never returns
				continue
			}
			next.observersLeft = observers[after.value]
		}
		if op.isUnknown() {
			next.followsUnknown = true
			next.beforeUnknown = s.register
		}
		if isUnknownUpdate {
			next.unknownUpdates++
		}
		states = append(states, next)
	}
	return states
}

// registerOp is an operation on a register.
type registerOp struct {
	history.Pair
	rank int // of an update with an unknown outcome, among those of its key
}

func (op *registerOp) isUnknown() bool { return op.End.Type == history.Info }

// isRelevant reports whether the operation has observed the key, or may have changed it.
func (op *registerOp) isRelevant() bool {
	switch {
	case op.End.Type != history.Fail:
		return op.End.Type == history.OK || op.Invoke.F != history.Get
	case op.Invoke.F == history.Renew:
		return op.End.Err == "not_found" || op.End.Err == "precondition_failed"
	}

	// A write that keeps the expiry also requires that to be unchanged, so its failure says nothing about the value.
	return op.End.Err == "precondition_failed" && op.Invoke.Tagged && !op.Invoke.KeepsExpiry
}

// observedValue returns the value that the operation proves to have been in the register, or "" if there is none.
func (op *registerOp) observedValue() string {
	switch {
	case op.End.Type != history.OK:
		return ""
	case op.Invoke.F == history.Get:
		return encodeState(op.End.Values)
	case op.Invoke.F == history.Update:
		if count, err := strconv.Atoi(encodeState(op.End.Values)); err == nil && count > 1 {
			return strconv.Itoa(count - 1)
		}
	case op.Invoke.Writes() && op.Invoke.Tagged:
		return encodeState(op.Invoke.Saw)
	}
	return ""
}

// results returns the registers that the operation can leave. Expiry is a step like a delete, so that a value cannot
// return once an operation has found it expired.
func (op *registerOp) results(current register) (results []register) {
	var before []register
	if current.value == "" || op.Invoke.T <= current.latestExpiry {
		before = append(before, current)
	}
	if current.value != "" && current.earliestExpiry != history.Never && (op.isUnknown() || current.earliestExpiry <= op.End.T) {
		before = append(before, register{})
	}

	for _, r := range before {
		if after, isPossible := op.apply(r); isPossible {
			results = append(results, after)
		}
	}
	return results
}

// apply returns the register after the operation, or false if its result contradicts the current one.
func (op *registerOp) apply(current register) (register, bool) {
	isConditionMet := true
	switch {
	case op.Invoke.F == history.Get:
		isExpiryRight := op.End.Expires == 0 || current.earliestExpiry <= op.End.Expires && op.End.Expires <= current.latestExpiry
		return current, encodeState(op.End.Values) == current.value && isExpiryRight
	case op.Invoke.F == history.Update:
		count, err := strconv.Atoi(cmp.Or(current.value, "0"))
		next := register{strconv.Itoa(count + 1), history.Never, history.Never}
		return next, err == nil && (op.isUnknown() || encodeState(op.End.Values) == next.value)
	case op.Invoke.F == history.Renew:
		isConditionMet = current.value != ""
	case op.Invoke.Tagged:
		isConditionMet = current.value == encodeState(op.Invoke.Saw)
	}

	switch {
	case op.End.Type == history.Fail:
		return current, !isConditionMet
	case op.Invoke.F == history.Delete:
		return register{}, isConditionMet
	case op.Invoke.F == history.Renew:
		return op.withExpiry(current.value), isConditionMet
	case op.Invoke.KeepsExpiry && current.value != "":
		current.value = op.Invoke.Value
		return current, isConditionMet
	}
	return op.withExpiry(op.Invoke.Value), isConditionMet
}

// withExpiry returns a register with the expiry that the operation sets. A TTL starts when the write is applied.
func (op *registerOp) withExpiry(value string) register {
	if op.Invoke.Expires == 0 {
		return register{value, history.Never, history.Never}
	}

	latest := op.Invoke.Expires + op.End.T - op.Invoke.T + op.Invoke.ClockError
	if op.isUnknown() {
		latest = history.Never - 1
	}
	return register{value, op.Invoke.Expires - op.Invoke.ClockError, latest}
}

package checker

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/hengedb/henge/jepsen/history"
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

	steps := 0
	model := porcupine.NondeterministicModel{
		Init: func() []any { return []any{searchState{}} },
		Step: func(state, input, _ any) []any {
			if steps++; steps > maxSearchSteps {
				return nil // rejecting every further step makes Porcupine give up
			}
			return state.(searchState).follow(input.(*registerOp)) //nolint:errcheck // the only types in this model
		},
	}

	verdict, info := porcupine.CheckOperationsVerbose(model.ToModel(), operations, 0)
	switch {
	case verdict == porcupine.Ok:
		return porcupine.Ok, nil
	case steps > maxSearchSteps:
		return porcupine.Unknown, nil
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

// register is the state of a key. The zero value is an absent key.
type register struct {
	value string
	// The value's expiry lies in this range of true time, which is history.Never if it has none.
	earliestExpiry, latestExpiry time.Duration
}

// searchState is a register, and what the search needs to skip equivalent orders of the writes with unknown outcomes.
// Without that, its cost would be exponential in their number.
type searchState struct {
	register
	lastUnknown    history.F     // the function of the previous operation, if its outcome is unknown
	replacedExpiry time.Duration // the latestExpiry before that operation, if it is a renewal
	unknownUpdates int           // how many have taken effect
	hasEnded       bool
}

// follow returns the states in which op, or the final marker if it is nil, can leave the key.
func (s searchState) follow(op *registerOp) (states []any) {
	if op == nil || s.hasEnded {
		return []any{searchState{hasEnded: true}}
	}

	// An unknown write that is overwritten at once might as well not have happened, unless it is a renewal without which
	// the value would have expired. Increments are interchangeable.
	isUnknownUpdate := op.isUnknown() && op.Invoke.F == history.Update
	overwritesRenewal := s.lastUnknown == history.Renew && op.Invoke.F == history.Renew && op.End.Type != history.Fail &&
		op.Invoke.T <= s.replacedExpiry
	if s.lastUnknown != "" && op.isOverwrite() || overwritesRenewal || isUnknownUpdate && op.rank != s.unknownUpdates {
		return nil
	}

	// Expiry is a step like a delete, so that a value cannot return once an operation has found it expired.
	var before []register
	if s.value == "" || op.Invoke.T <= s.latestExpiry {
		before = append(before, s.register)
	}
	if s.value != "" && s.earliestExpiry != history.Never && (op.isUnknown() || s.earliestExpiry <= op.End.T) {
		before = append(before, register{})
	}

	for _, current := range before {
		after, isPossible := op.apply(current)
		if !isPossible || op.isUnknown() && after == current {
			continue
		}

		next := searchState{register: after, unknownUpdates: s.unknownUpdates}
		if op.isUnknown() {
			next.lastUnknown = op.Invoke.F
		}
		if next.lastUnknown == history.Renew {
			next.replacedExpiry = current.latestExpiry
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

// isOverwrite reports whether the operation is a write that does not depend on the key's state.
func (op *registerOp) isOverwrite() bool {
	return op.Invoke.Writes() && !op.Invoke.Tagged && !op.Invoke.KeepsExpiry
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

package document

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/statespace"
	"github.com/hengedb/henge/storage/causal"
)

// numberPart is a starting value or an increment in the model of a number.
type numberPart struct {
	step       int // the write that has added it, counted from 1
	amount     float64
	isRegister bool
}

// numberModel has the parts that no write has cancelled, oldest first.
type numberModel []numberPart

// value returns what a read shows, which is nil without any part.
func (m numberModel) value() any {
	if len(m) == 0 {
		return nil
	}

	var start, sum float64
	for _, part := range m {
		if part.isRegister {
			start = part.amount
		} else {
			sum += part.amount
		}
	}
	return start + sum
}

// reset cancels the parts that a read after the given step has seen, and adds others.
func (m numberModel) reset(seen int, added ...numberPart) numberModel {
	return append(slices.DeleteFunc(slices.Clone(m), func(part numberPart) bool { return part.step <= seen }), added...)
}

// numberState is the document after one step of a search.
type numberState struct {
	snapshot
	held  *heldRead
	model numberModel
	step  string
}

type numberSearch struct {
	t                 *testing.T
	checked, rejected int
	wrong             []string
}

// extend checks the puts after a history, and continues it by up to depth writes. The amounts are small, so that sums coincide.
func (n *numberSearch) extend(history []numberState, depth int) {
	n.checkPuts(history)
	if depth == 0 {
		return
	}

	last, step := history[len(history)-1], len(history)
	try := func(actor causal.Actor, text string, seen int, model numberModel) {
		s := last.snapshot
		s.actor = actor
		s, err := s.write(text, history[seen].held)
		must(n.t, err)

		next := numberState{s, s.read(), model, fmt.Sprintf("n%d: %s with read %d", actor, text, seen)}
		if got := next.held.fields["n"]; got != model.value() {
			n.t.Fatalf("%s; %s gives %v, want %v", describeSteps(history), next.step, got, model.value())
		}
		n.extend(append(history, next), depth-1)
	}

	for _, actor := range []causal.Actor{1, 2} {
		try(actor, `{"inc":{"n":1}}`, step-1, last.model.reset(0, numberPart{step, 1, false}))
	}
	for seen := range history {
		try(1, `{"drop":["n"]}`, seen, last.model.reset(seen))
		try(1, `{"set":{"n":2}}`, seen, last.model.reset(seen, numberPart{step, 2, true}))
	}
}

func (n *numberSearch) checkPuts(history []numberState) {
	last := history[len(history)-1]
	for seen, read := range history {
		// Only a put of level 11 whose client has read an increment that is now cancelled may be rejected.
		mayReject := last.isLevel11 && slices.ContainsFunc(read.model, func(part numberPart) bool { return !part.isRegister && !slices.Contains(last.model, part) })

		for _, value := range []float64{1, 2, 3, 4} {
			want := last.model
			if read.model.value() != value {
				want = want.reset(seen, numberPart{len(history), value, true})
			}

			n.checked++
			next, err := last.write(fmt.Sprintf(`put {"k":0,"n":%v}`, value), read.held)
			if mayReject && errors.Is(err, ErrOldContext) {
				n.rejected++
			} else if got := next.fields()["n"]; err != nil || got != want.value() {
				n.wrong = append(n.wrong, fmt.Sprintf("%s; a put of %v with read %d gives %v, %v; want %v", describeSteps(history), value, seen, got, err, want.value()))
			}
		}
	}
}

func describeSteps(history []numberState) string {
	var steps []string
	for _, state := range history[1:] {
		steps = append(steps, state.step)
	}
	return strings.Join(steps, "; ")
}

// A put with a context sets a number if and only if it differs from the one that its client has read.
func TestSearch_PutsOfNumbers(t *testing.T) {
	skipUnlessLong(t)
	searchNumbers(t, snapshot{actor: 1})
}

func searchNumbers(t *testing.T, empty snapshot) {
	depth := 4
	if statespace.Depth() != statespace.Quick {
		depth = 5
	}

	n := &numberSearch{t: t}
	first := empty.mustWrite(t, `{"set":{"k":0}}`)
	n.extend([]numberState{{snapshot: first, held: first.read()}}, depth)
	n.report(20)
}

// report fails the test if a put was wrong, or if more than one in the given number was rejected.
func (n *numberSearch) report(putsPerRejection int) {
	t := n.t
	t.Logf("%d puts, of which %d are rejected", n.checked, n.rejected)
	if len(n.wrong) > 0 {
		slices.SortStableFunc(n.wrong, func(a, b string) int { return strings.Count(a, ";") - strings.Count(b, ";") })
		t.Errorf("%d puts have a wrong result:\n%s", len(n.wrong), strings.Join(n.wrong[:min(len(n.wrong), 10)], "\n"))
	}
	if n.rejected > n.checked/putsPerRejection {
		t.Errorf("more than one put in %d is rejected", putsPerRejection)
	}
}

// splitNumber is a replica, with the steps whose parts it has received and those whose parts it has cancelled, as sets of bits.
type splitNumber struct {
	snapshot
	received, cancelled uint
}

func (s splitNumber) join(other splitNumber) splitNumber {
	s.o = causal.Join(s.o, other.o)
	s.clock = max(s.clock, other.clock)
	s.received |= other.received
	s.cancelled |= other.cancelled
	return s
}

// model returns those of all parts that count on the replica.
func (s splitNumber) model(all numberModel) numberModel {
	return slices.DeleteFunc(slices.Clone(all), func(part numberPart) bool { return (s.received&^s.cancelled)>>part.step&1 == 0 })
}

// splitRead is a read of both sides of a network partition, which repairs neither.
type splitRead struct {
	splitNumber
	held *heldRead
}

// splitHistory has the steps so far, all parts that they have added, and the read after each.
type splitHistory struct {
	sides [2]splitNumber
	parts numberModel
	reads []splitRead
	steps []string
}

// splitNumberWrites lists the writes of either side, and the part that each adds. All but an increment cancel what the side has.
var splitNumberWrites = []struct {
	text string
	adds numberPart
}{
	{`{"inc":{"n":1}}`, numberPart{amount: 1}},
	{`{"inc":{"n":-1}}`, numberPart{amount: -1}},
	{`{"set":{"n":2}}`, numberPart{amount: 2, isRegister: true}},
	{`{"drop":["n"]}`, numberPart{}},
}

func (h splitHistory) after(t *testing.T, side int, text string, adds numberPart) splitHistory {
	s := &h.sides[side]
	s.clock = max(h.sides[0].clock, h.sides[1].clock)
	s.snapshot = s.mustWrite(t, text)
	if adds.isRegister || adds.amount == 0 {
		s.cancelled = s.received
	}
	if adds.amount != 0 {
		adds.step = len(h.steps)
		s.received |= 1 << adds.step
		h.parts = append(h.parts, adds)
	}
	h.steps = append(h.steps, fmt.Sprintf("n%d: %s", side+1, text))
	return h
}

// extendSplit checks the puts after the partition has ended, and continues it by up to depth writes.
func (n *numberSearch) extendSplit(h splitHistory, depth int) {
	merged := h.sides[0].join(h.sides[1])
	for i, read := range h.reads {
		n.checkSplitPuts(h, merged, i, read)
	}
	if depth == 0 {
		return
	}

	h.reads = append(h.reads, splitRead{merged, merged.read()})
	for side := range h.sides {
		for _, write := range splitNumberWrites {
			n.extendSplit(h.after(n.t, side, write.text, write.adds), depth-1)
		}
	}
}

func (n *numberSearch) checkSplitPuts(h splitHistory, merged splitNumber, i int, read splitRead) {
	current := merged.model(h.parts)
	wasRead := read.model(h.parts)
	mayReject := merged.isLevel11 && slices.ContainsFunc(wasRead, func(part numberPart) bool { return !part.isRegister && !slices.Contains(current, part) })
	hasReadIncrement := slices.ContainsFunc(wasRead, func(part numberPart) bool { return !part.isRegister })

	// Some encoders write every number with a fraction.
	for _, text := range []string{"0", "1", "2", "2.0", "3"} {
		value := float64(text[0] - '0')
		set := merged
		set.cancelled |= read.received
		ifSet := append(set.model(h.parts), numberPart{amount: value, isRegister: true}).value()
		isChanged := wasRead.value() != value
		if len(text) > 1 && ifSet != value && !isChanged && !hasReadIncrement {
			continue // without a counter, another spelling can count as a change
		}

		want := current.value()
		if isChanged {
			want = ifSet
		}
		n.checked++
		next, err := merged.write(`put {"k":0,"n":`+text+`}`, read.held)
		if mayReject && errors.Is(err, ErrOldContext) {
			n.rejected++
		} else if got := next.fields()["n"]; err != nil || got != want {
			n.wrong = append(n.wrong, fmt.Sprintf("%s; a put of %s with read %d gives %v, %v; want %v", strings.Join(h.steps, "; "), text, i, got, err, want))
		}
	}
}

// The same holds if both sides of a network partition have written the number, and the client has read only some of their resets.
func TestSearch_PutsOfNumbersAfterPartition(t *testing.T) {
	skipUnlessLong(t)
	searchSplitNumbers(t, snapshot{actor: 1})
}

func searchSplitNumbers(t *testing.T, first snapshot) {
	depth := 3
	if statespace.Depth() != statespace.Quick {
		depth = 4
	}

	// Both sides begin with an increment, alone or after a starting value.
	n := &numberSearch{t: t}
	increment, set := splitNumberWrites[0], splitNumberWrites[2]
	empty := splitHistory{}
	empty.sides[0].snapshot = first.mustWrite(t, `{"set":{"k":0}}`)
	for _, h := range []splitHistory{empty, empty.after(t, 0, set.text, set.adds)} {
		h = h.after(t, 0, increment.text, increment.adds)
		h.sides[1] = h.sides[0]
		h.sides[1].actor = 2
		n.extendSplit(h, depth)
	}
	n.report(4)
}

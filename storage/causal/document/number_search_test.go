package document

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/statespace"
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
		// Only a put whose client has read an increment that is now cancelled may be rejected.
		mayReject := slices.ContainsFunc(read.model, func(part numberPart) bool { return !part.isRegister && !slices.Contains(last.model, part) })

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

// A put with a context sets a number if and only if it differs from the one that its client has read, or else is rejected.
func TestSearch_PutsOfNumbers(t *testing.T) {
	depth := 4
	if statespace.Depth() != statespace.Quick {
		depth = 5
	}

	n := &numberSearch{t: t}
	first := snapshot{actor: 1}.mustWrite(t, `{"set":{"k":0}}`)
	n.extend([]numberState{{snapshot: first, held: first.read()}}, depth)

	t.Logf("%d puts, of which %d are rejected", n.checked, n.rejected)
	if len(n.wrong) > 0 {
		slices.SortStableFunc(n.wrong, func(a, b string) int { return strings.Count(a, ";") - strings.Count(b, ";") })
		t.Errorf("%d puts have a wrong result:\n%s", len(n.wrong), strings.Join(n.wrong[:min(len(n.wrong), 10)], "\n"))
	}
	if n.rejected > n.checked/20 {
		t.Error("more than one put in twenty is rejected")
	}
}

package document

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	testmust "github.com/hengedb/henge/internal/testutil/must" // this package's tests have a function named must
	"github.com/hengedb/henge/internal/testutil/seeds"
	"github.com/hengedb/henge/internal/testutil/statespace"
	"github.com/hengedb/henge/storage/causal"
)

// These tests check "Puts with a context" in the package comment for editors, which are clients that follow their receipts, and
// may use either side of a network partition. The model knows only which steps each side and each editor have seen.

// A stepSet has one bit for each step of a history.
type stepSet uint64

// A fact is what one step has written: a value, or else an increment of the number n. A removal has no path.
type fact struct {
	path   string
	value  any
	amount float64
}

type modelSide struct {
	snapshot
	received, cancelled stepSet
}

type editor struct {
	held   *heldRead
	fields map[string]any // by path, as it has read or put them
	knows  stepSet        // what its read had received, and its own puts
	needs  stepSet        // those of them that were not cancelled when it read
}

// An editedDocument is one state of a history. Its methods change the receiver, so a search passes copies.
type editedDocument struct {
	t       *testing.T
	sides   [2]modelSide
	editors [3]editor
	facts   []fact
	steps   []string

	usedContexts   []causal.Context // of the puts that have changed something
	hasBusyCounter bool             // n has had more increments than it lists
}

func newEditedDocument(t *testing.T) editedDocument {
	d := editedDocument{t: t}
	d.sides[0].actor = 1
	d.sides[1].actor = 2
	for _, path := range []string{"k", "a", "o/b"} {
		d.set(0, path, "0")
	}
	d.increment(0, 1)
	d.heal()
	return d
}

func (d *editedDocument) fatalf(format string, args ...any) {
	d.t.Helper()
	d.t.Fatalf("%s: %s", strings.Join(d.steps, "; "), fmt.Sprintf(format, args...))
}

// begin starts a write, which is dated after all earlier ones.
func (d *editedDocument) begin(side int, text string) *modelSide {
	d.steps = append(d.steps, fmt.Sprintf("n%d: %s", side+1, text))
	d.sides[side].clock = max(d.sides[0].clock, d.sides[1].clock)
	return &d.sides[side]
}

func (d *editedDocument) addFact(s *modelSide, f fact) stepSet {
	step := stepSet(1) << len(d.facts)
	d.facts = append(d.facts, f)
	s.received |= step
	return step
}

func (d *editedDocument) stepsAt(path string) (steps stepSet) {
	for i, f := range d.facts {
		if f.path == path {
			steps |= 1 << i
		}
	}
	return steps
}

// show returns by path what the given facts add up to.
func (d *editedDocument) show(steps stepSet) map[string]any {
	fields := map[string]any{}
	var increments []float64
	for i, f := range d.facts {
		switch {
		case steps>>i&1 == 0, f.path == "":
		case f.value != nil:
			fields[f.path] = f.value
		default:
			increments = append(increments, f.amount)
		}
	}

	for _, amount := range increments {
		sum, _ := fields["n"].(float64)
		fields["n"] = sum + amount
	}
	return fields
}

func nest(byPath map[string]any) map[string]any {
	fields, inner := map[string]any{}, map[string]any{}
	for path, value := range byPath {
		if name, isNested := strings.CutPrefix(path, "o/"); isNested {
			inner[name] = value
			fields["o"] = inner
		} else {
			fields[path] = value
		}
	}
	return fields
}

func (d *editedDocument) merged() modelSide {
	s, other := d.sides[0], d.sides[1]
	s.o = causal.Join(s.o, other.o)
	s.received |= other.received
	s.cancelled |= other.cancelled
	return s
}

// check compares the merged sides with the model, in which the given steps are cancelled too.
func (d *editedDocument) check(cancelled stepSet) {
	s := d.merged()
	if got, want := s.fields(), nest(d.show(s.received&^s.cancelled&^cancelled)); !reflect.DeepEqual(got, want) {
		d.fatalf("the document is %v, want %v", got, want)
	}
}

func (d *editedDocument) heal() {
	d.steps = append(d.steps, "heal")
	all := d.merged()
	for i := range d.sides {
		s := &d.sides[i]
		s.o, s.received, s.cancelled = all.o, all.received, all.cancelled
	}
}

// set is an update without a context. A nil value drops the field.
func (d *editedDocument) set(side int, path string, value any) {
	text := fmt.Sprintf(`{"drop":[%q]}`, path)
	f := fact{}
	if value != nil {
		text = fmt.Sprintf(`{"set":{%q:%#v}}`, path, value)
		f = fact{path: path, value: value}
	}

	s := d.begin(side, text)
	s.snapshot = s.mustWrite(d.t, text)
	s.cancelled |= s.received & d.stepsAt(path)
	d.addFact(s, f)
	d.check(0)
}

func (d *editedDocument) increment(side, times int) {
	s := d.begin(side, fmt.Sprintf("%d increments", times))
	s.snapshot = s.mustWrite(d.t, slices.Repeat([]string{`{"inc":{"n":1}}`}, times)...)
	d.addFact(s, fact{path: "n", amount: float64(times)})
	d.hasBusyCounter = d.hasBusyCounter || times > maxOps
	d.check(0)
}

func (d *editedDocument) read(who, side int) {
	s := d.begin(side, fmt.Sprint("read by ", who))
	e := editor{held: s.read(), fields: s.fields(), knows: s.received, needs: s.received &^ s.cancelled &^ d.stepsAt("")}
	inner, _ := e.fields["o"].(map[string]any)
	delete(e.fields, "o")
	for name, value := range inner {
		e.fields["o/"+name] = value
	}
	d.editors[who] = e
}

// put lets an editor give one field a value, or omit it if that is nil.
func (d *editedDocument) put(who, side int, path string, value any) {
	e := &d.editors[who]
	fields := maps.Clone(e.fields)
	fields[path] = value
	if value == nil {
		delete(fields, path)
	}
	isChange := value != e.fields[path]

	text := putOf("", nest(fields), nil)[1:]
	s := d.begin(side, fmt.Sprintf("put by %d of %s", who, text))
	saved, err := s.save(d.t, text, e.held)
	if err != nil {
		if !d.mayReject(e, s, path, value, err) {
			d.fatalf("%v", err)
		}
		return
	}
	if isEqual := reflect.DeepEqual(saved.fields(), nest(fields)); saved.isExact != isEqual {
		d.fatalf("the document is %v, but the receipt has an ETag: %t", saved.fields(), saved.isExact)
	}

	// The put cancels what its client knows of the changed field, and of those that it omits.
	var cancelled stepSet
	for _, f := range d.facts {
		if fields[f.path] == nil || f.path == path && isChange {
			cancelled |= e.knows & d.stepsAt(f.path)
		}
	}
	if isChange {
		d.usedContexts = append(d.usedContexts, e.held.seen.Context)
	}
	var written fact
	if isChange && value != nil {
		written = fact{path: path, value: value}
	}

	// An entry that only the other side has remains, but must lose against the put.
	s.snapshot = saved.snapshot
	s.cancelled |= cancelled & s.received
	step := d.addFact(s, written)
	*e = editor{held: saved.held, fields: fields, knows: e.knows | step, needs: e.needs | step}
	d.check(cancelled)
	d.check(0)
}

// mayReject has the causes of 412 in docs/documents.md that these histories can reach.
func (d *editedDocument) mayReject(e *editor, s *modelSide, path string, value any, err error) bool {
	isChange := value != e.fields[path]
	switch {
	case errors.Is(err, ErrNoChange):
		sent := e.held.seen.Context
		return !isChange && !sent.HasOwnPuts() && slices.ContainsFunc(d.usedContexts, sent.Equal)
	case errors.Is(err, causal.ErrOldContext):
		return d.hasBusyCounter && (path == "n" && isChange || e.fields["n"] == nil)
	case !errors.Is(err, ErrOldContext), !isChange, e.needs&^s.received == 0:
		return false
	}

	// This side lacks a write that the editor knows.
	isAsRead := func(cancelled stepSet) bool { return d.show(s.received & e.knows &^ cancelled)[path] == e.fields[path] }
	return !isAsRead(s.cancelled) || !isAsRead(d.merged().cancelled) || value == nil || path == "n"
}

// editorSteps returns all that can happen next: another client's update, or a read or put by the one editor, on either side.
func editorSteps() (steps []func(*editedDocument)) {
	steps = append(steps, (*editedDocument).heal)
	for side := range 2 {
		steps = append(steps,
			func(d *editedDocument) { d.read(0, side) },
			func(d *editedDocument) { d.increment(side, 1) },
		)
		for _, f := range []fact{{path: "a", value: "0"}, {path: "a", value: "1"}, {path: "a"}, {path: "n", value: 1.0}} {
			steps = append(steps,
				func(d *editedDocument) { d.set(side, f.path, f.value) },
				func(d *editedDocument) { d.put(0, side, f.path, f.value) },
			)
		}
		steps = append(steps,
			func(d *editedDocument) { d.put(0, side, "n", 2.0) },
			func(d *editedDocument) { d.put(0, side, "o/b", "1") },
		)
	}
	return steps
}

// An editor's put changes the field that it has changed and no other, whatever it and others have written before on either side.
// It is rejected only on a side that lacks a write which the editor knows.
func TestSearch_Editor(t *testing.T) {
	depth := 2
	switch {
	case statespace.Depth() != statespace.Quick:
		depth = 4
	case testmust.IsLong(t):
		depth = 3
	}

	steps := editorSteps()
	histories := 0
	var extend func(d editedDocument, depth int)
	extend = func(d editedDocument, depth int) {
		histories++
		for i := 0; depth > 0 && i < len(steps); i++ {
			next := d
			steps[i](&next)
			extend(next, depth-1)
		}
	}

	// The editor reads a side that is ahead of the other by at most one update.
	for _, update := range []func(*editedDocument){
		func(*editedDocument) {},
		func(d *editedDocument) { d.set(0, "a", "0") },
		func(d *editedDocument) { d.set(0, "a", "1") },
		func(d *editedDocument) { d.set(0, "a", nil) },
		func(d *editedDocument) { d.set(0, "n", 1.0) },
		func(d *editedDocument) { d.increment(0, 1) },
	} {
		d := newEditedDocument(t)
		update(&d)
		d.read(0, 0)
		extend(d, depth)
	}
	t.Logf("%d histories", histories)
}

// The same holds in long histories of three editors, in which a counter can forget what they have read.
func TestEditors_RandomHistories(t *testing.T) {
	paths := []string{"a", "n", "o/b", "o/c"}
	for seed := range uint64(seeds.Count(t, 600)) {
		r := rand.New(rand.NewPCG(seed, 1))
		d := newEditedDocument(t)
		d.steps = []string{fmt.Sprint("seed ", seed)}
		for who := range d.editors {
			d.read(who, 0)
		}

		for range 40 {
			who, side := r.IntN(len(d.editors)), r.IntN(len(d.sides))
			path := paths[r.IntN(len(paths))]
			value := []any{nil, "0", "1", "2"}[r.IntN(4)]
			if path == "n" && value != nil {
				value = float64(r.IntN(3))
			}

			switch kind := r.IntN(200); {
			case kind < 1:
				d.increment(side, maxOps+1)
			case kind < 15:
				d.increment(side, 1)
			case kind < 50:
				d.heal()
			case kind < 70:
				d.read(who, side)
			case kind < 110:
				d.set(side, path, value)
			default:
				d.put(who, side, path, value)
			}
		}
	}
}

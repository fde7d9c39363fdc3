package documents

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hengedb/henge"
)

// The calls between two pauses begin at a multiple of tick and take a fraction of it, and every TTL ends about halfway
// between two such multiples. The outcome of a call therefore never depends on its latency.
const (
	tick       = 10 * time.Second
	defaultTTL = 35 * time.Second
)

// The second TTL ends half a second before the third, so that it renews a document which has that.
var ttls = []time.Duration{5 * time.Second, 24500 * time.Millisecond, 25 * time.Second, 45 * time.Second, 95 * time.Second}

// batchSize is the number of consecutive seeds whose histories have the same pauses, so that they can run together.
const batchSize = 200

const clientCount = 3

type editOp string

const (
	opSet    editOp = "set"
	opDrop   editOp = "drop"
	opInc    editOp = "inc"
	opAdd    editOp = "add"
	opRemove editOp = "remove"
)

// edit is a change of one field, which a client either sends as it is, or applies to its copy of the document.
type edit struct {
	op    editOp
	path  string
	value any
}

func (e edit) String() string {
	if e.op == opDrop {
		return "drop " + e.path
	}
	return fmt.Sprintf("%s %s=%s", e.op, e.path, encode(e.value))
}

// applyEdits returns the document that a program has after it has edited its copy.
func applyEdits(doc object, edits []edit) object {
	if doc == nil {
		doc = object{}
	}
	for _, e := range edits {
		doc = withField(doc, e.path, func(old any) (any, bool) {
			array, _ := old.([]any)
			number, _ := old.(float64)
			by, _ := e.value.(float64)
			switch e.op {
			case opInc:
				return number + by, true
			case opAdd:
				return append(without(array, e.value), e.value), true
			case opRemove:
				return without(array, e.value), true
			}
			return e.value, e.op == opSet
		})
	}
	return doc
}

type callKind string

const (
	callGet        callKind = "get"
	callPut        callKind = "put with context"
	callUndo       callKind = "undo with context"
	callDeleteSeen callKind = "delete with context"
	callReplace    callKind = "put"
	callDelete     callKind = "delete"
	callUpdate     callKind = "Update"
	callMerge      callKind = "merge"
	callRenew      callKind = "renew"
)

// call is one step of a client. It is valid in every state, so that a history can be shrunk by omitting calls.
type call struct {
	client int
	kind   callKind
	edits  []edit // one for callMerge

	ttl            time.Duration // the request's
	fieldTTL       time.Duration // the edited field's own
	repeats        int           // how often a busy field's edit is sent before the one that is checked
	ignoresReceipt bool          // the client keeps its old context
}

func (c call) String() string {
	text := fmt.Sprintf("%c: %s", 'A'+c.client, c.kind)
	for _, e := range c.edits {
		text += fmt.Sprintf(" (%v)", e)
	}
	if c.ttl == henge.NoTTL {
		text += ", TTL none"
	} else if c.ttl != 0 {
		text += fmt.Sprintf(", TTL %v", c.ttl)
	}
	if c.fieldTTL != 0 {
		text += fmt.Sprintf(", field expires in %v", c.fieldTTL)
	}
	if c.repeats > 0 {
		text += fmt.Sprintf(", %d times", c.repeats+1)
	}
	if c.ignoresReceipt {
		text += ", receipt ignored"
	}
	return text
}

// pause is what happens between two runs of calls.
type pause struct {
	length   time.Duration
	restarts []string // the names of nodes
}

func (p pause) String() string {
	if len(p.restarts) == 0 {
		return fmt.Sprintf("%v pass", p.length)
	}
	return fmt.Sprintf("%v pass, in which %v restart", p.length, p.restarts)
}

// history is the life of one key. Pause i follows calls[i].
type history struct {
	seed          uint64
	hasDefaultTTL bool
	calls         [][]call
	pauses        []pause
}

// hasTTLs reports whether anything can expire.
func (h history) hasTTLs() bool {
	hasTTL := func(c call) bool { return c.ttl != 0 || c.fieldTTL != 0 }
	return h.hasDefaultTTL || slices.ContainsFunc(slices.Concat(h.calls...), hasTTL)
}

type generator struct {
	*rand.Rand
	ttlPercent int      // the share of calls with a TTL
	paths      []string // the fields that this history edits
}

func pick[T any](g generator, choices ...T) T { return choices[g.IntN(len(choices))] }

func (g generator) chance(percent int) bool { return g.IntN(100) < percent }

func drawHistory(seed uint64) history {
	h := history{seed: seed, pauses: drawPauses(seed / batchSize)}

	// Few fields make conflicts likely.
	g := generator{Rand: rand.New(rand.NewPCG(seed, 0))}
	for range 2 + g.IntN(4) {
		g.paths = append(g.paths, pick(g, "a", "b", "n", "tags", "tags", "o", "o/x", "o/y", "o/n", "o/tags"))
	}
	g.ttlPercent = pick(g, 0, 0, 15, 30, 60)
	h.hasDefaultTTL = g.ttlPercent > 0 && g.chance(40)

	isLarge := g.chance(3)
	if isLarge {
		g.paths = append(g.paths, "large", "large/7", "large/8")
	}

	for i := range h.pauses {
		var calls []call
		if isLarge && i == 0 {
			calls = append(calls, call{kind: callMerge, edits: []edit{{opSet, "large", largeObject("p")}}})
		}
		for range 2 + g.IntN(7) {
			calls = append(calls, g.drawCall())
		}
		if g.IntN(150) == 0 {
			calls = append(calls, g.drawBusyField())
		}
		h.calls = append(h.calls, calls)
	}
	return h
}

func drawPauses(batch uint64) []pause {
	g := generator{Rand: rand.New(rand.NewPCG(batch, 1))}
	pauses := make([]pause, 5)
	for i := range pauses {
		pauses[i].length = pick(g, tick, tick, 2*tick, 3*tick)
	}

	restart := &pauses[g.IntN(len(pauses)-1)]
	restart.length = 2 * tick
	restart.restarts = pick(g, []string{"n1"}, []string{"n2"}, []string{"n3"}, []string{"n1", "n2", "n3"})
	return pauses
}

func (g generator) drawCall() call {
	c := call{client: g.IntN(clientCount)}
	switch n := g.IntN(100); {
	case n < 17:
		c.kind = callGet
	case n < 44:
		c.kind = callPut
		c.edits = g.drawEdits(pick(g, 0, 1, 1, 1, 1, 1, 2, 2, 3))
		c.ignoresReceipt = g.chance(20)
	case n < 51:
		c.kind = callUndo
	case n < 56:
		c.kind = callReplace
		c.edits = g.drawEdits(g.IntN(4))
	case n < 63:
		c.kind = callUpdate
		c.edits = g.drawEdits(g.IntN(3))
	case n < 66:
		c.kind = pick(g, callDelete, callDeleteSeen)
	case n < 70:
		c.kind = callRenew
		c.ttl = g.drawTTL()
	default:
		c.kind = callMerge
		c.edits = g.drawEdits(1)
		writes := c.edits[0].op != opDrop && c.edits[0].op != opRemove
		if writes && g.chance(g.ttlPercent/2) {
			c.fieldTTL = pick(g, ttls...)
		}
	}

	if slices.Contains([]callKind{callPut, callUndo, callReplace, callMerge}, c.kind) {
		c.ttl = g.drawTTL()
	}
	return c
}

func (g generator) drawTTL() time.Duration {
	switch {
	case !g.chance(g.ttlPercent):
		return 0
	case g.chance(15):
		return henge.NoTTL
	}
	return pick(g, ttls...)
}

// drawBusyField returns more writes of one field than a document remembers.
func (g generator) drawBusyField() call {
	c := call{client: g.IntN(clientCount), kind: callMerge}
	if g.chance(50) {
		c.edits = []edit{{opInc, pick(g, "n", "views"), 1.0}}
		c.repeats = maxIncrements
	} else {
		c.edits = []edit{{opSet, pick(g, "a", "seen"), "now"}}
		c.repeats = maxHistory + 1
	}
	return c
}

func (g generator) drawEdits(n int) []edit {
	edits := make([]edit, n)
	for i := range edits {
		edits[i] = g.drawEdit(pick(g, g.paths...))
	}
	return edits
}

// drawEdit returns an edit that suits the field's name. Only the object o changes its type, apart from nulls.
func (g generator) drawEdit(path string) edit {
	switch {
	case g.chance(15):
		return edit{opDrop, path, nil}
	case g.chance(10):
		return edit{opSet, path, nil}
	}

	switch strings.TrimPrefix(path, "o/") {
	case "n":
		return edit{pick(g, opSet, opInc, opInc), path, float64(1 + g.IntN(3))}
	case "tags":
		if g.chance(25) {
			return edit{opSet, path, pick(g, []any{}, []any{"u"}, []any{"w", "u"}, []any{"u", "v", "w"})}
		}
		return edit{pick(g, opAdd, opAdd, opRemove), path, pick(g, "u", "v", "w")}
	case "large":
		return edit{opSet, path, largeObject(pick(g, "p", "q"))}
	case "o":
		return edit{opSet, path, pick[any](g, object{}, object{"x": "p"}, object{"x": "q", "y": true}, "text")}
	}
	return edit{opSet, path, pick[any](g, "p", "q", "r", true, false)}
}

// largeObject returns an object with more fields than a context can describe one by one.
func largeObject(value string) object {
	fields := object{}
	for i := range 70 {
		fields[strconv.Itoa(i)] = value
	}
	return fields
}

// mapCalls returns h with each call replaced by those that f returns for it and its position.
func (h history) mapCalls(f func(position int, c call) []call) history {
	mapped := h
	mapped.calls = make([][]call, len(h.calls))
	position := 0
	for i, calls := range h.calls {
		for _, c := range calls {
			mapped.calls[i] = append(mapped.calls[i], f(position, c)...)
			position++
		}
	}
	return mapped
}

// omit returns h without n calls, starting at a position.
func (h history) omit(start, n int) history {
	return h.mapCalls(func(position int, c call) []call {
		if position >= start && position < start+n {
			return nil
		}
		return []call{c}
	})
}

func (h history) length() int { return len(slices.Concat(h.calls...)) }

// shorter returns the histories that lack a run of calls of h, the shortest first.
func (h history) shorter() []history {
	var all []history
	for n := h.length() / 2; n > 0; n /= 2 {
		for start := 0; start < h.length(); start += n {
			all = append(all, h.omit(start, n))
		}
	}
	return all
}

// simpler returns the histories that lack one part of a call of h.
func (h history) simpler() []history {
	var all []history
	for i, original := range slices.Concat(h.calls...) {
		for _, simpler := range original.simpler() {
			all = append(all, h.mapCalls(func(position int, c call) []call {
				if position == i {
					return []call{simpler}
				}
				return []call{c}
			}))
		}
	}
	return all
}

func (c call) simpler() []call {
	var all []call
	try := func(applies bool, simplify func(*call)) {
		if applies {
			simpler := c
			simplify(&simpler)
			all = append(all, simpler)
		}
	}

	try(c.ttl != 0, func(s *call) { s.ttl = 0 })
	try(c.fieldTTL != 0, func(s *call) { s.fieldTTL = 0 })
	try(c.repeats != 0, func(s *call) { s.repeats = 0 })
	try(c.ignoresReceipt, func(s *call) { s.ignoresReceipt = false })
	for i := range c.edits {
		try(c.kind != callMerge, func(s *call) { s.edits = slices.Concat(c.edits[:i], c.edits[i+1:]) })
	}
	return all
}

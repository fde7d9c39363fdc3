package documents

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
)

func TestMain(m *testing.M) {
	must.RaiseGOGC()
	m.Run()
}

// tally counts writes by their kind, and the uses of exceptions.
type tally struct {
	judged, rejected map[callKind]int
	used             map[*exception]int
}

func newTally() tally {
	return tally{judged: map[callKind]int{}, rejected: map[callKind]int{}, used: map[*exception]int{}}
}

func (a tally) add(b tally) {
	for kind, n := range b.judged {
		a.judged[kind] += n
		a.rejected[kind] += b.rejected[kind]
	}
	for e, n := range b.used {
		a.used[e] += n
	}
}

func (a tally) log(t *testing.T) {
	t.Helper()
	for _, kind := range slices.Sorted(maps.Keys(a.judged)) {
		t.Logf("%6d judged, %4d rejected: %s", a.judged[kind], a.rejected[kind], kind)
	}
	for _, e := range exceptions {
		t.Logf("%6d times: %s", a.used[e], e.name)
	}
}

// drawHistories returns the histories of n seeds, which start at a multiple of batchSize.
func drawHistories(batch uint64, n int) []history {
	histories := make([]history, n)
	for i := range histories {
		histories[i] = drawHistory(batch*batchSize + uint64(i))
	}
	return histories
}

// differing returns the sessions that have found a difference, the shortest first.
func differing(sessions []*session) []*session {
	failed := slices.DeleteFunc(slices.Clone(sessions), func(s *session) bool { return s.difference == nil })
	slices.SortStableFunc(failed, func(a, b *session) int { return a.callCount - b.callCount })
	return failed
}

// The product agrees with the model on the histories of the first seeds. HENGE_SEED selects any other.
func TestDocuments_Random(t *testing.T) {
	const maxShrunk = 3 // shrinking takes about a second per history

	count := 10
	if must.IsLong(t) {
		count = 2000
	}
	histories := drawHistories(0, count)
	if seed, isSet := seeds.Single(); isSet {
		histories = []history{drawHistory(seed)}
	}

	withCluster(t, 0, func(t *testing.T, c *cluster) {
		total := newTally()
		shrunk := 0
		for batch := range slices.Chunk(histories, batchSize) {
			sessions := c.run(batch)
			for _, s := range sessions {
				total.add(s.tally)
			}
			if len(histories) == 1 {
				t.Log("\n" + strings.Join(sessions[0].trace, "\n"))
			}

			failed := differing(sessions)
			n := min(len(failed), maxShrunk-shrunk)
			shrunk += n
			c.shrink(failed[:n])
			for _, s := range failed[:n] {
				t.Errorf("HENGE_SEED=%d: %s", s.seed, s.report())
			}
			for _, s := range failed[n:] {
				t.Errorf("HENGE_SEED=%d: %s", s.seed, s.difference.text)
			}
		}
		total.log(t)
	})
}

// The random histories find the faults of format level 11 even without TTLs, and shrinking leaves a few calls.
func TestDocuments_RandomDifferAtLevel11(t *testing.T) {
	must.SkipUnlessLong(t)
	withCluster(t, 11, func(t *testing.T, c *cluster) {
		histories := slices.DeleteFunc(drawHistories(0, batchSize), history.hasTTLs)
		failed := differing(c.run(histories))
		found := map[aspect]int{}
		for _, s := range failed {
			found[s.difference.aspect]++
		}
		t.Logf("%d of %d histories differ: %v", len(failed), len(histories), found)
		for _, a := range []aspect{inError, inContext} {
			if found[a] == 0 {
				t.Fatalf("no history differs in the %s", a)
			}
		}

		longest := failed[len(failed)-1:]
		before := longest[0].callCount
		c.shrink(longest)
		if longest[0].callCount > before/2 {
			t.Errorf("shrinking has left %d of %d calls %s", longest[0].callCount, before, longest[0].report())
		}
	})
}

// The clients of the directed histories.
const (
	alice = iota
	bob
)

func get(client int) call { return call{client: client, kind: callGet} }

func write(client int, kind callKind, edits ...edit) call {
	return call{client: client, kind: kind, edits: edits}
}

func set(path string, value any) edit { return edit{opSet, path, value} }

func (c call) with(change func(*call)) call {
	change(&c)
	return c
}

func (c call) withTTL(ttl time.Duration) call { return c.with(func(c *call) { c.ttl = ttl }) }

func (c call) withFieldTTL(ttl time.Duration) call { return c.with(func(c *call) { c.fieldTTL = ttl }) }

func (c call) repeated(n int) call { return c.with(func(c *call) { c.repeats = n }) }

func (c call) ignoringReceipt() call { return c.with(func(c *call) { c.ignoresReceipt = true }) }

// directedCase is a history that has once differed, or that needs a rare exception.
type directedCase struct {
	name       string
	calls      []call
	afterPause []call
	atLevel11  aspect     // how it differs at that level, if it is a fault of that level
	uses       *exception // the exception that it needs, if any
}

func directedCases() []directedCase {
	create := write(alice, callReplace, set("a", "p"))
	change := write(alice, callPut, set("a", "q"))
	count := write(bob, callMerge, edit{opInc, "n", 1.0})
	return []directedCase{
		{name: "undo with the old context", atLevel11: inError, uses: unchangedPut,
			calls: []call{create, get(alice), change.ignoringReceipt(), write(alice, callUndo)}},
		{name: "undo with the receipt beside an increment", atLevel11: inContext,
			calls: []call{create, get(alice), count, change, write(alice, callUndo)}},
		{name: "null beside a new field", atLevel11: inDocument,
			calls: []call{create, get(alice), write(bob, callMerge, set("o/x", "p")), write(alice, callPut, set("o", nil))}},
		{name: "put beside a busy register", atLevel11: inError,
			calls: []call{
				write(alice, callReplace, set("a", "p"), set("b", "p")), get(alice),
				write(bob, callMerge, set("b", "q")).repeated(maxHistory + 1), change,
			}},
		{name: "reset of a busy counter", uses: forgottenIncrements,
			calls: []call{count, get(alice), count.repeated(maxIncrements + 1), write(alice, callPut, set("n", 0.0))}},
		{name: "two changes of every field", uses: manyChanges,
			calls: []call{
				write(alice, callReplace, set("large", largeObject("p"))), get(alice),
				write(bob, callMerge, set("large", largeObject("q"))), write(alice, callPut, set("large", largeObject("r"))),
			}},
		{name: "survivor of a delete expires",
			calls: []call{create, get(alice), count, change.withTTL(5 * time.Second), write(alice, callDeleteSeen)}},
		{name: "last field expires after a renewal without end", uses: reportsNoExpiry,
			calls: []call{
				create.withTTL(45 * time.Second), write(bob, callMerge, set("a", "q")).withFieldTTL(5 * time.Second),
				write(alice, callRenew).withTTL(henge.NoTTL),
			}},
		{name: "remove after another put of the array",
			calls: []call{
				write(alice, callReplace, set("tags", []any{"u", "v"})), get(alice),
				write(bob, callUpdate, edit{opAdd, "tags", "w"}), write(bob, callMerge, edit{opRemove, "tags", "u"}),
				write(alice, callPut, edit{opAdd, "tags", "x"}),
			}},
		{name: "delete after the document has expired",
			calls:      []call{create, get(alice), count, change.withTTL(5 * time.Second)},
			afterPause: []call{write(bob, callMerge, set("b", "p")), write(alice, callDeleteSeen)}},
		{name: "undo of a removal after sets of the array",
			calls: []call{
				write(bob, callMerge, set("tags", []any{"u", "v", "w"})), write(bob, callMerge, edit{opAdd, "tags", "v"}), get(alice),
				write(bob, callMerge, set("tags", nil)), write(alice, callPut, set("tags", []any{})),
				write(bob, callMerge, set("tags", []any{"w"})), write(alice, callUndo),
			}},
	}
}

func (c *cluster) runDirected(cases []directedCase) []*session {
	var histories []history
	for _, d := range cases {
		histories = append(histories, history{calls: [][]call{d.calls, d.afterPause}, pauses: []pause{{length: tick}, {length: tick}}})
	}
	return c.run(histories)
}

// The product agrees with the model on the directed histories.
func TestDocuments_Directed(t *testing.T) {
	cases := directedCases()
	withCluster(t, 0, func(t *testing.T, c *cluster) {
		for i, s := range c.runDirected(cases) {
			if s.difference != nil {
				t.Errorf("%s: %s", cases[i].name, s.report())
			} else if e := cases[i].uses; e != nil && s.used[e] == 0 {
				t.Errorf("%s: the history no longer needs the exception %q", cases[i].name, e.name)
			}
		}
	})
}

// The model rejects the known faults of format level 11.
func TestDocuments_DirectedDifferAtLevel11(t *testing.T) {
	cases := slices.DeleteFunc(directedCases(), func(d directedCase) bool { return d.atLevel11 == "" })
	withCluster(t, 11, func(t *testing.T, c *cluster) {
		for i, s := range c.runDirected(cases) {
			if s.difference == nil {
				t.Errorf("%s: the model has found no difference", cases[i].name)
			} else if s.difference.aspect != cases[i].atLevel11 {
				t.Errorf("%s: want a difference in the %s, but %s", cases[i].name, cases[i].atLevel11, s.report())
			}
		}
	})
}

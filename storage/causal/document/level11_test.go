package document

import (
	"errors"
	"slices"
	"testing"

	"github.com/hengedb/henge/storage/causal"
)

// These tests cover the contexts of format level 11, which have no description.

// atBothLevels runs a test that begins with an empty replica of the current format level, and with one of level 11.
func atBothLevels(t *testing.T, test func(t *testing.T, first snapshot)) {
	t.Run("current level", func(t *testing.T) { test(t, snapshot{actor: 1}) })
	t.Run("level 11", func(t *testing.T) { test(t, snapshot{actor: 1, isLevel11: true}) })
}

func TestSearch_Level11HeldContexts(t *testing.T) {
	for _, scope := range [][2]int{{0, 2}, {1, 1}} {
		for name, history := range searchHeldContexts(t, snapshot{actor: 1, isLevel11: true}, scope[0], scope[1]).wrong {
			t.Errorf("a write with a held context is wrong (%s): %s", name, history)
		}
	}
}

func TestSearch_Level11Numbers(t *testing.T) {
	skipUnlessLong(t)
	searchNumbers(t, snapshot{actor: 1, isLevel11: true})
	searchSplitNumbers(t, snapshot{actor: 1, isLevel11: true})
}

func TestSearch_Level11ShownValues(t *testing.T) {
	skipUnlessLong(t)
	searchShownValues(t, snapshot{actor: 1, isLevel11: true})
}

// A put is rejected exactly when the history no longer has what its client has read.
func TestReplace_ContextBeyondHistory(t *testing.T) {
	for _, first := range []string{`{"set":{"a":"0"}}`, `{"inc":{"a":1}}`} {
		s := snapshot{actor: 1, isLevel11: true}.mustWrite(t, first)
		read := s.read()
		s = s.mustWrite(t, `{"set":{"a":"1","b":0}}`)

		for writes := 1; writes <= causal.MaxReplaced+1; writes++ {
			next, err := s.write(putOf("put", read.fields, nil), read)
			if isBeyond := writes > causal.MaxReplaced; errors.Is(err, ErrOldContext) != isBeyond || next.fields()["a"] != "1" {
				t.Fatalf("after %s and %d replacements, the put gives %v, %v", first, writes, next.fields(), err)
			}
			s = s.mustWrite(t, `{"set":{"b":1}}`)
		}
	}
}

// The history has the last sum of a counter that was reset. It cannot tell whether a put has an earlier one.
func TestReplace_CounterIncrementedAndReset(t *testing.T) {
	s := snapshot{actor: 1, isLevel11: true}.mustWrite(t, `{"inc":{"c":60}}`)
	read := s.read()
	s = s.mustWrite(t, `{"inc":{"c":10}}`, `{"set":{"c":0}}`)
	if next, err := s.write(`put {"a":1,"c":60}`, read); !errors.Is(err, ErrOldContext) {
		t.Errorf("the put gives %v, %v", next.fields(), err)
	}
}

// Concurrent increments can take a number beyond 64 bits, where the sums in the history no longer identify it.
func TestReplace_SumBeyond64Bits(t *testing.T) {
	const highest = `{"inc":{"n":9223372036854775807}}`
	_, _, s := snapshot{actor: 1, isLevel11: true}.concurrently(t, highest, highest)
	read, shown := s.read(), s.text()
	if next, err := s.write(`put {"n":-2}`, read); err != nil || next.text() != `{"n":-2}` {
		t.Errorf("without another write, the put gives %s, %v", next.text(), err)
	}

	s = s.mustWrite(t, `{"set":{"n":0}}`)
	for _, put := range []string{shown, `{"n":-2}`} {
		if next, err := s.write("put "+put, read); !errors.Is(err, ErrOldContext) {
			t.Errorf("a put of %s gives %s, %v", put, next.text(), err)
		}
	}
}

// A client finds a document deleted, and puts it again on a replica that has missed the delete. That loses no field.
func TestReplace_DeletedOnOtherSide(t *testing.T) {
	atBothLevels(t, func(t *testing.T, first snapshot) {
		stale := first.mustWrite(t, `{"set":{"a":1}}`)
		deleted := stale.mustWrite(t, "delete")
		read := &heldRead{seen: deleted.o.Seen()}
		if !first.isLevel11 {
			read = deleted.read()
		}

		stale.actor++
		stale.clock = deleted.clock
		stale, err := stale.write(`put {"a":1}`, read)
		stale.o = causal.Join(stale.o, deleted.o)
		if err != nil || stale.text() != `{"a":1}` {
			t.Errorf("the put gives %s, %v", stale.text(), err)
		}
	})
}

// A write of level 11 marks no null, which the previous release would render differently, and records no context.
func TestEdit_Level11StoresNothingNew(t *testing.T) {
	s := snapshot{actor: 1, isLevel11: true}.mustWrite(t, `{"set":{"a":null}}`)
	s, err := s.write(`put {"a":null,"b":null}`, s.read())
	must(t, err)
	if s.o.History != nil || slices.ContainsFunc(s.o.Siblings, func(e causal.Sibling) bool { return len(e.Meta) > 0 }) {
		t.Errorf("the object is %+v", s.o)
	}

	_, _, merged := s.concurrently(t, `{"set":{"c":1}}`, `{"set":{"c":null}}`)
	if got := merged.text(); got != `{"a":null,"b":null,"c":null}` {
		t.Errorf("the document is %s", got)
	}
}

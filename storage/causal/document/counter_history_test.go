package document

import (
	"strings"
	"testing"

	"github.com/hengedb/henge/storage/causal"
)

func storedBytes(siblings []causal.Sibling) int {
	return (&Writer{IsLevel11: true}).limitedSize(siblings)
}

// Many counters shorten their lists. Every increment is then either still listed, or dated as forgotten.
func TestCounters_BoundedLists(t *testing.T) {
	skipUnlessLong(t)
	const counters, rounds = 1200, 130
	const minListed = maxListedInDocument / counters / 2
	text := manyFields("inc", counters, 1)
	retry, err := ParseUpdate([]byte(`{"inc":{"f0":1}}`))
	must(t, err)

	s := snapshot{actor: 1}
	var ops []causal.OpID
	var times []int64
	for round := range rounds {
		s.now = int64(s.clock + 1) // the timestamps of a snapshot count its dots
		ops = append(ops, s.nextOp())
		times = append(times, s.now)
		s = s.mustWrite(t, text)
		if size := storedBytes(s.o.Siblings); size > MaxBytes {
			t.Fatalf("after round %d, the document stores %d bytes", round, size)
		}

		d, err := Of(s.o.Siblings[:1])
		must(t, err)
		for i, op := range ops {
			if !d.Counted(op) && (i > round-minListed || d.RemembersSince(retry, times[i])) {
				t.Fatalf("after round %d, the increment of round %d is forgotten", round, i)
			}
		}
	}
	if got := s.fields()["f0"]; got != float64(rounds) {
		t.Errorf("a counter is %v", got)
	}

	// A renewal can drop the checkpoints.
	s.o.Siblings[0].SetWriteTime(s.now)
	d, err := Of(s.o.Siblings[:1])
	must(t, err)
	if d.RemembersSince(retry, times[0]) {
		t.Error("a counter without checkpoints claims to list all its increments")
	}
}

// The lists of increments do not count towards the size of a document.
func TestCounters_ListsLeaveRoom(t *testing.T) {
	s := snapshot{actor: 1}.mustWrite(t, `{"set":{"text":"`+strings.Repeat("x", MaxBytes-100)+`"}}`)
	for range 20 {
		s = s.mustWrite(t, `{"inc":{"n":1}}`)
	}
	if size := storedBytes(s.o.Siblings); size <= MaxBytes {
		t.Errorf("the document stores only %d bytes", size)
	}
}

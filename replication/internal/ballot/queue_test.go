package ballot

import (
	"slices"
	"testing"
	"time"
)

// Each case changes a queue in which a has its turn, and b and then c wait for theirs.
func TestQueue_Order(t *testing.T) {
	const timeout = time.Second
	a := Turn{Key: 1, Coordinator: 1, Ballot: 10, Timeout: timeout}
	b := Turn{Key: 1, Coordinator: 2, Ballot: 20, Timeout: timeout}
	c := Turn{Key: 1, Coordinator: 3, Ballot: 30, Timeout: timeout}
	otherKey := Turn{Key: 2, Coordinator: 1, Ballot: 40, Timeout: timeout}

	for name, tc := range map[string]struct {
		add, end []Turn
		elapsed  time.Duration
		want     []time.Duration // the delays of a, b and c
	}{
		"a keeps its turn":         {elapsed: timeout / 2, want: []time.Duration{0, timeout / 2, timeout / 2}},
		"a proposes":               {end: []Turn{a}, elapsed: timeout / 2, want: []time.Duration{0, 0, timeout}},
		"a's turn expires":         {elapsed: timeout, want: []time.Duration{0, 0, timeout}},
		"a prepares again":         {add: []Turn{a}, want: []time.Duration{timeout, 0, timeout}},
		"a's old proposal arrives": {end: []Turn{{Key: 1, Coordinator: 1, Ballot: 9}}, want: []time.Duration{0, timeout, timeout}},
		"a writes another key":     {add: []Turn{otherKey}, end: []Turn{otherKey}, want: []time.Duration{0, timeout, timeout}},
		"b gives up":               {end: []Turn{b}, want: []time.Duration{0, 0, timeout}},
	} {
		var q Queue
		began := time.Unix(1, 0)
		for _, turn := range append([]Turn{a, b, c}, tc.add...) {
			q.Add(turn)
			q.Poll(turn, began)
		}
		for _, turn := range tc.end {
			q.End(turn)
		}

		now := began.Add(tc.elapsed)
		if got := []time.Duration{q.Poll(a, now), q.Poll(b, now), q.Poll(c, now)}; !slices.Equal(got, tc.want) {
			t.Errorf("%s: the delays are %v, want %v", name, got, tc.want)
		}
	}
}

// The turns of coordinators that never propose neither delay other keys nor accumulate.
func TestQueue_ForgetsUnusedTurns(t *testing.T) {
	var q Queue
	for turn := (Turn{Timeout: 3 * time.Second}); turn.Key < 100; turn.Key++ {
		turn.Coordinator++
		q.Add(turn)
		if delay := q.Poll(turn, time.Unix(int64(turn.Key), 0)); delay != 0 || len(q.turns) > 3 {
			t.Fatalf("key %d waits for %v in a queue of %d turns", turn.Key, delay, len(q.turns))
		}
	}
}

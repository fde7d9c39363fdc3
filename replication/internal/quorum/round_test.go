package quorum

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// In these tests the primaries are n1 (this node), n2 and n3, and n4 to n6 are fallbacks. The initial calls were sent
// at 0 ms.
const replicaTimeout = 100 * time.Millisecond

var start = time.Unix(1, 0)

func primaryNode(node ring.NodeID) Member {
	return Member{Node: node, Role: request.Primary, In: InServing}
}

func fallbackNode(node ring.NodeID) Member {
	return Member{Node: node, Role: request.Fallback, In: InBoth}
}

func newCall(m Member, state State) *Call { return &Call{Member: m, State: state, LastActivity: start} }

// describeSteps runs r at the given time until it waits or ends, and describes its steps. A FindSpares step finds the nodes in
// available.
func describeSteps(r *Round, at time.Duration, available []Member) string {
	now := start.Add(at)
	var actions []string
	for {
		step := r.Next(now)
		switch step.Action {
		case Wait:
			text := "wait"
			if !step.Deadline.IsZero() {
				text = fmt.Sprintf("wait until %d", step.Deadline.Sub(start).Milliseconds())
			}
			if step.Stalled {
				text += ", stalled"
			}
			return strings.Join(append(actions, text), "; ")
		case Done:
			return strings.Join(append(actions, "done"), "; ")
		case Abort:
			return strings.Join(append(actions, "lost"), "; ")
		case FindSpares:
			actions = append(actions, "search")
			r.AddSpares(available)
		case Suspect:
			actions = append(actions, fmt.Sprintf("suspect n%d", r.Calls[step.CallIndex].Node))
		case Hedge:
			actions = append(actions, "hedge")
			r.RequestExtraCall()
		case Send:
			text := fmt.Sprintf("send n%d", step.Member.Node)
			for _, node := range step.HintedFor {
				text += fmt.Sprintf(" for n%d", node)
			}
			actions = append(actions, text)
			r.AddCall(&Call{Member: step.Member, HintedFor: step.HintedFor, LastActivity: now})
		}
	}
}

func TestRound_NextStep(t *testing.T) {
	get := func(calls ...*Call) *Round {
		return &Round{Serving: Need{2, 2}, Calls: calls}
	}
	put := func(calls ...*Call) *Round {
		return &Round{Serving: Need{2, 3}, Calls: calls}
	}
	ok, pending, unresponsive, failed := OK, Pending, Unresponsive, Failed

	for name, tc := range map[string]struct {
		round  *Round
		with   func(*Round)
		at     time.Duration
		spares []Member
		want   string
	}{
		"get contacts only R nodes": {
			round: get(newCall(primaryNode(1), pending)), with: func(r *Round) { r.Spares = []Member{primaryNode(2), primaryNode(3)} },
			want: "send n2; wait until 100",
		},
		"get has its quorum": {round: get(newCall(primaryNode(1), ok), newCall(primaryNode(2), ok)), want: "done"},
		"get replaces a failed replica": {
			round: get(newCall(primaryNode(1), ok), newCall(primaryNode(2), failed)), with: func(r *Round) { r.Spares = []Member{primaryNode(3)} },
			at: 5 * time.Millisecond, want: "send n3; wait until 105",
		},
		"get is hedged": {
			round: get(newCall(primaryNode(1), ok), newCall(primaryNode(2), pending)),
			with:  func(r *Round) { r.Spares, r.HedgeAt = []Member{primaryNode(3)}, start.Add(20*time.Millisecond) },
			at:    20 * time.Millisecond, want: "hedge; send n3; wait until 100",
		},
		"get is not hedged early": {
			round: get(newCall(primaryNode(1), ok), newCall(primaryNode(2), pending)),
			with:  func(r *Round) { r.Spares, r.HedgeAt = []Member{primaryNode(3)}, start.Add(20*time.Millisecond) },
			at:    19 * time.Millisecond, want: "wait until 20",
		},
		"get is not hedged to a fallback": {
			round: get(newCall(primaryNode(1), ok), newCall(primaryNode(2), pending)),
			with:  func(r *Round) { r.Spares, r.HedgeAt = []Member{fallbackNode(4)}, start.Add(20*time.Millisecond) },
			at:    20 * time.Millisecond, want: "wait until 100",
		},
		"get is not hedged while a response is arriving": {
			round: get(newCall(primaryNode(1), ok), &Call{Member: primaryNode(2), LastActivity: start.Add(15 * time.Millisecond), Receiving: true}),
			with:  func(r *Round) { r.Spares, r.HedgeAt = []Member{primaryNode(3)}, start.Add(20*time.Millisecond) },
			at:    20 * time.Millisecond, want: "wait until 115",
		},
		"put uses a fallback for a failed replica": {
			round: put(newCall(primaryNode(1), ok), newCall(primaryNode(2), pending), newCall(primaryNode(3), failed)), spares: []Member{fallbackNode(4)},
			want: "search; send n4 for n3; wait until 100",
		},
		"put with a quorum still stores a hint for a failed replica": {
			round: put(newCall(primaryNode(1), ok), newCall(primaryNode(2), ok), newCall(primaryNode(3), failed)), spares: []Member{fallbackNode(4)},
			want: "search; send n4 for n3; done",
		},
		"put continues without fallbacks": {
			round: put(newCall(primaryNode(1), ok), newCall(primaryNode(2), pending), newCall(primaryNode(3), failed)), want: "search; wait until 100",
		},
		"put with a quorum does not replace an unresponsive replica": {
			round: put(newCall(primaryNode(1), ok), newCall(primaryNode(2), ok), newCall(primaryNode(3), pending)), at: replicaTimeout,
			spares: []Member{fallbackNode(4)}, want: "suspect n3; done",
		},
		"put without a quorum replaces an unresponsive replica": {
			round: put(newCall(primaryNode(1), ok), newCall(primaryNode(2), unresponsive), newCall(primaryNode(3), pending)), at: replicaTimeout,
			spares: []Member{fallbackNode(4), fallbackNode(5)}, want: "suspect n3; search; send n4 for n2; wait until 200",
		},
		"replacement of a failed fallback keeps the hint target": {
			round: put(newCall(primaryNode(1), ok), newCall(primaryNode(2), failed), newCall(primaryNode(3), unresponsive), &Call{Member: fallbackNode(4), HintedFor: []ring.NodeID{2}, State: failed}),
			with:  func(r *Round) { r.Calls[1].Replaced = true }, spares: []Member{fallbackNode(4), fallbackNode(5)},
			want: "search; send n5 for n2; wait until 100",
		},
		"only unresponsive nodes remain": {
			round: put(newCall(primaryNode(1), ok), newCall(primaryNode(2), unresponsive), newCall(primaryNode(3), failed)), at: 300 * time.Millisecond,
			want: "search; wait until 400, stalled",
		},
		"no nodes remain": {
			round: put(newCall(primaryNode(1), ok), newCall(primaryNode(2), failed), newCall(primaryNode(3), failed)), want: "search; lost",
		},
		"no nodes remain but the local write is pending": {
			round: put(newCall(primaryNode(1), pending), newCall(primaryNode(2), failed), newCall(primaryNode(3), failed)), want: "search; wait until 100, stalled",
		},
		"replica that is down gets a fallback": {
			round: put(newCall(primaryNode(1), pending)), with: func(r *Round) { r.Down = []ring.NodeID{2, 3} }, spares: []Member{fallbackNode(4)},
			want: "search; send n4 for n2; wait until 100",
		},
		"call marked as replaced gets no fallback": {
			round: put(newCall(primaryNode(1), ok), newCall(primaryNode(2), pending), newCall(primaryNode(3), failed)),
			with:  func(r *Round) { r.Calls[2].Replaced = true }, spares: []Member{fallbackNode(4)}, want: "wait until 100",
		},
		"call limit is respected": {
			round: put(newCall(primaryNode(1), ok), newCall(primaryNode(2), failed), newCall(primaryNode(3), unresponsive)),
			with:  func(r *Round) { r.MaxCalls = 3 }, spares: []Member{fallbackNode(4)}, want: "wait, stalled",
		},
		"layout change uses a node that counts in the short set": {
			round: put(newCall(primaryNode(1), ok), newCall(primaryNode(2), ok), newCall(Member{Node: 4, Role: request.Primary, In: InSecond}, failed)),
			with:  func(r *Round) { r.Second = Need{1, 1} }, spares: []Member{primaryNode(3), fallbackNode(5)}, want: "search; send n5 for n4; wait until 100",
		},
		"layout change merges the sets as a last resort": {
			round: put(newCall(primaryNode(1), ok), newCall(primaryNode(2), ok), newCall(Member{Node: 4, Role: request.Primary, In: InSecond}, failed)),
			with:  func(r *Round) { r.Second = Need{1, 1} }, want: "search; done",
		},
		"layout change merges the sets before it tries a node that is down": {
			round: put(newCall(primaryNode(1), ok), newCall(primaryNode(2), ok), newCall(Member{Node: 4, Role: request.Primary, In: InSecond}, failed)),
			with:  func(r *Round) { r.Second = Need{1, 1} }, spares: []Member{{Node: 5, Role: request.Primary, In: InSecond, IsDown: true}},
			want: "search; send n5; done",
		},
		"strict put tries a node that is down": {
			round: put(newCall(primaryNode(1), ok), newCall(primaryNode(2), ok), newCall(Member{Node: 4, Role: request.Primary, In: InSecond}, failed)),
			with:  func(r *Round) { r.Second, r.Strict = Need{1, 1}, true }, spares: []Member{{Node: 5, Role: request.Primary, In: InSecond, IsDown: true}},
			want: "search; send n5; wait until 100",
		},
		"layout change does not merge the sets of a strict put": {
			round: put(newCall(primaryNode(1), ok), newCall(primaryNode(2), ok), newCall(Member{Node: 4, Role: request.Primary, In: InSecond}, failed)),
			with:  func(r *Round) { r.Second, r.Strict = Need{1, 1}, true }, want: "search; lost",
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := tc.round
			r.Self, r.ReplicaTimeout, r.MaxCalls = 1, replicaTimeout, 9
			if tc.with != nil {
				tc.with(r)
			}

			if got := describeSteps(r, tc.at, tc.spares); got != tc.want {
				t.Errorf("steps:\n%s\nwant:\n%s", got, tc.want)
			}
		})
	}
}

// A node that recovers while a request is waiting is contacted, even though an earlier search found no spares.
func TestRound_SearchesAgain(t *testing.T) {
	r := &Round{Self: 1, ReplicaTimeout: replicaTimeout, MaxCalls: 9, Serving: Need{2, 2}, Calls: []*Call{newCall(primaryNode(1), OK), newCall(primaryNode(2), Pending)}}
	for _, tc := range []struct {
		at     time.Duration
		spares []Member
		want   string
	}{
		{0, nil, "wait until 100"},
		{replicaTimeout, nil, "suspect n2; search; wait until 200, stalled"},
		{replicaTimeout, []Member{primaryNode(3)}, "wait until 200, stalled"}, // no second search at the same instant
		{2 * replicaTimeout, []Member{primaryNode(3)}, "search; send n3; wait until 300"},
	} {
		if got := describeSteps(r, tc.at, tc.spares); got != tc.want {
			t.Errorf("at %v: steps %q, want %q", tc.at, got, tc.want)
		}
	}
	if called := slices.ContainsFunc(r.Calls, func(a *Call) bool { return a.Node == 3 }); !called {
		t.Error("the recovered node was not contacted")
	}
}

func TestTally_SingleSet(t *testing.T) {
	for name, tc := range map[string]struct {
		serving   setCount
		met, lost bool
		short     int
	}{
		"no responses yet":                     {setCount{Quorum: 2, pending: 3}, false, false, 0},
		"quorum met":                           {setCount{Quorum: 2, ok: 2, pending: 1}, true, false, 0},
		"one unresponsive, the others suffice": {setCount{Quorum: 2, ok: 1, pending: 1, unresponsive: 1, spare: 2}, false, false, 0},
		"one unresponsive, a spare is needed":  {setCount{Quorum: 2, ok: 1, unresponsive: 1, spare: 2}, false, false, 1},
		"two unresponsive":                     {setCount{Quorum: 3, ok: 1, unresponsive: 2, spare: 1}, false, false, 2},
		"unresponsive node may still respond":  {setCount{Quorum: 2, ok: 1, unresponsive: 1}, false, false, 1},
		"too few nodes remain":                 {setCount{Quorum: 2, ok: 1}, false, true, 1},
		"pending responses cannot suffice":     {setCount{Quorum: 3, ok: 1, pending: 1}, false, true, 1},
	} {
		t.Run(name, func(t *testing.T) {
			all := tally{serving: tc.serving}
			if got := all.isMet(); got != tc.met {
				t.Errorf("isMet() = %v, want %v", got, tc.met)
			}
			if got := all.isImpossible(); got != tc.lost {
				t.Errorf("isImpossible() = %v, want %v", got, tc.lost)
			}
			if got := all.shortfall(); got != tc.short {
				t.Errorf("shortfall() = %d, want %d", got, tc.short)
			}
		})
	}
}

// Without a rebalance, the counts are those of the serving set, even if it has more acks than it needs.
func TestRound_WorstSetWithoutRebalance(t *testing.T) {
	r := Round{Serving: Need{Quorum: 2, Target: 3}}
	for range 3 {
		r.AddCall(&Call{In: InServing, State: OK})
	}
	if need, got := r.WorstSetCounts(); need != 2 || got != 3 {
		t.Errorf("%d of %d needed replicas, want 3 of 2", got, need)
	}
}

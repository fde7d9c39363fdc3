package consensus

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
)

func TestPropose_ConcurrentProposersAreLinearizable(t *testing.T) {
	withCluster(t, 5, firstState(t, 5), func(t *testing.T, w *testCluster) {
		const each = 4
		var mu sync.Mutex
		var history []porcupine.Operation
		var wg sync.WaitGroup
		begin := time.Now()

		for id := range w.logs {
			wg.Go(func() {
				for i := range each {
					call, token := time.Since(begin), fmt.Sprintf("b%s.%d", id, i)
					state, err := w.propose(id, token, time.Minute)
					if err != nil {
						t.Errorf("%s: %v", id, err)
						return
					}
					b, _ := state.Bucket(token)
					mu.Lock()
					history = append(history, porcupine.Operation{
						ClientId: int(id), Input: token, Call: int64(call), Output: b.Generation, Return: int64(time.Since(begin)),
					})
					mu.Unlock()
				}
			})
		}
		wg.Wait()

		if len(history) != 5*each || !porcupine.CheckOperations(registerModel, history) {
			t.Errorf("%d proposals, not linearizable: %+v", len(history), history)
		}

		time.Sleep(broadcastTimeout)
		for id := range w.logs {
			if state := w.agent(id).ClusterState(); state.Version != 1+5*each {
				t.Errorf("%s has version %d, want %d", id, state.Version, 1+5*each)
			}
			if got := w.adoptedVersions(id); !slices.IsSorted(got) || len(slices.Compact(got)) != len(w.adoptedVersions(id)) {
				t.Errorf("%s adopted versions %v, want each once and in order", id, got)
			}
		}
		t.Logf("%d decisions in %v", 5*each, time.Since(begin))
	})
}

func TestPropose_DeadMinorityAddsNoDelay(t *testing.T) {
	withCluster(t, 5, firstState(t, 5), func(t *testing.T, w *testCluster) {
		w.stop(4)          // refuses connections
		w.isolate(5, true) // drops messages
		begin := time.Now()
		w.mustPropose(1, "b")
		if elapsed := time.Since(begin); elapsed > initialAttemptTimeout/2 {
			t.Errorf("a proposal took %v", elapsed)
		}
	})
}

func TestPropose_ErrorListsUnresponsiveVoters(t *testing.T) {
	withCluster(t, 3, firstState(t, 3), func(t *testing.T, w *testCluster) {
		w.stop(2)
		w.isolate(3, true)
		begin := time.Now()
		_, err := w.propose(1, "b", 3*time.Second)
		var undecided *UndecidedError
		if !errors.As(err, &undecided) || !errors.Is(err, ErrUndecided) || !errors.Is(err, context.DeadlineExceeded) || !errors.Is(err, errRefused) {
			t.Fatalf("got %v, want an UndecidedError that matches its causes", err)
		}
		if undecided.Voters != 3 || undecided.Responded != 1 || undecided.Majority() != 2 || undecided.Pending {
			t.Errorf("got %+v, want 1 of 3 responded and nothing pending", undecided)
		}
		if len(undecided.Unresponsive) != 2 || undecided.Unresponsive[0].Node != 2 || undecided.Unresponsive[1].Node != 3 {
			t.Errorf("unresponsive voters are %+v, want 2 and 3", undecided.Unresponsive)
		}
		if text := err.Error(); !strings.Contains(text, "1 of 3 voters responded, 2 needed") || !strings.Contains(text, "0000000000000003: no response") {
			t.Errorf("unexpected error text %q", text)
		}
		if elapsed := time.Since(begin); elapsed != 3*time.Second {
			t.Errorf("took %v, want the full timeout of 3 s", elapsed)
		}
		w.isolate(3, false)
		w.mustPropose(1, "b")
	})
}

func TestPropose_QueuedProposalReportsLastFailure(t *testing.T) {
	withCluster(t, 3, firstState(t, 3), func(t *testing.T, w *testCluster) {
		w.stop(2)
		w.stop(3)
		if _, err := w.propose(1, "a", time.Second); err == nil {
			t.Fatal("decided without a majority")
		}
		var wg sync.WaitGroup
		wg.Go(func() {
			if _, err := w.propose(1, "b", time.Minute); err == nil {
				t.Error("decided without a majority")
			}
		})
		synctest.Wait()
		_, err := w.propose(1, "c", time.Second)
		var undecided *UndecidedError
		if !errors.As(err, &undecided) || undecided.Responded != 1 {
			t.Errorf("got %v, want 1 of 3 voters responded", err)
		}
		wg.Wait()
	})
}

func TestAgent_CatchesUpAfterPartition(t *testing.T) {
	withCluster(t, 3, firstState(t, 3), func(t *testing.T, w *testCluster) {
		w.isolate(3, true)
		for i := range 3 {
			w.mustPropose(1, fmt.Sprintf("b%d", i))
		}
		time.Sleep(time.Minute)
		w.isolate(3, false)

		w.stop(2) // the majority now needs node 3, which is behind
		w.mustPropose(1, "b3")
		w.start(2) // a proposer that is behind must reapply its edit to the newest state
		if state := w.mustPropose(2, "b4"); state.Version != 6 {
			t.Errorf("got version %d, want 6", state.Version)
		}
		w.isolate(3, true)
		want := w.mustPropose(1, "b5").Name()
		w.isolate(3, false)
		must.Do(t, w.agent(3).Pull(t.Context(), 1))
		if got := w.agent(3).ClusterState().Name(); got != want {
			t.Errorf("node 3 has state %s, want %s", got, want)
		}
	})
}

func TestAgent_ConflictDisablesChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first := firstState(t, 3)
		w := newTestCluster(t, 3, first)
		mine, theirs := successorWithBucket(t, first, "mine"), successorWithBucket(t, first, "theirs")
		must.Do(t, w.agent(1).Adopt(t.Context(), mine.Raw()))
		if err := w.agent(1).Adopt(t.Context(), theirs.Raw()); !errors.Is(err, ErrConflict) {
			t.Fatalf("adopting a conflicting state: got %v, want ErrConflict", err)
		}
		if alarm := w.agent(1).Alarm(); !strings.Contains(alarm, theirs.Name().String()) {
			t.Errorf("unexpected alarm %q", alarm)
		}
		if got := w.agent(1).ClusterState().Name(); got != mine.Name() {
			t.Errorf("node 1 has state %s, want %s unchanged", got, mine.Name())
		}
		if _, err := w.propose(1, "b", time.Second); !errors.Is(err, ErrConflict) {
			t.Errorf("propose during an alarm: %v", err)
		}
		// The other nodes detect the conflict when they contact node 1.
		must.Do(t, w.agent(2).Adopt(t.Context(), theirs.Raw()))
		if err := w.agent(2).Pull(t.Context(), 1); !errors.Is(err, ErrConflict) || w.agent(2).Alarm() == "" {
			t.Errorf("pull from the other side: %v, alarm %q", err, w.agent(2).Alarm())
		}
		must.Do(t, w.agent(3).Adopt(t.Context(), theirs.Raw()))
		if _, err := w.propose(3, "b", time.Second); !errors.Is(err, ErrConflict) || w.agent(3).Alarm() == "" {
			t.Errorf("propose to conflicting voters: %v, alarm %q", err, w.agent(3).Alarm())
		}
	})
}

func TestPropose_NoOpAndInvalidEdits(t *testing.T) {
	withCluster(t, 3, firstState(t, 3), func(t *testing.T, w *testCluster) {
		a := w.agent(1)
		state, err := a.Propose(t.Context(), func(*ring.State) (*ring.State, error) { return nil, nil })
		if err != nil || state != a.ClusterState() || w.sentCount(KindPrepare) != 0 {
			t.Errorf("no-op edit: got %v, %v after %d prepares", state, err, w.sentCount(KindPrepare))
		}
		errMine := errors.New("no")
		if _, err := a.Propose(t.Context(), func(*ring.State) (*ring.State, error) { return nil, errMine }); !errors.Is(err, errMine) {
			t.Errorf("failing edit: got %v", err)
		}
		for name, change := range map[string]func(*ring.State){
			"skipped version": func(state *ring.State) { state.Version++ },
			"wrong cluster":   func(state *ring.State) { state.Cluster = strings.Repeat("f", 32) },
			"wrong era":       func(state *ring.State) { state.Era.Number++ },
			"invalid state":   func(state *ring.State) { state.Voters = nil },
		} {
			_, err := a.Propose(t.Context(), func(state *ring.State) (*ring.State, error) {
				next := state.Clone()
				next.Version++
				change(next)
				return next, nil
			})
			if !errors.Is(err, ErrInvalidEdit) {
				t.Errorf("%s: got %v, want ErrEdit", name, err)
			}
		}
	})
}

func TestPropose_NonVotersAndNonMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first := firstState(t, 4).Clone()
		first.Voters = []ring.NodeID{1, 2, 3}
		first, err := first.Seal()
		if err != nil {
			t.Fatal(err)
		}
		w := newTestCluster(t, 5, first)
		w.mustPropose(4, "b") // a non-voting member may propose
		time.Sleep(broadcastTimeout)
		if _, err := w.propose(5, "c", time.Second); !errors.Is(err, ErrNotMember) {
			t.Errorf("proposal by a non-member: %v", err)
		}
		w.stop(2)
		w.stop(3)
		_, err = w.propose(4, "d", time.Second)
		var undecided *UndecidedError
		if !errors.As(err, &undecided) || undecided.Responded != 1 || undecided.Voters != 3 {
			t.Errorf("node 4 must not vote: got %v, want 1 of 3 voters responded", err)
		}
	})
}

// registerModel models an append-only list. Its state is the length of the list, and an operation's output is the
// position of the token that it appended.
var registerModel = porcupine.Model{
	Init: func() any { return uint64(1) },
	Step: func(state, _, output any) (bool, any) {
		return output == state.(uint64)+1, output //nolint:errcheck // Init and output are uint64
	},
}

// Decisions are slow on a busy machine. Competing proposers must not keep preempting each other: every proposal is
// decided within the default request timeout.
func TestPropose_NoLivelockOnSlowDisks(t *testing.T) {
	withCluster(t, 3, firstState(t, 3), func(t *testing.T, w *testCluster) {
		for _, log := range w.logs {
			log.setFaults(20*time.Millisecond, nil)
		}
		const each = 20
		var mu sync.Mutex
		var elapsed []time.Duration
		var wg sync.WaitGroup
		for id := range w.logs {
			wg.Go(func() {
				for i := range each {
					start := time.Now()
					if _, err := w.propose(id, fmt.Sprintf("b%s.%d", id, i), time.Minute); err != nil {
						t.Errorf("%s: %v", id, err)
					}
					mu.Lock()
					elapsed = append(elapsed, time.Since(start))
					mu.Unlock()
				}
			})
		}
		wg.Wait()
		slices.Sort(elapsed)
		worst, attempts := elapsed[len(elapsed)-1], w.sentCount(KindPrepare)/2 // each attempt sends a prepare to two other nodes
		if worst > time.Second || attempts > 2*len(elapsed) {
			t.Errorf("%d decisions took %d attempts, and the slowest took %v", len(elapsed), attempts, worst)
		}
	})
}

// fakePendingBuckets implements Wishes and records the names that it receives.
type fakePendingBuckets struct {
	names    []string
	mu       sync.Mutex
	received []string // guarded by mu
}

func (w *fakePendingBuckets) hasReceived(name string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Contains(w.received, name)
}

func (w *fakePendingBuckets) Pending() []string { return w.names }

func (w *fakePendingBuckets) CreateRemote(names []string) { w.AddRemote(names) }

func (w *fakePendingBuckets) AddRemote(names []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.received = append(w.received, names...)
}

// During a proposal, the proposer and the voters learn each other's pending buckets.
func TestPropose_ExchangesPendingBuckets(t *testing.T) {
	withCluster(t, 3, firstState(t, 3), func(t *testing.T, w *testCluster) {
		pending := map[string]*fakePendingBuckets{"one": {names: []string{"one"}}, "two": {names: []string{"two"}}}
		w.agent(1).SetPendingBuckets(pending["one"])
		w.agent(2).SetPendingBuckets(pending["two"])
		w.mustPropose(1, "b")
		time.Sleep(time.Second)
		for of, from := range map[string]string{"one": "two", "two": "one"} {
			if s := pending[of]; !s.hasReceived(from) || s.hasReceived(of) {
				t.Errorf("node %q received %q: %v; received its own bucket: %v", of, from, s.hasReceived(from), s.hasReceived(of))
			}
		}
	})
}

// A voter of a new cluster that has not received the first state cannot propose, so it must not accept a delegation.
func TestDelegation_RejectedWithoutState(t *testing.T) {
	withCluster(t, 1, nil, func(t *testing.T, w *testCluster) {
		body, err := Message{Kind: KindCreate, Base: firstState(t, 3).Name(), PendingBuckets: []string{"b"}}.Encode()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := w.agent(1).Handle(t.Context(), 2, body); !errors.Is(err, ErrNoState) {
			t.Errorf("got %v, want ErrNoState", err)
		}
	})
}

package consensus

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
)

// forceWithout returns the Edit with which node by declares the given nodes lost.
func forceWithout(by ring.NodeID, lost ...ring.NodeID) Edit {
	return func(state *ring.State) (*ring.State, error) {
		return state.ForcedWithout(lost, by, 1, uint64(by))
	}
}

func (w *testCluster) pull(id, from ring.NodeID) error {
	ctx, cancel := context.WithTimeout(w.t.Context(), 10*time.Second)
	defer cancel()
	return w.agent(id).Pull(ctx, from)
}

func TestForce_LostMajority(t *testing.T) {
	withCluster(t, 5, firstState(t, 5), func(t *testing.T, w *testCluster) {
		w.mustPropose(1, "before")
		time.Sleep(time.Second)
		for _, id := range []ring.NodeID{1, 2} { // partition {1, 2} from {3, 4, 5}
			w.isolate(id, true)
		}
		w.mu.Lock()
		w.cut[[2]ring.NodeID{1, 2}], w.cut[[2]ring.NodeID{2, 1}] = false, false
		w.mu.Unlock()
		if _, err := w.propose(1, "never", 3*time.Second); !errors.Is(err, ErrUndecided) {
			t.Fatalf("without a majority: %v", err)
		}
		theirs := w.mustPropose(3, "theirs")
		time.Sleep(5 * time.Second)

		forced := must.Get(w.agent(1).Force(t.Context(), forceWithout(1, 3, 4, 5)))(t)
		ours := w.mustPropose(2, "ours")
		if ours.Forced == nil || ours.Era != forced.Era || ours.Version != forced.Version+1 {
			t.Errorf("%s, forced %+v, after %s", ours.Name(), ours.Forced, forced.Name())
		}

		for _, id := range []ring.NodeID{1, 2} { // heal the partition
			w.isolate(id, false)
		}
		for _, id := range []ring.NodeID{3, 4, 5} {
			if err := w.pull(id, 2); err != nil {
				t.Errorf("%s pulls: %v", id, err)
			}
			if got := w.agent(id).ClusterState().Name(); got != ours.Name() {
				t.Errorf("%s has state %s, want %s", id, got, ours.Name())
			}
			if got := w.agent(id).DiscardedStates(); !slices.Equal(got, []string{theirs.Name().String()}) {
				t.Errorf("%s discarded %v, want %s", id, got, theirs.Name())
			}
		}
		if got := w.agent(1).DiscardedStates(); got != nil {
			t.Errorf("node 1 lost no decision but discarded %v", got)
		}
		w.stop(3)
		if got := w.start(3).DiscardedStates(); len(got) != 1 {
			t.Errorf("after a restart: %v", got)
		}
		w.mustPropose(4, "together")
	})
}

func TestForce_RejectsUnsafeEdits(t *testing.T) {
	for name, c := range map[string]struct {
		stopped []ring.NodeID
		edit    Edit
		want    error
	}{
		"majority is reachable":    {[]ring.NodeID{4, 5}, forceWithout(1, 4, 5), ErrHasMajority},
		"lost node is reachable":   {[]ring.NodeID{3, 4, 5}, forceWithout(1, 2, 3, 4, 5), ErrNodeAlive},
		"too few remaining voters": {[]ring.NodeID{2, 3, 4, 5}, forceWithout(1, 4, 5), ErrTooFewVoters},
		"era is not incremented":   {[]ring.NodeID{3, 4, 5}, addBucket("b"), ErrInvalidEdit},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				first := firstState(t, 5)
				w := newTestCluster(t, 5, first)
				for _, id := range c.stopped {
					w.stop(id)
				}
				if state, err := w.agent(1).Force(t.Context(), c.edit); !errors.Is(err, c.want) {
					t.Errorf("%v, %v; want %v", state, err, c.want)
				}
				if got := w.agent(1).ClusterState().Name(); got.Version != 1 {
					t.Errorf("state changed to %s although the force was rejected", got)
				}
			})
		})
	}
}

// A node that an earlier force declared lost has come back, and one of the two remaining voters is lost. The returned
// node does not block a second force.
func TestForce_IgnoresNodeAlreadyDeclaredLost(t *testing.T) {
	withCluster(t, 5, firstState(t, 5), func(t *testing.T, w *testCluster) {
		for _, id := range []ring.NodeID{3, 4, 5} {
			w.stop(id)
		}
		must.Get(w.agent(1).Force(t.Context(), forceWithout(1, 3, 4, 5)))(t)
		w.start(3)
		must.Do(t, w.pull(3, 1))
		w.stop(2)
		if _, err := w.agent(1).Force(t.Context(), forceWithout(1, 2)); err != nil {
			t.Errorf("the second force: %v", err)
		}
		w.mustPropose(3, "again")
	})
}

// Force proceeds while a proposal is stuck without a majority, and that proposal then succeeds.
func TestForce_DoesNotWaitForProposal(t *testing.T) {
	withCluster(t, 3, firstState(t, 3), func(t *testing.T, w *testCluster) {
		w.stop(2)
		w.stop(3)
		proposed := make(chan error)
		go func() {
			_, err := w.propose(1, "waits", time.Hour)
			proposed <- err
		}()
		time.Sleep(time.Minute)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		forced := must.Get(w.agent(1).Force(ctx, forceWithout(1, 2, 3)))(t)
		if err := <-proposed; err != nil {
			t.Errorf("the proposal: %v", err)
		}
		if state := w.agent(1).ClusterState(); state.Era != forced.Era || state.Version != forced.Version+1 {
			t.Errorf("state is %s after forcing %s", state.Name(), forced.Name())
		}
	})
}

// A survivor that missed the last decision adopts it from another member before it considers forcing.
func TestForce_AdoptsNewestStateFirst(t *testing.T) {
	withCluster(t, 3, firstState(t, 3), func(t *testing.T, w *testCluster) {
		w.isolate(1, true)
		w.mustPropose(2, "missed")
		time.Sleep(5 * time.Second)
		w.isolate(1, false)
		w.stop(3)
		_, err := w.agent(1).Force(t.Context(), forceWithout(1, 3))
		if !errors.Is(err, ErrHasMajority) {
			t.Fatalf("two of three voters are reachable: %v", err)
		}
		if _, ok := w.agent(1).ClusterState().Bucket("missed"); !ok {
			t.Error("the other voter's newer state was not adopted")
		}
	})
}

func TestForce_ConcurrentForcesConflict(t *testing.T) {
	withCluster(t, 3, firstState(t, 3), func(t *testing.T, w *testCluster) {
		for id := ring.NodeID(1); id <= 3; id++ {
			w.isolate(id, true)
		}
		for _, id := range []ring.NodeID{1, 2} {
			must.Get(w.agent(id).Force(t.Context(), forceWithout(id, slices.DeleteFunc([]ring.NodeID{1, 2, 3}, func(n ring.NodeID) bool { return n == id })...)))(t)
		}

		time.Sleep(5 * time.Second)
		for id := ring.NodeID(1); id <= 3; id++ {
			w.isolate(id, false)
		}

		if err := w.pull(1, 2); !errors.Is(err, ErrConflict) || w.agent(1).Alarm() == "" {
			t.Fatalf("two forced states in one era: %v, alarm %q", err, w.agent(1).Alarm())
		}
		if _, err := w.propose(1, "b", time.Second); !errors.Is(err, ErrConflict) {
			t.Errorf("propose during an alarm: %v", err)
		}

		other := w.agent(2).ClusterState().Name()
		state, err := w.agent(1).Force(t.Context(), func(state *ring.State) (*ring.State, error) {
			return state.ForcedWithout([]ring.NodeID{3}, 1, 2, 7)
		})
		if err != nil {
			t.Fatalf("force during an alarm: %v", err)
		}

		time.Sleep(5 * time.Second)
		if w.agent(1).Alarm() != "" || w.agent(2).Alarm() != "" || w.agent(2).ClusterState().Name() != state.Name() {
			t.Errorf("after the force: alarms %q and %q, node 2 has state %s", w.agent(1).Alarm(), w.agent(2).Alarm(), w.agent(2).ClusterState().Name())
		}
		if got := w.agent(2).DiscardedStates(); !slices.Equal(got, []string{other.String()}) {
			t.Errorf("losing side discarded %v, want %s", got, other)
		}
	})
}

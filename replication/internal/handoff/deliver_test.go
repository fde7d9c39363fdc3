package handoff

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/replication/internal/testcluster"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// passDelay is long enough for a pass to start, even at the maximum backoff.
const passDelay = 2 * maxPassInterval

func TestHandoff_DeletesHintAfterAllTargetsAck(t *testing.T) {
	runTest(t, Options{}, func(t *testing.T, env *testEnv) {
		k, p := env.findKey(0, false)
		env.setDown(true, p[0], p[1])
		env.storeHint(k, "v", 1, 2, p[0], p[1])
		time.Sleep(4 * time.Hour) // hints never expire
		if env.readHint(k) == nil {
			t.Fatal("hint was deleted while its targets were down")
		}
		env.setDown(false, p[0])
		env.handoff.Kick()
		time.Sleep(passDelay)
		if h := env.readHint(k); h == nil || !slices.Equal(h.Noted, withoutNode(h.Noted, p[1])) || !slices.Contains(h.Noted, p[0]) {
			t.Fatalf("hint = %+v, want an ack from the first target only", h)
		}
		env.setDown(false, p[1])
		env.handoff.Kick()
		synctest.Wait()
		if h := env.readHint(k); h != nil {
			t.Errorf("hint = %+v after both targets acked, want it deleted", h)
		}
		for _, id := range p[:2] {
			if got := env.sentTo(id); !slices.Equal(got, []string{"v"}) {
				t.Errorf("%s received %q, want the value exactly once", id, got)
			}
		}
		if s := env.handoff.Stats(); s.Deleted != 1 {
			t.Errorf("stats = %+v, want 1 deleted hint", s)
		}
		if _, shown := env.handoff.Oldest(); shown {
			t.Error("Oldest reports a hint although there is none")
		}
	})
}

func withoutNode(ids []ring.NodeID, id ring.NodeID) []ring.NodeID {
	return slices.DeleteFunc(slices.Clone(ids), func(other ring.NodeID) bool { return other == id })
}

func TestHandoff_RetriesUntilTargetAcks(t *testing.T) {
	runTest(t, Options{}, func(t *testing.T, env *testEnv) {
		k, p := env.findKey(0, false)
		env.setRejecting(p[0], true)
		env.storeHint(k, "v", 1, 2, p[0])
		time.Sleep(time.Hour)
		h := env.readHint(k)
		if h == nil || !slices.Equal(h.Noted, slices.Sorted(slices.Values(p[1:]))) {
			t.Fatalf("hint = %+v after failed deliveries, want it kept with the acks of the other primaries", h)
		}
		tries := len(env.sentTo(p[0]))
		if want := int(time.Hour / maxPassInterval); tries < want/2 || tries > want+10 {
			t.Errorf("%d attempts in an hour, want about one per %v", tries, maxPassInterval)
		}
		env.setRejecting(p[0], false)
		time.Sleep(passDelay)
		if env.readHint(k) != nil {
			t.Error("hint was not deleted after its target acked")
		}
	})
}

// An ack for a hint's old content must not count for content that was merged in later.
func TestHandoff_NewWriteClearsAcks(t *testing.T) {
	runTest(t, Options{}, func(t *testing.T, env *testEnv) {
		k, p := env.findKey(0, false)
		env.setDown(true, p[1])
		env.storeHint(k, "v", 1, 2, p[0], p[1])
		time.Sleep(passDelay)
		if h := env.readHint(k); len(h.Noted) == 0 {
			t.Fatal("hint has no acks")
		}
		gate := make(chan struct{})
		env.blockUntil(p[0], gate)
		env.storeHint(k, "w", 2, 2, p[0], p[1]) // clears the acks, so "v+w" is sent again
		time.Sleep(passDelay)
		env.storeHint(k, "x", 3, 2, p[0], p[1]) // updated again while "v+w" is in flight
		env.setDown(false, p[1])
		time.Sleep(baseDeliveryTimeout / 2)
		env.blockUntil(p[0], nil)
		close(gate)
		synctest.Wait()
		time.Sleep(passDelay)
		if got := env.sentTo(p[0]); got[len(got)-1] != "v+w+x" {
			t.Errorf("first target received %q, want v+w+x last", got)
		}
		if got := env.sentTo(p[1]); got[len(got)-1] != "v+w+x" {
			t.Errorf("second target received %q, want v+w+x last", got)
		}
		if env.readHint(k) != nil {
			t.Error("hint was not deleted")
		}
	})
}

func TestHandoff_IgnoresStaleAck(t *testing.T) {
	runTest(t, Options{}, func(t *testing.T, env *testEnv) {
		k, p := env.findKey(0, false)
		gate := make(chan struct{})
		env.blockUntil(p[0], gate)
		env.storeHint(k, "v", 1, 2, p[0])
		env.handoff.Kick()
		synctest.Wait() // the delivery of "v" is in flight
		env.storeHint(k, "w", 2, 2, p[0])
		env.setRejecting(p[0], true) // reject every later delivery
		close(gate)
		synctest.Wait()
		if h := env.readHint(k); h == nil || len(h.Noted) > 0 || valueOf(h.Object) != "v+w" {
			t.Errorf("hint = %+v, want v+w without acks", h)
		}
	})
}

// Under pressure, a hint is deleted once all other primaries have acknowledged it, provided that they are at least as
// many as the largest W that the hint counted towards.
func TestHandoff_DeletesEarlyUnderPressure(t *testing.T) {
	for name, tc := range map[string]struct {
		hints       int
		w           int
		alsoDown    int
		wantDeleted bool
	}{
		"both other primaries ack, W=2":         {hints: 3, w: 2, wantDeleted: true},
		"both other primaries ack, W=3":         {hints: 3, w: 3},
		"one of two other primaries acks, W=1":  {hints: 3, w: 1, alsoDown: 1},
		"both other primaries ack, no pressure": {hints: 1, w: 2},
	} {
		t.Run(name, func(t *testing.T) {
			runTest(t, Options{PressureThreshold: 1}, func(t *testing.T, env *testEnv) {
				_, p := env.findKey(0, false)
				env.setDown(true, p[:1+tc.alsoDown]...)
				for i, hints := 0, 0; hints < tc.hints; i++ {
					if k, serving := env.findKey(i, false); slices.Equal(serving, p) {
						env.storeHint(k, "v", 1, tc.w, p[0])
						hints++
					}
				}
				time.Sleep(passDelay)
				deleted := int(env.handoff.Stats().Deleted)
				if tc.wantDeleted != (deleted > 0) || tc.wantDeleted && deleted < tc.hints-1 { // concurrent deletions may all see the same hint count
					t.Errorf("%d of %d hints were deleted", deleted, tc.hints)
				}
			})
		})
	}
}

func TestHandoff_ResolvesTargetsAtDelivery(t *testing.T) {
	runTest(t, Options{}, func(t *testing.T, env *testEnv) {
		k, p := env.findKey(0, false)
		env.setDown(true, p[0])
		env.setRejecting(p[2], true)
		env.storeHint(k, "v", 1, 2, p[0])
		time.Sleep(passDelay)
		replacement := env.spareNode(p)
		env.setReplicas(k, replacement, p[1], p[2])
		time.Sleep(passDelay)
		if env.readHint(k) == nil {
			t.Fatal("hint was deleted before all current primaries acked")
		}
		env.setRejecting(p[2], false)
		time.Sleep(passDelay)
		if env.readHint(k) != nil || len(env.sentTo(replacement)) == 0 {
			t.Errorf("hint = %+v, new primary received %q; want it delivered and deleted", env.readHint(k), env.sentTo(replacement))
		}
	})
}

func TestHandoff_HolderBecomesReplica(t *testing.T) {
	runTest(t, Options{}, func(t *testing.T, env *testEnv) {
		k, p := env.findKey(0, false)
		env.setDown(true, p[0])
		env.storeHint(k, "v", 1, 2, p[0])
		time.Sleep(passDelay)
		env.setReplicas(k, env.ID, p[0], p[1])
		time.Sleep(passDelay)
		if o, err := env.Store.Read(t.Context(), k); err != nil || valueOf(o) != "v" {
			t.Fatalf("new replica stores %v, %v; want the hinted value", o, err)
		}
		if h := env.readHint(k); h == nil || h.Object != nil {
			t.Fatalf("hint = %+v, want a reference hint", h)
		}
		env.setDown(false, p[0])
		time.Sleep(passDelay)
		if got := env.sentTo(p[0]); env.readHint(k) != nil || !slices.Equal(got, []string{"v"}) {
			t.Errorf("hint = %+v, target received %q; want it delivered and deleted", env.readHint(k), got)
		}
	})
}

// A reference hint delivers the object that the holder stores at the time of delivery.
func TestReferenceHint_DeliversCurrentObject(t *testing.T) {
	runTest(t, Options{}, func(t *testing.T, env *testEnv) {
		k, p := env.findKey(0, true)
		target := withoutNode(p, env.ID)[0]
		env.setDown(true, target)
		env.storeReferenceHint(k, "old", target)
		time.Sleep(passDelay)
		env.update(k, func(tx *storage.Tx) { tx.SetObject(testObject("new")) })
		env.setDown(false, target)
		env.handoff.Kick()
		synctest.Wait()
		if got := env.sentTo(target); env.readHint(k) != nil || !slices.Equal(got, []string{"new"}) {
			t.Errorf("reference hint = %+v, target received %q; want the new value delivered", env.readHint(k), got)
		}
		if o, err := env.Store.Read(t.Context(), k); err != nil || valueOf(o) != "new" {
			t.Errorf("holder stores %v, %v; want the new value", o, err)
		}
	})
}

// While a replica is down, every write leaves a reference hint on another primary. These must not fill the disk either.
func TestReferenceHint_DeletedUnderPressure(t *testing.T) {
	for name, tc := range map[string]struct {
		opts Options
		free uint64
	}{
		"many hints":     {opts: Options{PressureThreshold: 1}, free: 1 << 40},
		"low disk space": {free: testcluster.LowWater - 1},
	} {
		t.Run(name, func(t *testing.T) {
			runTest(t, tc.opts, func(t *testing.T, env *testEnv) {
				addHint := func(n int) (storage.Key, []ring.NodeID) {
					k, p := env.findKey(n, true)
					others := withoutNode(p, env.ID)
					env.setDown(true, others[0])
					env.storeReferenceHint(k, "v", others[0])
					return k, others
				}
				k, others := addHint(0)
				time.Sleep(passDelay)
				if env.readHint(k) == nil || len(env.sentTo(others[1])) != 0 {
					t.Fatalf("without pressure: reference hint = %+v, other replica received %q; want it kept and not sent", env.readHint(k), env.sentTo(others[1]))
				}
				env.Free.Store(tc.free)
				next := 1
				for { // pick a key with the same replicas, so that the same node is down for both keys
					if _, p := env.findKey(next, true); slices.Equal(withoutNode(p, env.ID), others) {
						break
					}
					next++
				}
				addHint(next)
				time.Sleep(time.Minute)
				if deleted := env.handoff.Stats().Deleted; deleted == 0 || len(env.sentTo(others[1])) == 0 {
					t.Errorf("%s: %d reference hints deleted, other replica received %q", name, deleted, env.sentTo(others[1]))
				}
			})
		})
	}
}

func TestReferenceHint_TargetLeavesLayout(t *testing.T) {
	runTest(t, Options{}, func(t *testing.T, env *testEnv) {
		k, p := env.findKey(0, true)
		others := withoutNode(p, env.ID)
		replacement := env.spareNode(p)
		env.setDown(true, others...)
		env.storeReferenceHint(k, "v", others[0])
		env.setReplicas(k, env.ID, others[1], replacement)
		time.Sleep(passDelay)
		if h := env.readHint(k); h == nil || len(env.sentTo(replacement)) != 1 {
			t.Fatalf("new replica received %q, reference hint = %+v; want one delivery and the hint kept", env.sentTo(replacement), h)
		}
		env.setDown(false, others[1])
		time.Sleep(passDelay)
		if h := env.readHint(k); h != nil {
			t.Errorf("reference hint = %+v after all replicas acked, want it deleted", h)
		}
	})
}

// If a layout change removes a down target and all remaining primaries have already acknowledged the hint, the hint is
// deleted without another delivery.
func TestHandoff_LayoutShrinksToAckedNodes(t *testing.T) {
	runTest(t, Options{}, func(t *testing.T, env *testEnv) {
		k, p := env.findKey(0, false)
		env.setDown(true, p[0])
		env.storeHint(k, "v", 1, 2, p[0])
		time.Sleep(passDelay)
		if h := env.readHint(k); h == nil || len(h.Noted) != 2 {
			t.Fatalf("hint = %+v, want acks from the two other primaries", h)
		}
		env.setReplicas(k, p[1], p[2])
		time.Sleep(passDelay)
		if h := env.readHint(k); h != nil {
			t.Errorf("hint = %+v after all primaries acked, want it deleted", h)
		}
	})
}

func TestHandoff_NoTargetsMeansAllPrimaries(t *testing.T) {
	runTest(t, Options{}, func(t *testing.T, env *testEnv) {
		k, p := env.findKey(0, false)
		env.storeHint(k, "v", 1, 2)
		time.Sleep(passDelay)
		for _, id := range p {
			if got := env.sentTo(id); len(got) != 1 {
				t.Errorf("%s received %q, want one delivery", id, got)
			}
		}
		if h := env.readHint(k); h != nil {
			t.Errorf("hint = %+v after all primaries acked, want it deleted", h)
		}
	})
}

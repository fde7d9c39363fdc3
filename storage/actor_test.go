package storage

import (
	"errors"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/walltime"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/clock"
)

// nextDot issues a dot for k without storing a version.
func nextDot(t testing.TB, s *Store, k Key) causal.Dot {
	t.Helper()
	dot, err := tryNextDot(t, s, k)
	if err != nil {
		t.Fatalf("Mint: %v", err)
	}
	return dot
}

func tryNextDot(t testing.TB, s *Store, k Key) (dot causal.Dot, err error) {
	t.Helper()
	_, err = s.Write(t.Context(), k, KindPut, func(tx *Tx) (err error) {
		dot, _, err = tx.NextDot(causal.Context{})
		return err
	})
	return dot, err
}

// nextHintDot creates a version in k's hint and returns its dot.
func nextHintDot(t testing.TB, s *Store, k Key) (dot causal.Dot) {
	t.Helper()
	_, err := s.Write(t.Context(), k, KindHint, func(tx *Tx) error {
		var o *causal.Object
		if h := tx.Hint(); h != nil {
			o = h.Object
		}
		var ts causal.Stamp
		var err error
		dot, ts, err = tx.NextHintDot(causal.Context{})
		o = o.Put(causal.Write{Dot: dot, Stamp: ts, Policy: causal.Siblings, Generation: 1})
		tx.SetHint(&Hint{Targets: []ring.NodeID{9}, W: 2, Since: ts, Object: o})
		return err
	})
	if err != nil {
		t.Fatalf("MintHint: %v", err)
	}
	return dot
}

// seededRand returns a generator that yields the same sequence on every call.
func seededRand() func() uint64 { return rand.New(rand.NewPCG(1, 2)).Uint64 }

// Each partition has its own actor, and no restart reuses one, even if the random source repeats itself (protocol rule R1).
func TestActor_UniquePerPartitionAndStart(t *testing.T) {
	fs := vfs.NewMem()
	seen, dots := map[causal.Actor]string{}, map[causal.Dot]bool{}
	for _, start := range []string{"first start", "second start", "third start"} {
		s := openTestStore(t, fs, Options{Rand: seededRand()})
		partitions := map[ring.Partition]causal.Actor{}
		for n := range 100 {
			p := testKey(n).Position().Partition(testPartitions)
			dot := nextDot(t, s, testKey(n))
			if actor, ok := partitions[p]; ok && actor != dot.Actor {
				t.Errorf("partition %d has the actors %x and %x in one start", p, actor, dot.Actor)
			}
			if dots[dot] {
				t.Errorf("dot %v was issued twice", dot)
			}
			partitions[p], dots[dot] = dot.Actor, true
		}
		for p, actor := range partitions {
			if where, ok := seen[actor]; ok {
				t.Errorf("%s: partition %d has actor %x, which was seen in the %s", start, p, actor, where)
			}
			seen[actor] = start
		}
		if err := s.Close(); err != nil {
			t.Fatalf("close: %v", err)
		}
	}
}

func TestActor_RetiredWhenPartitionMovesAway(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	before := nextDot(t, s, testKey(1))
	installState(t, s, 2, s.NodeID(), 7)
	if dot := nextDot(t, s, testKey(1)); dot.Actor != before.Actor {
		t.Errorf("actor changed from %x to %x although the node still serves the partition", before.Actor, dot.Actor)
	}
	installState(t, s, 3, 7)
	if _, err := tryNextDot(t, s, testKey(1)); !errors.Is(err, ErrNotHeld) {
		t.Errorf("Mint on a non-replica: %v, want ErrNotHeld", err)
	}
	installState(t, s, 2, s.NodeID()) // an outdated cluster state
	if _, err := tryNextDot(t, s, testKey(1)); !errors.Is(err, ErrNotHeld) {
		t.Errorf("Mint after an outdated cluster state arrived: %v, want ErrNotHeld", err)
	}
	installState(t, s, 4, s.NodeID())
	if dot := nextDot(t, s, testKey(1)); dot.Actor == before.Actor {
		t.Errorf("actor %x was reused after the node lost and regained the partition", dot.Actor)
	}
}

func TestMint_OnlyInServingSet(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	self, others := []ring.NodeID{s.NodeID()}, []ring.NodeID{7}
	version := uint64(1)
	for _, step := range []struct {
		name           string
		entry          ring.Entry
		held, canWrite bool
	}{
		{"next set, waiting", ring.Entry{Serving: others, Next: self, Phase: ring.PhaseWait}, false, false},
		{"next set, copying", ring.Entry{Serving: others, Next: self, Phase: ring.PhaseCopy}, true, false},
		{"new replica after the switch", ring.Entry{Serving: self, Former: others, Phase: ring.PhaseSwitch}, true, true},
		{"former replica after the switch", ring.Entry{Serving: others, Former: self, Phase: ring.PhaseSwitch}, true, false},
		{"former replica, dropping", ring.Entry{Serving: others, Former: self, Phase: ring.PhaseDrop}, false, false},
	} {
		version++
		d := clusterState(version, s.NodeID())
		for p := range d.Layout {
			d.Layout[p] = step.entry
			d.Layout[p].Changed = version
		}
		if err := s.Install(d); err != nil {
			t.Fatal(err)
		}
		if held := s.Partitions.layout.Load().stateAt(0).Held; held != step.held {
			t.Errorf("%s: held is %v, want %v", step.name, held, step.held)
		}
		if _, err := tryNextDot(t, s, testKey(1)); (err == nil) != step.canWrite || err != nil && !errors.Is(err, ErrNotHeld) {
			t.Errorf("%s: Mint: %v, want success: %v", step.name, err, step.canWrite)
		}
	}
}

func TestInstall_RejectsChangedPartitionCount(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	for name, d := range map[string]*ring.State{
		"more partitions":    {Version: 2, Partitions: 16, Layout: make([]ring.Entry, 16)},
		"missing entries":    {Version: 2, Partitions: 8, Layout: make([]ring.Entry, 7)},
		"not a power of two": {Version: 2, Partitions: 6, Layout: make([]ring.Entry, 6)},
		"zero partitions":    {Version: 2},
	} {
		if err := s.Install(d); err == nil {
			t.Errorf("%s: Install succeeded, want an error", name)
		}
	}
}

// Install returns only after the writes that began under the previous cluster state have finished (protocol rule R3).
func TestInstall_WaitsForWritesInFlight(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	inside, leave, installed := make(chan struct{}), make(chan struct{}), make(chan struct{})
	var writer sync.WaitGroup
	defer writer.Wait()
	writer.Go(func() {
		_, err := s.Write(t.Context(), testKey(1), KindPut, func(tx *Tx) error {
			close(inside)
			<-leave
			if got := tx.Partition().Document; got != 1 {
				t.Errorf("write sees cluster state %d, want 1, under which it took the lock", got)
			}
			return putTx(encodeUint(1))(tx)
		})
		if !errors.Is(err, ErrNotHeld) {
			t.Errorf("write while the partition is taken away: %v, want ErrNotHeld", err)
		}
	})
	<-inside
	go func() {
		defer close(installed)
		installState(t, s, 2, 7)
	}()
	for s.Partitions.layout.Load().stateAt(testKey(1).Position()).Document != 2 { // partition states are swapped one at a time
		runtime.Gosched()
	}
	select {
	case <-installed:
		t.Error("Install returned while a write held a lock")
	default:
	}
	close(leave)
	<-installed
}

func TestActor_RetiredWhenObjectCoversNextDot(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	dot := nextDot(t, s, testKey(1))
	_, err := s.Write(t.Context(), testKey(1), KindJoin, func(tx *Tx) error {
		ahead := causal.Dot{Actor: dot.Actor, Counter: dot.Counter + 1} // as if a clone had issued it
		tx.SetObject(tx.Object().Put(causal.Write{Dot: ahead, Stamp: 1, Policy: causal.Siblings, Generation: 1}))
		return nil
	})
	if err != nil {
		t.Fatalf("write: %v", err)
	}
	got := nextDot(t, s, testKey(1))
	if got.Actor == dot.Actor || s.Counters.ActorAlarms.Load() != 1 {
		t.Errorf("got dot %v after %v with %d alarms; want another actor and 1 alarm", got, dot, s.Counters.ActorAlarms.Load())
	}
	if again := nextDot(t, s, testKey(1)); again.Actor != got.Actor {
		t.Errorf("the actor changed from %x to %x without an alarm", got.Actor, again.Actor)
	}
}

// jumpingClock is a clock whose wall time can be offset from its monotonic time, as happens when a VM is suspended.
type jumpingClock struct {
	clock.System
	seconds atomic.Int64
}

// Now offsets only the wall clock reading.
func (j *jumpingClock) Now() time.Time {
	return walltime.Set(j.System.Now(), time.Duration(j.seconds.Load())*time.Second)
}

func TestActor_RetiredOnClockJump(t *testing.T) {
	for name, test := range map[string]struct {
		seconds int64
		want    bool
	}{
		"1s forward":  {1, false},
		"9s forward":  {9, false},
		"11s forward": {11, true},
		"11s back":    {-11, true},
	} {
		t.Run(name, func(t *testing.T) {
			c := &jumpingClock{}
			s := openTestStore(t, vfs.NewMem(), Options{Clock: c})
			before, hint := nextDot(t, s, testKey(1)), nextHintDot(t, s, testKey(2))
			c.seconds.Store(test.seconds)
			after, other, hinted := nextDot(t, s, testKey(1)), nextDot(t, s, testKey(3)), nextHintDot(t, s, testKey(2))
			if ended := after.Actor != before.Actor; ended != test.want || (hint.Actor != hinted.Actor) != test.want {
				t.Errorf("partition actor changed: %v, hint actor changed: %v; want %v", ended, hint.Actor != hinted.Actor, test.want)
			}
			if again := nextDot(t, s, testKey(1)); again.Actor != after.Actor || nextDot(t, s, testKey(3)).Actor != other.Actor {
				t.Errorf("one jump retired actors twice: %x, then %x", after.Actor, again.Actor)
			}
		})
	}
}

// A writer that arrives while another is handling a clock jump waits for the new actors.
func TestActor_ClockJumpBlocksOtherWriters(t *testing.T) {
	c := &jumpingClock{}
	d := driftDetector{base: c.Now()}
	c.seconds.Store(60)
	found := false
	d.onJump(c.Now(), func() {
		found = true
		if d.mu.TryLock() {
			t.Error("other callers can proceed before the actors are retired")
		}
	})
	if !found {
		t.Error("a jump of one minute was not detected")
	}
}

func TestActor_OnePerHint(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	first, second := nextHintDot(t, s, testKey(1)), nextHintDot(t, s, testKey(1))
	if first.Actor != second.Actor || second.Counter != 2 {
		t.Errorf("one hint got dots %v and %v; want consecutive dots of one actor", first, second)
	}
	if other := nextHintDot(t, s, testKey(2)); other.Actor == first.Actor {
		t.Errorf("two hints share the actor %x", other.Actor)
	}
}

func TestActor_RetiredWhenHintLosesHistory(t *testing.T) {
	for name, change := range map[string]func(*Hint) *Hint{
		"hint deleted":                 func(*Hint) *Hint { return nil },
		"replaced by a reference hint": func(h *Hint) *Hint { return &Hint{Targets: h.Targets, W: h.W, Since: h.Since} },
		"replaced by an older object": func(h *Hint) *Hint {
			var none *causal.Object
			older := none.Put(causal.Write{Dot: causal.Dot{Actor: 1, Counter: 1}, Stamp: 1, Policy: causal.Siblings, Generation: 1})
			return &Hint{Targets: h.Targets, W: h.W, Since: h.Since, Object: older}
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := openTestStore(t, vfs.NewMem(), Options{})
			first := nextHintDot(t, s, testKey(1))
			if _, err := s.Write(t.Context(), testKey(1), KindHint, func(tx *Tx) error { tx.SetHint(change(tx.Hint())); return nil }); err != nil {
				t.Fatalf("write: %v", err)
			}
			if again := nextHintDot(t, s, testKey(1)); again.Actor == first.Actor {
				t.Errorf("actor %x was reused after its hint lost history", first.Actor)
			}
		})
	}
}

func TestActor_HintCacheIsBounded(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	first := s.actors.hintActors.getOrCreate(testKey(0), s.actors.newOwnership)
	for n := 1; n <= maxHintActors; n++ {
		s.actors.hintActors.getOrCreate(testKey(n), s.actors.newOwnership)
	}
	if got := len(s.actors.hintActors.byKey); got != maxHintActors || s.actors.hintActors.order.Len() != got {
		t.Errorf("cache has %d actors and %d list entries, want %d", got, s.actors.hintActors.order.Len(), maxHintActors)
	}
	if s.actors.hintActors.getOrCreate(testKey(0), s.actors.newOwnership) == first {
		t.Error("the least recently used actor was not evicted")
	}
}

// Discarding the objects of a dropped bucket does not retire the partition's actor, because every new actor adds an
// entry to the version vectors of the other buckets' keys.
func TestActor_SurvivesDiscard(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{Rand: seededRand()})
	k := testKey(0)
	first := nextDot(t, s, k)
	mustPut(t, s, k, []byte("v"))
	mustWrite(t, s, k, func(tx *Tx) { tx.Discard() })
	if readValue(t, s, k) != nil {
		t.Error("the discarded object still exists")
	}
	if next := nextDot(t, s, k); next.Actor != first.Actor || next.Counter <= first.Counter {
		t.Errorf("got dot %+v after %+v; want the same actor", next, first)
	}
	mustPut(t, s, k, []byte("v"))
	mustWrite(t, s, k, func(tx *Tx) { tx.SetObject(nil) })
	if next := nextDot(t, s, k); next.Actor == first.Actor {
		t.Error("SetObject(nil) did not retire the actor")
	}
}

func TestActor_RetiredWhenObjectLosesHistory(t *testing.T) {
	var none *causal.Object
	foreign := func(generation uint64) *causal.Object {
		return none.Put(causal.Write{Dot: causal.Dot{Actor: 1, Counter: 1}, Stamp: 1, Policy: causal.Siblings, Generation: generation})
	}
	for name, test := range map[string]struct {
		now  func(held *causal.Object) *causal.Object
		want bool
	}{
		"object deleted":          {func(*causal.Object) *causal.Object { return nil }, true},
		"version vector shrinks":  {func(*causal.Object) *causal.Object { return foreign(5) }, true},
		"older bucket generation": {func(*causal.Object) *causal.Object { return foreign(4) }, true},
		"concurrent write joined": {func(o *causal.Object) *causal.Object { return causal.Join(o, foreign(5)) }, false},
		"newer bucket generation": {func(*causal.Object) *causal.Object { return foreign(6) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := openTestStore(t, vfs.NewMem(), Options{})
			installState(t, s, 6, s.NodeID()) // must be at least the newest generation used above
			must.Do(t, setObject(t, s, testKey(1), none.Put(causal.Write{Dot: causal.Dot{Actor: 2, Counter: 1}, Stamp: 1, Policy: causal.Siblings, Generation: 5})))
			before := nextDot(t, s, testKey(1))
			o := must.Get(s.Read(t.Context(), testKey(1)))(t)
			must.Do(t, setObject(t, s, testKey(1), test.now(o)))
			if ended := nextDot(t, s, testKey(1)).Actor != before.Actor; ended != test.want {
				t.Errorf("actor retired: %v, want %v", ended, test.want)
			}
		})
	}
}

// If the client's context covers the next dot, a clone of this process must have issued it. The store counts an alarm
// and switches to a new actor.
func TestActor_RetiredWhenContextCoversNextDot(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	for name, issue := range map[string]func(tx *Tx, clientCtx causal.Context) (causal.Dot, causal.Stamp, error){
		"partition actor": (*Tx).NextDot, "hint actor": (*Tx).NextHintDot,
	} {
		alarms := s.Counters.ActorAlarms.Load()
		_, err := s.Write(t.Context(), testKey(1), KindPut, func(tx *Tx) error {
			first, _, err := issue(tx, causal.Context{})
			if err != nil {
				return err
			}
			clientCtx := causal.NewContext(1<<60, causal.Dot{Actor: first.Actor, Counter: first.Counter + 1})
			second, ts, err := issue(tx, clientCtx)
			if second.Actor == first.Actor || ts <= 1<<60 {
				t.Errorf("%s: got dot %v at %d for a context of %v", name, second, ts, clientCtx.Dots())
			}
			return err
		})
		if err != nil || s.Counters.ActorAlarms.Load() != alarms+1 {
			t.Errorf("%s: %v, and %d alarms, want 1", name, err, s.Counters.ActorAlarms.Load()-alarms)
		}
	}
}

// A node can have both an object and a hint for one key. A new version in the hint gets a timestamp above both, and
// above the client's context.
func TestMint_HintTimestampFollowsObject(t *testing.T) {
	var none *causal.Object
	s := openTestStore(t, vfs.NewMem(), Options{})
	at := func(ts causal.Stamp) *causal.Object {
		return none.Put(causal.Write{Dot: causal.Dot{Actor: 1, Counter: 1}, Stamp: ts, Policy: causal.Siblings, Generation: 1})
	}
	const object, hint, client = causal.Stamp(1 << 60), causal.Stamp(1 << 61), causal.Stamp(1 << 62)
	must.Get(s.Write(t.Context(), testKey(1), KindHint, func(tx *Tx) error {
		tx.SetObject(at(object))
		_, first, err := tx.NextHintDot(causal.Context{})
		tx.SetHint(&Hint{Targets: []ring.NodeID{9}, Object: at(hint)})
		_, second, err2 := tx.NextHintDot(causal.Context{})
		_, third, err3 := tx.NextHintDot(causal.NewContext(client))
		if first <= object || second <= hint || third <= client {
			t.Errorf("timestamps %d, %d, %d; want them above %d, %d, %d", first, second, third, object, hint, client)
		}
		return errors.Join(err, err2, err3)
	}))(t)
}

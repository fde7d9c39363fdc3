package storage

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

func quarantinePartition(t testing.TB, s *Store, p ring.Partition) {
	t.Helper()
	must.Do(t, s.Epochs.Change(t.Context(), []ring.Partition{p}, func(_ ring.Partition, e Epochs) (Epochs, bool) {
		e.Fenced = true
		return e, true
	}))
}

// moveToQuarantine moves all data of a quarantined partition into a set.
func moveToQuarantine(t testing.TB, s *Store, p ring.Partition) QuarantineSet {
	t.Helper()
	a, err := s.Quarantine.Open(t.Context(), p, "a test")
	for err == nil && !a.Moved {
		a, err = s.Quarantine.Move(t.Context(), a.Set)
	}
	if err != nil {
		t.Fatal(err)
	}
	return a
}

func storeHint(t testing.TB, s *Store, k Key) {
	t.Helper()
	o := (*causal.Object)(nil).Put(causal.Write{Dot: causal.Dot{Actor: 9, Counter: 1}, Stamp: 1, Policy: causal.Siblings, Generation: 1, Value: []byte("hinted")})
	must.Do(t, joinInto(t, s, k, o, true))
}

// readQuarantineSet returns the values in a set, by key.
func readQuarantineSet(t testing.TB, s *Store, set uint32) (objects, hints map[Key]string) {
	t.Helper()
	objects, hints = map[Key]string{}, map[Key]string{}
	var after QuarantineCursor
	for more := true; more; {
		page, next, err := s.Quarantine.Page(t.Context(), set, after)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range page {
			after = r.At()
			section := objects
			if r.Hint != nil {
				section = hints
			}
			section[r.Key] += string(r.Kept().Siblings[0].Value)
		}
		more = next
	}
	return objects, hints
}

// setQuarantinePageSize overrides the records per page for the duration of the test.
func setQuarantinePageSize(t *testing.T, records int) {
	t.Helper()
	before := quarantinePageLimits
	quarantinePageLimits = pageLimits{records: records, bytes: 1 << 20}
	t.Cleanup(func() { quarantinePageLimits = before })
}

// A quarantined partition rejects reads and writes, has no Merkle tree, and is skipped by scans.
func TestQuarantine_HidesPartition(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	const all = 64
	for i := range all {
		mustPut(t, s, testKey(i), fmt.Append(nil, i))
		storeHint(t, s, testKey(i))
	}
	must.Do(t, s.Trees.Build(t.Context(), testKey(0).Position().Partition(testPartitions), noPace))
	p := testKey(0).Position().Partition(testPartitions)
	quarantinePartition(t, s, p)
	ctx := t.Context()
	_, read := s.Read(ctx, testKey(0))
	_, hint := s.ReadHint(ctx, testKey(0))
	_, _, page := partitionPage(s, ctx, p, Key{}, 10, 1<<20)
	for what, err := range map[string]error{
		"read": read, "hint": hint, "page": page,
		"put": syncPut(ctx, s, testKey(0), nil), "join": joinInto(t, s, testKey(0), nil, false), "store a hint": joinInto(t, s, testKey(0), nil, true),
	} {
		if !errors.Is(err, ErrQuarantined) {
			t.Errorf("%s: %v, want ErrFenced", what, err)
		}
	}
	if _, known := s.Trees.Root(p); known {
		t.Error("a quarantined partition has a Merkle root")
	}
	if held, _ := s.Trees.State(p); held {
		t.Error("a quarantined partition has a Merkle tree to build")
	}
	for r, err := range s.Scan(ctx, ScanFrom{}, lastPosition) {
		if err != nil || r.Position.Partition(testPartitions) == p {
			t.Fatalf("Scan yielded %v, %v", r.Key, err)
		}
	}
	for r, err := range s.Hints.All(ctx, nil) {
		if err != nil || r.Position.Partition(testPartitions) == p {
			t.Fatalf("Hints.All yielded %v, %v", r.Key, err)
		}
	}
}

func noPace(context.Context, int) error { return nil }

// A read that spans a quarantine must fail, because it may have found nothing only since the data was moved out.
func TestQuarantine_RejectsOverlappingRead(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	mustPut(t, s, testKey(1), []byte("v"))
	pos := testKey(1).Position()
	before := s.Partitions.stateOf(pos)
	p := pos.Partition(testPartitions)
	quarantinePartition(t, s, p)
	must.Do(t, s.Quarantine.Lift(t.Context(), moveToQuarantine(t, s, p).Set))
	if err := s.Partitions.checkNotQuarantined(before); !errors.Is(err, ErrQuarantined) {
		t.Errorf("read across the quarantine: %v, want ErrFenced", err)
	}
	if got := readValue(t, s, testKey(1)); got != nil {
		t.Errorf("read after the quarantine: %q, want nothing", got)
	}
}

// Move transfers every object and hint of the partition to the set, and leaves the partition empty.
func TestQuarantine_MovesAllData(t *testing.T) {
	setQuarantinePageSize(t, 7)
	fs := vfs.NewCrashableMem()
	s := openTestStore(t, fs, Options{})
	const all = 200
	for i := range all {
		mustPut(t, s, testKey(i), fmt.Append(nil, i))
		if i%2 == 0 {
			storeHint(t, s, testKey(i))
		}
	}

	p := testKey(0).Position().Partition(testPartitions)
	mine, hinted := map[Key]string{}, 0
	for i := range all {
		if testKey(i).Position().Partition(testPartitions) == p {
			mine[testKey(i)] = fmt.Sprint(i)
			hinted += (i + 1) % 2
		}
	}

	must.Get(s.Quarantine.Open(t.Context(), p, ""))(t)
	if _, err := s.Quarantine.Move(t.Context(), 1); err == nil {
		t.Fatal("Move succeeded on a partition that is not quarantined")
	}

	quarantinePartition(t, s, p)
	// After a crash halfway, the move resumes in the same set, and nothing is lost or counted twice.
	for range 2 {
		must.Get(s.Quarantine.Move(t.Context(), 1))(t)
	}
	s = openTestStore(t, fs.CrashClone(vfs.CrashCloneCfg{}), Options{})
	if err := s.Quarantine.Lift(t.Context(), 1); err == nil {
		t.Fatal("Unfence succeeded before the move was complete")
	}

	a := moveToQuarantine(t, s, p)
	if a.Set != 1 || a.Objects != int64(len(mine)) || a.Hints != int64(hinted) || a.Bytes == 0 {
		t.Errorf("got set %+v; want %d objects and %d hints in set 1", a, len(mine), hinted)
	}
	if got := s.Hints.Stats().Count; got != int64(all/2-hinted) {
		t.Errorf("%d hints are counted; want %d", got, all/2-hinted)
	}

	objects, hints := readQuarantineSet(t, s, 1)
	if len(hints) != hinted || len(objects) != len(mine) {
		t.Errorf("set has %d objects and %d hints; want %d and %d", len(objects), len(hints), len(mine), hinted)
	}
	for k, v := range mine {
		if objects[k] != v {
			t.Errorf("set has %q for %v; want %q", objects[k], k, v)
		}
	}
	for _, section := range []keySection{sectionObject, sectionHint} {
		if holds, err := s.Partitions.hasKeys(section, p, testPartitions); err != nil || holds {
			t.Errorf("section %c is not empty: %v, %v", section, holds, err)
		}
	}

	if err := s.Quarantine.Drop(t.Context(), 1); !errors.Is(err, ErrQuarantined) {
		t.Errorf("Drop before the partition is refilled: %v, want ErrFenced", err)
	}
}

// After a partition is emptied and refilled, its Merkle tree is rebuilt and has the same root as before.
func TestQuarantine_TreeMatchesAfterRefill(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	for i := range 64 {
		mustPut(t, s, testKey(i), fmt.Append(nil, i))
	}

	p := testKey(0).Position().Partition(testPartitions)
	must.Do(t, s.Trees.Build(t.Context(), p, noPace))
	want, _ := s.Trees.Root(p)
	whole, _, err := partitionPage(s, t.Context(), p, Key{}, 100, 1<<20)
	if err != nil {
		t.Fatal(err)
	}

	// A build that is in progress when the quarantine begins has no effect.
	steps := 0
	err = s.Trees.Build(t.Context(), p, func(context.Context, int) error {
		if steps++; steps == 3 {
			quarantinePartition(t, s, p)
			moveToQuarantine(t, s, p)
		}
		return nil
	})
	if err != nil || s.Counters.WrongLeaves.Load() != 0 {
		t.Fatalf("build across the quarantine: %v, %d wrong leaves", err, s.Counters.WrongLeaves.Load())
	}

	for _, r := range whole {
		must.Get(s.Write(t.Context(), r.Key, KindRefill, func(tx *Tx) error {
			tx.Join(r.Object)
			return nil
		}))(t)
	}
	must.Do(t, s.Quarantine.Lift(t.Context(), 1))
	if _, known := s.Trees.Root(p); known {
		t.Error("the root is known before the tree is built")
	}

	must.Do(t, s.Trees.Build(t.Context(), p, noPace))
	if got, known := s.Trees.Root(p); !known || got != want || s.Counters.WrongLeaves.Load() != 0 {
		t.Errorf("root %x, %v, %d wrong leaves; want %x", got, known, s.Counters.WrongLeaves.Load(), want)
	}
}

// Each quarantine gets its own set. Sets are listed until they are dropped, but an empty one is deleted immediately.
func TestQuarantine_SetsListedUntilDropped(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := openTestStore(t, fs, Options{})
	p := testKey(0).Position().Partition(testPartitions)

	for range 2 {
		mustPut(t, s, testKey(0), []byte("v"))
		quarantinePartition(t, s, p)
		must.Do(t, s.Quarantine.Lift(t.Context(), moveToQuarantine(t, s, p).Set))
	}
	quarantinePartition(t, s, p)
	if err := s.Quarantine.Lift(t.Context(), moveToQuarantine(t, s, p).Set); err != nil { // an empty set
		t.Fatal(err)
	}

	s = openTestStore(t, fs.CrashClone(vfs.CrashCloneCfg{}), Options{})
	if len(s.Epochs.Quarantined()) != 0 {
		t.Errorf("quarantined after a crash: %v", s.Epochs.Quarantined())
	}
	sets, err := s.Quarantine.List()
	if err != nil || len(sets) != 2 || sets[0].Set != 1 || sets[1].Set != 2 || !sets[1].Ended || sets[1].Objects != 1 || sets[1].Partition != p {
		t.Fatalf("sets: %+v, %v", sets, err)
	}

	must.Do(t, s.Quarantine.Drop(t.Context(), 1))
	sets, err = s.Quarantine.List()
	if err != nil || len(sets) != 1 || sets[0].Set != 2 {
		t.Errorf("after Drop: %+v, %v", sets, err)
	}
	if _, _, err := s.Quarantine.Page(t.Context(), 1, QuarantineCursor{}); !errors.Is(err, ErrNoSet) {
		t.Errorf("Page of a dropped set: %v, want ErrNoSet", err)
	}
	if objects, _ := readQuarantineSet(t, s, 2); objects[testKey(0)] != "v" {
		t.Errorf("the remaining set has %v", objects)
	}
	if err := s.Quarantine.Drop(t.Context(), 1); !errors.Is(err, ErrNoSet) {
		t.Errorf("second Drop: %v, want ErrNoSet", err)
	}
}

// A record decodes to either an object or a hint, or else is reported as corrupt.
func FuzzDecodeQuarantined(f *testing.F) {
	k := testKey(1)
	f.Add(appendKey(nil, sectionHint, k.Position(), k), testHint().encode())
	f.Add(appendKey(nil, sectionObject, k.Position(), k), testHint().Object.Append(nil))
	f.Fuzz(func(t *testing.T, key, value []byte) {
		r, err := decodeQuarantined(key, value)
		if err != nil && !errors.Is(err, ErrCorrupt) || err == nil && (r.Object == nil) == (r.Hint == nil) {
			t.Errorf("%+v, %v", r, err)
		}
	})
}

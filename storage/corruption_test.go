package storage

import (
	"context"
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// flushedFS returns a file system with a closed store whose keys 0 to n-1 are in one sstable.
func flushedFS(t *testing.T, n int) *vfs.MemFS {
	t.Helper()
	return populateAndFlush(t, vfs.NewMem(), n)
}

// populateAndFlush is like flushedFS on an existing file system.
func populateAndFlush(t *testing.T, fs *vfs.MemFS, n int) *vfs.MemFS {
	t.Helper()
	s := openTestStore(t, fs, Options{})
	for i := range n {
		if _, err := s.Write(t.Context(), testKey(i), KindPut, putTx(append(encodeUint(uint64(i+1)), incompressible(1<<10)...))); err != nil {
			t.Fatalf("write: %v", err)
		}
	}
	// A flush alone can leave the last few writes in a second sstable, if the memtable filled up just before them. Its
	// only block would span the key range of the meta records, so corrupting it would make Open fail.
	if err := s.db.pebble.Compact(t.Context(), []byte{0}, []byte{0xff}, false); err != nil {
		t.Fatalf("compact: %v", err)
	}
	if err := s.Close(); err != nil {
		t.Fatalf("close: %v", err)
	}
	if tables := listTables(t, fs); len(tables) != 1 {
		t.Fatalf("sstables %v, want one", tables)
	}
	return fs
}

// incompressible returns n pseudo-random bytes, the same on every call.
func incompressible(n int) []byte {
	out := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{7}).Read(out) // never fails
	return out
}

func TestCorruption_NeverReportedAsMissing(t *testing.T) {
	const keys = 200
	seed := seeds.Next(t)
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 0))

	for range 5 {
		fs := flushedFS(t, keys)
		corruptAllTables(t, fs, rng)
		s := openTestStore(t, fs, Options{})

		corrupt := 0
		for i := range keys {
			o, err := s.Read(t.Context(), testKey(i))
			switch {
			case errors.Is(err, ErrCorrupt):
				corrupt++
			case err != nil:
				t.Errorf("read of key %d: %v, want ErrCorrupt or the value", i, err)
			case o == nil || decodeUint(o.Siblings[0].Value) != uint64(i+1):
				t.Errorf("key %d reads as %v", i, o)
			}
		}

		if corrupt == 0 || corrupt == keys || s.Counters.CorruptReads.Load() != int64(corrupt) || s.Counters.Corruptions.Load() == 0 {
			t.Errorf("%d of %d keys are corrupt; counted %d", corrupt, keys, s.Counters.CorruptReads.Load())
		}
		if err := s.Fault.Err(); err != nil {
			t.Errorf("a corrupt block failed the store: %v", err)
		}

		var scanned error
		for _, err := range s.Scan(t.Context(), ScanFrom{}, lastPosition) {
			scanned = err
		}
		if !errors.Is(scanned, ErrCorrupt) {
			t.Errorf("scan over a corrupt block ended with %v, want ErrCorrupt", scanned)
		}

		if err := s.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
	}
}

// openWithCorruptBlock opens a store that has the keys 0 to keys-1, and corrupts one data block without the store
// noticing. bad is a key in that block. near is a readable key in the same partition, and far is one in another
// partition.
func openWithCorruptBlock(t *testing.T, fs vfs.FS, keys int) (s *Store, bad, near, far Key) {
	t.Helper()
	s = openTestStore(t, fs, Options{})
	s.metaCache.evictAll()
	if err := s.db.pebble.Compact(t.Context(), []byte{0}, []byte{0xff}, false); err != nil {
		t.Fatal(err) // compact first, because a later compaction would detect the corruption
	}
	table := newestTable(t, fs)
	corruptByte(t, fs, table, 0.43)
	spans, err := s.Repair.Locate(t.Context(), Corruption{Table: fs.PathBase(table), first: []byte{0}, last: []byte{0xff}}, noThrottle)
	if err != nil || len(spans) != 1 {
		t.Fatalf("%d spans, %v, want one", len(spans), err)
	}
	first, last, _ := spans[0].Objects() // the key at first is still readable
	for i := range keys {
		k, pos := testKey(i), testKey(i).Position()
		switch {
		case pos > first && pos < last:
			bad = k
		case pos.Partition(testPartitions) == last.Partition(testPartitions):
			near = k
		default:
			far = k
		}
	}
	if partitionOf(bad) != partitionOf(near) {
		t.Fatalf("the corrupt block spans partitions %d and %d, want one", partitionOf(bad), partitionOf(near))
	}
	return s, bad, near, far
}

// A read, write or scan that hits a corrupt block retires the affected actors, once (protocol rule R1).
func TestCorruption_RetiresActor(t *testing.T) {
	const keys = 200
	for name, meet := range map[string]func(*Store, Key) error{
		"a read": func(s *Store, bad Key) error {
			_, err := s.Read(t.Context(), bad)
			return err
		},
		"a write": func(s *Store, bad Key) error {
			_, err := s.Write(t.Context(), bad, KindPut, func(*Tx) error {
				t.Error("the callback ran for a corrupt key")
				return nil
			})
			return err
		},
		"a scan": func(s *Store, _ Key) error { return lastError(s.Scan(t.Context(), ScanFrom{}, lastPosition)) },
	} {
		s, bad, near, far := openWithCorruptBlock(t, flushedFS(t, keys), keys)
		before, other, hint := nextDot(t, s, near), nextDot(t, s, far), nextHintDot(t, s, testKey(keys))

		if err := meet(s, bad); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%s: %v, want ErrCorrupt", name, err)
		}
		after := nextDot(t, s, near)
		if after.Actor == before.Actor {
			t.Errorf("the actor of partition %d survived %s of a corrupt block", partitionOf(bad), name)
		}
		if got := nextDot(t, s, far); name != "a scan" && got.Actor != other.Actor {
			t.Errorf("%s of a corrupt block in partition %d retired another partition's actor", name, partitionOf(bad))
		}
		if got := nextHintDot(t, s, testKey(keys)); got.Actor != hint.Actor {
			t.Errorf("%s of a corrupt object block retired a hint's actor", name)
		}

		s.actors.hintActors.getOrCreate(bad, s.actors.newOwnership)
		_, _ = s.Read(t.Context(), bad) // fails again
		if _, ok := s.actors.hintActors.byKey[bad]; ok {
			t.Error("a hint's actor survived the corruption of its key")
		}
		if got := nextDot(t, s, near); got.Actor != after.Actor {
			t.Errorf("%s: an actor created after the corruption was detected has been retired", name)
		}
	}
}

// Repeated reads of one corrupt block do not keep retiring actors, each of which would add an entry to the version
// vector.
func TestCorruption_RepeatedReadsKeepContextsSmall(t *testing.T) {
	const keys = 200
	s, bad, near, _ := openWithCorruptBlock(t, flushedFS(t, keys), keys)
	for range 100 {
		if _, err := s.Read(t.Context(), bad); !errors.Is(err, ErrCorrupt) {
			t.Fatalf("read: %v, want ErrCorrupt", err)
		}
		if err := lastError(s.Scan(t.Context(), ScanFrom{}, lastPosition)); !errors.Is(err, ErrCorrupt) {
			t.Fatalf("scan: %v, want ErrCorrupt", err)
		}
		mustPut(t, s, near, encodeUint(1))
	}
	o, err := s.Read(t.Context(), near)
	if err != nil || o.Context.Len() > 2 {
		t.Errorf("the context has %d entries, %v; want one per start", o.Context.Len(), err)
	}
}

// storeHints stores hints with 1 KiB values for the keys 0 to n-1.
func storeHints(t *testing.T, s *Store, n int) {
	t.Helper()
	for i := range n {
		if _, err := s.Write(t.Context(), testKey(i), KindHint, func(tx *Tx) error {
			var none *causal.Object
			tx.SetHint(&Hint{Targets: []ring.NodeID{9}, W: 2, Since: 1, Object: none.Put(causal.Write{
				Dot: causal.Dot{Actor: 1, Counter: 1}, Stamp: 1, Policy: causal.Siblings, Generation: 1, Value: incompressible(1 << 10),
			})})
			return nil
		}); err != nil {
			t.Fatalf("write: %v", err)
		}
	}
}

// A scan that hits a corrupt block of hints retires the actors that existed until then, and only those.
func TestCorruption_RetiresHintActors(t *testing.T) {
	fs := vfs.NewMem()
	s := openTestStore(t, fs, Options{})
	storeHints(t, s, 200)
	if err := s.db.pebble.Flush(); err != nil {
		t.Fatalf("flush: %v", err)
	}
	corruptAllTables(t, fs, rand.New(rand.NewPCG(1, 1)))
	before, held := nextHintDot(t, s, testKey(1000)), nextDot(t, s, testKey(1000))
	if err := lastError(s.Hints.All(t.Context(), nil)); !errors.Is(err, ErrCorrupt) {
		t.Errorf("hints: %v, want ErrCorrupt", err)
	}
	after := nextHintDot(t, s, testKey(1000))
	if after.Actor == before.Actor {
		t.Error("a hint's actor survived a scan that hit a corrupt block")
	}
	if after := nextDot(t, s, testKey(1000)); after.Actor == held.Actor {
		t.Error("a partition's actor survived a scan that hit a corrupt block")
	}
	_ = lastError(s.Hints.All(t.Context(), nil)) // fails again
	if again := nextHintDot(t, s, testKey(1000)); again.Actor != after.Actor {
		t.Error("a hint actor created after the corruption was detected has been retired")
	}
	if err := s.Close(); err != nil {
		t.Fatalf("close: %v", err)
	}
	s = openTestStore(t, fs, Options{})
	if len(s.Repair.Corruptions()) == 0 {
		t.Error("Open did not detect the corrupt hints")
	}
}

func partitionOf(k Key) ring.Partition { return k.Position().Partition(testPartitions) }

// A value that cannot be decoded is treated as corrupt and rebuilt, although its block checksum is valid.
func TestRepair_UndecodableValue(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	k := testKey(1)
	mustPut(t, s, k, encodeUint(5))
	o := must.Get(s.Read(t.Context(), k))(t)
	s.metaCache.evictAll() // otherwise the write would not read the disk
	for _, section := range []keySection{sectionObject, sectionHint} {
		must.Do(t, s.db.pebble.Set(appendKey(nil, section, k.Position(), k), []byte{0}, pebble.Sync))
	}
	_, read := s.Read(t.Context(), k)
	_, readHint := s.ReadHint(t.Context(), k)
	calls := map[string]error{
		"read": read, "read hint": readHint,
		"write": syncPut(t.Context(), s, k, nil),
		"scan":  lastError(s.Scan(t.Context(), ScanFrom{}, lastPosition)),
		"hints": lastError(s.Hints.All(t.Context(), nil)),
	}
	for name, err := range calls {
		if !errors.Is(err, ErrCorrupt) {
			t.Errorf("%s: %v, want ErrCorrupt", name, err)
		}
	}
	repairAll(t, s, []Record{{Key: k, Position: k.Position(), Object: o}})
	if got := decodeUint(readValue(t, s, k)); got != 5 {
		t.Errorf("the value is %d, want 5", got)
	}
	if h, err := s.ReadHint(t.Context(), k); h != nil || err != nil {
		t.Errorf("hint: %v, %v", h, err)
	}
}

func TestCorruption_UnreadableHintAbortsWrite(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	k := testKey(1)
	must.Do(t, s.db.pebble.Set(appendKey(nil, sectionHint, k.Position(), k), []byte{0}, pebble.Sync))
	c, err := s.Write(t.Context(), k, KindHint, func(tx *Tx) error {
		if h := tx.Hint(); h != nil {
			t.Errorf("hint %v", h)
		}
		if _, _, err := tx.NextHintDot(causal.Context{}); !errors.Is(err, ErrCorrupt) {
			t.Errorf("MintHint: %v, want ErrCorrupt", err)
		}
		tx.SetHint(&Hint{})
		return nil
	})
	if c != nil || !errors.Is(err, ErrCorrupt) {
		t.Errorf("write: %v, %v; want ErrCorrupt", c, err)
	}
}

// lastError drains a scan and returns the error that it ended with.
func lastError[R any](scan func(func(R, error) bool)) (last error) {
	for _, err := range scan {
		last = err
	}
	return last
}

func TestStore_CancelledContextReturnsCause(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	mustPut(t, s, testKey(1), encodeUint(1))
	cause := errors.New("tired")
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(cause)
	_, read := s.Read(ctx, testKey(1))
	_, readHint := s.ReadHint(ctx, testKey(1))
	for name, err := range map[string]error{
		"read": read, "read hint": readHint,
		"scan":    lastError(s.Scan(ctx, ScanFrom{}, lastPosition)),
		"barrier": s.Commits.Barrier(ctx),
		"record":  s.Meta.Save(ctx, "x", nil),
	} {
		if !errors.Is(err, cause) {
			t.Errorf("%s: %v, want the context's cause", name, err)
		}
	}
}

// An object written by a newer release is reported as ErrNewer. It is neither missing nor corrupt, and is not listed
// for repair.
func TestCorruption_NewerEncodingIsNotCorrupt(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	o := (*causal.Object)(nil).Put(causal.Write{
		Dot: causal.Dot{Actor: 1, Counter: 1}, Stamp: 1, Policy: causal.Siblings, Generation: 1, Value: []byte("v"),
	})
	for name, change := range map[string]func([]byte){
		"with a newer encoding version": func(raw []byte) { raw[0] = 9 },
		"with an unknown policy":        func(raw []byte) { raw[1] = 15 },
	} {
		raw := o.Append(nil)
		change(raw)
		k := Key{Bucket: "default", Key: name}
		if err := s.db.pebble.Set(appendKey(nil, sectionObject, k.Position(), k), raw, nil); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Read(t.Context(), k); !errors.Is(err, ErrNewer) || errors.Is(err, ErrCorrupt) {
			t.Errorf("reading an object %s: %v, want ErrNewer", name, err)
		}
	}
	if d := s.Repair.Corruptions(); len(d) > 0 {
		t.Errorf("listed as corrupt: %v", d)
	}
}

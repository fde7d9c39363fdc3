package storage

import (
	"bytes"
	"context"
	"errors"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/internal/disk"
)

// counterSnapshot is a copy of some of a store's counters.
type counterSnapshot struct{ reads, cacheHits, writes, commits int64 }

func snapshotCounters(s *Store) counterSnapshot {
	c := s.Counters
	return counterSnapshot{c.Reads.Load(), c.Heads.Load(), c.Writes.Load(), c.Commits.Load()}
}

func TestWrite_OneCommitAndAtMostOneRead(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	for n, reads := range []int64{1, 0} { // the first write caches the metadata that the second needs
		before := snapshotCounters(s)
		mustPut(t, s, testKey(1), encodeUint(uint64(n)+1))
		after := snapshotCounters(s)
		if got := after.reads - before.reads; got != reads || after.cacheHits-before.cacheHits != 1-reads {
			t.Errorf("write %d made %d reads and had %d cache hits, want %d and %d", n, got, after.cacheHits-before.cacheHits, reads, 1-reads)
		}
		if writes, commits := after.writes-before.writes, after.commits-before.commits; writes != 1 || commits != 1 {
			t.Errorf("write %d cost %d writes and %d commits, want 1 of each", n, writes, commits)
		}
	}
	after := snapshotCounters(s)
	if got := decodeUint(readValue(t, s, testKey(1))); got != 2 {
		t.Errorf("value %d, want 2", got)
	}
	if got := snapshotCounters(s).reads - after.reads; got != 1 {
		t.Errorf("a read cost %d reads, want 1", got)
	}
}

func TestWrite_NoOpActsAsBarrier(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	mustPut(t, s, testKey(1), encodeUint(1))
	applyUnsynced(t, s)
	before, syncs := snapshotCounters(s), walSyncCount(s)
	c, err := s.Write(t.Context(), testKey(1), KindJoin, func(tx *Tx) error {
		tx.SetObject(tx.Object())
		tx.SetHint(tx.Hint())
		return nil
	})
	if err != nil {
		t.Fatalf("write: %v", err)
	}
	if c.Changed() {
		t.Error("Changed is true, want false")
	}
	if got := snapshotCounters(s).commits - before.commits; got != 0 {
		t.Errorf("%d commits before Wait, want 0", got)
	}
	if err := c.Wait(t.Context()); err != nil {
		t.Fatalf("wait: %v", err)
	}
	if got := snapshotCounters(s); walSyncCount(s)-syncs != 1 || got.commits != before.commits {
		t.Errorf("Wait cost %d syncs and %d commits, want 1 and 0", walSyncCount(s)-syncs, got.commits-before.commits)
	}
}

func TestWrite_CallbackErrorAborts(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	mustPut(t, s, testKey(1), encodeUint(1))
	errAbort := errors.New("no")
	before := snapshotCounters(s).commits
	c, err := s.Write(t.Context(), testKey(1), KindPut, func(tx *Tx) error {
		if err := putTx(encodeUint(2))(tx); err != nil {
			return err
		}
		return errAbort
	})
	if c != nil || !errors.Is(err, errAbort) {
		t.Errorf("write: %v, %v; want the change's error", c, err)
	}
	if got := decodeUint(readValue(t, s, testKey(1))); got != 1 || snapshotCounters(s).commits != before {
		t.Errorf("value %d after %d commits, want 1 after none", got, snapshotCounters(s).commits-before)
	}
}

func TestWrite_CallbackPanicReleasesLock(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	func() {
		defer func() {
			if recover() == nil {
				t.Error("the panic was swallowed")
			}
		}()
		_, _ = s.Write(t.Context(), testKey(1), KindPut, func(*Tx) error { panic("bug") }) // panics
	}()
	mustPut(t, s, testKey(1), encodeUint(1))
}

func TestWrite_RejectsBadKeyOrMissingState(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	bare, err := Open("bare", Options{FS: vfs.NewMem()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = bare.Close() })
	over := strings.Repeat("x", 1025)
	for name, test := range map[string]struct {
		store *Store
		key   Key
		want  error
	}{
		"without a cluster state": {bare, testKey(1), ErrNoClusterState},
		"with an empty key":       {s, Key{"b", ""}, ErrBadKey},
		"with a long key":         {s, Key{"b", over}, ErrBadKey},
		"with an empty bucket":    {s, Key{"", "k"}, ErrBadKey},
		"with a long bucket":      {s, Key{over, "k"}, ErrBadKey},
	} {
		t.Run(name, func(t *testing.T) {
			if err := syncPut(t.Context(), test.store, test.key, nil); !errors.Is(err, test.want) {
				t.Errorf("put: %v, want %v", err, test.want)
			}
		})
	}
}

func TestWrite_LockWaitIsCancellable(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})

	inside, leave := make(chan struct{}), make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		_, err := s.Write(t.Context(), testKey(1), KindPut, func(tx *Tx) error {
			close(inside)
			<-leave
			return putTx(encodeUint(1))(tx)
		})
		if err != nil {
			t.Errorf("the holder's write: %v", err)
		}
	})
	<-inside

	cause := errors.New("tired")
	ctx, cancel := context.WithCancelCause(t.Context())
	var waiter sync.WaitGroup
	waiter.Go(func() {
		if err := syncPut(ctx, s, testKey(1), encodeUint(2)); !errors.Is(err, cause) {
			t.Errorf("the waiter's write: %v, want the context's cause", err)
		}
	})
	cancel(cause)
	waiter.Wait() // while the lock is held

	other := testKey(2)
	for n := 3; other.Position().Segment(testPartitions) == testKey(1).Position().Segment(testPartitions); n++ {
		other = testKey(n)
	}
	mustPut(t, s, other, encodeUint(1)) // another segment is free

	close(leave)
	wg.Wait()
	if got := decodeUint(readValue(t, s, testKey(1))); got != 1 {
		t.Errorf("value %d, want the holder's", got)
	}
}

func TestWrite_LockWaitEndsOnFailure(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	boom := errors.New("boom")
	_, err := s.Write(t.Context(), testKey(1), KindPut, func(*Tx) error {
		waiter := make(chan error)
		go func() { waiter <- syncPut(t.Context(), s, testKey(1), encodeUint(2)) }()
		for s.engine.gate.state.Load() < 2 { // until the waiter has entered the gate
			runtime.Gosched()
		}
		s.engine.fault.Fail(boom)
		if err := <-waiter; !errors.Is(err, ErrFailed) || !errors.Is(err, boom) {
			t.Errorf("the waiter's write: %v, want ErrFailed and the cause", err)
		}
		return boom
	})
	if !errors.Is(err, boom) {
		t.Errorf("the holder's write: %v", err)
	}
}

func TestWrite_NoLostUpdates(t *testing.T) {
	const writers, rounds = 16, 25
	s := openTestStore(t, vfs.NewMem(), Options{})
	var wg sync.WaitGroup
	for range writers {
		wg.Go(func() {
			for range rounds {
				_, err := s.Write(t.Context(), testKey(1), KindPut, func(tx *Tx) error {
					var held []byte
					if o := tx.Object(); o != nil {
						held = o.Siblings[0].Value
					}
					return putTx(encodeUint(decodeUint(held) + 1))(tx)
				})
				if err != nil {
					t.Errorf("write: %v", err)
				}
			}
		})
	}
	wg.Wait()
	if got := decodeUint(readValue(t, s, testKey(1))); got != writers*rounds {
		t.Errorf("%d increments were kept, want %d", got, writers*rounds)
	}
}

func TestMint_TimestampsIncrease(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	far := s.Clock.Now() + 1<<40
	_, err := s.Write(t.Context(), testKey(1), KindPut, func(tx *Tx) error {
		_, first, err := tx.NextDot(causal.Context{})
		if err != nil {
			return err
		}
		_, second, err := tx.NextDot(causal.NewContext(far))
		if err != nil {
			return err
		}
		_, third, err := tx.NextDot(causal.Context{})
		if first >= second || second <= far || third >= second {
			t.Errorf("timestamps %d, %d, %d with a context at %d; want only the second above it, without advancing the clock", first, second, third, far)
		}
		return err
	})
	if err != nil {
		t.Fatalf("write: %v", err)
	}
	put := func(floor causal.Stamp) (ts causal.Stamp) {
		_, err := s.Write(t.Context(), testKey(1), KindPut, func(tx *Tx) (err error) {
			var dot causal.Dot
			dot, ts, err = tx.NextDot(causal.NewContext(floor))
			tx.SetObject(tx.Object().Put(causal.Write{Dot: dot, Stamp: ts, Policy: causal.Siblings, Generation: 1}))
			return err
		})
		if err != nil {
			t.Fatalf("write: %v", err)
		}
		return ts
	}
	if first, second := put(far), put(0); second <= first {
		t.Errorf("timestamp %d was issued for an object with timestamp %d", second, first)
	}
}

// callbackCounter counts the results that a completion callback receives.
type callbackCounter struct{ succeeded, failed atomic.Int64 }

func (h *callbackCounter) record(err error) {
	if err != nil {
		h.failed.Add(1)
		return
	}
	h.succeeded.Add(1)
}

func (h *callbackCounter) check(t *testing.T, what string, well, failed int64) {
	t.Helper()
	if h.succeeded.Load() != well || h.failed.Load() != failed {
		t.Errorf("%s: got %d successes and %d failures, want %d and %d", what, h.succeeded.Load(), h.failed.Load(), well, failed)
	}
}

// joinNewerTx returns a Write callback that joins a remote version, which supersedes the current one of key 1.
func joinNewerTx(t *testing.T, s *Store, value uint64) func(*Tx) error {
	t.Helper()
	held, err := s.Read(t.Context(), testKey(1))
	if err != nil {
		t.Fatal(err)
	}
	seen := held.Seen()
	o := held.Put(causal.Write{
		Dot: causal.Dot{Actor: 9, Counter: value}, Stamp: held.MaxStamp().Next(), Seen: &seen, Policy: causal.Siblings, Generation: 1, Value: encodeUint(value),
	})
	return func(tx *Tx) error {
		tx.Join(o)
		return nil
	}
}

// A completion callback runs exactly once: after the fsync that covers the write, or as soon as the store fails, even
// if that fsync is still blocked.
func TestCommit_CallbackRunsOnceAfterSync(t *testing.T) {
	for name, write := range map[string]func(t *testing.T, s *Store, value uint64, onDone func(error)) bool{
		"a write": func(t *testing.T, s *Store, value uint64, onDone func(error)) bool {
			c, err := s.WriteThen(t.Context(), testKey(1), KindPut, putTx(encodeUint(value)), onDone)
			return err == nil && c.Changed()
		},
		"a write that changes nothing": func(t *testing.T, s *Store, _ uint64, onDone func(error)) bool {
			c, err := s.WriteThen(t.Context(), testKey(1), KindJoin, func(*Tx) error { return nil }, onDone)
			return err == nil && !c.Changed()
		},
		"a write in a unit": func(t *testing.T, s *Store, value uint64, onDone func(error)) bool {
			return joinInUnit(t, s, UnitWrite{Key: testKey(1), Writer: unitFuncs{joinNewerTx(t, s, value), onDone}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newBlockingSyncFS()
				s := openTestStore(t, d.faulty, Options{})
				mustPut(t, s, testKey(1), encodeUint(1))
				var first, second callbackCounter
				release := d.blockSyncs()
				begun := write(t, s, 2, first.record)
				synctest.Wait()
				first.check(t, "before the sync", 0, 0)
				release()
				time.Sleep(time.Second)
				first.check(t, "after the sync", 1, 0)

				release = d.blockSyncs()
				begun = write(t, s, 3, second.record) && begun
				synctest.Wait()
				s.engine.fault.Fail(errors.New("a test"))
				synctest.Wait()
				second.check(t, "after a failure during the sync", 0, 1)
				release()
				if err := s.Close(); !errors.Is(err, ErrFailed) {
					t.Errorf("close: %v", err)
				}
				second.check(t, "after the sync of a failed store", 0, 1)
				if !begun {
					t.Error("a write was not accepted")
				}
			})
		})
	}
}

// joinInUnit runs a unit with one write, and reports whether that was stored.
func joinInUnit(t *testing.T, s *Store, w UnitWrite) bool {
	s.WriteUnit(t.Context(), KindJoin, []*UnitWrite{&w})
	return w.Commit != nil
}

// WriteUnit skips a write whose lock stays busy, or that would have to read from disk.
func TestWriteUnit_SkipsBlockingWrites(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	mustPut(t, s, testKey(1), encodeUint(1))
	onDone, join := make(chan error, 1), joinNewerTx(t, s, 2)
	try := func(k Key, change func(*Tx) error) bool {
		return joinInUnit(t, s, UnitWrite{Key: k, Writer: unitFuncs{change, func(err error) { onDone <- err }}})
	}

	segment := testKey(1).Position().Segment(testPartitions)
	if !s.Partitions.locks[segment].tryAcquire() {
		t.Fatal("the key is locked")
	}
	if try(testKey(1), join) {
		t.Error("WriteUnit succeeded while the key was locked")
	}
	s.Partitions.locks[segment].release()

	reads := s.Counters.Reads.Load()
	if try(testKey(2), join) {
		t.Error("WriteUnit succeeded for a key that is not cached")
	}
	if try(testKey(1), func(tx *Tx) error { tx.Hint(); return nil }) {
		t.Error("WriteUnit succeeded although it needed to read the hint")
	}
	if try(testKey(1), func(*Tx) error { return errors.New("a test") }) || try(testKey(1), func(*Tx) error { return nil }) {
		t.Error("WriteUnit succeeded for a failed or empty transaction")
	}
	if got := s.Counters.Reads.Load(); got != reads {
		t.Errorf("WriteUnit read from disk %d times", got-reads)
	}

	if !try(testKey(1), join) {
		t.Error("WriteUnit failed for a cached, unlocked key")
	}
	if err := <-onDone; err != nil {
		t.Fatal(err)
	}
	if got := decodeUint(readValue(t, s, testKey(1))); got != 2 {
		t.Errorf("the key holds %d", got)
	}
}

func setObject(t testing.TB, s *Store, k Key, o *causal.Object) error {
	t.Helper()
	_, err := s.Write(t.Context(), k, KindRepair, func(tx *Tx) error {
		tx.SetObject(o)
		return nil
	})
	return err
}

func TestWrite_RejectsInvalidObject(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	mustPut(t, s, testKey(1), encodeUint(1))
	good := must.Get(s.Read(t.Context(), testKey(1)))(t)
	empty, unknown := *good, *good
	empty.Siblings, unknown.Policy = nil, 9
	foreign := good.Put(causal.Write{Dot: causal.Dot{Actor: 9, Counter: 1}, Policy: causal.Siblings, Generation: 1, Value: encodeUint(2)})
	for name, bad := range map[string]*causal.Object{
		"with stripped values": foreign.Strip(), "without siblings": &empty, "with an unknown policy": &unknown,
	} {
		if err := setObject(t, s, testKey(1), bad); !errors.Is(err, causal.ErrObject) {
			t.Errorf("an object %s: %v, want ErrObject", name, err)
		}
		c, err := s.Write(t.Context(), testKey(1), KindHint, func(tx *Tx) error {
			tx.SetHint(&Hint{Targets: []ring.NodeID{9}, Object: bad})
			return nil
		})
		if c != nil || !errors.Is(err, causal.ErrObject) {
			t.Errorf("a hint with an object %s: %v, %v, want ErrObject", name, c, err)
		}
	}
	if got := decodeUint(readValue(t, s, testKey(1))); got != 1 {
		t.Errorf("value %d, want the one before", got)
	}
}

// The caller owns what a read returns: overwriting it affects neither the store nor Pebble's buffers.
func TestRead_ResultIsNotAliased(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	want := incompressible(100)
	mustPut(t, s, testKey(1), bytes.Clone(want))
	k := testKey(2)
	object := must.Get(s.Read(t.Context(), testKey(1)))(t)
	must.Get(s.Write(t.Context(), k, KindHint, func(tx *Tx) error {
		tx.SetHint(&Hint{Targets: []ring.NodeID{9}, Object: object})
		return nil
	}))(t)
	for _, where := range []string{"the memtable", "a table"} {
		for range 2 { // the second iteration would see what the first overwrote
			read := must.Get(s.Read(t.Context(), testKey(1)))(t)
			hint := must.Get(s.ReadHint(t.Context(), k))(t)
			got := map[string][]byte{"object": read.Siblings[0].Value, "hint": hint.Object.Siblings[0].Value}
			for r, err := range s.Scan(t.Context(), ScanFrom{}, lastPosition) {
				if err != nil {
					t.Fatal(err)
				}
				got["scanned object"] = r.Object.Siblings[0].Value
			}
			for r, err := range s.Hints.All(t.Context(), nil) {
				if err != nil {
					t.Fatal(err)
				}
				got["scanned hint"] = r.Hint.Object.Siblings[0].Value
			}
			for name, value := range got {
				if !bytes.Equal(value, want) {
					t.Errorf("the %s in %s aliases an earlier result", name, where)
				}
				clear(value)
			}
		}
		must.Do(t, s.db.pebble.Flush())
	}
}

// A caller that gives up on a range of locks releases those that it has acquired.
func TestSegmentLocks_CancelReleasesAll(t *testing.T) {
	locks, f := newSegmentLocks(), disk.NewFault(func(error) {})
	const first, taken, last = ring.Segment(3), ring.Segment(6), ring.Segment(9)
	locks[taken].tryAcquire()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	run := false
	if err := locks.withRange(ctx, first, last, f, func() error { run = true; return nil }); !errors.Is(err, context.Canceled) || run {
		t.Errorf("with one lock taken: %v, run: %v", err, run)
	}
	locks[taken].release()
	if err := locks.withRange(t.Context(), first, last, f, func() error {
		for i := range locks {
			if inside := ring.Segment(i) >= first && ring.Segment(i) <= last; locks[i].tryAcquire() == inside {
				t.Errorf("segment %d is locked: %v, want %v", i, !inside, inside)
			} else if !inside {
				locks[i].release()
			}
		}
		return nil
	}); err != nil {
		t.Errorf("with all of them free: %v", err)
	}
	if err := locks.waitForHolders(f); err != nil {
		t.Errorf("afterwards: %v", err)
	}
}

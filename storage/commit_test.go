package storage

import (
	"errors"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
)

// blockingSyncFS is a file system whose fsyncs a test can block. It is meant for synctest, where Wait returns once
// everything is blocked on an fsync.
type blockingSyncFS struct {
	mem     *vfs.MemFS
	faulty  *faultyFS
	unblock atomic.Pointer[chan struct{}]
	syncs   atomic.Int64 // fsyncs started
}

func newBlockingSyncFS() *blockingSyncFS {
	d := &blockingSyncFS{mem: vfs.NewCrashableMem()}
	d.faulty = newFaultyFS(d.mem)
	d.faulty.inject(func(op errorfs.Op) error {
		if op.Kind != errorfs.OpFileSync && op.Kind != errorfs.OpFileSyncData {
			return nil
		}
		d.syncs.Add(1)
		if free := d.unblock.Load(); free != nil {
			<-*free
		}
		return nil
	})
	return d
}

// blockSyncs blocks all fsyncs until the returned function is called.
func (d *blockingSyncFS) blockSyncs() (release func()) {
	free := make(chan struct{})
	d.unblock.Store(&free)
	return func() {
		d.unblock.CompareAndSwap(&free, nil) // unless blockSyncs has been called again
		close(free)
	}
}

// valueAfterCrash returns the value that key 1 would have after a crash at this moment.
func (d *blockingSyncFS) valueAfterCrash(t *testing.T) uint64 {
	t.Helper()
	s := openTestStore(t, d.mem.CrashClone(vfs.CrashCloneCfg{}), Options{})
	defer func() {
		if err := s.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
	}()
	return decodeUint(readValue(t, s, testKey(1)))
}

// runAsync runs f on a new goroutine, and returns a flag that is set when it finishes.
func runAsync(t *testing.T, f func() error) *atomic.Bool {
	ended := &atomic.Bool{}
	go func() {
		if err := f(); err != nil {
			t.Error(err)
		}
		ended.Store(true)
	}()
	return ended
}

// While the WAL fsync is blocked, a write is visible but nothing is acknowledged, and a crash loses it (protocol rule R2).
func TestCommit_NothingAcknowledgedBeforeSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newBlockingSyncFS()
		s := openTestStore(t, d.faulty, Options{})
		mustPut(t, s, testKey(1), encodeUint(1))

		release := d.blockSyncs()
		c, err := s.Write(t.Context(), testKey(1), KindPut, putTx(encodeUint(2)))
		if err != nil {
			t.Fatalf("write: %v", err)
		}
		unchanged, err := s.Write(t.Context(), testKey(1), KindJoin, func(*Tx) error { return nil })
		if err != nil {
			t.Fatalf("write: %v", err)
		}
		acked := map[string]*atomic.Bool{
			"a write":                      runAsync(t, func() error { return c.Wait(t.Context()) }),
			"a write that changed nothing": runAsync(t, func() error { return unchanged.Wait(t.Context()) }),
			"a barrier":                    runAsync(t, func() error { return s.Commits.Barrier(t.Context()) }),
			"a meta record":                runAsync(t, func() error { return s.Meta.Save(t.Context(), "x", nil) }),
			"the cluster binding":          runAsync(t, func() error { return s.Meta.BindCluster(t.Context(), "aa") }),
			"the cluster state":            runAsync(t, func() error { return s.Meta.SaveDocument(t.Context(), nil) }),
			"a second barrier":             runAsync(t, func() error { return s.Commits.Barrier(t.Context()) }),
		}

		synctest.Wait()
		for name, ended := range acked {
			if ended.Load() {
				t.Errorf("%s was acknowledged before the sync", name)
			}
		}
		if got := decodeUint(readValue(t, s, testKey(1))); got != 2 {
			t.Errorf("a read before the sync shows %d, want 2", got)
		}
		if got := d.valueAfterCrash(t); got != 1 {
			t.Errorf("a crash before the sync leaves %d, want 1", got)
		}

		release()
		time.Sleep(time.Second) // some of them need more than one fsync
		for name, ended := range acked {
			if !ended.Load() {
				t.Errorf("%s was not acknowledged after the sync", name)
			}
		}
		if got := d.valueAfterCrash(t); got != 2 {
			t.Errorf("a crash after the sync leaves %d, want 2", got)
		}

		if err := s.Meta.BindCluster(t.Context(), "aa"); err != nil {
			t.Errorf("bind: %v", err)
		}
		release = d.blockSyncs()
		applyUnsynced(t, s) // the binding that it reads could be such a write
		bound := runAsync(t, func() error { return s.Meta.BindCluster(t.Context(), "aa") })
		synctest.Wait()
		if bound.Load() {
			t.Error("a repeated BindCluster was acknowledged before a sync")
		}
		release()

		if err := s.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
	})
}

// A barrier never joins an fsync that is already running, because that may not cover what the caller has read.
func TestBarrier_WaitsForNewSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newBlockingSyncFS()
		s := openTestStore(t, d.faulty, Options{})
		barrier := func() error { return s.Commits.Barrier(t.Context()) }
		release := d.blockSyncs()
		first := runAsync(t, barrier)
		synctest.Wait() // the first fsync is now blocked
		if _, err := s.Write(t.Context(), testKey(1), KindPut, putTx(encodeUint(2))); err != nil {
			t.Fatalf("write: %v", err)
		}
		second := runAsync(t, barrier)
		synctest.Wait()
		if first.Load() || second.Load() {
			t.Error("a barrier returned before its sync")
		}
		again := d.blockSyncs()
		release()
		synctest.Wait()
		if !first.Load() || second.Load() {
			t.Errorf("after the first sync, first barrier done=%v, second done=%v; want true, false", first.Load(), second.Load())
		}
		again()
		synctest.Wait()
		if got := d.valueAfterCrash(t); got != 2 || !second.Load() {
			t.Errorf("a crash after the second barrier leaves %d, want 2", got)
		}
		if err := s.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
	})
}

func walSyncCount(s *Store) uint64 { return s.engine.fs.WALSyncLatencies().Count() }

// applyUnsynced applies a batch that, unlike a commit, schedules no fsync of its own.
func applyUnsynced(t *testing.T, s *Store) {
	t.Helper()
	b := s.db.pebble.NewBatch()
	must.Do(t, b.Set(metaKey(metaUserPrefix+"k"), []byte("v"), nil))
	must.Do(t, s.Commits.applyBatch(b, pebble.NoSync))
}

// A barrier after a write causes a real WAL fsync, which committing an empty batch would not. Without a write it causes
// none.
func TestBarrier_SyncsWAL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		faulty := newFaultyFS(vfs.NewMem())
		s := openTestStore(t, faulty, Options{})
		time.Sleep(time.Second) // the fsyncs of Open end
		for range 3 {
			before := walSyncCount(s)
			applyUnsynced(t, s)
			must.Do(t, s.Commits.Barrier(t.Context()))
			must.Do(t, s.Commits.Barrier(t.Context()))
			if n := walSyncCount(s) - before; n != 1 {
				t.Errorf("a write and two barriers took %d fsyncs, want 1", n)
			}
		}

		boom := errors.New("boom")
		faulty.inject(failOps(boom, ".log", errorfs.OpFileSync, errorfs.OpFileSyncData))
		applyUnsynced(t, s)
		if err := s.Commits.Barrier(t.Context()); !errors.Is(err, ErrFailed) || !errors.Is(err, boom) {
			t.Errorf("a barrier whose sync failed: %v, want ErrFailed and the cause", err)
		}
	})
}

// All writes and barriers that arrive during a slow fsync share the next one.
func TestGroupCommit_SharesOneSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newBlockingSyncFS()
		s := openTestStore(t, d.faulty, Options{})
		release, barriers, syncs := d.blockSyncs(), s.Counters.Barriers.Load(), d.syncs.Load()
		for i := range 100 {
			runAsync(t, func() error { return s.Commits.Barrier(t.Context()) })
			runAsync(t, func() error { return syncPut(t.Context(), s, testKey(i), nil) })
			synctest.Wait()
		}
		release()
		time.Sleep(minSyncInterval) // the second fsync may be delayed by the minimum interval
		synctest.Wait()
		barriers, syncs = s.Counters.Barriers.Load()-barriers, d.syncs.Load()-syncs
		if barriers != 100 || syncs != 2 {
			t.Errorf("%d barriers and 100 writes took %d syncs, want 2: one for the first caller and one for the rest", barriers, syncs)
		}
		if err := s.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
	})
}

// On a disk with zero latency, concurrent writers share their fsyncs, and wait only for each other. Writes that nobody
// waits for get one fsync per minSyncInterval.
func TestGroupCommit_MinSyncInterval(t *testing.T) {
	const rounds, step = 50, 5 * time.Microsecond
	for name, tc := range map[string]struct {
		writers     int
		isUnawaited bool
		maxSyncs    int
	}{
		"one writer":   {writers: 1, maxSyncs: rounds},
		"two writers":  {writers: 2, maxSyncs: rounds},
		"many writers": {writers: 8, maxSyncs: rounds},
		"unawaited":    {writers: 4, isUnawaited: true, maxSyncs: 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := newBlockingSyncFS()
			s := openTestStore(t, d.faulty, Options{})
			mustPut(t, s, testKey(0), nil)
			time.Sleep(minSyncInterval)
			began := time.Now()

			// The writers begin together, and then pause for different times.
			var writers sync.WaitGroup
			for w := range tc.writers {
				writers.Go(func() {
					for range rounds {
						commit := must.Get(s.Write(t.Context(), testKey(w), KindPut, putTx(nil)))(t)
						if tc.isUnawaited {
							s.Commits.MarkUnawaited()
						} else {
							must.Do(t, commit.Wait(t.Context()))
						}
						time.Sleep(time.Duration(w+1) * step)
					}
				})
			}
			synctest.Wait()
			before := d.syncs.Load()
			writers.Wait()

			if took, limit := time.Since(began), time.Duration(rounds*tc.writers)*step; took > limit {
				t.Errorf("%s: the writes took %v, want at most %v", name, took, limit)
			}
			if syncs := int(d.syncs.Load() - before); syncs > tc.maxSyncs {
				t.Errorf("%s: %d fsyncs, want at most %d", name, syncs, tc.maxSyncs)
			}
			must.Do(t, s.Close())
		})
	}
}

// The key lock is released before the fsync, so that many writes to one key can share it.
func TestGroupCommit_KeyLockNotHeldDuringSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newBlockingSyncFS()
		s := openTestStore(t, d.faulty, Options{})
		release := d.blockSyncs()
		before := d.syncs.Load()
		written := runAsync(t, func() error {
			for n := range uint64(20) {
				if _, err := s.Write(t.Context(), testKey(1), KindPut, putTx(encodeUint(n))); err != nil {
					return err
				}
			}
			return nil
		})
		synctest.Wait()
		if !written.Load() {
			t.Error("a write waited for the sync of the one before")
		}
		release()
		if err := s.Commits.Barrier(t.Context()); err != nil {
			t.Errorf("barrier: %v", err)
		}
		if got := d.syncs.Load() - before; got > 4 {
			t.Errorf("20 writes and a barrier took %d syncs", got)
		}
		if err := s.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
	})
}

// Close waits for calls in flight, because Pebble must not be used after it is closed.
func TestClose_WaitsForCallsInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newBlockingSyncFS()
		s := openTestStore(t, d.faulty, Options{})
		if !s.engine.gate.enter() {
			t.Fatal("the gate is closed")
		}
		closed := runAsync(t, s.Close)
		synctest.Wait()
		if closed.Load() {
			t.Error("Close returned while a call was in flight")
		}
		s.engine.gate.leave()
		synctest.Wait()
		if !closed.Load() {
			t.Error("Close did not return after the last call")
		}
	})
}

// A closing store skips minSyncInterval. Failing compactions retry without delay during Close, so under synctest time
// would never advance and Close would hang.
func TestClose_SkipsMinSyncInterval(t *testing.T) {
	const keys = 200
	synctest.Test(t, func(t *testing.T) {
		s, _, near, far := openWithCorruptBlock(t, flushedFS(t, keys), keys)
		for s.Counters.Corruptions.Load() == 0 {
			mustPut(t, s, near, encodeUint(1))
			mustPut(t, s, far, encodeUint(1))
			if err := s.db.pebble.Flush(); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		s.Commits.syncs.lastStart, s.Commits.syncs.lastWaiters = time.Now().Add(-time.Nanosecond), 2
		done := runAsync(t, func() error { return s.Commits.Barrier(t.Context()) })
		synctest.Wait()
		if done.Load() {
			t.Error("the sync was not delayed after a group of two")
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
}

// durableCounters holds, for each key, the highest counter value that was reported as durable.
type durableCounters [16]atomic.Uint64

func (p *durableCounters) raise(n int, to uint64) {
	for {
		old := p[n].Load()
		if old >= to || p[n].CompareAndSwap(old, to) {
			return
		}
	}
}

func (p *durableCounters) snapshot() (out [16]uint64) {
	for i := range p {
		out[i] = p[i].Load()
	}
	return out
}

// No acknowledged state is lost in a crash (protocol rule R2). The test simulates power failures at random moments, while writers
// record what Commit.Wait acknowledged and readers record what they read before a barrier.
func TestCommit_CrashLosesNothingAcknowledged(t *testing.T) {
	seed := seeds.Next(t)
	t.Logf("seed %d", seed)
	fs := vfs.NewCrashableMem()
	s := openTestStore(t, fs, tinyMemTable)
	var written, observed durableCounters
	stop := make(chan struct{})
	var wg sync.WaitGroup
	for w := range 4 {
		wg.Go(func() { runIncrementer(t, s, rand.New(rand.NewPCG(seed, uint64(w))), &written, stop) })
		wg.Go(func() { runBarrierReader(t, s, rand.New(rand.NewPCG(seed, uint64(w+100))), &observed, stop) })
	}
	rng := rand.New(rand.NewPCG(seed, 1000))
	for crash := range seeds.Count(t, 30) {
		for target := s.Counters.Commits.Load() + rng.Int64N(200); s.Counters.Commits.Load() < target; {
			if s.Fault.Err() != nil {
				t.Fatal(s.Fault.Err())
			}
			runtime.Gosched() // let the writers run if GOMAXPROCS is 1
		}
		durable := [][16]uint64{written.snapshot(), observed.snapshot()}
		clone := fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: rng.IntN(101), RNG: rng})
		checkDurable(t, clone, crash, durable)
	}
	close(stop)
	wg.Wait()
}

// runIncrementer increments random keys until stop is closed, and records the acknowledged values.
func runIncrementer(t *testing.T, s *Store, rng *rand.Rand, p *durableCounters, stop <-chan struct{}) {
	for {
		select {
		case <-stop:
			return
		default:
		}
		n := rng.IntN(len(p))
		var next uint64
		c, err := s.Write(t.Context(), testKey(n), KindPut, func(tx *Tx) error {
			if o := tx.Object(); o != nil {
				next = decodeUint(o.Siblings[0].Value)
			}
			next++
			return putTx(append(encodeUint(next), make([]byte, rng.IntN(512))...))(tx)
		})
		if err != nil {
			t.Errorf("write: %v", err)
			return
		}
		if rng.IntN(4) == 0 {
			continue // leave this write unacknowledged
		}
		if err := c.Wait(t.Context()); err != nil {
			t.Errorf("wait: %v", err)
			return
		}
		p.raise(n, next)
	}
}

// runBarrierReader reads random keys until stop is closed. It records each value after a later fsync, which it gets
// from Barrier or from a write that changes nothing.
func runBarrierReader(t *testing.T, s *Store, rng *rand.Rand, p *durableCounters, stop <-chan struct{}) {
	for {
		select {
		case <-stop:
			return
		default:
		}
		n := rng.IntN(len(p))
		var held uint64
		var err error
		if rng.IntN(2) == 0 {
			held = decodeUint(readValue(t, s, testKey(n)))
			err = s.Commits.Barrier(t.Context())
		} else {
			var c *Commit
			c, err = s.Write(t.Context(), testKey(n), KindJoin, func(tx *Tx) error {
				if o := tx.Object(); o != nil {
					held = decodeUint(o.Siblings[0].Value)
				}
				return nil
			})
			if err == nil {
				err = c.Wait(t.Context())
			}
		}
		if err != nil {
			t.Errorf("barrier: %v", err)
			return
		}
		p.raise(n, held)
	}
}

func checkDurable(t *testing.T, fs vfs.FS, crash int, durable [][16]uint64) {
	t.Helper()
	s, err := Open("store", Options{FS: fs})
	if err != nil {
		t.Fatalf("crash %d: open: %v", crash, err)
	}
	for n := range durable[0] {
		got := decodeUint(readValue(t, s, testKey(n)))
		if acked, observed := durable[0][n], durable[1][n]; got < acked || got < observed {
			t.Errorf("crash %d: key %d has %d; %d was acknowledged, %d was read before a barrier", crash, n, got, acked, observed)
		}
	}
	if err := s.Close(); err != nil {
		t.Errorf("crash %d: close: %v", crash, err)
	}
}

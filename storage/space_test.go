package storage

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/clock"
	"github.com/hengedb/henge/storage/internal/disk"
)

// fakeSpace reports a 1,000-byte disk with as much free space as the test sets.
type fakeSpace struct{ free atomic.Uint64 }

func (r *fakeSpace) usage(string) (free, total uint64, err error) { return r.free.Load(), 1000, nil }

// openWithSpace opens a store with watermarks at 100 and 20 free bytes.
func openWithSpace(t *testing.T, r *fakeSpace, fs vfs.FS, ballast int64) *Store {
	t.Helper()
	return openTestStore(t, fs, Options{Space: r.usage, LowWater: 100, FullWater: 20, BallastBytes: ballast})
}

// refreshSpace runs a free space check and verifies the resulting level.
func refreshSpace(t *testing.T, s *Store, want disk.SpaceLevel) {
	t.Helper()
	s.engine.space.Refresh()
	if got := s.Space.State().Level; got != want {
		t.Fatalf("with %d bytes free the disk is %v, want %v", s.Space.State().Free, got, want)
	}
}

// setObjectTx returns a Write callback that stores sizedObject(n, size).
func setObjectTx(n uint64, size int) func(*Tx) error {
	return func(tx *Tx) error {
		tx.SetObject(sizedObject(n, size))
		return nil
	}
}

// sizedObject returns an object with one value of the given size, whose dot has counter n.
func sizedObject(n uint64, size int) *causal.Object {
	var none *causal.Object
	return none.Put(causal.Write{Dot: causal.Dot{Actor: 1, Counter: n}, Stamp: 1, Policy: causal.Siblings, Generation: 1, Value: make([]byte, size)})
}

// valueHintTx returns a Write callback that stores a hint with an object.
func valueHintTx(n uint64) func(*Tx) error {
	return func(tx *Tx) error {
		tx.SetHint(&Hint{Targets: []ring.NodeID{9}, Mark: n, W: 2, Since: 1, Object: sizedObject(n, 10)})
		return nil
	}
}

// referenceHintTx returns a Write callback that stores a reference hint.
func referenceHintTx(n uint64) func(*Tx) error {
	return func(tx *Tx) error {
		tx.SetHint(&Hint{Targets: []ring.NodeID{9}, Mark: n, W: 2, Since: 1})
		return nil
	}
}

func deleteHintTx(tx *Tx) error {
	tx.SetHint(nil)
	return nil
}

// pressureCase is a combination of free space level and L0 sublevel count.
type pressureCase struct {
	level     disk.SpaceLevel
	sublevels int32
}

// fakeStuckL0 makes the store see n L0 sublevels and failing compactions, until the next flush.
func fakeStuckL0(s *Store, n int32) {
	for s.writeCtl.pendingUpdates.Load() > 0 { // wait for the update that Open started
		runtime.Gosched()
	}
	s.writeCtl.sublevels.Store(n)
	s.writeCtl.compactionFailing.Store(n > 0)
}

// Low space, and an L0 backlog with failing compactions, reject the same kinds of write. Meta records are
// always accepted.
func TestDiskFull_RejectsByWriteKind(t *testing.T) {
	nothing := func(*Tx) error { return nil }
	bigHint := func(tx *Tx) error {
		tx.SetHint(&Hint{Targets: []ring.NodeID{9, 10}, W: 2, Since: 1})
		return nil
	}

	for name, test := range map[string]struct {
		kind      WriteKind
		key       int // key 1 has a 100-byte value and a hint; key 2 does not exist
		change    func(*Tx) error
		low, full bool // whether the write is accepted at that level
	}{
		"a put":                          {KindPut, 2, setObjectTx(9, 10), false, false},
		"a put of a smaller value":       {KindPut, 1, setObjectTx(9, 10), false, false},
		"a put that changes nothing":     {KindPut, 1, nothing, true, true},
		"a delete of a larger value":     {KindDelete, 1, setObjectTx(9, 0), true, true},
		"a delete of an absent key":      {KindDelete, 2, setObjectTx(9, 0), true, false},
		"a replicated object":            {KindJoin, 2, setObjectTx(9, 10), true, false},
		"a smaller replicated object":    {KindJoin, 1, setObjectTx(9, 10), true, true},
		"a repair":                       {KindRepair, 2, setObjectTx(9, 10), true, false},
		"a new reference hint":           {KindHint, 2, referenceHintTx(9), true, false},
		"a new hint with a value":        {KindHint, 2, valueHintTx(9), false, false},
		"a hint that grows":              {KindHint, 1, bigHint, true, false},
		"a hint update of the same size": {KindHint, 1, referenceHintTx(9), true, true},
		"recording a delivery":           {KindNote, 1, bigHint, true, true},
		"deleting a hint":                {KindNote, 1, deleteHintTx, true, true},
		"a removal":                      {KindRepair, 1, func(tx *Tx) error { tx.SetObject(nil); return nil }, true, true},
		"a removal of an absent key":     {KindRepair, 2, func(tx *Tx) error { tx.SetObject(nil); return nil }, true, true},
	} {
		t.Run(name, func(t *testing.T) {
			for short, allowed := range map[pressureCase]bool{
				{disk.SpaceOK, 0}: true, {disk.SpaceLow, 0}: test.low, {disk.SpaceFull, 0}: test.full,
				{disk.SpaceOK, l0StallThreshold}: test.low, {disk.SpaceOK, l0RejectThreshold}: test.full,
			} {
				level := short.level
				r := &fakeSpace{}
				r.free.Store(1000)
				s := openWithSpace(t, r, vfs.NewMem(), 0)
				for _, change := range []func(*Tx) error{setObjectTx(1, 100), referenceHintTx(1)} {
					if _, err := s.Write(t.Context(), testKey(1), KindRepair, change); err != nil {
						t.Fatalf("write: %v", err)
					}
				}

				r.free.Store(map[disk.SpaceLevel]uint64{disk.SpaceOK: 100, disk.SpaceLow: 99, disk.SpaceFull: 19}[level])
				refreshSpace(t, s, level)
				fakeStuckL0(s, short.sublevels)

				commits := s.Counters.Commits.Load()
				c, err := s.Write(t.Context(), testKey(test.key), test.kind, test.change)
				if allowed && err != nil {
					t.Errorf("%+v: %v, want success", short, err)
				}
				if !allowed && (c != nil || !errors.Is(err, ErrFull) || s.Counters.Commits.Load() != commits || s.Counters.Refused.Load() != 1) {
					t.Errorf("%+v: %v, %v after %d commits, want ErrFull and none", short, c, err, s.Counters.Commits.Load()-commits)
				}
				if err := s.Meta.Save(t.Context(), "decision", nil); err != nil {
					t.Errorf("%+v: meta record: %v", short, err)
				}
			}
		})
	}
}

func TestBallast_DeletedAndRecreated(t *testing.T) {
	r, fs := &fakeSpace{}, vfs.NewMem()
	r.free.Store(1000)
	s := openWithSpace(t, r, fs, 50)
	exists := func() bool {
		info, err := fs.Stat(fs.PathJoin("store", "BALLAST"))
		return err == nil && info.Size() == 50
	}
	for _, step := range []struct {
		free  uint64
		level disk.SpaceLevel
		want  bool
	}{
		{1000, disk.SpaceOK, true}, {99, disk.SpaceLow, true}, {19, disk.SpaceFull, false}, {60, disk.SpaceLow, false},
		{150, disk.SpaceOK, false}, {151, disk.SpaceOK, true}, {10, disk.SpaceFull, false},
	} {
		r.free.Store(step.free)
		refreshSpace(t, s, step.level)
		if got := exists(); got != step.want {
			t.Errorf("with %d bytes free, ballast exists=%v, want %v", step.free, got, step.want)
		}
	}
	if err := s.Close(); err != nil {
		t.Fatalf("close: %v", err)
	}
}

func TestBallast_DeletedOnENOSPC(t *testing.T) {
	r, mem := &fakeSpace{}, vfs.NewMem()
	faulty := newFaultyFS(mem)
	r.free.Store(1000)
	s := openWithSpace(t, r, faulty, 50)
	refreshSpace(t, s, disk.SpaceOK)
	path := mem.PathJoin("store", "BALLAST")
	faulty.inject(func(op errorfs.Op) error {
		if _, err := mem.Stat(path); op.Kind == errorfs.OpFileWrite && err == nil {
			return syscall.ENOSPC
		}
		return nil
	})
	mustPut(t, s, testKey(1), encodeUint(1))
	if _, err := mem.Stat(path); err == nil {
		t.Error("the ballast is still there")
	}
}

// manualTimers is the timer queue of a manualClock.
type manualTimers struct {
	mu     chan struct{}
	timers []*manualTimer
}

type manualTimer struct {
	stopped atomic.Bool
	f       func()
	after   time.Duration
}

func (t *manualTimer) Stop() bool { return !t.stopped.Swap(true) }

func TestSpace_CheckedPeriodicallyAndAfterBurst(t *testing.T) {
	must.SkipUnlessLong(t)
	r := &fakeSpace{}
	r.free.Store(1000)
	c := &manualClock{mu: make(chan struct{}, 1)}
	s := openTestStore(t, vfs.NewMem(), Options{Clock: c, Space: r.usage, LowWater: 100, FullWater: 20})
	s.WAL.stop() // leaves only the timers of the space checks
	r.free.Store(50)
	if after := c.fireNext(); after != 0 {
		t.Errorf("the first check is %v after Open, want immediately", after)
	}
	if s.Space.State().Level != disk.SpaceLow {
		t.Errorf("level %v after the first check, want low", s.Space.State().Level)
	}
	r.free.Store(1000)
	if after := c.fireNext(); after <= 0 || after > time.Second || s.Space.State().Level != disk.SpaceOK {
		t.Errorf("the next check is after %v and finds %v; want at most %v and ok", after, s.Space.State().Level, time.Second)
	}
	for range 5 {
		mustPut(t, s, testKey(1), make([]byte, 8<<20))
	}
	if after := c.fireNext(); after != 0 {
		t.Errorf("the check after a burst is after %v, want immediately", after)
	}
	if err := s.Close(); err != nil {
		t.Fatalf("close: %v", err)
	}
	if c.pendingTimers() != 0 {
		t.Error("a timer is set after Close")
	}
}

// manualClock is a clock whose timers fire only when the test fires them.
type manualClock struct {
	clock.System
	manualTimers
}

// Now returns a fixed time, so that the compaction pacer never waits for a timer.
func (c *manualClock) Now() time.Time { return time.Unix(1<<30, 0) }

// AfterFunc queues f for fireNext.
func (c *manualClock) AfterFunc(d time.Duration, f func()) clock.Timer {
	c.mu <- struct{}{}
	defer func() { <-c.mu }()
	t := &manualTimer{f: f, after: d}
	c.timers = append(c.timers, t)
	return t
}

// fireNext runs the oldest timer that has not been stopped, and returns its delay.
func (c *manualClock) fireNext() time.Duration {
	for {
		c.mu <- struct{}{}
		t := c.timers[0]
		c.timers = c.timers[1:]
		<-c.mu
		if t.Stop() {
			t.f()
			return t.after
		}
	}
}

func (c *manualClock) pendingTimers() (n int) {
	c.mu <- struct{}{}
	defer func() { <-c.mu }()
	for _, t := range c.timers {
		if !t.stopped.Load() {
			n++
		}
	}
	return n
}

// noSpaceFaults are the ways in which a disk can run out of space.
var noSpaceFaults = map[string]func(errorfs.Op) error{
	"WAL write":      failOps(syscall.ENOSPC, ".log", errorfs.OpFileWrite),
	"WAL creation":   failOps(syscall.ENOSPC, ".log", errorfs.OpCreate, errorfs.OpReuseForWrite),
	"manifest write": failOps(syscall.ENOSPC, "MANIFEST", errorfs.OpFileWrite),
	"all writes":     failWithNoSpace,
	"quota exceeded": failOps(syscall.EDQUOT, ".log", errorfs.OpFileWrite, errorfs.OpCreate, errorfs.OpReuseForWrite),
}

// failWithNoSpace simulates a full disk.
func failWithNoSpace(op errorfs.Op) error {
	switch op.Kind {
	case errorfs.OpCreate, errorfs.OpFileWrite, errorfs.OpReuseForWrite:
		return syscall.ENOSPC
	}
	return nil
}

// Writes wait on a full disk and resume once space is freed, without a restart. The test cannot use synctest, because
// Pebble holds a mutex while it creates a WAL.
func TestDiskFull_WritesResume(t *testing.T) {
	for name, injector := range noSpaceFaults {
		t.Run(name, func(t *testing.T) {
			mem := vfs.NewCrashableMem()
			faulty := newFaultyFS(mem)
			s := openTestStore(t, faulty, tinyMemTable)
			mustPut(t, s, testKey(0), encodeUint(1))

			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			var rejected atomic.Int64
			faulty.inject(func(op errorfs.Op) error {
				err := injector(op)
				if err != nil && rejected.Add(1) == 4 {
					cancel() // the operation has been retried several times
				}
				return err
			})

			for i := 0; ctx.Err() == nil; i++ {
				if err := syncPut(ctx, s, testKey(i%100), incompressible(1<<10)); err != nil && !errors.Is(err, context.Canceled) {
					t.Fatalf("put on a full disk: %v, want context.Canceled", err)
				}
			}
			if err := s.Fault.Err(); err != nil {
				t.Fatalf("a full disk failed the store: %v", err)
			}

			faulty.stopInjecting()
			for i := range 100 {
				mustPut(t, s, testKey(i), encodeUint(uint64(i)))
			}
			if err := s.Close(); err != nil {
				t.Errorf("close: %v", err)
			}

			after := openTestStore(t, mem.CrashClone(vfs.CrashCloneCfg{}), tinyMemTable)
			for i := range 100 {
				if got := decodeUint(readValue(t, after, testKey(i))); got != uint64(i) {
					t.Errorf("key %d holds %d", i, got)
				}
			}
		})
	}
}

// Close returns on a full disk, and the writes that were waiting for space fail instead of being acknowledged.
func TestDiskFull_CloseFailsWaitingWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem := vfs.NewCrashableMem()
		faulty := newFaultyFS(mem)
		s := openTestStore(t, faulty, tinyMemTable)
		mustPut(t, s, testKey(0), encodeUint(1))
		faulty.inject(failWithNoSpace)
		var waiting sync.WaitGroup
		for i := range 4 {
			waiting.Go(func() {
				if err := syncPut(t.Context(), s, testKey(i), encodeUint(2)); !errors.Is(err, ErrFailed) {
					t.Errorf("put that was waiting for space during Close: %v, want ErrFailed", err)
				}
			})
		}
		time.Sleep(time.Minute)
		if err := s.Close(); !errors.Is(err, ErrFailed) {
			t.Errorf("close: %v, want ErrFailed", err)
		}
		waiting.Wait()
		faulty.stopInjecting()
		checkAcked(t, openTestStore(t, faulty, Options{}), map[Key]uint64{testKey(0): 1})
	})
}

package storage

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/storage/clock"
)

// Timestamps keep increasing when the wall clock is set back, including across crashes.
func TestClock_Monotonic(t *testing.T) {
	fs := vfs.NewCrashableMem()
	c := &jumpingClock{}
	s := openTestStore(t, fs, Options{Clock: c})
	var last = s.Clock.Now()
	for _, seconds := range []int64{0, 3600, 0, -3600} {
		c.seconds.Store(seconds)
		for range 3 {
			mustPut(t, s, testKey(1), nil)
			o, err := s.Read(t.Context(), testKey(1))
			if err != nil {
				t.Fatalf("read: %v", err)
			}
			ts, now := o.MaxStamp(), s.Clock.Now()
			if ts <= last || now < ts {
				t.Errorf("with the clock offset by %d s: timestamp %d after %d, then Now is %d", seconds, ts, last, now)
			}
			last = now
		}
		fs = fs.CrashClone(vfs.CrashCloneCfg{})
		s = openTestStore(t, fs, Options{Clock: c})
		if now := s.Clock.Now(); now < last {
			t.Errorf("after a crash with the clock offset by %d s: Now is %d, was %d", seconds, now, last)
		}
	}
}

// After a clean shutdown, the clock resumes where it has stopped, even if the wall clock has been set back.
func TestClock_CleanShutdownStoresExactTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs, c := vfs.NewMem(), &offsetClock{}
		for _, step := range []time.Duration{0, -time.Hour} {
			s := openTestStore(t, fs, Options{Clock: c})
			mustPut(t, s, testKey(1), nil)
			last := s.Clock.Now()
			c.by.Add(int64(step))
			must.Do(t, s.Close())

			s = openTestStore(t, fs, Options{Clock: c})
			if now := s.Clock.Now(); now != last {
				t.Errorf("with a step of %v, the clock has stopped at %d and resumes at %d", step, last, now)
			}
			must.Do(t, s.Close())
		}
	})
}

// offsetClock is a clock that a test can move forward.
type offsetClock struct {
	clock.System
	by atomic.Int64
}

func (c *offsetClock) Now() time.Time { return c.System.Now().Add(time.Duration(c.by.Load())) }

// The wall clock jumps forward while fsyncs are blocked. Now must not pass the durable bound,
// and no timestamp above it may count as durable, because a restart would go back behind it.
func TestClock_BoundPersistedBeforeUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, c := newBlockingSyncFS(), &offsetClock{}
		s := openTestStore(t, d.faulty, Options{Clock: c})
		start := s.Clock.Now()
		release := d.blockSyncs()
		c.by.Store(int64(time.Hour))

		reserved := must.Get(s.Clock.Reserve(t.Context(), NoStallLimit))(t)
		if ahead := reserved.Time().Sub(start.Time()); ahead < time.Hour {
			t.Errorf("the reserved timestamp is %v after the start, want an hour", ahead)
		}
		isDurable := runAsync(t, func() error { return s.Clock.AwaitDurable(t.Context(), reserved, NoStallLimit) })
		isCurrent := runAsync(t, func() error { return s.Clock.Await(t.Context()) })
		synctest.Wait()
		if isDurable.Load() || isCurrent.Load() || s.Clock.IsDurable(reserved) {
			t.Error("a timestamp above the persisted bound counts as durable")
		}

		shown := s.Clock.Now()
		crash := d.mem.CrashClone(vfs.CrashCloneCfg{})
		if after := openTestStore(t, crash, Options{}).Clock.Now(); after < shown || shown < start {
			t.Errorf("the clock shows %d, %d, and %d after a crash", start, shown, after)
		}

		release()
		synctest.Wait()
		if !isDurable.Load() || !isCurrent.Load() {
			t.Error("the callers did not resume after the bound was persisted")
		}
		if now := s.Clock.Now(); now < reserved {
			t.Errorf("the clock is stuck at %v, before %v", now.Time(), reserved.Time())
		}
		must.Do(t, s.Close())
	})
}

// The bound shares the fsync of a write, whether it has passed or is about to, and an idle store does not fsync.
func TestClock_BoundSharesFsync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newBlockingSyncFS()
		s := openTestStore(t, d.faulty, Options{})
		synctest.Wait()

		for _, pause := range []time.Duration{time.Minute, 1200 * time.Millisecond, 3 * time.Second} {
			before := d.syncs.Load()
			time.Sleep(pause)
			mustPut(t, s, testKey(1), nil)
			synctest.Wait()
			if syncs := d.syncs.Load() - before; syncs != 1 {
				t.Errorf("a pause of %v and a put took %d fsyncs, want 1", pause, syncs)
			}

			// A restart resumes from the bound, which is two seconds ahead.
			restarted := openTestStore(t, d.mem.CrashClone(vfs.CrashCloneCfg{}), Options{})
			if lead := time.Until(restarted.Clock.Now().Time()); lead != 2*time.Second {
				t.Errorf("after a pause of %v, a put and a crash, the clock is %v ahead, want 2s", pause, lead)
			}
			must.Do(t, restarted.Close())
		}
	})
}

// If fsyncs take longer than the usual lead, the bound must still be in the future once it is durable.
func TestClock_LeadCoversSlowFsync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newBlockingSyncFS()
		s := openTestStore(t, d.faulty, Options{})
		for range 3 {
			time.AfterFunc(3*time.Second, d.blockSyncs())
			mustPut(t, s, testKey(1), nil)
		}

		if lag := time.Since(s.Clock.Now().Time()); lag > 0 {
			t.Errorf("the clock stopped %v before the end of the last fsync", lag)
		}
	})
}

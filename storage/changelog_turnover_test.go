package storage

import (
	"encoding/json"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// clockErrors has the offsets from the true time of the clocks that can affect the start of a log.
type clockErrors struct {
	lateRecord time.Duration // of another member
	turnover   time.Duration // of the store, when the other replicas are replaced
	restart    time.Duration // of the store, when it opens again
}

// Whichever clock is wrong, the start of each log survives a restart, and a reader can continue from there. An earlier start
// would hide a gap from the reader, and one that the store's clock has not reached would reset it again and again.
func TestTurnover_LogStartSurvivesWrongClocks(t *testing.T) {
	must.SkipUnlessLong(t)
	offsets := []time.Duration{-time.Hour, 0, time.Hour}
	for _, lateRecord := range offsets {
		for _, turnover := range offsets {
			for _, restart := range offsets {
				clocks := clockErrors{lateRecord, turnover, restart}
				t.Run(fmt.Sprintf("%v,%v,%v", lateRecord, turnover, restart), func(t *testing.T) {
					synctest.Test(t, clocks.checkLogStarts)
				})
			}
		}
	}
}

func (e clockErrors) checkLogStarts(t *testing.T) {
	fs, wall := vfs.NewCrashableMem(), &offsetClock{}
	s := &rolloutStore{Store: openTestStore(t, fs, Options{Clock: wall}), t: t}
	s.install(nil, s.NodeID(), 101, 102)

	// The store is idle, so its clock stops long before the turnover.
	time.Sleep(10 * time.Minute)
	wall.by.Store(int64(e.turnover))
	s.Changes.NoteLateRecord(causal.StampOf(time.Now().Add(e.lateRecord)))
	s.install(nil, s.NodeID(), 103, 104)

	starts := map[uint64]causal.Stamp{}
	for _, number := range []uint64{1, 1 | logFlagExpiries, 1 | logFlagExpiries | logFlagLinearizable} {
		starts[number] = s.Changes.turnover.Load().completeSince(number)
		if starts[number] == 0 {
			t.Fatalf("log %#x has not started anew", number)
		}
	}

	crashed := fs.CrashClone(vfs.CrashCloneCfg{})
	wall.by.Store(int64(e.restart))
	must.Do(t, s.Close())

	for ending, disk := range map[string]vfs.FS{"crash": crashed, "shutdown": fs} {
		s.Store = openTestStore(t, disk, Options{Clock: wall})
		s.install(nil, s.NodeID(), 103, 104)
		_, next, err := s.Changes.Read(t.Context(), ChangesFrom{Bucket: testKey(0).Bucket, Number: 1, At: starts[1], Copies: starts[1]}, 1)
		must.Do(t, err)

		for number, start := range starts {
			if got := s.Changes.CompleteSince(number); got != start || next.At < start {
				t.Errorf("after a %s, log %#x starts at %v and ends at %v; it started at %v", ending, number, got.Time(), next.At.Time(), start.Time())
			}
		}
		must.Do(t, s.Close())
	}
}

// Release 0.12.0 saves a start without a bound of the clock that covers it. A store that opens on a slow clock must keep that
// start when the members change.
func TestTurnover_SlowClockKeepsStartBeyondBound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &rolloutStore{Store: openTestStore(t, vfs.NewMem(), Options{}), t: t}
		start := causal.StampOf(time.Now().Add(time.Hour))
		saved := turnover{Members: []ring.NodeID{s.NodeID(), 101, 102}, Replicas: 3, CompleteSince: start}
		must.Do(t, s.Meta.put(t.Context(), metaTurnover, must.Get(json.Marshal(saved))(t)))

		for _, others := range [][]ring.NodeID{{101, 102, 103}, {104, 105}} {
			s.install(nil, append(others, s.NodeID())...)
			for _, number := range []uint64{1, 1 | logFlagExpiries} {
				if got := s.Changes.CompleteSince(number); got != start {
					t.Errorf("with the members %v, log %#x starts at %v, want %v", others, number, got.Time(), start.Time())
				}
			}
		}
		must.Do(t, s.Close())
	})
}

// Release 0.12.0 saves its events without such a bound too. One that becomes the start on a slow clock must keep its time.
func TestTurnover_SlowClockKeepsEventBeyondBound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &rolloutStore{Store: openTestStore(t, vfs.NewMem(), Options{}), t: t}
		event := causal.StampOf(time.Now().Add(time.Hour))
		one := replacements{Events: []causal.Stamp{event}}
		saved := turnover{Members: []ring.NodeID{s.NodeID(), 101, 102, 103, 104}, Replicas: 3, replacements: one, Changes: &one, Linearizable: one}
		must.Do(t, s.Meta.put(t.Context(), metaTurnover, must.Get(json.Marshal(saved))(t)))

		for _, others := range [][]ring.NodeID{{102, 103, 104}, {103, 104}} {
			s.install(nil, append(others, s.NodeID())...)
			for _, number := range []uint64{1, 1 | logFlagExpiries} {
				if got := s.Changes.CompleteSince(number); got != event {
					t.Errorf("with the members %v, log %#x starts at %v, want %v", others, number, got.Time(), event.Time())
				}
			}
		}
		must.Do(t, s.Close())
	})
}

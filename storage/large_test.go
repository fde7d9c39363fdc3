package storage

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/storage/causal"
)

// askedRoom is a Room that keeps what it was asked for.
type askedRoom struct {
	asked []int64
	err   error
}

func (r *askedRoom) Await(_ context.Context, bytes int64) error {
	r.asked = append(r.asked, bytes)
	return r.err
}

var errCrowded = errors.New("crowded")

// A large object is read once there is room for it, also by a store that has just been opened
// and knows nothing of it. A small one needs none.
func TestALargeObjectIsReadOnceThereIsRoom(t *testing.T) {
	fs, large := vfs.NewMem(), make([]byte, largeObject)
	for _, when := range []string{"just written", "opened again", "weighed before"} {
		t.Run(when, func(t *testing.T) {
			s := open(t, fs, Options{})
			if when == "just written" {
				mustPut(t, s, key(1), large)
				mustPut(t, s, key(2), large[:largeObject/2])
			}
			for range 2 {
				none := &askedRoom{err: errCrowded}
				if o, err := s.Read(WithRoom(t.Context(), none), key(1)); o != nil || !errors.Is(err, errCrowded) || len(none.asked) != 1 {
					t.Errorf("without room: %v, %v, asked for %v", o, err, none.asked)
				}
			}
			some := &askedRoom{}
			o, err := s.Read(WithRoom(t.Context(), some), key(1))
			if err != nil || len(o.Siblings[0].Value) != len(large) || len(some.asked) != 1 || some.asked[0] < largeObject {
				t.Errorf("with room: %v, asked for %v", err, some.asked)
			}
			if o, err := s.Read(WithRoom(t.Context(), &askedRoom{err: errCrowded}), key(2)); err != nil || o == nil {
				t.Errorf("a small one: %v, %v", o, err)
			}
			must.Do(t, s.Close())
		})
	}
}

// Large blocks are loaded one at a time where many reads load blocks that memory does not
// know. Small ones pass by.
func TestLargeBlocksAreLoadedInTurn(t *testing.T) {
	fs := vfs.NewMem()
	s := open(t, fs, Options{})
	large := make([]byte, 2<<20)
	for i := range large {
		large[i] = byte(i * i >> 8)
	}
	for i := range 100 {
		mustPut(t, s, key(i), number(uint64(i)))
	}
	mustPut(t, s, key(100), large)
	must.Do(t, s.Close())
	s = open(t, fs, Options{})
	must.Do(t, s.db.pebble.Compact(t.Context(), []byte{0}, []byte{0xff}, false))
	s.db.loads.blind.Add(blindReads)
	s.db.loads.large <- struct{}{}
	ctx, cancel := context.WithCancel(t.Context())
	room := &askedRoom{}
	read := make(chan error)
	go func() {
		_, err := s.Read(WithRoom(ctx, room), key(100))
		read <- err
	}()
	passed := 0
	for i := range 100 {
		// A few lie in the large one's block.
		if blocks, err := s.db.pebble.EstimateDiskUsage(storedKey(key(i)), storedKey(key(i))); err != nil || blocks > usualBlocks {
			continue
		}
		if o, err := s.Read(WithRoom(ctx, room), key(i)); err != nil || o == nil {
			t.Errorf("small: %v, %v", o, err)
		}
		passed++
	}
	cancel()
	if err := <-read; !errors.Is(err, context.Canceled) || passed < 50 {
		t.Errorf("the large one: %v; %d small ones were read meanwhile", err, passed)
	}
	<-s.db.loads.large
	room.asked = nil // the first read asked, too, if memory had the size by then
	if _, err := s.Read(WithRoom(t.Context(), room), key(100)); err != nil || len(room.asked) != 1 {
		t.Errorf("in its turn: %v, asked for %v", err, room.asked)
	}
}

// storedKey is what an object is stored under.
func storedKey(k Key) []byte { return appendKey(nil, sectionObject, k.Position(), k) }

// Pebble keeps a large change in memory until it is in a table, and holds up all writers where
// there are too many. Those that come at once wait for each other, and nobody else for them.
func TestLargeChangesHoldUpNoOtherWriter(t *testing.T) {
	must.HaveTime(t)
	s := open(t, vfs.NewMem(), Options{})
	var puts sync.WaitGroup
	for i := range 8 {
		puts.Go(func() {
			if err := put(t.Context(), s, key(i), noise(4<<20)); err != nil {
				t.Error(err)
			}
		})
	}
	puts.Wait()
	if stalls := s.Counters.Stalls.Load(); stalls > 0 {
		t.Errorf("writers were held up %d times", stalls)
	}
}

// A large value is copied once on its way into a batch: each copy takes memory that the kernel
// has to find. Pebble keeps what it knows of a batch for the next one, large or small.
func TestABatchTakesNoMoreMemoryThanItsObject(t *testing.T) {
	s := open(t, vfs.NewMem(), Options{})
	for _, size := range []int{100, 8 << 20, 100} {
		o := (*causal.Object)(nil).Put(causal.Write{Dot: causal.Dot{Actor: 1, Counter: 1}, Value: noise(size), Policy: causal.Siblings, Generation: 1})
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		b := s.db.newBatch(o)
		stored, err := encodeObject(b, []byte("key"), o)
		runtime.ReadMemStats(&after)
		if err != nil || stored < size {
			t.Errorf("%d bytes stored of %d, %v", stored, size, err)
		}
		if taken := after.TotalAlloc - before.TotalAlloc; taken > uint64(size*5/4+maxScratch) {
			t.Errorf("%d bytes were taken for %d", taken, size)
		}
		if err := b.Close(); err != nil {
			t.Error(err)
		}
	}
}

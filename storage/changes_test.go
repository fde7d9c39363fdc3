package storage

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// watched is a document in which the bucket of the tests has a log of changes.
func watched(version, number uint64, nodes ...ring.NodeID) *ring.Document {
	d := document(version, nodes...)
	d.Buckets = []ring.Bucket{{Name: "fruit", Generation: 1, Changes: number}}
	return d
}

// watch turns the log of the bucket on.
func watch(t testing.TB, s *Store, number uint64) {
	t.Helper()
	must.Do(t, s.Install(watched(number, number, s.NodeID())))
}

// earlier is a minute ago, by the store's clock.
func earlier(s *Store) causal.Stamp { return causal.StampOf(s.Clock.Now().Time().Add(-time.Minute)) }

// follower reads a log as a consumer does, and notes how often each dot came.
type follower struct {
	place ChangesFrom
	told  map[causal.Dot]int
	keys  []string
}

func follow(number uint64, from causal.Stamp) *follower {
	return &follower{place: ChangesFrom{Bucket: "fruit", Number: number, At: from, Copies: from}, told: map[causal.Dot]int{}}
}

// read takes what there is now, a few records at a time.
func (f *follower) read(t testing.TB, s *Store) {
	t.Helper()
	for {
		changes, next, err := s.Changes.Read(t.Context(), f.place, 7)
		if err != nil {
			t.Fatalf("changes from %+v: %v", f.place, err)
		}
		if next.At < f.place.At || next.Copies < f.place.Copies {
			t.Fatalf("after %+v comes %+v", f.place, next)
		}
		for _, c := range changes {
			f.keys = append(f.keys, c.Key.Key)
			for _, d := range c.Dots {
				f.told[d]++
			}
		}
		if f.place = next; len(changes) == 0 {
			return
		}
	}
}

// dotOf is the dot of the one version under a key.
func dotOf(t testing.TB, s *Store, k Key) causal.Dot {
	t.Helper()
	o, err := s.Read(t.Context(), k)
	if err != nil || o == nil || len(o.Siblings) != 1 {
		t.Fatalf("read %v: %+v, %v", k, o, err)
	}
	return o.Siblings[0].Dot
}

// A crash leaves a record for each change that is left, for both are in one batch.
func TestEachChangeIsInTheLogThatACrashLeaves(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := open(t, fs, small)
	watch(t, s, 2)
	for i := range 200 {
		if i%50 == 0 {
			after := open(t, fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50, RNG: rand.New(rand.NewPCG(1, uint64(i)))}), small)
			watch(t, after, 2)
			f := follow(2, earlier(after))
			f.read(t, after)
			for n := range i {
				if dot := dotOf(t, after, key(n)); f.told[dot] != 1 {
					t.Errorf("after a crash with %d keys, the log tells %d times of key %d", i, f.told[dot], n)
				}
			}
			must.Do(t, after.Close())
		}
		mustPut(t, s, key(i), number(uint64(i)))
	}
}

// A round folds counters, or narrows a context. Consumers know all that is left.
func TestWhatARoundLeavesIsNoChange(t *testing.T) {
	s := open(t, vfs.NewMem(), small)
	watch(t, s, 2)
	mustPut(t, s, key(0), number(1))
	fold := causal.Dot{Actor: 9, Counter: 1}
	c, err := s.Write(t.Context(), key(0), KindDelete, func(tx *Tx) error {
		o := *tx.Object()
		o.Siblings = slices.Clone(o.Siblings)
		o.Siblings[0].Dot, o.Context = fold, o.Context.Join(causal.NewContext(0, fold))
		tx.Reap(&o)
		return nil
	})
	if err == nil {
		err = c.Applied(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	f := follow(2, earlier(s))
	f.read(t, s)
	if dotOf(t, s, key(0)) != fold || len(f.told) != 1 || f.told[fold] != 0 {
		t.Errorf("the log tells of %v, and the store holds %v", f.told, dotOf(t, s, key(0)))
	}
}

// Writes end in another order than they begin, and a reader that follows them misses none.
func TestAReaderThatFollowsWritersMissesNone(t *testing.T) {
	s := open(t, vfs.NewMem(), small)
	watch(t, s, 2)
	const writers, each = 8, 200
	var busy sync.WaitGroup
	for w := range writers {
		busy.Go(func() {
			for i := range each {
				c, err := s.Write(t.Context(), key(w*each+i), KindPut, putting(noise(100*(1+w))))
				if err == nil {
					err = c.Applied(t.Context())
				}
				if err != nil {
					t.Errorf("write: %v", err)
				}
			}
		})
	}
	done := make(chan struct{})
	go func() { busy.Wait(); close(done) }()
	f := follow(2, earlier(s))
	for over := false; !over; {
		select {
		case <-done:
			over = true
		default:
		}
		f.read(t, s)
		runtime.Gosched() // for the writers, if there is one processor
	}
	f.read(t, s)
	for i := range writers * each {
		if dot := dotOf(t, s, key(i)); f.told[dot] != 1 {
			t.Errorf("the reader was told %d times of key %d", f.told[dot], i)
		}
	}
}

func TestOnlyBucketsThatAskForALogHaveOne(t *testing.T) {
	s := open(t, vfs.NewMem(), small)
	mustPut(t, s, key(1), number(1))
	if _, _, err := s.Changes.Read(t.Context(), ChangesFrom{Bucket: "fruit", Number: 2, At: 1, Copies: 1}, 10); !errors.Is(err, ErrNoLog) {
		t.Errorf("a log that nobody asked for: %v", err)
	}
	watch(t, s, 2)
	if _, _, err := s.Changes.Read(t.Context(), ChangesFrom{Bucket: "fruit", Number: 2, At: 1, Copies: 1}, 10); !errors.Is(err, ErrForgotten) {
		t.Errorf("from before the log was turned on: %v, want ErrForgotten", err)
	}
	f := follow(2, s.Clock.Now()+1)
	mustPut(t, s, key(2), number(2))
	mustPut(t, s, Key{Bucket: "trees", Key: "oak"}, number(3))
	f.read(t, s)
	if !slices.Equal(f.keys, []string{"key-2"}) {
		t.Errorf("the log has %q, want key-2 alone", f.keys)
	}
	install(t, s, 3, s.NodeID())
	if _, _, err := s.Changes.Read(t.Context(), f.place, 10); !errors.Is(err, ErrNoLog) {
		t.Errorf("a log that was turned off: %v", err)
	}
	must.Do(t, s.Changes.Forget(t.Context()))
	if left, err := s.db.anyWithin([]byte{byte(sectionChange)}, []byte{byte(sectionChange) + 1}); err != nil || left {
		t.Errorf("records are left of a log that was turned off: %v, %v", left, err)
	}
	watch(t, s, 4)
	if _, _, err := s.Changes.Read(t.Context(), ChangesFrom{Bucket: "fruit", Number: 4, At: f.place.At, Copies: f.place.At}, 10); !errors.Is(err, ErrForgotten) {
		t.Errorf("from a time at which the log was off: %v, want ErrForgotten", err)
	}
}

func TestOldChangesAreForgottenAndSaidToBe(t *testing.T) {
	must.HaveTime(t)
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		s := open(t, fs, small)
		watch(t, s, 2)
		mustPut(t, s, key(1), number(1))
		old := follow(2, earlier(s))
		time.Sleep(20 * time.Hour)
		must.Do(t, s.Clock.Await(t.Context()))
		middle := follow(2, s.Clock.Now())
		mustPut(t, s, key(2), number(2))
		old.read(t, s)
		if !slices.Equal(old.keys, []string{"key-1", "key-2"}) && !slices.Equal(old.keys, []string{"key-1"}) {
			t.Errorf("within a day the log has %q", old.keys)
		}
		time.Sleep(5 * time.Hour)
		for range 2 { // the second start knows it from the disk
			must.Do(t, s.Changes.Forget(t.Context()))
			if _, _, err := s.Changes.Read(t.Context(), ChangesFrom{Bucket: "fruit", Number: 2, At: 1, Copies: 1}, 10); !errors.Is(err, ErrForgotten) {
				t.Errorf("from before what is kept: %v, want ErrForgotten", err)
			}
			now := *middle
			now.keys = nil
			now.read(t, s)
			if !slices.Equal(now.keys, []string{"key-2"}) {
				t.Errorf("the log has %q, want key-2", now.keys)
			}
			must.Do(t, s.Close())
			s = open(t, fs, small)
			watch(t, s, 2)
		}
		must.Do(t, s.Close())
	})
}

// A copy is told to those who read on from before it was written, or look for copies.
func TestACopyIsLoggedAtTheTimeOfItsWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, vfs.NewMem(), small)
		watch(t, s, 2)
		written := s.Clock.Now() + 1
		o := (*causal.Object)(nil).Put(causal.Write{
			Dot: causal.Dot{Actor: 7, Counter: 1}, Stamp: written, Policy: causal.Siblings, Generation: 1, Value: number(1),
		})
		time.Sleep(time.Hour)
		must.Do(t, s.Clock.Await(t.Context()))
		current := follow(2, s.Clock.Now())
		must.Get(s.Write(t.Context(), key(1), KindRepair, func(tx *Tx) error {
			tx.Copied()
			tx.Join(o)
			return nil
		}))(t)
		time.Sleep(time.Second)
		behind, looking := follow(2, written), follow(2, current.place.At)
		looking.place.Copies = written
		for name, c := range map[string]struct {
			f    *follower
			want int
		}{"who is up to date": {current, 0}, "who reads on from before": {behind, 1}, "who looks for copies": {looking, 1}} {
			if c.f.read(t, s); c.f.told[causal.Dot{Actor: 7, Counter: 1}] != c.want {
				t.Errorf("%s is told %v, want %d", name, c.f.told, c.want)
			}
		}
		must.Do(t, s.Close())
	})
}

func TestAReaderIsWokenByAChange(t *testing.T) {
	s := open(t, vfs.NewMem(), small)
	watch(t, s, 2)
	news := s.Changes.News()
	mustPut(t, s, Key{Bucket: "trees", Key: "oak"}, number(1))
	select {
	case <-news:
		t.Error("a change of a bucket without a log wakes readers")
	default:
	}
	mustPut(t, s, key(1), number(1))
	<-news
}

// A reader that asks for the end of the log gets it, also while a write is about to begin.
func TestTheEndOfALogIsKnownWhileAWriteBegins(t *testing.T) {
	s := open(t, vfs.NewMem(), small)
	watch(t, s, 1)
	under, last := &s.Changes.under[7], ^causal.Stamp(0)
	under.Store(timeComing)
	time.AfterFunc(time.Millisecond, func() { under.Store(0) })
	_, next, err := s.Changes.Read(t.Context(), ChangesFrom{Bucket: "fruit", Number: 1, At: last, Copies: last}, 1)
	if err != nil || next.At == last || next.At == timeComing {
		t.Errorf("the log ends at %d, %v", next.At, err)
	}
}

func TestRecordsOfChangesAreReadAsTheyWereWritten(t *testing.T) {
	for _, want := range []Change{
		{Key: Key{"b", "\x00\xff"}, At: 99, Dots: []causal.Dot{{Actor: 1, Counter: 2}}},
		{Key: Key{"bucket", "k"}, At: ^causal.Stamp(0), Dots: []causal.Dot{{Actor: 1, Counter: 2}, {Actor: 3, Counter: 1 << 60}}, Copied: true},
	} {
		key, value := changeKey(7, want.At, 3), encodeChange(want.Key, want.Dots, want.Copied)
		got, err := decodeChange(key, value)
		if err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%+v, %v; want %+v", got, err, want)
		}
		for n := range value {
			if got, err := decodeChange(key, value[:n]); err == nil && got.Key == want.Key {
				t.Errorf("%d of %d bytes are read as %+v", n, len(value), got)
			}
		}
	}
}

// FuzzDecodeChange: no bytes make a reader panic.
func FuzzDecodeChange(f *testing.F) {
	f.Add(changeKey(1, 2, 3), encodeChange(key(1), []causal.Dot{{Actor: 1, Counter: 1}}, true))
	f.Fuzz(func(t *testing.T, key, value []byte) {
		c, err := decodeChange(key, value)
		if err == nil && c.Key.check() != nil {
			t.Errorf("%+v out of %x", c, value)
		}
	})
}

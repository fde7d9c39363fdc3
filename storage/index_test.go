package storage

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
)

// unindexedFS returns a closed store with n keys, as a release without the index would leave it.
func unindexedFS(t *testing.T, n int) *vfs.MemFS {
	t.Helper()
	fs := vfs.NewCrashableMem()
	s := openTestStore(t, fs, Options{})
	for i := range n {
		mustPut(t, s, testKey(i), []byte("value"))
	}
	must.Do(t, errors.Join(s.db.pebble.DeleteRange([]byte{byte(sectionIndex)}, []byte{byte(sectionIndex) + 1}, pebble.Sync), s.Close()))
	return fs
}

func indexPage(t *testing.T, s *Store, bucket, prefix, after string, limit int) ([]string, bool) {
	t.Helper()
	keys, more, err := s.Index.Page(t.Context(), bucket, prefix, after, limit)
	if err != nil {
		t.Fatalf("keys of %q with %q after %q: %v", bucket, prefix, after, err)
	}
	return keys, more
}

func TestIndex_PagePrefixAndCursor(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	for _, k := range []Key{{"b", "a"}, {"b", "a/1"}, {"b", "a/2"}, {"b", "a/\xff"}, {"b", "b"}, {"b", "\x00"}, {"b", "\xff\xff"}, {"bb", "a/3"}, {"a", "a/4"}} {
		mustPut(t, s, k, nil)
	}
	for name, test := range map[string]struct {
		bucket, prefix, after string
		most                  int
		want                  []string
		more                  bool
	}{
		"all":                      {"b", "", "", 99, []string{"\x00", "a", "a/1", "a/2", "a/\xff", "b", "\xff\xff"}, false},
		"exactly the limit":        {"b", "", "", 7, []string{"\x00", "a", "a/1", "a/2", "a/\xff", "b", "\xff\xff"}, false},
		"some":                     {"b", "", "a", 2, []string{"a/1", "a/2"}, true},
		"a prefix":                 {"b", "a/", "", 99, []string{"a/1", "a/2", "a/\xff"}, false},
		"a prefix after a key":     {"b", "a/", "a/1", 1, []string{"a/2"}, true},
		"a prefix that is a key":   {"b", "a", "a", 1, []string{"a/1"}, true},
		"cursor before the prefix": {"b", "b", "a/2", 99, []string{"b"}, false},
		"cursor after the prefix":  {"b", "a", "b", 99, nil, false},
		"after the last key":       {"b", "", "\xff\xff", 99, nil, false},
		"a prefix of 0xff":         {"b", "\xff", "", 99, []string{"\xff\xff"}, false},
		"another bucket":           {"bb", "", "", 99, []string{"a/3"}, false},
		"no such bucket":           {"c", "", "", 99, nil, false},
	} {
		if got, more := indexPage(t, s, test.bucket, test.prefix, test.after, test.most); !slices.Equal(got, test.want) || more != test.more {
			t.Errorf("%s: %q, more=%v; want %q, more=%v", name, got, more, test.want, test.more)
		}
	}
	if _, _, err := s.Index.Page(t.Context(), "", "", "", 1); !errors.Is(err, ErrBadKey) {
		t.Errorf("empty bucket name: %v, want ErrBadKey", err)
	}
}

func TestIndex_NotWrittenOnOverwrite(t *testing.T) {
	s := openTestStore(t, vfs.NewMem(), Options{})
	mustPut(t, s, testKey(0), []byte("old"))
	must.Do(t, s.db.pebble.Delete(appendIndexKey(nil, testKey(0).Bucket, testKey(0).Key), nil))
	mustPut(t, s, testKey(0), []byte("new"))
	if keys, _ := indexPage(t, s, testKey(0).Bucket, "", "", 9); len(keys) != 0 {
		t.Errorf("the put wrote an entry for %q", keys)
	}
}

func TestIndex_BuildResumesAfterRestart(t *testing.T) {
	const all = 3*pageRecords + 1
	fs := unindexedFS(t, all)
	enough := errors.New("enough")
	pages := 0
	for range 4 {
		s := openTestStore(t, fs, Options{})
		if _, _, err := s.Index.Page(t.Context(), testKey(0).Bucket, "", "", 1); !errors.Is(err, ErrIndexing) {
			t.Fatalf("after %d pages of a build: %v, want ErrIndexing", pages, err)
		}
		err := s.Index.Build(t.Context(), func(context.Context, int) error { pages++; return enough })
		if !errors.Is(err, enough) {
			t.Fatal(err)
		}
		must.Do(t, s.Close())
	}
	s := openTestStore(t, fs, Options{})
	if keys, _ := indexPage(t, s, testKey(0).Bucket, "", "", all+1); len(keys) != all {
		t.Errorf("%d of %d keys are in the index after %d pages", len(keys), all, pages)
	}
}

func TestIndex_WritesDuringBuild(t *testing.T) {
	const all = 2 * pageRecords
	s := openTestStore(t, unindexedFS(t, all), Options{})
	n := all
	must.Do(t, s.Index.Build(t.Context(), func(ctx context.Context, _ int) error {
		for range 20 {
			mustPut(t, s, testKey(n), nil)
			n++
		}
		return nil
	}))
	if keys, _ := indexPage(t, s, testKey(0).Bucket, "", "", n+1); len(keys) != n || n == all {
		t.Errorf("%d of %d keys are in the index", len(keys), n)
	}
}

// Rebuild does not copy index entries, however many there are, because the index is rebuilt afterwards.
func TestIndex_NotCopiedByRebuild(t *testing.T) {
	for name, sp := range map[string]Span{
		"all sections":     {lower: []byte{0}, upper: []byte{0xff}},
		"the index":        {lower: []byte{byte(sectionIndex)}, upper: []byte{byte(sectionIndex) + 1}},
		"only its entries": {lower: appendIndexKey(nil, testKey(0).Bucket, ""), upper: appendIndexKey(nil, testKey(0).Bucket, "z")},
	} {
		t.Run(name, func(t *testing.T) {
			fs := vfs.NewMem()
			s := openTestStore(t, fs, Options{})
			mustPut(t, s, testKey(0), encodeUint(7))
			if err := s.db.pebble.Set(appendIndexKey(nil, testKey(1).Bucket, testKey(1).Key), nil, nil); err != nil { // a stale entry
				t.Fatal(err)
			}
			must.Get(s.Repair.Rebuild(t.Context(), sp, func() []Record { return nil }, 1))(t)
			if found, err := s.db.hasKeyIn(successor(indexProgressKey), []byte{byte(sectionIndex) + 1}); found || err != nil {
				t.Errorf("an entry was copied, %v", err)
			}
			mustClose(t, s)
			s = openTestStore(t, fs, Options{}) // the invalidation must survive a restart
			must.Do(t, s.Index.Build(t.Context(), noThrottle))
			if keys, _ := indexPage(t, s, testKey(0).Bucket, "", "", 9); !slices.Equal(keys, []string{testKey(0).Key}) || decodeUint(readValue(t, s, testKey(0))) != 7 {
				t.Errorf("the index has %q, want %q", keys, testKey(0).Key)
			}
		})
	}
}

func TestIndex_StaleEntryRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openTestStore(t, vfs.NewMem(), Options{})
		mustPut(t, s, testKey(0), nil)
		must.Do(t, s.db.pebble.Set(appendIndexKey(nil, testKey(1).Bucket, testKey(1).Key), nil, nil))
		s.Index.Stale(testKey(0))
		s.Index.Stale(testKey(1))
		synctest.Wait()
		if keys, _ := indexPage(t, s, testKey(0).Bucket, "", "", 9); !slices.Equal(keys, []string{testKey(0).Key}) {
			t.Errorf("the index has %q, want %q", keys, testKey(0).Key)
		}
	})
}

func TestHead_OmitsValues(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := openTestStore(t, fs, Options{})
	mustPut(t, s, testKey(0), []byte("value"))
	reads := s.Counters.Reads.Load()
	check := func(from string) {
		t.Helper()
		whole := must.Get(s.Read(t.Context(), testKey(0)))(t)
		o, err := s.ReadMetadata(t.Context(), testKey(0))
		if err != nil || !o.Stripped() || o.Siblings[0].Dot != whole.Siblings[0].Dot {
			t.Errorf("from %s: %+v, %v", from, o, err)
		}
	}
	check("memory")
	if now := s.Counters.Reads.Load(); now != reads+1 { // by Read
		t.Errorf("%d disk reads, want 1", now-reads)
	}
	must.Do(t, s.Close())
	s = openTestStore(t, fs, Options{})
	check("the disk")
	if o, err := s.ReadMetadata(t.Context(), testKey(1)); o != nil || err != nil {
		t.Errorf("missing key: %v, %v", o, err)
	}
}

// A write that reads its object before Drop deletes it, and stores it afterwards, must restore the index entry too.
func TestIndex_WriteDuringDrop(t *testing.T) {
	runWithStore(t, func(t *testing.T, s *Store, _ *vfs.MemFS) {
		k := testKey(1)
		p := k.Position().Partition(testPartitions)
		state := clusterState(2, s.NodeID())
		state.Layout[p].Serving = []ring.NodeID{s.NodeID() + 1}
		must.Do(t, s.Install(state))

		// Block Drop at the last key lock, when it has already passed that of k.
		lastLock := s.Partitions.locks[len(s.Partitions.locks)-1]
		must.Do(t, lastLock.acquire(t.Context(), s.engine.fault))
		dropped := make(chan error)
		go func() { dropped <- s.Partitions.Drop(t.Context(), p, 2) }()
		synctest.Wait()

		// The partition is dropped and returns while the write is in progress.
		installed := make(chan error)
		must.Get(s.Write(t.Context(), k, KindPut, func(tx *Tx) error {
			lastLock.release()
			must.Do(t, <-dropped)
			go func() { installed <- s.Install(clusterState(3, s.NodeID())) }()
			synctest.Wait()
			return putTx(encodeUint(2))(tx)
		}))(t)
		must.Do(t, <-installed)

		keys, _, err := s.Index.Page(t.Context(), k.Bucket, "", "", 1000)
		must.Do(t, err)
		if !slices.Contains(keys, k.Key) {
			t.Errorf("%v is stored, but not indexed", k)
		}
	})
}

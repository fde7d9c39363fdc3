package storage

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"pgregory.net/rapid"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/property"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

const (
	smallKeys = 200
	largeKeys = 8
)

// populateBesideLarge stores small objects in the test bucket, which has a change log and is last in the key index. It adds
// objects and hints of the given size in another bucket, and compacts everything into the last level.
func populateBesideLarge(t *testing.T, fs vfs.FS, size int) *Store {
	s := openTestStore(t, fs, Options{MemTableBytes: 16 << 20, manualCompactions: true})
	enableChangeLog(t, s, 1)
	for i := range smallKeys {
		must.Get(s.Write(t.Context(), testKey(i), KindPut, putTx(encodeUint(1))))(t)
	}
	for i := range largeKeys {
		must.Get(s.Write(t.Context(), Key{"big", fmt.Sprint(i)}, KindPut, func(tx *Tx) error {
			err := putTx(incompressible(size))(tx)
			tx.SetHint(&Hint{Targets: []ring.NodeID{2}, Object: tx.Object()})
			return err
		}))(t)
	}
	must.Do(t, s.db.pebble.Flush())
	must.Do(t, s.db.pebble.Compact(t.Context(), []byte{0}, []byte{0xff}, false))
	return s
}

// countingFS counts the bytes that are read from its files by ReadAt, as those of sstables are.
type countingFS struct {
	vfs.FS
	readBytes atomic.Int64
}

func (fs *countingFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := fs.FS.Open(name, opts...)
	if err != nil {
		return nil, err
	}
	return countingFile{f, fs}, nil
}

// measure returns the bytes that f reads.
func (fs *countingFS) measure(f func()) int64 {
	before := fs.readBytes.Load()
	f()
	return fs.readBytes.Load() - before
}

type countingFile struct {
	vfs.File
	fs *countingFS
}

func (f countingFile) ReadAt(p []byte, offset int64) (int, error) {
	f.fs.readBytes.Add(int64(len(p)))
	return f.File.ReadAt(p, offset)
}

func getAbsentKeys(t *testing.T, s *Store) {
	for i := range 10 * smallKeys {
		if value := readValue(t, s, testKey(smallKeys+i)); value != nil {
			t.Fatalf("absent key %d has a value", i)
		}
	}
}

// A read that does not want a large value reads at most twice the bytes that it does if those values are small.
func TestBlockFilter_ReadsSkipLargeValues(t *testing.T) {
	must.SkipUnlessLong(t)
	list := func(r KeyRange, bucket string, want int) func(*testing.T, *Store) {
		return func(t *testing.T, s *Store) {
			if keys, _, err := s.Index.Range(t.Context(), bucket, r, 2*smallKeys); err != nil || len(keys) != want {
				t.Errorf("listed %d keys, want %d: %v", len(keys), want, err)
			}
		}
	}

	for name, read := range map[string]func(*testing.T, *Store){
		"listing":          list(KeyRange{}, "fruit", smallKeys),
		"reverse listing":  list(KeyRange{Reverse: true}, "big", largeKeys),
		"beyond the index": list(KeyRange{}, "vegetables", 0),
		"change log": func(t *testing.T, s *Store) {
			consumer := newLogConsumer(1, minuteAgo(s))
			consumer.catchUp(t, s)
			if len(consumer.keys) != smallKeys {
				t.Errorf("the log has %d keys, want %d", len(consumer.keys), smallKeys)
			}
		},
		"meta records": func(t *testing.T, s *Store) { must.Do(t, s.Meta.load()) },
		"small objects": func(t *testing.T, s *Store) {
			for i := range smallKeys {
				if decodeUint(readValue(t, s, testKey(i))) != 1 {
					t.Errorf("key %d has lost its value", i)
				}
			}
		},
		"absent objects": getAbsentKeys,
		"absent objects without Bloom filters": func(t *testing.T, s *Store) {
			s.db.bloom.tooLarge.Store(true)
			getAbsentKeys(t, s)
		},
		"absent hints": func(t *testing.T, s *Store) {
			for i := range 10 * smallKeys {
				if h := must.Get(s.ReadHint(t.Context(), testKey(i)))(t); h != nil {
					t.Fatalf("key %d has a hint", i)
				}
			}
		},
		"ring order": func(t *testing.T, s *Store) {
			found := 0
			for r, err := range s.ScanBucket(t.Context(), "fruit", ScanFrom{}, lastPosition) {
				must.Do(t, err)
				if r.Key.Bucket == "fruit" {
					found++
				}
			}
			if found != smallKeys {
				t.Errorf("scanned %d keys, want %d", found, smallKeys)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			cost := func(size int) (bytes int64) {
				synctest.Test(t, func(t *testing.T) {
					fs := &countingFS{FS: vfs.NewMem()}
					s := populateBesideLarge(t, fs, size)
					synctest.Wait() // for the statistics of the sstables
					bytes = fs.measure(func() { read(t, s) })
				})
				return bytes
			}

			if alone, beside := cost(8), cost(largeObjectBytes+1); alone == 0 || beside > 2*alone {
				t.Errorf("read %d bytes beside large values, and %d alone", beside, alone)
			}
		})
	}
}

// A process that has written no large value starts to filter its lookups once their misses have run into some.
func TestBlockFilter_MissesRevealLargeValues(t *testing.T) {
	for size, want := range map[int]bool{8: false, largeObjectBytes + 1: true} {
		fs := vfs.NewMem()
		must.Do(t, populateBesideLarge(t, fs, size).Close())

		s := openTestStore(t, fs, Options{})
		s.db.bloom.tooLarge.Store(true)
		getAbsentKeys(t, s)
		if got := s.db.hasLargeValues.Load(); got != want {
			t.Errorf("with values of %d bytes, lookups are filtered: %t", size, got)
		}
	}
}

// The store reads sstables that Pebble has written without the collector, as those of release 0.13.0 are.
func TestBlockFilter_OptionalOnDisk(t *testing.T) {
	fs := vfs.NewMem()
	s := populateBesideLarge(t, fs, 2*blockBytes)
	dir := s.Directory.Pebble()
	must.Do(t, s.Close())

	db := must.Get(pebble.Open(dir, &pebble.Options{FS: fs, FormatMajorVersion: pebble.FormatValueSeparation, Logger: s.engine.fs.Logger()}))(t)
	value, closer, err := db.Get(objectKey(Key{"big", "0"}))
	must.Do(t, err)
	must.Do(t, db.Set(objectKey(Key{"big", "0"}), value, pebble.Sync))
	must.Do(t, closer.Close())
	must.Do(t, db.Compact(t.Context(), []byte{0}, []byte{0xff}, false))
	must.Do(t, db.Close())

	s = openTestStore(t, fs, Options{})
	var objects []*causal.Object
	for r, err := range s.ScanBucket(t.Context(), "big", ScanFrom{}, lastPosition) {
		must.Do(t, err)
		if r.Key.Bucket == "big" {
			objects = append(objects, r.Object)
		}
	}
	if len(objects) != largeKeys {
		t.Errorf("scanned %d objects, want %d", len(objects), largeKeys)
	}
}

// The filter passes the block of every key that is within its bounds and its bucket.
func TestBlockFilter_HidesNoWantedKey(t *testing.T) {
	// Few symbols and a common prefix, so that keys often agree in more than keyPrefixSize bytes.
	suffixes := rapid.SliceOfN(rapid.ByteRange(0, 2), 0, 7)
	prefixes := rapid.SampledFrom([]string{"m", "o", "o\x00\x00\x00\x00\x00\x00\x00"})
	keys := rapid.Custom(func(t *rapid.T) []byte {
		return append([]byte(prefixes.Draw(t, "prefix")), suffixes.Draw(t, "suffix")...)
	})

	property.Check(t, func(t *rapid.T) {
		sorted := rapid.SliceOfN(keys, 3, 3).Draw(t, "keys")
		slices.SortFunc(sorted, bytes.Compare)
		if err := checkFilterPasses(sorted[0], sorted[1], successor(sorted[2])); err != nil {
			t.Fatal(err)
		}
	})

	// The property draws a bound that is longer than the prefix of its key only in some runs.
	long := append([]byte("o"), make([]byte, keyPrefixSize)...)
	must.Do(t, checkFilterPasses(long, long, successor(long)))
}

// checkFilterPasses returns an error if an iterator with the given bounds would skip a block that has only key.
func checkFilterPasses(lower, key, upper []byte) error {
	collector := newSingleKeyCollector()
	addErr := collector.AddPointKey(pebble.InternalKey{UserKey: key}, nil)
	block, finishErr := collector.FinishDataBlock(nil)

	for _, bucket := range []string{"", string(bucketOf(key))} {
		passes, err := filteredIterOptions(lower, upper, bucket).PointKeyFilters[0].Intersects(block)
		if err := errors.Join(addErr, finishErr, err); err != nil {
			return err
		}
		if !passes {
			return fmt.Errorf("[%q, %q) in bucket %q hides %q", lower, upper, bucket, key)
		}
	}
	return nil
}

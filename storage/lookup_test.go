package storage

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/must"
)

// Each first put looks up an absent key: where the cache holds the filters of all tables,
// that must read no block of data in vain, and where it does not, no filter.
func TestAbsentKeysAreLookedUpByFiltersThatFitTheCache(t *testing.T) {
	must.HaveTime(t)
	const keys = 2000
	for name, test := range map[string]struct {
		cache int64
		large bool
	}{
		"a cache that holds them": {64 << 10, false},
		"one that does not":       {keys, true},
	} {
		t.Run(name, func(t *testing.T) {
			s := open(t, vfs.NewMem(), Options{CacheBytes: test.cache})
			for i := range keys {
				mustPut(t, s, key(i), number(uint64(i)))
			}
			must.Do(t, s.db.pebble.Compact(t.Context(), []byte{0}, []byte{0xff}, false))
			for { // Pebble counts a table's keys a moment after it was made
				must.Do(t, s.db.weighFilters())
				if levels, err := s.db.pebble.SSTables(); err != nil || levels[6][0].TableStats.NumEntries > 0 && s.db.filters.large.Load() == test.large {
					break
				}
			}
			before := s.db.pebble.Metrics().Filter.Hits
			for i := range keys {
				must.Get(s.Write(t.Context(), key(keys+i), KindRepair, func(tx *Tx) error {
					if o := tx.Object(); o != nil {
						t.Errorf("an absent key has %v", o)
					}
					return nil
				}))(t)
			}
			spared := s.db.pebble.Metrics().Filter.Hits - before
			if test.large && spared != 0 || !test.large && spared < keys*95/100 {
				t.Errorf("filters answered %d of %d lookups", spared, keys)
			}
		})
	}
}

// A value that can be read can be written over, whatever lies below it.
func TestAKeyAboveADamagedBlockCanBeWritten(t *testing.T) {
	const keys = 300
	fs, _ := flushedTwice(t, keys)
	s := open(t, fs, Options{})
	must.Do(t, s.db.pebble.Compact(t.Context(), []byte{0}, []byte{0xff}, false))
	below := newestTable(t, fs)
	for i := range keys {
		mustPut(t, s, key(i), number(2))
	}
	must.Do(t, s.Close())
	flipByte(t, fs, below, 0.4)
	s = open(t, fs, Options{})
	s.heads.cache.clear() // nothing is remembered of a key
	for i := range keys {
		s.db.filters.known = [len(s.db.filters.known)]known{} // an iterator looks for a new key: it sees all levels
		mustPut(t, s, key(i), number(3))
	}
	if len(s.Repair.Damages()) == 0 {
		t.Error("nothing was damaged below them")
	}
}

// Get finds a key that is there for less than an iterator with filters does. Keys that are imported to
// another bucket meanwhile keep the filters, which say that they are new.
func TestKnownKeysAreLookedUpWithoutFilters(t *testing.T) {
	must.HaveTime(t)
	const keys = 2000
	s := open(t, vfs.NewMem(), Options{})
	for i := range keys {
		mustPut(t, s, key(i), number(1))
	}
	must.Do(t, s.db.pebble.Compact(t.Context(), []byte{0}, []byte{0xff}, false))
	lookup := func(k Key, there bool) {
		raw, err := s.db.lookupNew(appendKey(nil, sectionObject, k.Position(), k))
		if err != nil || (raw != nil) != there {
			t.Errorf("%v: %d bytes, %v; want it there: %v", k, len(raw), err, there)
		}
	}
	filters := func(do func(i int)) (spared, vain int64) {
		before := s.db.pebble.Metrics().Filter
		for i := range keys {
			do(i)
		}
		after := s.db.pebble.Metrics().Filter
		return after.Hits - before.Hits, after.Misses - before.Misses
	}
	spared, vain := filters(func(i int) {
		lookup(key(i), true)
		lookup(Key{Bucket: "imported", Key: key(i).Key}, false)
	})
	if spared < keys*95/100 || vain > keys*5/100 {
		t.Errorf("filters spared %d of %d imported keys a block, and were read %d times in vain", spared, keys, vain)
	}
	if spared, _ := filters(func(i int) { lookup(key(keys+i), false) }); spared < keys*90/100 {
		t.Errorf("filters spared %d of %d new keys a block, once old ones were written", spared, keys)
	}
}

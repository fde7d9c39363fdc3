package storage

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/must"
)

// No other node has the records of a damaged block. So readers are told that changes are missing,
// and the log goes on.
func TestADamagedLogOfChangesSaysThatChangesAreMissing(t *testing.T) {
	must.HaveTime(t)
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		s := open(t, fs, Options{})
		watch(t, s, 2)
		f := follow(2, earlier(s))
		const keys = 5000
		for i := range keys {
			if _, err := s.Write(t.Context(), key(i), KindPut, putting(number(uint64(i+1)))); err != nil {
				t.Fatal(err)
			}
		}
		if err := errors.Join(s.db.pebble.Compact(t.Context(), []byte{0}, []byte{0xff}, false), s.Close()); err != nil {
			t.Fatal(err)
		}
		for _, table := range tables(t, fs) {
			flipByte(t, fs, table, 0.1) // records of changes come first
		}
		s = open(t, fs, Options{})
		watch(t, s, 2)
		if _, _, err := s.Changes.Read(t.Context(), f.place, keys); !errors.Is(err, ErrCorrupt) {
			t.Fatalf("a damaged log: %v, want ErrCorrupt", err)
		}
		mend(t, s, nil)
		if _, _, err := s.Changes.Read(t.Context(), f.place, keys); !errors.Is(err, ErrForgotten) {
			t.Errorf("from before the damage: %v, want ErrForgotten", err)
		}
		f = follow(2, s.Changes.Whole(2))
		mustPut(t, s, key(1), number(1))
		if f.read(t, s); len(f.keys) != 1 {
			t.Errorf("after the damage, the log has %q", f.keys)
		}
		if all, err := readAll(t, s); err != nil || len(all) != keys {
			t.Errorf("%d of %d keys are left: %v", len(all), keys, err)
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
}

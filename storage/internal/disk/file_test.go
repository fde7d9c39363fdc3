package disk

import (
	"log/slog"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/storage/clock"
)

// newTestFS returns an ErrorFS over an in-memory file system.
func newTestFS(t *testing.T) *ErrorFS {
	t.Helper()
	c := clock.System{}
	log, fault := NewThrottledLog(slog.New(slog.DiscardHandler), c), NewFault(func(error) {})
	d := must.Get(OpenDirectory("store", vfs.NewMem(), nil))(t)
	space := must.Get(NewSpace(d, SpaceOptions{}, log, c))(t)
	return NewErrorFS(d, space, fault, log, c, Pacing{}, make(chan struct{}))
}

func mustOpenWAL(t *testing.T, open func() (vfs.File, error)) *walFile {
	t.Helper()
	f := must.Get(open())(t)
	return f.(*walFile) //nolint:errcheck // callers use WAL file names
}

// countGrowths appends records to a WAL and returns how many of the writes grew the file.
func countGrowths(t *testing.T, f *walFile, records, size int) (grown int) {
	t.Helper()
	length := func() int64 {
		info := must.Get(f.Stat())(t)
		return info.Size()
	}
	for range records {
		before := length()
		must.Get(f.Write(make([]byte, size)))(t)
		if length() != before {
			grown++
		}
	}
	return grown
}

func TestWAL_ZeroFillLimitsGrowth(t *testing.T) {
	d := newTestFS(t)
	first := mustOpenWAL(t, func() (vfs.File, error) { return d.Create("1.log", "") })
	if grown := countGrowths(t, first, 1000, 3000); grown > 20 {
		t.Errorf("a new WAL grew %d times in 1,000 records, want at most 20", grown)
	}
	must.Do(t, first.Close())
	again := mustOpenWAL(t, func() (vfs.File, error) { return d.ReuseForWrite("1.log", "2.log", "") })
	if grown := countGrowths(t, again, 900, 3000); grown != 0 {
		t.Errorf("a recycled WAL grew %d times within its old size", grown)
	}
	if grown := countGrowths(t, again, 1000, 3000); grown == 0 || grown > 20 {
		t.Errorf("beyond its old size it grew %d times, want 1 to 20", grown)
	}
	must.Do(t, again.Close())
}

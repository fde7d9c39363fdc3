package backup

import (
	"compress/gzip"
	"fmt"
	"io"
	"maps"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/storage/clock"
)

const day = 24 * time.Hour

// steppedClock is a wall clock that a test can step, which costs less than simulating the time in between.
type steppedClock struct {
	clock.System
	offset atomic.Int64
}

func (c *steppedClock) Now() time.Time { return time.Now().Add(time.Duration(c.offset.Load())) }

func (c *steppedClock) step(d time.Duration) { c.offset.Add(int64(d)) }

// startSteppedNode starts a single node whose change logs cover several days.
func startSteppedNode(t *testing.T) (*testCluster, *steppedClock) {
	t.Helper()
	wall := &steppedClock{}
	n := must.Get(henge.OpenInMemory(t.Context(), henge.Options{Partitions: 8, Seams: henge.Seams{Clock: wall}}))(t)
	t.Cleanup(func() { must.Do(t, n.Close()) })

	time.Sleep(5 * time.Second) // until the format level has risen
	must.Get(n.SetSettings(t.Context(), func(s henge.Settings) (henge.Settings, error) {
		s.FeedKeepMillis = (7 * day).Milliseconds()
		return s, nil
	}))(t)
	return &testCluster{Node: n, members: []*henge.Node{n}}, wall
}

// countFilesWith returns the number of data files that contain text.
func countFilesWith(t *testing.T, dir, text string) (n int) {
	t.Helper()
	for _, name := range dataFiles(t, dir) {
		compressed := strings.NewReader(string(must.Get(os.ReadFile(name))(t)))
		if strings.Contains(string(must.Get(io.ReadAll(must.Get(gzip.NewReader(compressed))(t)))(t)), text) {
			n++
		}
	}
	return n
}

// With daily backups, no file gets older than twice the retention and two days, however slowly its bucket changes. Keys
// that were deleted or expired are then in no file, and every listed point restores what the bucket had at its time.
func TestKeep_BoundsAgeOfFiles(t *testing.T) {
	keepDays := 5
	if must.IsLong(t) {
		keepDays = 30
	}
	keep := time.Duration(keepDays) * day

	synctest.Test(t, func(t *testing.T) {
		c, wall := startSteppedNode(t)
		dir := t.TempDir()
		c.create(t, "slow", wire.BucketChange{Changes: new(true)})
		c.create(t, "unchanged", wire.BucketChange{Changes: new(true)})
		c.put(t, "unlogged", "k", "v")
		c.put(t, "slow", "customer", "erased")
		must.Get(c.Bucket("unchanged").Put(t.Context(), "customer", []byte("expired"), henge.WriteOptions{TTL: day}))(t)

		contents := map[int64]map[string]string{} // of the bucket "slow", by restore point
		fulls := 0
		for today := range 2*keepDays + 5 {
			if today == 1 {
				if n := countFilesWith(t, dir, "customer"); n != 2 {
					t.Fatalf("%d files have the key after the first backup, want 2", n)
				}
				must.Get(c.Bucket("slow").Delete(t.Context(), "customer", henge.WriteOptions{}))(t)
			}
			c.put(t, "slow", fmt.Sprint(today%7), fmt.Sprint(today))

			log := tryBackup(t, c, dir, Options{Keep: keep})
			must.Do(t, log.err)
			contents[log.point.Began.UnixNano()] = c.contents(t, "slow")
			if log.results["slow"].File.Full {
				fulls++
			}
			wantNoFileBefore(t, dir, log.point.Began.Add(-2*keep-2*day))

			wall.step(day)
			time.Sleep(2 * time.Second)
		}
		if n := countFilesWith(t, dir, "customer"); n != 0 || fulls != 3 {
			t.Errorf("%d files have the key after %d full backups, want none after 3", n, fulls)
		}

		d := must.Get(Open(t.Context(), localStore(dir)))(t)
		defer d.Close() //nolint:errcheck // read-only
		points := must.Get(d.List(nil))(t)
		if len(points) <= keepDays {
			t.Errorf("%d restore points remain, want more than %d", len(points), keepDays)
		}
		for i, p := range points {
			o := RestoreOptions{At: SelectTime(p.Began), Buckets: []string{"slow"}, As: fmt.Sprint("point", i), InFlight: 8}
			must.Do(t, Restore(t.Context(), c, localStore(dir), o))
			if got, want := c.contents(t, o.As), contents[p.Began.UnixNano()]; !maps.Equal(got, want) {
				t.Errorf("the point %v restored %v, want %v", p.Began, got, want)
			}
		}
	})
}

func wantNoFileBefore(t *testing.T, dir string, limit time.Time) {
	t.Helper()
	d := must.Get(Open(t.Context(), localStore(dir)))(t)
	defer d.Close() //nolint:errcheck // read-only
	for name, h := range d.Buckets {
		if began := h.Files[0].Began; began.Before(limit) {
			t.Fatalf("the oldest file of bucket %s is from %v, want none before %v", name, began, limit)
		}
	}
}

// A chain that is older than Keep continues with ExtendChain, and if Keep awaits confirmation.
func TestKeep_ContinuesExpiredChain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, wall := startSteppedNode(t)
		dir := t.TempDir()
		c.create(t, "b", wire.BucketChange{Changes: new(true)})
		must.Do(t, tryBackup(t, c, dir, Options{Keep: day}).err)
		wall.step(2 * day)

		for i, tc := range []struct {
			options  Options
			wantFull bool
		}{
			{options: Options{Keep: day, ExtendChain: true}},
			{options: Options{Keep: time.Minute}},
			{options: Options{}},
			{options: Options{Keep: day}, wantFull: true},
		} {
			c.put(t, "b", "k", fmt.Sprint(i))
			if file := tryBackup(t, c, dir, tc.options).results["b"].File; file == nil || file.Full != tc.wantFull {
				t.Errorf("backup %d wrote %+v, want a full one: %t", i, file, tc.wantFull)
			}
		}
	})
}

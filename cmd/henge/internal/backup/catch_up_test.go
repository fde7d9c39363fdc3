package backup

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/cmd/henge/internal/records"
	"github.com/hengedb/henge/internal/testutil/must"
)

// restoreCopy restores bucket b as bucket copy, and returns the number of writes. Zero times select a full restore and the
// newest point.
func restoreCopy(t *testing.T, c Cluster, dir string, from, to time.Time) (writes int64, err error) {
	err = Restore(t.Context(), c, localStore(dir), RestoreOptions{
		CatchUpFrom: SelectTime(from), At: SelectTime(to), Buckets: []string{"b"}, As: "copy", IgnorePolicy: true, InFlight: 4,
		Report: func(r RestoreResult) error {
			writes = r.Acked
			return nil
		},
	})
	return writes, err
}

func (c *testCluster) delete(t *testing.T, bucket, key string) {
	t.Helper()
	must.Get(c.Bucket(bucket).Delete(t.Context(), key, henge.WriteOptions{}))(t)
}

func wantEqualCopy(t *testing.T, c *testCluster) {
	t.Helper()
	if got, want := c.contents(t, "copy"), c.contents(t, "b"); !maps.Equal(got, want) {
		t.Errorf("the copy has %v, want %v", got, want)
	}
}

// A catch-up writes the changed keys and no others, and removes those that were deleted or have expired.
func TestCatchUp_AppliesOnlyChanges(t *testing.T) {
	for name, buckets := range map[string]struct{ source, target wire.BucketChange }{
		"incremental":     {source: wire.BucketChange{Changes: new(true)}},
		"full":            {},
		"documents":       {wire.BucketChange{Changes: new(true), Policy: new("merge")}, wire.BucketChange{Policy: new("merge")}},
		"linearizable":    {wire.BucketChange{Changes: new(true)}, wire.BucketChange{Linearizable: new(true)}},
		"require context": {target: wire.BucketChange{RequireContext: new(true)}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, dir := startCluster(t, 0), t.TempDir()
				must.Get(c.CreateBucket(t.Context(), "b", buckets.source))(t)
				must.Get(c.CreateBucket(t.Context(), "copy", buckets.target))(t)
				for _, key := range []string{"same", "changed", "deleted", "expired"} {
					c.put(t, "b", key, `{"old":1}`)
				}
				first := mustBackup(t, c, dir).point.Began
				must.Get(restoreCopy(t, c, dir, time.Time{}, first))(t)

				c.put(t, "b", "changed", `{"new":2}`)
				c.put(t, "b", "added", `{"new":2}`)
				c.delete(t, "b", "deleted")
				must.Get(c.Bucket("b").Put(t.Context(), "expired", []byte(`{"new":2}`), henge.WriteOptions{TTL: 10 * time.Second}))(t)
				if last := mustBackup(t, c, dir).point; last.Ended.Sub(last.Began) > time.Second {
					t.Errorf("the last backup took %v of virtual time without writers", last.Ended.Sub(last.Began))
				}
				time.Sleep(11 * time.Second)

				for range 2 { // a repeated catch-up is harmless
					if writes := must.Get(restoreCopy(t, c, dir, first, time.Time{}))(t); writes != 4 {
						t.Errorf("got %d writes, want 4", writes)
					}
					wantEqualCopy(t, c)
				}
			})
		})
	}
}

// A target that is ahead of the given point ends up right, even where the source has changed back.
func TestCatchUp_TargetInBetween(t *testing.T) {
	for _, hasChangeLog := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c, dir := startCluster(t, 0), t.TempDir()
			c.create(t, "b", wire.BucketChange{Changes: &hasChangeLog})
			c.put(t, "b", "k", "old")
			first := mustBackup(t, c, dir).point.Began

			c.put(t, "b", "k", "new")
			c.put(t, "b", "brief", "new")
			must.Get(restoreCopy(t, c, dir, time.Time{}, mustBackup(t, c, dir).point.Began))(t)

			c.put(t, "b", "k", "old")
			c.delete(t, "b", "brief")
			mustBackup(t, c, dir)
			must.Get(restoreCopy(t, c, dir, first, time.Time{}))(t)
			wantEqualCopy(t, c)
		})
	}
}

// A catch-up fails if it cannot leave the target equal to the source.
func TestCatchUp_Rejections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := startCluster(t, 0), t.TempDir()
		c.create(t, "b", wire.BucketChange{Changes: new(true)})
		first := mustBackup(t, c, dir).point.Began
		time.Sleep(5 * time.Second)
		c.put(t, "b", "k", "backed up")
		log := mustBackup(t, c, dir)
		second := log.point.Began
		wantError := func(from, to time.Time, text string) {
			t.Helper()
			_, err := restoreCopy(t, c, dir, from, to)
			wantContains(t, fmt.Sprint(err), text)
		}

		wantError(first.Add(time.Second), second, "not in henge backup list")
		wantError(second, first, "later than --at")
		wantError(first, second, "bucket copy does not exist")
		c.create(t, "copy", wire.BucketChange{})
		wantError(first, second, `key "ballast" is missing`)

		c.put(t, "b", "k", "later")
		wantContains(t, fmt.Sprint(Restore(t.Context(), c, localStore(dir), RestoreOptions{CatchUpFrom: SelectTime(first)})), "the bucket that was backed up")
		if got := c.contents(t, "b")["k"]; got != "later" {
			t.Errorf("the source has %q after a catch-up into itself", got)
		}

		must.Do(t, os.Remove(filepath.Join(dir, log.results["b"].File.Name)))
		wantError(first, second, log.results["b"].File.Name+" is missing")

		// A file in place of the bucket's directory makes the next backup fail.
		must.Do(t, os.RemoveAll(filepath.Join(dir, "b")))
		must.Do(t, os.WriteFile(filepath.Join(dir, "b"), nil, 0o600))
		tryBackup(t, c, dir, Options{Buckets: []string{"b"}})
		wantError(second, time.Time{}, "did not complete")
	})
}

// The last backup of a move must not turn into a full one because the chain has grown.
func TestBackup_ExtendChain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := startCluster(t, 0), t.TempDir()
		must.Get(c.CreateBucket(t.Context(), "b", wire.BucketChange{Changes: new(true)}))(t)
		mustBackup(t, c, dir)
		for i, extend := range []bool{true, true, false} {
			c.put(t, "b", "k", fmt.Sprint(i))
			if file := tryBackup(t, c, dir, Options{ExtendChain: extend}).results["b"].File; file == nil || file.Full == extend {
				t.Errorf("backup %d with ExtendChain %t wrote %+v", i, extend, file)
			}
		}
	})
}

// A record that cannot be decoded ends a catch-up, because its key would otherwise count as deleted.
func TestCatchUp_MalformedRecord(t *testing.T) {
	dir := t.TempDir()
	must.Do(t, os.WriteFile(filepath.Join(dir, "full"), []byte(`{"key":"k"}`), 0o600))
	c := &catchUp{dir: &Directory{store: localStore(dir), ctx: t.Context()}, history: &History{Files: []File{{Name: "full", Full: true}}}, from: -1}
	changes, stop := c.changes(&chainReader{})
	defer stop()
	if _, err := changes.Next(); !errors.Is(err, ErrDamaged) || errors.As(err, new(*records.BadRecord)) {
		t.Errorf("got %v, want a final error", err)
	}
}

package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
)

func dataFiles(t *testing.T, dir string) []string {
	t.Helper()
	return must.Get(filepath.Glob(filepath.Join(dir, "*", "*")))(t)
}

// takeFullBackups writes n full backups of the default bucket, a minute apart.
func takeFullBackups(t *testing.T, c *testCluster, dir string, n int) (points []RestorePoint) {
	t.Helper()
	for i := range n {
		c.put(t, "default", "k", fmt.Sprint(i))
		points = append(points, mustBackup(t, c, dir).point)
		time.Sleep(time.Minute)
	}
	return points
}

// A second backup fails at once while the directory is locked, and succeeds afterwards.
func TestDirectory_Lock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := startCluster(t, 0), t.TempDir()
		first := must.Get(openDirectory(t.Context(), localStore(dir), WriteLock))(t)
		if err := tryBackup(t, c, dir, Options{}).err; !errors.Is(err, ErrLocked) || len(dataFiles(t, dir)) > 0 {
			t.Errorf("got %v and files %q, want ErrLocked and none", err, dataFiles(t, dir))
		}
		must.Do(t, first.Close())
		mustBackup(t, c, dir)
	})
}

// procfs rejects fsync on a directory with EINVAL, as SMB does.
func TestDirectory_SyncUnsupported(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("needs procfs")
	}
	must.Do(t, syncDirectory("/proc"))
	if syncDirectory(filepath.Join(t.TempDir(), "missing")) == nil {
		t.Error("other errors must be returned")
	}
}

// Data files outlive their manifest, because "henge import" can still load them.
func TestDirectory_LostManifest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := startCluster(t, 0), t.TempDir()
		takeFullBackups(t, c, dir, 2)
		must.Do(t, os.Remove(filepath.Join(dir, ManifestName)))
		takeFullBackups(t, c, dir, 2)
		if files := dataFiles(t, dir); len(files) != 4 {
			t.Errorf("got files %q, want all 4", files)
		}
	})
}

func TestManifest_Invalid(t *testing.T) {
	for _, raw := range []string{
		`{"version":1,`,
		`{"version":1,"buckets":{"b":null}}`,
		`{"version":1,"buckets":{"b":{"files":[{"name":"b/x.gz"}]}}}`,
		`{"version":1,"buckets":{"b":{"files":[{"name":"../x.gz","all":true}]}}}`,
	} {
		if _, err := decodeManifest([]byte(raw)); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: got %v, want ErrDamaged", raw, err)
		}
	}
}

// Pruning frees space even if the manifest cannot be written beforehand.
func TestPrune_FullDisk(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("needs /dev/full")
	}
	synctest.Test(t, func(t *testing.T) {
		c, dir := startCluster(t, 0), t.TempDir()
		takeFullBackups(t, c, dir, 3)
		d := must.Get(openDirectory(t.Context(), localStore(dir), WriteLock))(t)
		must.Do(t, os.Symlink("/dev/full", localStore(dir).pathOf(ManifestName+partialSuffix))) // the next save gets ENOSPC
		if n, err := d.prune(time.Now(), d.bucketNames()); n != 2 || err != nil || len(dataFiles(t, dir)) != 1 {
			t.Errorf("deleted %d files with error %v, leaving %q", n, err, dataFiles(t, dir))
		}
		must.Do(t, d.Close())
		wantRestored(t, c, dir, "default", map[string]string{"k": "2"})
	})
}

// Pruning spares the files of a running restore, and expired files while no newer full backup is intact.
func TestPrune_SparesNeededFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := startCluster(t, 0), t.TempDir()
		takeFullBackups(t, c, dir, 2)
		reader := must.Get(Open(t.Context(), localStore(dir)))(t)
		wantContains(t, tryBackup(t, c, dir, Options{Keep: time.Second, ExtendChain: true}).notices, "--keep postponed")
		must.Do(t, reader.Close())

		must.Do(t, os.Truncate(dataFiles(t, dir)[1], 1))
		d := must.Get(openDirectory(t.Context(), localStore(dir), WriteLock))(t)
		defer d.Close() //nolint:errcheck // test cleanup
		if n, err := d.prune(time.Now(), d.bucketNames()); n != 0 || err != nil || len(dataFiles(t, dir)) != 2 {
			t.Errorf("deleted %d files with error %v, leaving %q", n, err, dataFiles(t, dir))
		}
	})
}

// A restore point that Keep has deleted is an error, and is not mistaken for a time before the bucket existed.
func TestRestore_PrunedPoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := startCluster(t, 0), t.TempDir()
		c.put(t, "unchanged", "k", "v")
		points := takeFullBackups(t, c, dir, 2)
		must.Do(t, tryBackup(t, c, dir, Options{Keep: time.Second}).err)
		if err := Restore(t.Context(), c, localStore(dir), RestoreOptions{At: SelectTime(points[0].Began)}); exit.Of(err) != exit.Incomplete {
			t.Errorf("got %v, want an incomplete restore", err)
		}
	})
}

// A backup of one bucket prunes only that bucket. The others keep their files and restore points.
func TestPrune_OnlyNamedBuckets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := startCluster(t, 0), t.TempDir()
		var points []RestorePoint
		for i := range 3 {
			c.put(t, "carts", "k", fmt.Sprint(i))
			c.put(t, "orders", "k", fmt.Sprint(i))
			points = append(points, mustBackup(t, c, dir).point)
			time.Sleep(time.Minute)
		}

		log := tryBackup(t, c, dir, Options{Buckets: []string{"carts"}, Keep: time.Second})
		must.Do(t, log.err)
		wantContains(t, log.notices, "deleted 2 files")

		first := SelectTime(points[0].Began)
		must.Do(t, Restore(t.Context(), c, localStore(dir), RestoreOptions{At: first, Buckets: []string{"orders"}, As: "old"}))
		if got := c.contents(t, "old")["k"]; got != "0" {
			t.Errorf("restored %q from the first point, want 0", got)
		}

		// The pruned bucket is reported as missing, not as created later.
		if err := Restore(t.Context(), c, localStore(dir), RestoreOptions{At: first, DryRun: true}); exit.Of(err) != exit.Incomplete {
			t.Errorf("restore of all buckets: got %v, want an incomplete restore", err)
		}

		d := must.Get(Open(t.Context(), localStore(dir)))(t)
		defer d.Close() //nolint:errcheck // read-only
		if got := len(must.Get(d.List([]string{"orders"}))(t)); got != len(points) {
			t.Errorf("orders has %d restore points, want %d", got, len(points))
		}
	})
}

// A far shorter retention deletes nothing until it is confirmed, but the backup is still taken.
func TestPrune_FarShorterKeep(t *testing.T) {
	for name, previous := range map[string]time.Duration{"after a long one": 365 * 24 * time.Hour, "after none": 0} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, dir := startCluster(t, 0), t.TempDir()
				takeFullBackups(t, c, dir, 2)
				must.Do(t, tryBackup(t, c, dir, Options{Keep: previous}).err)
				mustBackup(t, c, dir) // a run without Keep does not erase the record of it

				// The cluster returns after days.
				must.Do(t, c.Close())
				time.Sleep(48 * time.Hour)
				c = startCluster(t, 0)

				log := tryBackup(t, c, dir, Options{Keep: 6 * time.Minute, Force: true})
				must.Do(t, log.err)
				wantContains(t, log.notices, "--keep 6m0s was not applied to default", "--yes")
				if files := dataFiles(t, dir); len(files) != 3 {
					t.Errorf("got the files %q, want all three", files)
				}

				wantContains(t, tryBackup(t, c, dir, Options{Keep: 6 * time.Minute, ConfirmKeep: true}).notices, "deleted 1 file")
				time.Sleep(10 * time.Minute)
				wantContains(t, tryBackup(t, c, dir, Options{Keep: 6 * time.Minute}).notices, "deleted 1 file")
			})
		})
	}
}

// A recorded time selects its backup. Any other time never selects a backup that was still running.
func TestSelector_Resolve(t *testing.T) {
	began := time.Date(2026, 12, 20, 18, 0, 0, 250e6, time.UTC)
	ended := began.Add(time.Minute)
	m := &Manifest{Points: []RestorePoint{{Began: began, Ended: ended, Buckets: 1}}}
	for text, want := range map[string]time.Time{
		FormatTime(began):               ended,
		"2026-12-20T18:00:00.250":       ended,
		"2026-12-20 18:00:00.250Z":      ended,
		"2026-12-20T19:00:00.250+01:00": ended,
		"20261220T180000.250Z":          ended,
		"2026-12-20T18:00:30Z":          began.Add(29750 * time.Millisecond),
		"2026-12-20 18:00":              time.Date(2026, 12, 20, 18, 0, 0, 0, time.Local),
	} {
		if got := must.Get(ParseSelector(text))(t).resolve(m); !got.Equal(want) {
			t.Errorf("%s resolves to %v, want %v", text, got, want)
		}
	}
	if _, err := ParseSelector("yesterday"); err == nil {
		t.Error("an invalid time was accepted")
	}
}

// unavailableStore cannot replace its manifest, like a server whose credentials file has vanished.
type unavailableStore struct{ Store }

func (unavailableStore) ReplaceManifest(context.Context, string, []byte) (string, error) {
	return "", errors.Join(ErrUnavailable, &os.PathError{Op: "open", Path: "credentials", Err: os.ErrNotExist})
}

// Except on a local disk, no file is deleted while the stored manifest may still list it.
func TestPrune_UnsavedManifest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := startCluster(t, 0), t.TempDir()
		takeFullBackups(t, c, dir, 2)
		_, err := Backup(t.Context(), c, unavailableStore{localStore(dir)}, Options{Keep: time.Second})
		if files := dataFiles(t, dir); !errors.Is(err, ErrUnavailable) || len(files) != 2 {
			t.Errorf("got %v and the files %q, want ErrUnavailable and both", err, files)
		}
	})
}

// A port is not a time of day.
func TestLocalStore_RejectsAddress(t *testing.T) {
	for _, location := range []string{"127.0.0.10:9000/backups", "nas-01:9000", "nas01:80/backups"} {
		if _, err := NewLocalStore(location, nil); err == nil {
			t.Errorf("%s was accepted as a directory", location)
		}
	}
}

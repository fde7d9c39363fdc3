package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// clusterAtLevel reports another format level than it has.
type clusterAtLevel struct {
	*testCluster
	level int
}

func (c clusterAtLevel) View(ctx context.Context) (request.View, error) {
	view, err := c.testCluster.View(ctx)
	if err != nil {
		return view, err
	}
	status := *view.Nodes[0].Status
	status.Level = c.level
	view.Nodes = slices.Clone(view.Nodes)
	view.Nodes[0].Status = &status
	return view, nil
}

// restoreNotices restores a bucket under the given name, and returns the warnings.
func restoreNotices(t *testing.T, c *testCluster, dir, bucket, as string) (notices string) {
	t.Helper()
	o := RestoreOptions{Buckets: []string{bucket}, As: as, InFlight: 8}
	o.Notify = func(message string) { notices += message + "\n" }
	must.Do(t, Restore(t.Context(), c, localStore(dir), o))
	return notices
}

// A backup of a cluster that is too old or too new is refused. A node that has no level yet is not mistaken for one.
func TestBackup_UnsupportedCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 0)
		for level, isRefused := range map[int]bool{0: false, ring.MinLevel - 1: true, ring.MinLevel: false, ring.Level + 1: true} {
			err := tryBackup(t, clusterAtLevel{c, level}, t.TempDir(), Options{}).err
			if errors.Is(err, request.ErrLevel) != isRefused {
				t.Errorf("at level %d: got %v, want ErrLevel: %t", level, err, isRefused)
			}
		}
	})
}

// editManifest replaces the matches of a pattern in the manifest, and returns the result.
func editManifest(t *testing.T, dir, pattern, replacement string) string {
	t.Helper()
	path := filepath.Join(dir, ManifestName)
	edited := regexp.MustCompile(pattern).ReplaceAll(must.Get(os.ReadFile(path))(t), []byte(replacement))
	must.Do(t, os.WriteFile(path, edited, 0o600))
	return string(edited)
}

// A program leaves the manifest of a later level alone, even if it would prune or has a cluster of its own level. It can
// still list the directory, but restores no bucket without its settings.
func TestBackup_DirectoryOfLaterLevel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := startCluster(t, 0), t.TempDir()
		c.create(t, "carts", wire.BucketChange{})
		mustBackup(t, c, dir)
		saved := editManifest(t, dir, `level": \d+`, fmt.Sprintf(`level": %d, "later_setting": true`, ring.Level+1))

		c.put(t, "carts", "k", "v")
		err := tryBackup(t, c, dir, Options{Force: true, Keep: time.Millisecond}).err
		if now := must.Get(os.ReadFile(filepath.Join(dir, ManifestName)))(t); exit.Of(err) != exit.Data || string(now) != saved {
			t.Errorf("got %v, and the manifest %s", err, now)
		}

		err = Restore(t.Context(), c, localStore(dir), RestoreOptions{Buckets: []string{"carts"}, As: "copy"})
		wantContains(t, fmt.Sprint(err), "would omit; upgrade henge")
		must.Do(t, must.Get(Open(t.Context(), localStore(dir)))(t).Close())
	})
}

// A backup marks the manifest so that the programs which ignore its level reject it, even if no bucket has changed.
func TestManifest_BackupRaisesVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := startCluster(t, 0), t.TempDir()
		for version := manifestVersion; version < guardedManifestVersion; version++ {
			mustBackup(t, c, dir)
			editManifest(t, dir, `"version": \d+`, fmt.Sprint(`"version": `, version))

			mustBackup(t, clusterAtLevel{c, ring.MinLevel}, dir)
			m := must.Get(decodeManifest(must.Get(os.ReadFile(filepath.Join(dir, ManifestName)))(t)))(t)
			if m.Version != guardedManifestVersion {
				t.Errorf("from version %d: the manifest has version %d, want %d", version, m.Version, guardedManifestVersion)
			}
		}
	})
}

// Releases up to 0.13.0 back up a cluster of a later level without its settings. A restore warns of that, until a current
// program has backed up the bucket, even if that is unchanged.
func TestRestore_FromOlderThanCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := startCluster(t, 0), t.TempDir()
		c.create(t, "carts", wire.BucketChange{})
		c.put(t, "carts", "k", "v")

		mustBackup(t, c, dir)
		editManifest(t, dir, `"writer_level": \d+`, `"writer_level": 10`)
		wantRestored(t, c, dir, "carts", map[string]string{"k": "v"})
		wantContains(t, restoreNotices(t, c, dir, "carts", "first"), "warning", "newer settings are missing")

		notices := mustBackup(t, c, dir).notices + restoreNotices(t, c, dir, "carts", "second")
		if strings.Contains(notices, "newer settings") {
			t.Errorf("notices after a backup by a current program: %s", notices)
		}
	})
}

// Release 0.6.0 omits the TTL scope. A restore says so, unless the target has the scope or a later backup records it.
func TestRestore_TTLScopeFromOldRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := startCluster(t, 0), t.TempDir()
		c.create(t, "carts", wire.BucketChange{Policy: new(ring.PolicyMerge)})
		c.create(t, "prepared", wire.BucketChange{Policy: new(ring.PolicyMerge), TTLScope: new(ring.TTLScopeDocument)})
		c.create(t, "plain", wire.BucketChange{})
		mustBackup(t, c, dir)

		editManifest(t, dir, `"writer_level": \d+,\s*"cluster_level": \d+`, `"writer_level": 5`)
		wantContains(t, restoreNotices(t, c, dir, "carts", "copy"), "may have had the TTL scope document", "henge bucket set copy --ttl-scope document")

		notices := restoreNotices(t, c, dir, "carts", "prepared") + restoreNotices(t, c, dir, "plain", "plain2")
		mustBackup(t, c, dir)
		notices += restoreNotices(t, c, dir, "carts", "later")
		if strings.Contains(notices, "may have had") {
			t.Errorf("needless notices: %s", notices)
		}
	})
}

// An older program drops the fields that it does not know when it saves the manifest. A restore says so, until a current
// program has backed up the bucket again.
func TestRestore_RewrittenByOldRelease(t *testing.T) {
	for release, unknownFields := range map[string]string{
		"0.7.0": `,\s*"cluster_level": \d+`,
		"0.8.0": `,\s*"indexes": \{\}`,
	} {
		synctest.Test(t, func(t *testing.T) {
			c, dir := startCluster(t, 0), t.TempDir()
			c.create(t, "carts", wire.BucketChange{})
			mustBackup(t, c, dir)
			notices := restoreNotices(t, c, dir, "carts", "before")

			editManifest(t, dir, unknownFields, "")
			wantContains(t, restoreNotices(t, c, dir, "carts", "copy"), "warning: an older henge command has rewritten the backup")

			mustBackup(t, c, dir)
			notices += restoreNotices(t, c, dir, "carts", "later")
			if strings.Contains(notices, "rewritten") {
				t.Errorf("release %s: needless notices: %s", release, notices)
			}
		})
	}
}

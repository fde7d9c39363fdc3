package backup

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/must"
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

// A backup of an outdated cluster is refused. A node that has no level yet is not mistaken for one.
func TestBackup_OutdatedCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 0)
		for level, isRefused := range map[int]bool{0: false, ring.MinLevel - 1: true, ring.MinLevel: false} {
			err := tryBackup(t, clusterAtLevel{c, level}, t.TempDir(), Options{}).err
			if errors.Is(err, request.ErrLevel) != isRefused {
				t.Errorf("at level %d: got %v, want ErrLevel: %t", level, err, isRefused)
			}
		}
	})
}

// A program that is older than the cluster warns and still saves. A restore repeats the warning, until a current program
// has backed up the bucket, even if that is unchanged.
func TestBackup_OlderThanCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := startCluster(t, 0), t.TempDir()
		c.create(t, "carts", wire.BucketChange{})
		c.put(t, "carts", "k", "v")

		wantContains(t, mustBackup(t, clusterAtLevel{c, ring.Level + 1}, dir).notices, "warning", "omits newer settings")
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

		path := filepath.Join(dir, "backup.json")
		levels := regexp.MustCompile(`"writer_level": \d+,\s*"cluster_level": \d+`)
		must.Do(t, os.WriteFile(path, levels.ReplaceAll(must.Get(os.ReadFile(path))(t), []byte(`"writer_level": 5`)), 0o600))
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

			path := filepath.Join(dir, "backup.json")
			rewritten := regexp.MustCompile(unknownFields).ReplaceAll(must.Get(os.ReadFile(path))(t), nil)
			must.Do(t, os.WriteFile(path, rewritten, 0o600))
			wantContains(t, restoreNotices(t, c, dir, "carts", "copy"), "warning: an older henge command has rewritten the backup")

			mustBackup(t, c, dir)
			notices += restoreNotices(t, c, dir, "carts", "later")
			if strings.Contains(notices, "rewritten") {
				t.Errorf("release %s: needless notices: %s", release, notices)
			}
		})
	}
}

package backup

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

func wantIndexes(t *testing.T, c Cluster, bucket, want string) {
	t.Helper()
	if got := fmt.Sprint(must.Get(indexDefinitions(t.Context(), c, bucket))(t).fields); got != want {
		t.Errorf("bucket %s has the indexes %s, want %s", bucket, got, want)
	}
}

// A backup records new and dropped indexes although no key has changed. A restore creates them wherever it applies the
// bucket's settings, and reports each one that it does not create.
func TestRestore_Indexes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const source = "orders~customer"
		const both = "map[own:[@partition total:number] total:[total:number]]"
		c, dir := startCluster(t, 0), t.TempDir()
		c.create(t, source, wire.BucketChange{Changes: new(true)})
		c.put(t, source, "ann/1", `{"total":10}`)
		c.put(t, source, "bob/1", `{"total":9}`)
		mustBackup(t, c, dir)
		must.Do(t, c.EnsureIndex(t.Context(), source, "total", "total:number"))
		must.Do(t, c.EnsureIndex(t.Context(), source, "own", "@partition", "total:number"))
		mustBackup(t, c, dir)

		c.create(t, "defaults~c", wire.BucketChange{})
		c.create(t, "configured~c", wire.BucketChange{Owner: new("shop")})
		c.create(t, "indexed~c", wire.BucketChange{})
		must.Do(t, c.EnsureIndex(t.Context(), "indexed~c", "total", "sum"))
		must.Do(t, c.DropIndex(t.Context(), source, "own"))
		must.Do(t, Restore(t.Context(), c, localStore(dir), RestoreOptions{Buckets: []string{source}, As: "defaults~c", DryRun: true}))
		wantIndexes(t, c, "defaults~c", "map[]")

		for _, target := range []struct{ name, indexes, notice string }{
			{"new~c", both, ""},
			{"defaults~c", both, ""},
			{"configured~c", "map[]", "henge index create total total:number --bucket"},
			{"indexed~c", "map[own:[@partition total:number] total:[sum]]", "fields differ"},
			{"plain", "map[total:[total:number]]", `warning: cannot restore the index "own"`},
			{source, "map[total:[total:number]]", `lacks the backup's index "own"`},
		} {
			wantContains(t, restoreNotices(t, c, dir, source, target.name), target.notice)
			wantIndexes(t, c, target.name, target.indexes)
		}

		var keys []string
		for entry, err := range c.Bucket("new~c").Scan(t.Context(), request.ScanOptions{Query: &request.Query{Index: "total"}}) {
			must.Do(t, err)
			keys = append(keys, entry.Key)
		}
		if fmt.Sprint(keys) != "[bob/1 ann/1]" {
			t.Errorf("the restored index lists %q", keys)
		}

		mustBackup(t, c, dir)
		restoreNotices(t, c, dir, source, "later~c")
		wantIndexes(t, c, "later~c", "map[total:[total:number]]")
	})
}

// indexlessCluster fails to create any index.
type indexlessCluster struct {
	*testCluster
	err error
}

func (c indexlessCluster) CreateIndexAtLevel(context.Context, string, string, int, ...string) (request.Index, error) {
	return request.Index{}, c.err
}

// A rejection of the index is a warning, a transient failure fails the restore, and the next run adds the index.
func TestRestore_IndexNotCreated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := startCluster(t, 0), t.TempDir()
		c.create(t, "orders", wire.BucketChange{Owner: new("shop")})
		must.Do(t, c.EnsureIndex(t.Context(), "orders", "status", "status"))
		mustBackup(t, c, dir)

		var notices string
		o := RestoreOptions{Buckets: []string{"orders"}, As: "copy", Notify: func(text string) { notices += text }}
		if Restore(t.Context(), indexlessCluster{c, request.ErrNotReady}, localStore(dir), o) == nil {
			t.Error("the restore has ignored a transient failure")
		}
		must.Do(t, Restore(t.Context(), indexlessCluster{c, request.ErrLevel}, localStore(dir), o))
		wantContains(t, notices, "warning: cannot restore the index", request.ErrLevel.Error())

		must.Do(t, Restore(t.Context(), c, localStore(dir), o))
		wantIndexes(t, c, "copy", "map[status:[status]]")
	})
}

// A restore passes on the warning of an index.
func TestRestore_IndexWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := startCluster(t, 0), t.TempDir()
		c.create(t, "rentals", wire.BucketChange{})
		c.put(t, "rentals", "1", `{"at":"2026-03-01 10:00:00+00"}`)
		c.put(t, "rentals", "2", `{"at":"soon"}`)
		must.Do(t, c.EnsureIndex(t.Context(), "rentals", "at", "at:time"))
		mustBackup(t, c, dir)

		c.create(t, "copy", wire.BucketChange{})
		must.Do(t, c.EnsureIndex(t.Context(), "copy", "at", "at:time"))
		wantContains(t, restoreNotices(t, c, dir, "rentals", "copy"), "warning: index at in copy", "omits 1 of 2")
	})
}

// indexRejectingCluster rejects every new index.
type indexRejectingCluster struct{ *testCluster }

func (indexRejectingCluster) CreateIndexAtLevel(context.Context, string, string, int, ...string) (request.Index, error) {
	return request.Index{}, request.ErrBadValue
}

// A restored index selects the same keys as its original, whatever its rules. A rebuild alone is a change to back up.
func TestRestore_IndexKeepsRules(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c, dir := startCluster(t, 0), t.TempDir()
		wantClosed := func(bucket, want string) {
			t.Helper()
			var keys []string
			for entry, err := range c.Bucket(bucket).Scan(ctx, request.ScanOptions{Query: &request.Query{Index: "ix", Equal: []any{"closed"}}}) {
				must.Do(t, err)
				keys = append(keys, entry.Key)
			}
			if got := strings.Join(keys, " "); got != want {
				t.Errorf("the index of %s lists %q, want %q", bucket, got, want)
			}
		}

		c.create(t, "orders", wire.BucketChange{Changes: new(true)})
		c.put(t, "orders", "archived", `{"status":"closed","archived":"2026-03-01"}`)
		c.put(t, "orders", "recent", `{"status":"closed"}`)
		must.Get(c.CreateIndexAtLevel(ctx, "orders", "ix", defaultIndexLevel, "status", "archived:time"))(t)
		mustBackup(t, c, dir)
		if manifest := must.Get(os.ReadFile(filepath.Join(dir, "backup.json")))(t); strings.Contains(string(manifest), "index_levels") {
			t.Error("the manifest records the default level, so this does not test a backup without levels")
		}
		restoreNotices(t, c, dir, "orders", "old")
		wantClosed("old", "archived")

		must.Do(t, c.DropIndex(ctx, "orders", "ix"))
		must.Do(t, c.EnsureIndex(ctx, "orders", "ix", "status", "archived:time"))
		mustBackup(t, c, dir)
		restoreNotices(t, c, dir, "orders", "rebuilt")
		wantClosed("rebuilt", "recent archived")
		wantContains(t, restoreNotices(t, c, dir, "orders", "old"), "rules differ", "--level 12")

		var notices string
		o := RestoreOptions{Buckets: []string{"orders"}, As: "rejected", Notify: func(text string) { notices += text }}
		must.Do(t, Restore(ctx, indexRejectingCluster{c}, localStore(dir), o))
		wantContains(t, notices, "cannot restore the index")
		wantIndexes(t, c, "rejected", "map[]")
	})
}

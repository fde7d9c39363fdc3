package backup

import (
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// Fields keep their own expiry, whichever way the backup reads them, and whatever expiry they have in the target.
func TestRestore_FieldExpiry(t *testing.T) {
	for name, settings := range map[string]wire.BucketChange{
		"scan":          {},
		"feed":          {Changes: new(true)},
		"feed with r=1": {Changes: new(true), R: new("1")},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, dir := startCluster(t, 0, 0, 0), t.TempDir()
				settings.Policy = new("merge")
				must.Get(c.CreateBucket(t.Context(), "carts", settings))(t)
				time.Sleep(time.Second)
				merge := func(key string, edits ...request.Edit) {
					must.Get(c.Bucket("carts").MergeWith(t.Context(), key, henge.WriteOptions{W: henge.All}, edits...))(t)
				}

				// One document is in the first backup, and the other in the second.
				for _, key := range []string{"full", "later"} {
					merge(key, henge.Set("name", "a"), henge.Add("tags", "old"))
					merge(key, henge.Set("code", "X"), request.Expire("code", time.Minute), henge.Add("tags", "new"), request.Expire("tags", time.Minute))
					mustBackup(t, c, dir)
				}
				merge("full", henge.Set("name", "a"), request.Expire("name", time.Minute), henge.Set("code", "X"))
				must.Do(t, Restore(t.Context(), c, localStore(dir), RestoreOptions{Replace: true}))

				want := func(document string) {
					t.Helper()
					if got := c.contents(t, "carts"); !maps.Equal(got, map[string]string{"full": document, "later": document}) {
						t.Errorf("got %v, want %s", got, document)
					}
				}
				want(`{"code":"X","name":"a","tags":["new","old"]}`)
				time.Sleep(time.Minute)
				want(`{"name":"a","tags":["old"]}`)
			})
		})
	}
}

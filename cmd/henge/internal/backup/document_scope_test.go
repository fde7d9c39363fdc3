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

// A restored document behaves under later updates as the original does, although its bucket's settings do not say whether it
// expires as a whole.
func TestRestore_DocumentScope(t *testing.T) {
	const ttl = 40 * time.Second
	for name, tc := range map[string]struct {
		settings   wire.BucketChange
		defaultTTL string // which the bucket gets before the last backup
	}{
		"scan":                {defaultTTL: "none"},
		"feed":                {wire.BucketChange{Changes: new(true)}, "none"},
		"feed, later default": {wire.BucketChange{Changes: new(true)}, "1h"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, dir := startCluster(t, 0, 0, 0), t.TempDir()
				tc.settings.Policy = new("merge")
				must.Get(c.CreateBucket(t.Context(), "docs", tc.settings))(t)
				time.Sleep(time.Second)
				merge := func(bucket, key string, ttl time.Duration, edits ...request.Edit) {
					must.Get(c.Bucket(bucket).MergeWith(t.Context(), key, henge.WriteOptions{W: henge.All, TTL: ttl}, edits...))(t)
				}

				// Both kinds of document are in the first backup, and in the second. They have the same contents and expiry.
				for _, suffix := range []string{"1", "2"} {
					must.Get(c.Bucket("docs").Put(t.Context(), "cart"+suffix, []byte(`{"a":1}`), henge.WriteOptions{W: henge.All, TTL: ttl}))(t)
					merge("docs", "visitors"+suffix, ttl, henge.Set("a", 1))
					mustBackup(t, c, dir)
				}
				must.Get(c.SetBucket(t.Context(), "docs", wire.BucketChange{TTL: &tc.defaultTTL}))(t)
				mustBackup(t, c, dir)
				must.Do(t, Restore(t.Context(), c, localStore(dir), RestoreOptions{Buckets: []string{"docs"}, As: "copy"}))

				want := map[string]string{"cart1": `{"a":1,"b":1}`, "cart2": `{"a":1,"b":1}`, "visitors1": `{"b":1}`, "visitors2": `{"b":1}`}
				for key := range want {
					merge("docs", key, time.Hour, henge.Set("b", 1))
					merge("copy", key, time.Hour, henge.Set("b", 1))
				}
				time.Sleep(ttl)
				for _, bucket := range []string{"docs", "copy"} {
					if got := c.contents(t, bucket); !maps.Equal(got, want) {
						t.Errorf("bucket %s has %v, want %v", bucket, got, want)
					}
				}
			})
		})
	}
}

// A restored bucket has the scope of its backup, also if it replaces the default of a bucket that nobody has configured.
func TestRestore_KeepsBucketScope(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := startCluster(t, 0), t.TempDir()
		scopes := map[string]string{"field": "", "document": "document", "auto": "auto"}
		for name := range scopes {
			c.create(t, name, wire.BucketChange{Policy: new("merge"), TTLScope: &name})
		}
		mustBackup(t, c, dir)

		for name, want := range scopes {
			c.create(t, name+"-prepared", wire.BucketChange{Policy: new("merge")})
			for _, target := range []string{name + "-new", name + "-prepared"} {
				must.Do(t, Restore(t.Context(), c, localStore(dir), RestoreOptions{Buckets: []string{name}, As: target}))
				if got := must.Get(c.BucketProperties(t.Context(), target))(t).TTLScope; got != want {
					t.Errorf("bucket %s has the scope %q, want %q", target, got, want)
				}
			}
		}
	})
}

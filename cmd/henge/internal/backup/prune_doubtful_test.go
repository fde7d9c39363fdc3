package backup

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
)

// The last point without doubt stays until there is another, however old it is. Other buckets are pruned meanwhile.
func TestKeep_LastPointWithoutDoubt(t *testing.T) {
	const keep = 10 * time.Second
	synctest.Test(t, func(t *testing.T) {
		c, dir := startCluster(t, 0, 0, 0), t.TempDir()
		c.create(t, "carts", wire.BucketChange{})
		c.create(t, "views", wire.BucketChange{W: new("1")})
		c.put(t, "carts", "k", "first cart")
		c.put(t, "views", "k", "first view")
		first := mustBackup(t, c, dir).point
		must.Do(t, c.members[2].Close())

		c.put(t, "carts", "k", "later")
		c.put(t, "views", "k", "later")
		for range 3 {
			time.Sleep(2 * keep)
			if err := tryBackup(t, c, dir, Options{Keep: keep}).err; !errors.Is(err, ErrDoubtful) {
				t.Fatalf("got %v, want ErrDoubtful", err)
			}
		}
		if views, carts := countFilesWith(t, dir, "first view"), countFilesWith(t, dir, "first cart"); views != 1 || carts != 0 {
			t.Fatalf("the first backup has %d files of views and %d of carts, want 1 and 0", views, carts)
		}
		must.Do(t, Restore(t.Context(), c, localStore(dir), RestoreOptions{
			At: must.Get(ParseSelector(FormatTime(first.Began)))(t), Buckets: []string{"views"}, As: "copy",
		}))
		if got := c.contents(t, "copy")["k"]; got != "first view" {
			t.Errorf("the first point has restored %q", got)
		}

		must.Get(c.SetBucket(t.Context(), "views", wire.BucketChange{W: new("quorum")}))(t)
		time.Sleep(2 * keep)
		must.Do(t, tryBackup(t, c, dir, Options{Keep: keep, Buckets: []string{"views"}}).err)
		if n := countFilesWith(t, dir, "first view"); n != 0 {
			t.Errorf("%d files of the first backup have outlived a point without doubt", n)
		}
	})
}

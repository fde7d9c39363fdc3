package backup

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/request"
)

// An explicit read quorum selects a full scan with that quorum, even if the bucket has a change log.
func TestBackup_ExplicitReadQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := startCluster(t, 0, 0, 0), t.TempDir()
		c.create(t, "carts", wire.BucketChange{Changes: new(true)})
		c.put(t, "carts", "k", "old")
		mustBackup(t, c, dir)
		c.put(t, "carts", "k", "new")
		var r request.Count
		c.beforeScan("carts", func(o request.ScanOptions) error { r = o.R; return nil })
		log := tryBackup(t, c, dir, Options{R: 1})
		must.Do(t, log.err)
		if f := log.results["carts"].File; r != 1 || f == nil || !f.Full {
			t.Errorf("scanned with r=%v into %+v", r, f)
		}
		wantContains(t, log.notices, "below a majority")
		wantRestored(t, c, dir, "carts", map[string]string{"k": "new"})
		if err := tryBackup(t, c, dir, Options{R: 4}).err; !errors.Is(err, request.ErrBadParam) {
			t.Errorf("r=4 with three replicas: got %v, want ErrBadParam", err)
		}
	})
}

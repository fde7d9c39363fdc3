package backup

import (
	"context"
	"errors"
	"slices"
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

// changingCluster reports a layout change.
type changingCluster struct{ *testCluster }

func (c changingCluster) View(ctx context.Context) (request.View, error) {
	view, err := c.testCluster.View(ctx)
	if err != nil {
		return view, err
	}
	status := *view.Nodes[0].Status
	status.Changing = true
	view.Nodes = slices.Clone(view.Nodes)
	view.Nodes[0].Status = &status
	return view, nil
}

// r=1 is a majority of one replica, but not of the three that a layout change may be creating.
func TestBackup_NumericQuorumDuringChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 0)
		c.create(t, "carts", wire.BucketChange{R: new("1")})
		var r request.Count
		c.beforeScan("carts", func(o request.ScanOptions) error { r = o.R; return nil })
		mustBackup(t, changingCluster{c}, t.TempDir())
		if r != request.Quorum {
			t.Errorf("scanned with r=%v, want quorum", r)
		}
	})
}

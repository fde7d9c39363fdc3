package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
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
		if !errors.Is(log.err, ErrDoubtful) {
			t.Fatalf("got %v, want ErrDoubtful", log.err)
		}
		if f := log.results["carts"].File; r != 1 || f == nil || !f.Full {
			t.Errorf("scanned with r=%v into %+v", r, f)
		}
		wantContains(t, log.err.Error(), "below a majority")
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

// A doubtful backup is a restore point that says so. It does not count as the last backup, whose age is monitored.
func TestBackup_DoubtfulIsNotTheLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := startCluster(t, 0, 0, 0), t.TempDir()
		c.create(t, "carts", wire.BucketChange{})
		c.create(t, "views", wire.BucketChange{W: new("1")})
		first := mustBackup(t, c, dir).point
		must.Do(t, c.members[2].Close())

		var last backupLog
		for _, value := range []string{"old", "new", "new"} {
			time.Sleep(10 * time.Second)
			c.put(t, "views", "k", value)
			last = tryBackup(t, c, dir, Options{})
			if !errors.Is(last.err, ErrDoubtful) || !slices.Equal(last.point.Doubtful, []string{"views"}) {
				t.Fatalf("got %+v and %v, want doubts about the bucket views", last.point, last.err)
			}
		}

		d := must.Get(Open(t.Context(), localStore(dir)))(t)
		defer func() { must.Do(t, d.Close()) }()
		recorded := c.Status(t.Context()).LastBackup
		if !d.Complete.Equal(first.Began) || !d.LastBackupOf("views").Equal(first.Began) || recorded.After(first.Ended.Add(time.Second)) {
			t.Errorf("the last backup is %v, of views %v and in the status %v; want %v", d.Complete, d.LastBackupOf("views"), recorded, first.Began)
		}
		if at := d.LastBackupOf("carts"); !at.Equal(last.point.Began) {
			t.Errorf("the last backup of carts is %v, want %v", at, last.point.Began)
		}

		wantContains(t, fmt.Sprint(must.Get(d.List(nil))(t)[3].Notes), "may lack writes in views")
		wantContains(t, restoreNotices(t, c, dir, "views", "copy"), "may lack acknowledged writes of bucket views")
		wantRestored(t, c, dir, "views", map[string]string{"k": "new"})
	})
}

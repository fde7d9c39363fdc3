//go:build unix && long

package cluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/replication/request"
)

// drainFeed reads a feed of the bucket "sessions" through n up to the present, and advances its cursor. It returns the
// keys of the events, and "reset" if there was one.
func (c *upgradeCluster) drainFeed(n *cluster.Node, o *request.ChangeOptions) map[string]bool {
	c.t.Helper()
	got := map[string]bool{}
	o.UntilNow = true
	for change, err := range c.client(n).Bucket("sessions").Changes(c.t.Context(), *o) {
		must.Do(c.t, err)
		got[change.Key] = true
		got["reset"] = got["reset"] || change.Reset
		o.Since = change.Cursor
	}
	return got
}

// The cursors of the previous release continue in their mode, on both releases, in a mixed cluster and after a rollback.
// So do the cursors that this release issues for a new feed, and directly after the reset of an expiry feed.
func TestUpgrade_CursorsContinue(t *testing.T) {
	t.Parallel()
	c := startPrevious(t, cluster.Options{Secret: true})
	n1, n2, n3 := c.Nodes()[0], c.Nodes()[1], c.Nodes()[2]
	c.run(c.previous, "bucket", "create", "sessions", "--policy", "lww", "--changes", "--expiries")
	must.Get(c.client(n1).Bucket("sessions").Put(t.Context(), "renewed", nil, request.WriteOptions{TTL: time.Hour, W: request.All}))(t)

	plain, renewals, expiries := &request.ChangeOptions{NoRenewals: true}, &request.ChangeOptions{}, &request.ChangeOptions{Expiries: true}
	feeds := []*request.ChangeOptions{plain, renewals, expiries}
	for _, o := range feeds {
		c.drainFeed(n1, o)
	}
	plain.NoRenewals = false // from now on, only its cursor has the mode

	// check lets a key expire, renews another, and resumes every feed through n.
	round := 0
	check := func(n *cluster.Node) {
		t.Helper()
		round++
		key, sessions := fmt.Sprint("short", round), c.client(n).Bucket("sessions")
		must.Get(sessions.Put(t.Context(), key, nil, request.WriteOptions{TTL: 2 * time.Second, W: request.All}))(t)
		must.Get(sessions.Renew(t.Context(), "renewed", time.Duration(1+round)*time.Hour))(t)
		time.Sleep(4 * time.Second)

		for _, o := range feeds {
			hasRenewals := o != plain && !o.Expiries
			if got := c.drainFeed(n, o); got["reset"] || !got[key] || got["renewed"] != hasRenewals {
				t.Errorf("round %d through %s: the feed %+v has %v", round, n.Name, *o, got)
			}
		}
	}

	// The mixed cluster issues two more cursors. The second is from before the retention.
	c.roll(c.current, n1)
	fresh := &request.ChangeOptions{}
	c.drainFeed(n1, fresh)
	afterReset := &request.ChangeOptions{Expiries: true, Since: time.Now().Add(-48 * time.Hour).Format(time.RFC3339)}
	for change, err := range c.client(n1).Bucket("sessions").Changes(t.Context(), *afterReset) {
		if err != nil || !change.Reset {
			t.Fatalf("got %+v, %v, want a reset", change, err)
		}
		afterReset.Since = change.Cursor
		break
	}
	onPrevious := *afterReset

	feeds = append(feeds, fresh, afterReset)
	check(n1)

	feeds = append(feeds, &onPrevious)
	check(n2)

	c.roll(c.current, n2, n3)
	check(n3)
	c.roll(c.previous, n1, n2, n3)
	check(n1)
}

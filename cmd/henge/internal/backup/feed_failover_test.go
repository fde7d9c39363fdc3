package backup

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

var errUnreadable = errors.New("n1 did not respond in time")

// impairedKeys behaves like a node that cannot read the key "stuck": its feeds wait there, and its scans fail.
// TestLinearizable_BackupBehindBlackHole in package scan has a real one.
type impairedKeys struct{ Keys }

func (impairedKeys) Scan(context.Context, request.ScanOptions) iter.Seq2[request.Entry, error] {
	return failWith[request.Entry](errUnreadable)
}

func (k impairedKeys) Changes(ctx context.Context, o request.ChangeOptions) iter.Seq2[request.Event, error] {
	return func(yield func(request.Event, error) bool) {
		for event, err := range k.Keys.Changes(ctx, o) {
			if event.Key == "stuck" {
				<-ctx.Done()
				err = ctx.Err()
			}
			if !yield(event, err) {
				return
			}
		}
	}
}

// impairedEntry is a cluster that is reached through an impaired node.
type impairedEntry struct{ *testCluster }

func (c impairedEntry) Keys(bucket string) Keys { return impairedKeys{c.Bucket(bucket)} }

// View reports all other members as down, because their status does not reach the impaired node.
func (c impairedEntry) View(ctx context.Context) (request.View, error) {
	view, err := c.testCluster.View(ctx)
	view.Nodes = slices.Clone(view.Nodes)
	for i := 1; i < len(view.Nodes); i++ {
		view.Nodes[i].Status = nil
	}
	return view, err
}

// Full and incremental backups resume through another member where their feed has stopped.
func TestBackup_FeedFailsOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := startCluster(t, 0, 0, 0), t.TempDir()
		c.create(t, "stock", wire.BucketChange{Changes: new(true), Linearizable: new(true)})
		for _, kind := range []string{"full", "incremental"} {
			want := map[string]string{}
			for _, key := range []string{"a", "stuck", "z"} {
				c.put(t, "stock", key, kind)
				want[key] = kind
			}

			began := time.Now()
			log := tryBackup(t, impairedEntry{c}, dir, Options{Buckets: []string{"stock"}})
			must.Do(t, log.err)
			file := log.results["stock"].File
			if took := time.Since(began); took > 2*feedIdleTimeout || file.Full != (kind == "full") || file.Full && file.Keys != 4 {
				t.Errorf("the %s backup took %v, and wrote %+v", kind, took, file)
			}
			wantContains(t, log.notices, "continuing through n")
			wantRestored(t, c, dir, "stock", want)
		}
	})
}

// If no other member can take over, the backup reports why its feed has stopped.
func TestBackup_StalledFeedNamesCause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 0)
		c.create(t, "stock", wire.BucketChange{Changes: new(true)})
		c.put(t, "stock", "stuck", "v")

		log := tryBackup(t, impairedEntry{c}, t.TempDir(), Options{Buckets: []string{"stock"}})
		wantContains(t, log.notices, errUnreadable.Error())
		wantContains(t, fmt.Sprint(log.err), errStalled.Error(), errUnreadable.Error())
	})
}

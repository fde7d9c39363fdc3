package nodetest

import (
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// KeyFollower is a consumer that keeps the newest event of one key, as the manual describes.
type KeyFollower struct {
	Cursor string
	Newest request.Event
}

// Follow resumes the feed of bucket "b" on n, and reads it until it has been idle for a while.
func (f *KeyFollower) Follow(t *testing.T, n *Node) {
	t.Helper()
	feed := must.Get(n.Watch("b", request.ChangeOptions{Since: f.Cursor, Values: true, Renewals: true}))(t)
	defer feed.Close()

	for {
		events := must.Get(feed.Next(t.Context(), 8*time.Second))(t)
		if len(events) == 0 {
			f.Cursor = feed.Cursor()
			return
		}

		for _, e := range events {
			if e.Reset {
				t.Fatal("the feed was reset")
			}
			if !e.At.Before(f.Newest.At) {
				f.Newest = e
			}
		}
	}
}

// Want checks the consumer's value, where "" stands for a deleted key.
func (f *KeyFollower) Want(t *testing.T, value string) {
	t.Helper()
	if got := string(f.Newest.Value.Latest()); got != value || f.Newest.Deleted != (value == "") {
		t.Errorf("the consumer has %q (deleted: %v), want %q", got, f.Newest.Deleted, value)
	}
}

// CreateLoggedKey creates a bucket with a change log. It returns a key of it, and the nodes in its preference order.
func (c *Cluster) CreateLoggedKey(t *testing.T, policy string) (storage.Key, []*Node) {
	t.Helper()
	key, p := c.CreateBucketAndKey(t, policy)
	must.Get(p[0].SetBucket(t.Context(), key.Bucket, func(b ring.Bucket) (ring.Bucket, error) {
		b.Changes = ring.LogChanges
		return b, nil
	}))(t)

	time.Sleep(time.Second)
	return key, p
}

package replication

import (
	"testing"
	"time"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// keyFollower is a consumer that keeps the newest event of one key, as the manual describes.
type keyFollower struct {
	cursor string
	newest request.Event
}

// follow resumes the feed of bucket "b" on n, and reads it until it has been idle for a while.
func (f *keyFollower) follow(t *testing.T, n *testNode) {
	t.Helper()
	feed := must.Get(n.Watch("b", request.ChangeOptions{Since: f.cursor, Values: true, Renewals: true}))(t)
	defer feed.Close()

	for {
		events := must.Get(feed.Next(t.Context(), 8*time.Second))(t)
		if len(events) == 0 {
			f.cursor = feed.Cursor()
			return
		}

		for _, e := range events {
			if e.Reset {
				t.Fatal("the feed was reset")
			}
			if !e.At.Before(f.newest.At) {
				f.newest = e
			}
		}
	}
}

// want checks the consumer's value, where "" stands for a deleted key.
func (f *keyFollower) want(t *testing.T, value string) {
	t.Helper()
	if got := string(f.newest.Value.Latest()); got != value || f.newest.Deleted != (value == "") {
		t.Errorf("the consumer has %q (deleted: %v), want %q", got, f.newest.Deleted, value)
	}
}

// createLoggedKey creates a bucket with a change log. It returns a key of it, and the nodes in its preference order.
func (c *cluster) createLoggedKey(t *testing.T, policy string) (bucketKey, []*testNode) {
	t.Helper()
	c.raiseLevel(t)
	key, p := c.createBucketAndKey(t, policy)
	must.Get(p[0].SetBucket(t.Context(), key.bucket, func(b ring.Bucket) (ring.Bucket, error) {
		b.Changes = ring.LogChanges
		return b, nil
	}))(t)

	time.Sleep(time.Second)
	return key, p
}

// awaitCollected waits until GC has removed a deleted or expired key from all nodes.
func (c *cluster) awaitCollected(t *testing.T, key bucketKey) {
	t.Helper()
	c.setOneSecondGrace(t)

	for _, n := range c.nodes {
		for began := time.Now(); must.Get(n.store.Read(t.Context(), key.storageKey()))(t) != nil; time.Sleep(time.Second) {
			if time.Since(began) > 10*time.Minute {
				t.Fatal("the key was not collected")
			}
		}
	}
}

// The event of a collected key is not older than its last value, although that came from a faster clock than the log
// records. A consumer would otherwise keep the value.
func TestFeed_CollectedKeyFromFastClock(t *testing.T) {
	for name, remove := range map[string]func(*testing.T, *testNode, bucketKey){
		"delete": func(t *testing.T, n *testNode, key bucketKey) {
			must.Get(n.Delete(t.Context(), key.bucket, key.key, request.WriteOptions{}))(t)
		},
		"put that expires": func(t *testing.T, n *testNode, key bucketKey) {
			must.Get(n.Put(t.Context(), key.bucket, key.key, make([]byte, 4096), request.WriteOptions{TTL: time.Second}))(t)
		},
		"renewal that expires": func(t *testing.T, n *testNode, key bucketKey) {
			must.Get(n.Renew(t.Context(), key.bucket, key.key, request.WriteOptions{TTL: time.Second}))(t)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, 3, func(t *testing.T, c *cluster) {
				key, p := c.createLoggedKey(t, ring.PolicyLWW)
				p[0].setClockOffset(50 * time.Second)
				must.Get(p[0].Put(t.Context(), key.bucket, key.key, []byte("v"), request.WriteOptions{TTL: time.Hour}))(t)

				var consumer keyFollower
				consumer.follow(t, p[1])
				consumer.want(t, "v")

				remove(t, p[0], key)
				c.awaitCollected(t, key)

				// Only the logs of the nodes with the right time are left.
				p[0].stop()
				consumer.follow(t, p[1])
				consumer.want(t, "")
			})
		})
	}
}

// A key that is written again after it has been collected follows its delete, however slow the coordinator's clock is.
func TestFeed_RewrittenAfterGCOnSlowClock(t *testing.T) {
	for name, options := range map[string]request.WriteOptions{"put": {}, "conditional put": {IfNoneMatch: "*"}} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, 3, func(t *testing.T, c *cluster) {
				key, p := c.createLoggedKey(t, ring.PolicyLWW)
				p[1].setClockOffset(50 * time.Second)
				p[2].setClockOffset(50 * time.Second)

				// The delete is coordinated by one of the faster clocks.
				c.isolateAndMarkDown(p[0], p[1:]...)
				must.Get(p[1].Put(t.Context(), key.bucket, key.key, []byte("old"), request.WriteOptions{}))(t)
				must.Get(p[1].Delete(t.Context(), key.bucket, key.key, request.WriteOptions{}))(t)
				c.reconnect(p[0], p[1:]...)

				var consumer keyFollower
				consumer.follow(t, p[1])
				consumer.want(t, "")
				c.awaitCollected(t, key)
				if !time.Now().Before(consumer.newest.At) {
					t.Fatal("the slow clock has passed the delete, so the test proves nothing")
				}

				must.Get(p[0].Put(t.Context(), key.bucket, key.key, []byte("new"), options))(t)
				consumer.follow(t, p[1])
				consumer.want(t, "new")
			})
		})
	}
}

// The versions that follow one from a fast clock are all in the same millisecond. An isolated node that has only an
// earlier one must not make a consumer go back to it.
func TestFeed_VersionsInOneMillisecond(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		key, p := c.createLoggedKey(t, ring.PolicyLWW)
		var consumer keyFollower
		consumer.follow(t, p[1])

		p[0].setClockOffset(50 * time.Second)
		must.Get(p[0].Put(t.Context(), key.bucket, key.key, []byte("old"), request.WriteOptions{W: request.All}))(t)
		c.isolateAndMarkDown(p[0], p[1:]...)
		must.Get(p[1].Put(t.Context(), key.bucket, key.key, []byte("new"), request.WriteOptions{}))(t)

		consumer.follow(t, p[1])
		consumer.follow(t, p[0])
		consumer.want(t, "new")
	})
}

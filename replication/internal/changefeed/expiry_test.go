package changefeed

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/clock"
)

// withExpiryFeed is like withFeed, for a bucket that also has an expiry log.
func withExpiryFeed(t *testing.T, f func(t *testing.T, feed *Feed, a *singleNode)) {
	t.Helper()
	withFeed(t, func(t *testing.T, feed *Feed, a *singleNode) {
		b, _ := a.ClusterState().Bucket("b")
		b.Expiries = ring.LogChanges
		a.cluster.Install(must.Get(a.ClusterState().WithBucketSet(b))(t))
		f(t, feed, a)
	})
}

func (a *singleNode) putExpiring(t *testing.T, key string, expiry time.Time) {
	t.Helper()
	b, _ := a.ClusterState().Bucket("b")
	must.Do(t, a.Store.WriteSynced(t.Context(), storage.Key{Bucket: "b", Key: key}, storage.KindPut, func(tx *storage.Tx) error {
		dot, stamp, err := tx.NextDot(causal.Context{})
		tx.SetObject(tx.Metadata().Put(causal.Write{Dot: dot, Stamp: stamp, Expiry: expiry.UnixMilli(), Policy: causal.Siblings, Generation: b.Generation}))
		return err
	}))
}

func watchExpiries(t *testing.T, feed *Feed, since string) *Consumer {
	t.Helper()
	c := must.Get(feed.Watch("b", request.ChangeOptions{Expiries: true, Since: since}))(t)
	t.Cleanup(c.Close)
	return c
}

// wantNextExpiry checks that the feed's next event is that of the key, and arrives within two seconds after its expiry.
func wantNextExpiry(t *testing.T, c *Consumer, key string, expiry time.Time) {
	t.Helper()
	events := must.Get(c.Next(t.Context(), time.Until(expiry)+time.Minute))(t)
	if len(events) != 1 || events[0].Key != key || !events[0].Expired {
		t.Fatalf("got %+v, want the expiry of %q", events, key)
	}
	if delay := time.Since(expiry); delay < 0 || delay > 2*time.Second {
		t.Errorf("the event of %q arrived %v after its expiry", key, delay)
	}
}

// If the replicas' clocks are ahead of the cluster time, the feed waits for each record, and does not hold back the
// events before it.
func TestExpiries_ReplicaClocksAhead(t *testing.T) {
	withExpiryFeed(t, func(t *testing.T, feed *Feed, a *singleNode) {
		a.clockLead = 5 * time.Second
		c := watchExpiries(t, feed, request.SinceNow)
		began := time.Now()
		for i := range 4 {
			a.putExpiring(t, fmt.Sprint(i), began.Add(time.Duration(1+3*i)*time.Second))
		}

		for i := range 4 {
			wantNextExpiry(t, c, fmt.Sprint(i), began.Add(time.Duration(1+3*i)*time.Second+a.clockLead))
		}
	})
}

// A record from a clock that is ahead by more than the maximum skew causes no event, and the feed does not wait for it.
func TestExpiries_ReplicaClockFarAhead(t *testing.T) {
	withExpiryFeed(t, func(t *testing.T, feed *Feed, a *singleNode) {
		a.cluster.Install(a.cluster.Next(func(state *ring.State) { state.Replicas = 3 }))
		a.clockLead = time.Hour
		c := watchExpiries(t, feed, request.SinceNow)
		a.putExpiring(t, "early", time.Now().Add(time.Second))
		time.Sleep(5 * time.Second)

		expiry := time.Now()
		a.putExpiring(t, "expired", expiry.Add(-a.clockLead))
		wantNextExpiry(t, c, "expired", expiry)
	})
}

// hourBehind is a wall clock that was set back by an hour.
type hourBehind struct{ clock.System }

func (hourBehind) Now() time.Time { return time.Now().Add(-time.Hour) }

// The feed waits even for a record that is far ahead if no other replica can stand in for it.
func TestExpiries_NoReplicaHasRightClock(t *testing.T) {
	for name, tc := range map[string]struct {
		replicas int
		wall     clock.Clock
	}{
		"single replica":               {1, clock.System{}},
		"clocks jumped ahead and back": {3, hourBehind{}},
	} {
		t.Run(name, func(t *testing.T) {
			withExpiryFeed(t, func(t *testing.T, feed *Feed, a *singleNode) {
				a.cluster.Install(a.cluster.Next(func(state *ring.State) { state.Replicas = tc.replicas }))
				a.clockLead = time.Hour
				feed.opts.Clock = tc.wall
				c := watchExpiries(t, feed, request.SinceNow)

				expiry := time.Now().Add(2 * time.Minute)
				a.putExpiring(t, "k", expiry.Add(-a.clockLead))
				wantNextExpiry(t, c, "k", expiry)
			})
		})
	}
}

// Each expiry of a key is decided by a read of its own.
func TestExpiries_KeyExpiresAgain(t *testing.T) {
	withExpiryFeed(t, func(t *testing.T, feed *Feed, a *singleNode) {
		c := watchExpiries(t, feed, request.SinceNow)
		for range 2 {
			expiry := time.Now().Add(5 * time.Second)
			a.putExpiring(t, "k", expiry)
			wantNextExpiry(t, c, "k", expiry)
		}
	})
}

// A consumer that resumes after every event gets past records with the same timestamp.
func TestExpiries_ResumeBetweenEqualTimestamps(t *testing.T) {
	withExpiryFeed(t, func(t *testing.T, feed *Feed, a *singleNode) {
		var keys []string
		for i := 0; len(keys) < 3; i++ {
			if key := fmt.Sprint(i); uint16(ring.PositionOf("b", key)) == 0 {
				keys = append(keys, key)
			}
		}
		slices.Sort(keys)

		expiry := time.Now().Add(time.Second)
		for _, key := range keys {
			a.putExpiring(t, key, expiry)
		}

		cursor := request.SinceNow
		for _, want := range keys {
			events := must.Get(watchExpiries(t, feed, cursor).Next(t.Context(), time.Minute))(t)
			if len(events) == 0 || events[0].Key != want {
				t.Fatalf("got %+v, want the expiry of %q first", events, want)
			}
			cursor = events[0].Cursor
		}
	})
}

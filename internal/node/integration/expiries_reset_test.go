package integration

import (
	"context"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
)

// A consumer that is beyond the retention gets one reset, and then the events that the logs still have. That also holds if
// it resumes on another node after each event.
func TestExpiries_ResetKeepsRetainedEvents(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		sessions, consumer := c.createExpiring(henge.BucketSettings{})
		c.setMinimumRetention(24 * time.Hour)
		keys := numberedKeys("s", 5)
		putExpiring(t, sessions, 5*time.Minute, keys...)
		time.Sleep(11 * time.Minute)

		cursor := consumer.cursor
		resets, reported := 0, map[string]bool{}
		for i, isIdle := 0, false; !isIdle; i++ {
			if i == 50 {
				t.Fatalf("the feed does not end, after %d resets", resets)
			}
			for change, err := range c.nodes[i%3].Bucket("sessions").Changes(t.Context(), henge.ChangeOptions{Since: cursor, Expiries: true, Progress: true}) {
				must.Do(t, err)
				if change.Reset {
					resets++
				}
				if change.Expired {
					reported[change.Key] = true
				}
				cursor, isIdle = change.Cursor, change.Progress
				break
			}
		}
		if got := slices.Sorted(maps.Keys(reported)); resets != 1 || !slices.Equal(got, keys) {
			t.Errorf("got %d resets and the events of %q, want 1 and %q", resets, got, keys)
		}
	})
}

// A cursor from within a gap excuses no later gap, and keeps the events that are still retained after that one.
func TestExpiries_SecondGapResetsAgain(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, c *testCluster) {
		sessions, consumer := c.createExpiring(henge.BucketSettings{})
		c.setMinimumRetention(24 * time.Hour)
		putExpiring(t, sessions, 18*time.Minute, "k")
		time.Sleep(11 * time.Minute)

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		for change, err := range sessions.Changes(ctx, henge.ChangeOptions{Since: consumer.cursor, Expiries: true}) {
			must.Do(t, err)
			if change.Current { // it follows the reset, and precedes the records of the gap
				consumer.cursor = change.Cursor
				break
			}
		}

		time.Sleep(11 * time.Minute)
		consumer.follow(c.nodes[0], 3*time.Second)
		consumer.wantReset("k")
	})
}

// If the expiry log was replaced, a consumer gets a reset and all events of the new log.
func TestExpiries_ResetReadsNewLogFromItsStart(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, c *testCluster) {
		sessions, consumer := c.createExpiring(henge.BucketSettings{})
		for _, isOn := range []bool{false, true} {
			must.Get(c.nodes[0].SetBucket(t.Context(), "sessions", henge.BucketChange{Expiries: &isOn}))(t)
		}
		putExpiring(t, sessions, time.Second, "k")
		time.Sleep(3 * time.Minute)

		consumer.follow(c.nodes[0], 3*time.Second)
		consumer.wantReset("k")
	})
}

// The replacement of every replica resets a consumer of a linearizable bucket, which still gets the events of the expired
// values that the new replicas have received.
func TestExpiries_LinearizableResetKeepsEvents(t *testing.T) {
	must.SkipUnlessLong(t)
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		sessions, consumer := c.createExpiring(henge.BucketSettings{Linearizable: true})
		keys := numberedKeys("s", 20)
		putExpiring(t, sessions, time.Second, keys...)
		time.Sleep(3 * time.Minute)

		consumer.follow(c.changeMembers(3, 0, 1, 2), 3*time.Second)
		consumer.wantReset(keys...)
	})
}

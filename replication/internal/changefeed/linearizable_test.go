//go:build long

package changefeed_test

import (
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// A feed that has sent a proposal sends the key again when that proposal loses.
func TestLinearizable_FeedAfterLostProposal(t *testing.T) {
	nodetest.RunLinearizable(t, 3, func(t *testing.T, c *nodetest.Cluster, p []*nodetest.Node) {
		must.Get(p[0].SetBucket(t.Context(), "b", func(b ring.Bucket) (ring.Bucket, error) {
			b.Changes = ring.LogChanges
			return b, nil
		}))(t)
		time.Sleep(time.Second)
		feed := must.Get(p[0].Watch("b", request.ChangeOptions{Values: true}))(t)
		defer feed.Close()
		awaitValue := func(want string) {
			t.Helper()
			for range 20 {
				for _, event := range must.Get(feed.Next(t.Context(), time.Second))(t) {
					if data, _ := event.Value.Bytes(); string(data) == want {
						return
					}
				}
			}
			t.Fatalf("the feed has not sent %q", want)
		}

		must.Get(p[0].PutRegister(t, "kept", request.WriteOptions{W: request.All}))(t)
		awaitValue("kept")
		p[0].AcceptOnlyHere(t, "lost", request.WriteOptions{})
		awaitValue("lost")

		// A failed condition on the other side proposes the old value again.
		c.SplitNetwork(p[:1], p[1:])
		if _, err := p[1].PutRegister(t, "other", nodetest.CreateOnce("op")); !request.IsFinal(err) {
			t.Fatalf("creation of an existing key: %v", err)
		}
		c.HealAround(p[0], p[1:]...)
		p[0].ExpectRegister(t, "kept")
		awaitValue("kept")
	})
}

// A consumer that orders events by time ends with the chosen value, although the feed has sent a lost proposal whose
// coordinator had a fast clock.
func TestLinearizable_FeedOrderWithFastClock(t *testing.T) {
	nodetest.RunLinearizable(t, 3, func(t *testing.T, c *nodetest.Cluster, p []*nodetest.Node) {
		must.Get(p[0].SetBucket(t.Context(), "b", func(b ring.Bucket) (ring.Bucket, error) {
			b.Changes = ring.LogChanges
			return b, nil
		}))(t)
		time.Sleep(time.Second)
		feed := must.Get(p[0].Watch("b", request.ChangeOptions{Values: true}))(t)
		defer feed.Close()

		var newest request.Event
		awaitNewest := func(want string) {
			t.Helper()
			for range 20 {
				for _, event := range must.Get(feed.Next(t.Context(), time.Second))(t) {
					if event.Key != "" && !event.At.Before(newest.At) {
						newest = event
					}
				}
				if data, _ := newest.Value.Bytes(); string(data) == want {
					return
				}
			}
			t.Fatalf("the newest event is %+v, want the value %q", newest, want)
		}

		p[0].SetClockOffset(50 * time.Second)
		p[0].AcceptOnlyHere(t, "lost", request.WriteOptions{})
		awaitNewest("lost")

		// Coordinators with the right time write later values.
		for _, value := range []string{"first", "second"} {
			c.SplitNetwork(p[:1], p[1:])
			must.Get(p[1].CoordinateHere(t, nodetest.RegisterKey, value, request.WriteOptions{}))(t)
			c.HealAround(p[0], p[1:]...)
			awaitNewest(value)
		}
	})
}

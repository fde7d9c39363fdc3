//go:build long

package changefeed_test

import (
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// The event of a collected key is not older than its last value, although that came from a faster clock than the log
// records. A consumer would otherwise keep the value.
func TestFeed_CollectedKeyFromFastClock(t *testing.T) {
	for name, remove := range map[string]func(*testing.T, *nodetest.Node, storage.Key){
		"delete": func(t *testing.T, n *nodetest.Node, key storage.Key) {
			must.Get(n.Delete(t.Context(), key.Bucket, key.Key, request.WriteOptions{}))(t)
		},
		"put that expires": func(t *testing.T, n *nodetest.Node, key storage.Key) {
			must.Get(n.Put(t.Context(), key.Bucket, key.Key, make([]byte, 4096), request.WriteOptions{TTL: time.Second}))(t)
		},
		"renewal that expires": func(t *testing.T, n *nodetest.Node, key storage.Key) {
			must.Get(n.Renew(t.Context(), key.Bucket, key.Key, request.WriteOptions{TTL: time.Second}))(t)
		},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
				key, p := c.CreateLoggedKey(t, ring.PolicyLWW)
				p[0].SetClockOffset(50 * time.Second)
				must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte("v"), request.WriteOptions{TTL: time.Hour}))(t)

				var consumer nodetest.KeyFollower
				consumer.Follow(t, p[1])
				consumer.Want(t, "v")

				remove(t, p[0], key)
				c.AwaitCollected(t, key)

				// Only the logs of the nodes with the right time are left.
				p[0].Stop()
				consumer.Follow(t, p[1])
				consumer.Want(t, "")
			})
		})
	}
}

// A key that is written again after it has been collected follows its delete, however slow the coordinator's clock is.
func TestFeed_RewrittenAfterGCOnSlowClock(t *testing.T) {
	for name, options := range map[string]request.WriteOptions{"put": {}, "conditional put": {IfNoneMatch: "*"}} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
				key, p := c.CreateLoggedKey(t, ring.PolicyLWW)
				p[1].SetClockOffset(50 * time.Second)
				p[2].SetClockOffset(50 * time.Second)

				// The delete is coordinated by one of the faster clocks.
				c.IsolateAndMarkDown(p[0], p[1:]...)
				must.Get(p[1].Put(t.Context(), key.Bucket, key.Key, []byte("old"), request.WriteOptions{}))(t)
				must.Get(p[1].Delete(t.Context(), key.Bucket, key.Key, request.WriteOptions{}))(t)
				c.Reconnect(p[0], p[1:]...)

				var consumer nodetest.KeyFollower
				consumer.Follow(t, p[1])
				consumer.Want(t, "")
				c.AwaitCollected(t, key)
				if !time.Now().Before(consumer.Newest.At) {
					t.Fatal("the slow clock has passed the delete, so the test proves nothing")
				}

				must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte("new"), options))(t)
				consumer.Follow(t, p[1])
				consumer.Want(t, "new")
			})
		})
	}
}

// The versions that follow one from a fast clock are all in the same millisecond. An isolated node that has only an
// earlier one must not make a consumer go back to it.
func TestFeed_VersionsInOneMillisecond(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		key, p := c.CreateLoggedKey(t, ring.PolicyLWW)
		var consumer nodetest.KeyFollower
		consumer.Follow(t, p[1])

		p[0].SetClockOffset(50 * time.Second)
		must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte("old"), request.WriteOptions{W: request.All}))(t)
		c.IsolateAndMarkDown(p[0], p[1:]...)
		must.Get(p[1].Put(t.Context(), key.Bucket, key.Key, []byte("new"), request.WriteOptions{}))(t)

		consumer.Follow(t, p[1])
		consumer.Follow(t, p[0])
		consumer.Want(t, "new")
	})
}

// A feed that starts on a node whose clock is far ahead must not begin in the future of the other nodes' change logs.
// Its cursor would skip the writes until then, and so would the incremental backup that resumes from it.
func TestFeed_StartsOnFastClock(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		must.Get(c.Nodes[0].CreateBucket(t.Context(), ring.Bucket{Name: "b", Policy: ring.PolicySiblings, Changes: ring.LogChanges}))(t)
		time.Sleep(time.Second)
		c.Nodes[0].SetClockOffset(10 * time.Minute)

		var cursor string
		for change, err := range c.Nodes[0].Changes(t.Context(), "b", request.ChangeOptions{Since: request.SinceStart}) {
			must.Do(t, err)
			if change.Current {
				cursor = change.Cursor
				break
			}
		}

		// Only the nodes with the right time log the write.
		c.Disconnect(c.Nodes[0], c.Nodes[1:]...)
		must.Get(c.Nodes[1].Put(t.Context(), "b", "k", []byte("v"), request.WriteOptions{}))(t)

		for change, err := range c.Nodes[1].Changes(t.Context(), "b", request.ChangeOptions{Since: cursor, UntilNow: true}) {
			must.Do(t, err)
			if change.Key != "k" {
				t.Errorf("the first event is %+v, want the put", change)
			}
			break
		}
	})
}

// A write that is acknowledged between Watch and the first read is delivered, from the first cursor too.
func TestFeed_WriteBeforeFirstReadOnFastClock(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		key, p := c.CreateLoggedKey(t, ring.PolicyLWW)
		p[0].SetClockOffset(10 * time.Minute)

		feed := must.Get(p[0].Watch(key.Bucket, request.ChangeOptions{Renewals: true}))(t)
		consumer := nodetest.KeyFollower{Cursor: feed.Cursor()}
		feed.Close()

		// Only the nodes with the right time log the write.
		c.IsolateAndMarkDown(p[0], p[1:]...)
		must.Get(p[1].Put(t.Context(), key.Bucket, key.Key, []byte("v"), request.WriteOptions{}))(t)

		consumer.Follow(t, p[1])
		consumer.Want(t, "v")
	})
}

// An isolated node cannot detect that its clock is ahead. Its cursor must not skip the writes of the other nodes,
// whenever it rejoins them: while the feed starts, during its first scan, or later.
func TestFeed_StartsIsolatedOnFastClock(t *testing.T) {
	for _, since := range []string{request.SinceNow, request.SinceStart} {
		for _, isolation := range []time.Duration{time.Second, 4 * time.Second, 15 * time.Second} {
			nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
				key, p := c.CreateLoggedKey(t, ring.PolicyLWW)
				p[0].SetClockOffset(3 * time.Minute)
				c.Disconnect(p[0], p[1:]...)
				time.AfterFunc(isolation, func() { c.Reconnect(p[0], p[1:]...) })

				// A listing ends only once the node has rejoined.
				feed := must.Get(p[0].Watch(key.Bucket, request.ChangeOptions{Since: since}))(t)
				defer feed.Close()
				if since == request.SinceStart {
					must.Get(feed.Next(t.Context(), time.Minute))(t)
				}
				cursor := feed.Cursor()

				// Only the nodes with the right time log the write.
				time.Sleep(20 * time.Second)
				c.IsolateAndMarkDown(p[0], p[1:]...)
				must.Get(p[1].Put(t.Context(), key.Bucket, key.Key, []byte("v"), request.WriteOptions{}))(t)

				// Once their clocks have caught up, the nodes cannot detect a position from the future.
				time.Sleep(3 * time.Minute)

				isDelivered := false
				for event, err := range p[1].Changes(t.Context(), key.Bucket, request.ChangeOptions{Since: cursor, UntilNow: true}) {
					must.Do(t, err)
					isDelivered = isDelivered || event.Key == key.Key
				}
				if !isDelivered {
					t.Errorf("since=%s, isolated for %v: the feed missed the put", since, isolation)
				}
			})
		}
	}
}

// A position that was estimated from a fast clock lies beyond the end of the other members' logs. That happens to an
// explicit time, and to the position of a member that replaces the fast one. The feed must not skip their writes.
func TestFeed_PositionBeyondEndOfLog(t *testing.T) {
	for _, untilNow := range []bool{true, false} {
		nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
			key, p := c.CreateLoggedKey(t, ring.PolicyLWW)
			p[0].SetClockOffset(10 * time.Minute)
			since := time.Now().Add(10 * time.Minute).Format(time.RFC3339)
			first := must.Get(p[0].Watch(key.Bucket, request.ChangeOptions{Since: since}))(t)
			cursor := first.Cursor()
			first.Close()

			// Only the nodes with the right time log the write.
			c.IsolateAndMarkDown(p[0], p[1:]...)
			must.Get(p[1].Put(t.Context(), key.Bucket, key.Key, []byte("v"), request.WriteOptions{}))(t)

			// Another consumer starts the buffer, which the resumed one must not trust.
			other := must.Get(p[1].Watch(key.Bucket, request.ChangeOptions{}))(t)
			defer other.Close()
			for range 3 {
				must.Get(other.Next(t.Context(), 2*time.Second))(t)
			}

			resumed := must.Get(p[1].Watch(key.Bucket, request.ChangeOptions{Since: cursor, UntilNow: untilNow}))(t)
			defer resumed.Close()
			var events []request.Event
			for range 3 {
				events = append(events, must.Get(resumed.Next(t.Context(), 8*time.Second))(t)...)
			}
			if len(events) < 2 || !events[0].Reset || events[1].Key != key.Key {
				t.Errorf("UntilNow=%v: the events are %+v, want a reset and the put", untilNow, events)
			}
		})
	}
}

// The position of a new member is estimated from the other members' clocks. If those are ahead, it follows the member's
// first writes. The feed must reset, even when it resumes after that member has left and its clock has caught up.
func TestFeed_MemberJoinsFasterClocks(t *testing.T) {
	must.SkipUnlessLong(t)
	for name, tc := range map[string]struct {
		ahead         time.Duration // of the original members' clocks
		idle          time.Duration // between plan and apply; it stops their hybrid clocks
		isCorrected   bool          // their wall clocks are right again before the join
		isUnreachable bool          // the new member's clock cannot be read before the join
		leavesAgain   bool
		wantReset     bool
	}{
		"beyond the maximum skew": {ahead: 3 * time.Minute, wantReset: true},
		"transient member":        {ahead: 3 * time.Minute, leavesAgain: true, wantReset: true},
		"corrected clocks":        {ahead: 3 * time.Minute, isCorrected: true, wantReset: true},
		"idle members":            {ahead: 3 * time.Minute, idle: 3 * time.Minute, wantReset: true},
		"unknown clock":           {isUnreachable: true, wantReset: true},
		"within the maximum skew": {ahead: 50 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
				for _, n := range c.Nodes {
					n.SetClockOffset(tc.ahead)
				}
				key, p := c.CreateLoggedKey(t, ring.PolicyLWW)
				var consumer nodetest.KeyFollower
				consumer.Follow(t, p[0])
				if tc.isCorrected {
					for _, n := range c.Nodes {
						n.SetClockOffset(0)
					}
				}

				joining := c.Net.Add()
				c.Net.Start(joining)
				if !tc.isUnreachable {
					p[0].Health.Start() // gossip would report the node's address
				}
				must.Do(t, p[0].Stage(t.Context(), []request.LayoutStep{{Verb: ring.VerbAdd, Node: joining.Name}}))
				plan := must.Get(p[0].Plan(t.Context()))(t)
				time.Sleep(tc.idle)
				p[0].ApplyPlan(t, plan)
				if tc.leavesAgain {
					p[0].ApplyLayoutStep(t, request.LayoutStep{Verb: ring.VerbRemove, Node: joining.Name})
				}
				time.Sleep(tc.ahead)

				feed := must.Get(p[0].Watch(key.Bucket, request.ChangeOptions{Since: consumer.Cursor}))(t)
				defer feed.Close()
				events := must.Get(feed.Next(t.Context(), 8*time.Second))(t)
				if isReset := len(events) > 0 && events[0].Reset; isReset != tc.wantReset {
					t.Errorf("events %+v, want a reset: %v", events, tc.wantReset)
				}
			})
		})
	}
}

// An idle node dates the start of its log by a wall clock that is ahead, crashes, and restarts with the right time. Feeds
// must be able to follow that log.
func TestFeed_LogStartFromCorrectedClock(t *testing.T) {
	disks := make(nodetest.CrashableDisks, 5)
	nodetest.RunWithDisks(t, 5, disks.NewDisk, func(t *testing.T, c *nodetest.Cluster) {
		key, _ := c.CreateLoggedKey(t, ring.PolicyLWW)
		operator, fast := c.Nodes[0], c.Nodes[2]
		startLogOnFastClock(t, c, fast, operator)

		image := disks.SyncedImage(2)
		fast.SetClockOffset(0)
		c.RestartOnDisk(t, disks, 2, image, func(*storage.Store) {})
		time.Sleep(10 * time.Second)

		// Follow fails the test at a reset.
		var consumer nodetest.KeyFollower
		consumer.Follow(t, operator)
		must.Get(operator.Put(t.Context(), key.Bucket, key.Key, []byte("v"), request.WriteOptions{}))(t)
		consumer.Follow(t, operator)
		consumer.Want(t, "v")
	})
}

// A feed that starts while a minority of the replicas is down does not reset when they return.
func TestFeed_StartsWithMinorityDown(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		key, p := c.CreateLoggedKey(t, ring.PolicyLWW)
		time.Sleep(2 * time.Minute) // until the log is older than the margin for clock skew
		c.IsolateAndMarkDown(p[2], p[:2]...)

		var consumer nodetest.KeyFollower
		consumer.Follow(t, p[0])

		c.Reconnect(p[2], p[:2]...)
		must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte("v"), request.WriteOptions{}))(t)
		consumer.Follow(t, p[2])
		consumer.Want(t, "v")
	})
}

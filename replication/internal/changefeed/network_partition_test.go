//go:build long

package changefeed_test

import (
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// A feed with UntilNow is the source of incremental backups, which restore the last event of each key. It must not
// deliver what an isolated node alone has of a key, because that lacks acknowledged writes.
func TestFeed_UntilNowWaitsForMajority(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		key, p := c.CreateLoggedKey(t, ring.PolicySiblings)
		var consumer nodetest.KeyFollower
		consumer.Follow(t, p[0])

		c.IsolateAndMarkDown(p[0], p[1:]...)
		must.Get(p[1].Put(t.Context(), key.Bucket, key.Key, []byte("majority"), request.WriteOptions{}))(t)
		must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte("minority"), request.WriteOptions{W: 1}))(t)

		feed := must.Get(p[0].Watch(key.Bucket, request.ChangeOptions{Since: consumer.Cursor, Values: true, Renewals: true, UntilNow: true}))(t)
		defer feed.Close()
		if events, err := feed.Next(t.Context(), 5*time.Second); !errors.Is(err, request.ErrQuorum) {
			t.Fatalf("during the partition: %d events and error %v, want a quorum error", len(events), err)
		}

		c.Reconnect(p[0], p[1:]...)
		events := must.Get(feed.Next(t.Context(), time.Minute))(t)
		if len(events) == 0 || len(events[0].Value.Siblings) != 2 {
			t.Errorf("after the partition: events %+v, want both siblings in the first", events)
		}
	})
}

// A consumer on the side of an isolated node sees a write that is then lost with that node. The key's remaining value
// is older, so only a reset makes the consumer accept it.
func TestFeed_ResetsAfterUnreplicatedWriteIsLost(t *testing.T) {
	for name, tc := range map[string]struct {
		reader    int // the index of the node whose feed delivers the write
		resumes   bool
		wantReset bool
	}{
		"resumed after the removal":  {reader: 0, resumes: true, wantReset: true},
		"resumed before the removal": {reader: 0, wantReset: true},
		"on the side of a majority":  {reader: 1, resumes: true},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, 4, func(t *testing.T, c *nodetest.Cluster) {
				key, p := c.CreateLoggedKey(t, ring.PolicyLWW)
				var consumer nodetest.KeyFollower
				consumer.Follow(t, p[1])

				// Each side writes the key, the isolated node last.
				c.IsolateAndMarkDown(p[0], p[1:]...)
				must.Get(p[1].Put(t.Context(), key.Bucket, key.Key, []byte("kept"), request.WriteOptions{}))(t)
				time.Sleep(time.Second)
				must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte("lost"), request.WriteOptions{W: 1}))(t)
				consumer.Follow(t, p[tc.reader])

				options := request.ChangeOptions{Since: consumer.Cursor, Values: true, Renewals: true}
				feed := must.Get(p[1].Watch(key.Bucket, options))(t)
				defer feed.Close()

				expelNode(t, c, p[0], p[1])
				if tc.resumes {
					feed = must.Get(p[1].Watch(key.Bucket, options))(t)
					defer feed.Close()
				}

				events := must.Get(feed.Next(t.Context(), 8*time.Second))(t)
				if isReset := len(events) > 0 && events[0].Reset; isReset != tc.wantReset {
					t.Errorf("events %+v, want a reset: %v", events, tc.wantReset)
				}
			})
		})
	}
}

// Once the write of an isolated node has been replicated, the removal of a member no longer resets the feed that delivered
// it, or one that resumes from its cursor.
func TestFeed_NoResetOnceWriteIsReplicated(t *testing.T) {
	nodetest.Run(t, 4, func(t *testing.T, c *nodetest.Cluster) {
		key, p := c.CreateLoggedKey(t, ring.PolicyLWW)
		feed := must.Get(p[0].Watch(key.Bucket, request.ChangeOptions{Renewals: true}))(t)
		defer feed.Close()
		follow := func() (changes int) {
			for began := time.Now(); time.Since(began) < 20*time.Second; {
				for _, e := range must.Get(feed.Next(t.Context(), time.Second))(t) {
					if e.Reset {
						t.Fatal("the feed was reset")
					}
					changes++
				}
			}
			return changes
		}

		c.IsolateAndMarkDown(p[0], p[1:]...)
		must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte("v"), request.WriteOptions{W: 1}))(t)
		if follow() == 0 {
			t.Fatal("the feed did not deliver the unreplicated write")
		}

		c.HealAround(p[0], p[1:]...)
		must.Get(p[0].Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{R: request.All}))(t) // repairs the others
		follow()
		resumed := nodetest.KeyFollower{Cursor: feed.Cursor()}

		expelNode(t, c, p[2], p[0])
		follow()
		resumed.Follow(t, p[1])
	})
}

// A consumer that has a key's latest value moves to a node that can reach only a stale replica, and receives the older value
// from its log. That replica is lost before it catches up, so no record corrects the consumer, and a reset must.
func TestFeed_ResetsAfterStaleSourceIsLost(t *testing.T) {
	nodetest.Run(t, 5, func(t *testing.T, c *nodetest.Cluster) {
		key, p := c.CreateLoggedKey(t, ring.PolicyLWW)
		stale, serving, others := p[0], p[4], p[1:4]
		var consumer nodetest.KeyFollower
		consumer.Follow(t, p[1])
		must.Get(p[1].Put(t.Context(), key.Bucket, key.Key, []byte("old"), request.WriteOptions{W: request.All}))(t)

		c.SplitNetwork([]*nodetest.Node{stale, serving}, others)
		must.Get(p[1].Put(t.Context(), key.Bucket, key.Key, []byte("new"), request.WriteOptions{}))(t)
		time.Sleep(5 * time.Minute)

		var last request.Event
		follow := func(feed request.Feed) {
			for began := time.Now(); time.Since(began) < 30*time.Second; {
				for _, e := range must.Get(feed.Next(t.Context(), time.Second))(t) {
					if e.Key != "" {
						last = e
					}
				}
			}
		}
		wantLast := func(want string) {
			t.Helper()
			if got, _ := last.Value.Bytes(); string(got) != want {
				t.Fatalf("the last event has the value %q, want %q", got, want)
			}
		}
		options := request.ChangeOptions{Since: consumer.Cursor, Values: true, Renewals: true}
		feed := must.Get(p[1].Watch(key.Bucket, options))(t)
		follow(feed)
		wantLast("new")
		options.Since = feed.Cursor()
		feed.Close()

		feed = must.Get(serving.Watch(key.Bucket, options))(t)
		defer feed.Close()
		follow(feed)
		wantLast("old")

		// The hint for the stale replica is lost too, or its handoff would be logged.
		c.IsolateAndMarkDown(stale, serving)
		for _, n := range p[1:] {
			must.Get(n.Store.Write(t.Context(), key, storage.KindNote, func(tx *storage.Tx) error {
				tx.SetHint(nil)
				return nil
			}))(t)
		}
		c.HealAround(serving, others...)
		follow(feed)
		expelNode(t, c, stale, serving)
		follow(feed)
		wantLast("new")
	})
}

// The other members learn of a late record before its member leaves, although they have inherited their watermarks earlier.
func TestFeed_LateRecordOutlivesItsMember(t *testing.T) {
	nodetest.Run(t, 4, func(t *testing.T, c *nodetest.Cluster) {
		_, p := c.CreateLoggedKey(t, ring.PolicyLWW)
		time.Sleep(time.Minute)
		removeWithLateRecord(t, p[0], p[1:], p[0].Store.Clock.Now())
	})
}

// They also learn of it if the layout change begins and ends during a scan of garbage collection.
func TestFeed_LateRecordOutlivesScan(t *testing.T) {
	nodetest.Run(t, 4, func(t *testing.T, c *nodetest.Cluster) {
		key, p := c.CreateLoggedKey(t, ring.PolicyLWW)
		for i := range 40 {
			must.Get(p[0].Put(t.Context(), key.Bucket, strconv.Itoa(i), []byte("v"), request.WriteOptions{TTL: 24 * time.Hour}))(t)
		}

		// A pause keeps the first scan from ending, as throttling does for a large bucket.
		for _, n := range p {
			n.Work.Governor.Pause(background.GarbageCollection)
		}
		time.Sleep(11 * time.Minute)
		removeWithLateRecord(t, p[0], p[1:], p[0].Store.Clock.Now())
	})
}

// A late record can come from a clock that is ahead. When a majority of the replicas has left, a feed that is behind it
// resets once, and then follows the other members' logs, although their clocks have not reached the record's time.
func TestFeed_LateRecordFromFastClock(t *testing.T) {
	nodetest.Run(t, 5, func(t *testing.T, c *nodetest.Cluster) {
		key, p := c.CreateLoggedKey(t, ring.PolicyLWW)
		removeWithLateRecord(t, p[0], p[1:], causal.StampOf(time.Now().Add(time.Hour)))

		var consumer nodetest.KeyFollower
		consumer.Follow(t, p[2])
		expelNode(t, c, p[1], p[2])

		feed := must.Get(p[2].Watch(key.Bucket, request.ChangeOptions{Since: consumer.Cursor, Renewals: true}))(t)
		defer feed.Close()
		if events := must.Get(feed.Next(t.Context(), 8*time.Second))(t); len(events) == 0 || !events[0].Reset {
			t.Fatalf("events %+v, want a reset", events)
		}

		// Follow fails the test at another reset.
		consumer.Cursor = feed.Cursor()
		consumer.Follow(t, p[2])
		must.Get(p[2].Put(t.Context(), key.Bucket, key.Key, []byte("v"), request.WriteOptions{}))(t)
		consumer.Follow(t, p[2])
		consumer.Want(t, "v")
	})
}

// removeWithLateRecord gives a member a late record, removes that member, and checks that the others know of the record.
func removeWithLateRecord(t *testing.T, leaving *nodetest.Node, others []*nodetest.Node, late causal.Stamp) {
	t.Helper()
	leaving.Store.Changes.NoteLateRecord(late)

	must.Get(others[0].Agent.Propose(t.Context(), func(state *ring.State) (*ring.State, error) {
		return state.ApplySteps(ring.Step{Verb: ring.VerbRemove, Node: leaving.Self, Going: ring.Leaves})
	}))(t)
	time.Sleep(10 * time.Minute)

	for _, n := range others {
		if got := n.Store.Changes.LastLateRecord(); got < late || n.Agent.ClusterState().IsMember(leaving.Self) {
			t.Errorf("%s knows of late records up to %v, want %v and the member removed", n.Host, got, late)
		}
	}
}

// A node that is receiving or giving up a key's partition still reads the key from a majority. Its feeds would otherwise
// take every write during a rebalance for unreplicated, and those of backups would stall.
func TestFeed_ReadsMajorityDuringRebalance(t *testing.T) {
	for _, phase := range []ring.Phase{ring.PhaseCopy, ring.PhaseSwitch} {
		nodetest.Run(t, 4, func(t *testing.T, c *nodetest.Cluster) {
			key, p := c.CreateLoggedKey(t, ring.PolicyLWW)
			feed := must.Get(p[3].Watch(key.Bucket, request.ChangeOptions{UntilNow: true}))(t)
			defer feed.Close()
			must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte("v"), request.WriteOptions{W: request.All}))(t)

			state := p[0].Agent.ClusterState().Clone()
			state.Version++
			state.Change = &ring.Change{Applied: state.Version, Paused: true}
			entry := &state.Layout[key.Position().Partition(state.Partitions)]
			entry.Phase = phase
			entry.Changed = state.Version
			if others := []ring.NodeID{p[0].Self, p[1].Self, p[3].Self}; phase == ring.PhaseCopy {
				entry.Next = others
			} else {
				entry.Former = others
			}
			raw := must.Get(state.Seal())(t).Raw()
			for _, n := range p {
				must.Do(t, n.Agent.Adopt(t.Context(), raw))
			}

			if events, err := feed.Next(t.Context(), 5*time.Second); len(events) == 0 || events[0].Key != key.Key {
				t.Errorf("in phase %v: events %+v and error %v, want the put", phase, events, err)
			}
		})
	}
}

// expelNode removes a node without its data, and waits until the operator's node no longer lists it.
func expelNode(t *testing.T, c *nodetest.Cluster, lost, operator *nodetest.Node) {
	t.Helper()
	lost.Stop()
	removeNode(t, lost, operator, ring.Expelled)
}

// removeNode starts the removal of a member, and waits for its end.
func removeNode(t *testing.T, member, operator *nodetest.Node, how ring.Going) {
	t.Helper()
	must.Get(operator.Agent.Propose(t.Context(), func(state *ring.State) (*ring.State, error) {
		return state.ApplySteps(ring.Step{Verb: ring.VerbRemove, Node: member.Self, Going: how})
	}))(t)

	for began := time.Now(); operator.Agent.ClusterState().IsMember(member.Self); time.Sleep(time.Second) {
		if time.Since(began) > 10*time.Minute {
			t.Fatal("the node is still a member")
		}
	}
}

// A late attempt finds that a later item of its batch has missed its value, and hides that with a pin. The feed sends the
// key again, although it has no new version.
func TestFeed_PinHidesSibling(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		key, p := c.CreateLoggedKey(t, ring.PolicySiblings)
		absent := p[0].MustMiss(t, key.Bucket, key.Key)
		for _, value := range []string{"hidden", "kept"} {
			must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte(value), request.WriteOptions{Context: absent, W: request.All}))(t)
		}

		feed := must.Get(p[1].Watch(key.Bucket, request.ChangeOptions{}))(t)
		defer feed.Close()
		expectSiblings := func(want int) {
			t.Helper()
			if events := must.Get(feed.Next(t.Context(), 3*time.Second))(t); len(events) == 0 || len(events[0].Value.Siblings) != want {
				t.Fatalf("got the events %+v, want one with %d siblings", events, want)
			}
		}
		expectSiblings(2)

		stored := must.Get(p[0].Store.Read(t.Context(), key))(t)
		must.Get(p[2].Replica.JoinLocal(t.Context(), key, stored.HideAsReplaced(stored.Siblings[0].Op, stored.MaxStamp()), storage.KindJoin))(t)
		expectSiblings(1)
	})
}

// Reads with r=1 may miss a write, but the initial scan of a change feed, which backups use, must not.
func TestFeed_InitialScanReadsQuorum(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		must.Get(c.Nodes[0].CreateBucket(t.Context(), ring.Bucket{Name: "b", Policy: ring.PolicySiblings, R: 1, Changes: ring.LogChanges}))(t)
		time.Sleep(time.Second)
		must.Get(c.Nodes[0].Put(t.Context(), "b", "k", []byte("v"), request.WriteOptions{W: request.All}))(t)
		must.Get(c.Nodes[1].Store.Write(t.Context(), storage.Key{Bucket: "b", Key: "k"}, storage.KindRepair, func(tx *storage.Tx) error {
			tx.Purge(nil) // this node has missed the put
			return nil
		}))(t)
		for change, err := range c.Nodes[1].Changes(t.Context(), "b", request.ChangeOptions{Since: request.SinceStart}) {
			must.Do(t, err)
			if change.Current {
				t.Error("the key is missing")
			}
			break
		}
	})
}

// A former replica still has a key's change log record, but not the key. While it cannot reach the new replicas, it must
// not conclude that the key was deleted, because that event would be later than the value's, and hide it for good.
func TestFeed_IsolatedFormerReplica(t *testing.T) {
	nodetest.RunWithLatency(t, 4, ring.PolicyLWW, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		former := p[1]
		must.Get(p[0].SetBucket(t.Context(), key.Bucket, func(b ring.Bucket) (ring.Bucket, error) {
			b.Changes = ring.LogChanges
			return b, nil
		}))(t)
		time.Sleep(time.Second)

		feed := must.Get(former.Watch(key.Bucket, request.ChangeOptions{}))(t)
		must.Get(feed.Next(t.Context(), time.Second))(t)
		cursor := feed.Cursor()
		feed.Close()
		time.Sleep(time.Minute) // until the node has discarded what it shares between consumers

		must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte("v"), request.WriteOptions{W: request.All}))(t)
		partition := key.Position().Partition(former.Agent.ClusterState().Partitions)
		c.MoveReplica(t, p[0], partition, former, p[3])
		c.Disconnect(former, p[0], p[2], p[3])
		time.AfterFunc(20*time.Second, func() { c.Reconnect(former, p[0], p[2], p[3]) })

		for change, err := range former.Changes(t.Context(), key.Bucket, request.ChangeOptions{Since: cursor}) {
			must.Do(t, err)
			if change.Key != key.Key || change.Deleted {
				t.Errorf("the first event has the key %q and deleted=%v, want the put", change.Key, change.Deleted)
			}
			break
		}
		time.Sleep(20 * time.Second)
	})
}

// A consumer on the side of a fallback sees only the sibling that was written there. Once the hint has been handed off,
// it must receive the key again, with both siblings.
func TestFeed_SiblingsMergedAfterPartition(t *testing.T) {
	nodetest.Run(t, 5, func(t *testing.T, c *nodetest.Cluster) {
		key, p := c.CreateBucketAndKey(t, ring.PolicySiblings)
		must.Get(p[0].SetBucket(t.Context(), key.Bucket, func(b ring.Bucket) (ring.Bucket, error) {
			b.Changes = ring.LogChanges
			return b, nil
		}))(t)
		time.Sleep(time.Second)

		feed := must.Get(p[4].Watch(key.Bucket, request.ChangeOptions{}))(t)
		defer feed.Close()
		siblings := 0
		follow := func(d time.Duration) {
			for began := time.Now(); time.Since(began) < d; {
				for _, event := range must.Get(feed.Next(t.Context(), time.Second))(t) {
					siblings = len(event.Value.Siblings)
				}
			}
		}

		must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte("a"), request.WriteOptions{W: request.All}))(t)
		follow(3 * time.Second)

		for _, fallback := range p[3:] {
			c.Disconnect(fallback, p[:3]...)
		}
		follow(10 * time.Second)
		must.Get(p[4].Put(t.Context(), key.Bucket, key.Key, []byte("b"), request.WriteOptions{}))(t)
		follow(10 * time.Second)

		for _, fallback := range p[3:] {
			c.Reconnect(fallback, p[:3]...)
		}
		follow(time.Minute)
		if siblings != 2 {
			t.Errorf("the last event has %d siblings, want 2", siblings)
		}
	})
}

package replication

import (
	"errors"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// A feed with UntilNow is the source of incremental backups, which restore the last event of each key. It must not
// deliver what an isolated node alone has of a key, because that lacks acknowledged writes.
func TestFeed_UntilNowWaitsForMajority(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		key, p := c.createLoggedKey(t, ring.PolicySiblings)
		var consumer keyFollower
		consumer.follow(t, p[0])

		c.isolateAndMarkDown(p[0], p[1:]...)
		must.Get(p[1].Put(t.Context(), key.Bucket, key.Key, []byte("majority"), request.WriteOptions{}))(t)
		must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte("minority"), request.WriteOptions{W: 1}))(t)

		feed := must.Get(p[0].Watch(key.Bucket, request.ChangeOptions{Since: consumer.cursor, Values: true, Renewals: true, UntilNow: true}))(t)
		defer feed.Close()
		if events, err := feed.Next(t.Context(), 5*time.Second); !errors.Is(err, request.ErrQuorum) {
			t.Fatalf("during the partition: %d events and error %v, want a quorum error", len(events), err)
		}

		c.reconnect(p[0], p[1:]...)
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
			inCluster(t, 4, func(t *testing.T, c *cluster) {
				key, p := c.createLoggedKey(t, ring.PolicyLWW)
				var consumer keyFollower
				consumer.follow(t, p[1])

				// Each side writes the key, the isolated node last.
				c.isolateAndMarkDown(p[0], p[1:]...)
				must.Get(p[1].Put(t.Context(), key.Bucket, key.Key, []byte("kept"), request.WriteOptions{}))(t)
				time.Sleep(time.Second)
				must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte("lost"), request.WriteOptions{W: 1}))(t)
				consumer.follow(t, p[tc.reader])

				options := request.ChangeOptions{Since: consumer.cursor, Values: true, Renewals: true}
				feed := must.Get(p[1].Watch(key.Bucket, options))(t)
				defer feed.Close()

				c.expel(t, p[0], p[1])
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

// expel removes a node without its data, and waits until the operator's node no longer lists it.
func (c *cluster) expel(t *testing.T, lost, operator *testNode) {
	t.Helper()
	lost.stop()
	must.Get(operator.agent.Propose(t.Context(), func(state *ring.State) (*ring.State, error) {
		return state.ApplySteps(ring.Step{Verb: ring.VerbRemove, Node: lost.self, Going: ring.Expelled})
	}))(t)

	for began := time.Now(); operator.agent.ClusterState().IsMember(lost.self); time.Sleep(time.Second) {
		if time.Since(began) > 10*time.Minute {
			t.Fatal("the node is still a member")
		}
	}
}

// A late attempt finds that a later item of its batch has missed its value, and hides that with a pin. The feed sends the
// key again, although it has no new version.
func TestFeed_PinHidesSibling(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		key, p := c.createLoggedKey(t, ring.PolicySiblings)
		absent := p[0].mustMiss(t, key.Bucket, key.Key)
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

		stored := must.Get(p[0].store.Read(t.Context(), key))(t)
		must.Get(p[2].replica.JoinLocal(t.Context(), key, stored.HideAsReplaced(stored.Siblings[0].Op, stored.MaxStamp()), storage.KindJoin))(t)
		expectSiblings(1)
	})
}

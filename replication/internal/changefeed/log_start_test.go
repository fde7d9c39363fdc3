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

// A consumer is away while its key is deleted and collected, and idle nodes replace all members. It must reset, even if
// those nodes then restart with clocks that are behind until NTP corrects them.
func TestLogStart_RestartOnSlowClock(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		key, old := c.CreateLoggedKey(t, ring.PolicyLWW)
		var steps []request.LayoutStep
		for _, n := range old {
			spare := c.Net.Add()
			c.Net.Start(spare)
			steps = append(steps, request.LayoutStep{Verb: ring.VerbAdd, Node: spare.Name}, request.LayoutStep{Verb: ring.VerbRemove, Node: n.Host})
		}
		spares := c.Nodes[3:]
		time.Sleep(5 * time.Minute)

		var consumer nodetest.KeyFollower
		consumer.Follow(t, old[0])
		must.Get(old[0].Put(t.Context(), key.Bucket, key.Key, []byte("v"), request.WriteOptions{}))(t)
		consumer.Follow(t, old[0])
		consumer.Want(t, "v")

		must.Get(old[0].Delete(t.Context(), key.Bucket, key.Key, request.WriteOptions{}))(t)
		time.Sleep(time.Second)
		c.Nodes = c.Nodes[:3] // the spares have no cluster state yet
		c.AwaitCollected(t, key)
		c.Nodes = c.Nodes[:6]

		old[0].Health.Start() // gossip would report the spares' addresses
		must.Do(t, old[0].Stage(t.Context(), steps))
		old[0].ApplyPlan(t, must.Get(old[0].Plan(t.Context()))(t))
		time.Sleep(10 * time.Second)
		for _, n := range old {
			n.Stop()
		}

		for _, n := range spares {
			restartWithOffset(t, c, n, -time.Hour)
			n.SetClockOffset(0)
		}
		time.Sleep(30 * time.Second)

		if resets := countResets(t, spares[0], &consumer.Cursor); resets != 1 {
			t.Errorf("%d resets, want 1, because no log has the delete", resets)
		}
	})
}

// An idle node dates the start of its log by a wall clock that is ahead, and restarts with the right time. Feeds can follow
// that log, and do not reset at the next restart either.
func TestLogStart_StaysAfterCorrection(t *testing.T) {
	nodetest.Run(t, 5, func(t *testing.T, c *nodetest.Cluster) {
		key, _ := c.CreateLoggedKey(t, ring.PolicyLWW)
		operator, fast := c.Nodes[0], c.Nodes[2]
		must.Get(operator.Put(t.Context(), key.Bucket, key.Key, []byte("v"), request.WriteOptions{W: request.All}))(t)
		must.Get(operator.Delete(t.Context(), key.Bucket, key.Key, request.WriteOptions{W: request.All}))(t)
		c.AwaitCollected(t, key)
		startLogOnFastClock(t, c, fast, operator)

		var cursor string
		for _, restart := range []string{"first", "second"} {
			restartWithOffset(t, c, fast, 0)
			time.Sleep(3 * time.Minute)
			if resets := countResets(t, operator, &cursor); resets != 0 {
				t.Errorf("the feed has %d resets after the %s restart", resets, restart)
			}
		}
	})
}

// A consumer starts while the only replica of a write is cut off. The other two replicas, whose clocks are ahead, log the write
// late and leave one after the other. In between, the consumer passes the first removal in every log but the second replica's.
// It must reset, because no remaining log has the write after its positions.
func TestLogStart_ReaderBetweenRemovals(t *testing.T) {
	nodetest.Run(t, 5, func(t *testing.T, c *nodetest.Cluster) {
		key, p := c.CreateLoggedKey(t, ring.PolicyLWW)
		first, second, writer, serving := p[0], p[1], p[2], p[4]
		first.SetClockOffset(25 * time.Second)
		second.SetClockOffset(25 * time.Second)
		time.Sleep(2 * time.Minute)

		c.IsolateAndMarkDown(writer, c.Except(writer)...)
		must.Get(writer.Put(t.Context(), key.Bucket, key.Key, []byte("v"), request.WriteOptions{W: 1}))(t)
		time.Sleep(5 * time.Minute)
		cursor := request.SinceStart
		if resets := countResets(t, serving, &cursor); resets != 0 {
			t.Fatalf("the new feed has %d resets", resets)
		}

		c.HealAround(writer, c.Except(writer)...)
		must.Get(writer.Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{R: request.All}))(t)
		removeNode(t, first, writer, ring.Leaves)
		time.Sleep(time.Minute)

		c.Disconnect(serving, second)
		if resets := countResets(t, serving, &cursor); resets != 0 {
			t.Fatalf("%d resets before the second removal", resets)
		}
		c.Reconnect(serving, second)
		time.Sleep(10 * time.Second)
		removeNode(t, second, writer, ring.Leaves)
		time.Sleep(5 * time.Minute)

		if resets := countResets(t, serving, &cursor); resets != 1 {
			t.Errorf("%d resets, want 1", resets)
		}
	})
}

// startLogOnFastClock sets an idle node's clock an hour ahead, and expels the last two of five nodes. They count as a majority
// of the replicas, so the node's log starts anew.
func startLogOnFastClock(t *testing.T, c *nodetest.Cluster, fast, operator *nodetest.Node) {
	t.Helper()
	time.Sleep(time.Minute)
	fast.SetClockOffset(time.Hour)

	expelNode(t, c, c.Nodes[4], operator)
	time.Sleep(time.Minute)
	expelNode(t, c, c.Nodes[3], operator)
	time.Sleep(2 * time.Second)
}

// restartWithOffset stops a node, sets its clock, and starts it again.
func restartWithOffset(t *testing.T, c *nodetest.Cluster, n *nodetest.Node, offset time.Duration) {
	t.Helper()
	state := n.Agent.ClusterState()
	n.Stop()
	n.SetClockOffset(offset)
	n.OpenStore(t, n.Machine.Disk)
	must.Do(t, n.Store.Install(state))
	c.StartNode(n)
	must.Do(t, n.Agent.Adopt(t.Context(), state.Raw()))
}

// countResets resumes the feed of bucket "b" on n, and reads it until it is idle or has reset five times.
func countResets(t *testing.T, n *nodetest.Node, cursor *string) (resets int) {
	t.Helper()
	feed := must.Get(n.Watch("b", request.ChangeOptions{Since: *cursor, Renewals: true}))(t)
	defer feed.Close()

	for resets < 5 {
		events := must.Get(feed.Next(t.Context(), 8*time.Second))(t)
		if len(events) == 0 {
			break
		}
		if events[0].Reset {
			resets++
		}
	}
	*cursor = feed.Cursor()
	return resets
}

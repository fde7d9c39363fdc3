package integration

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
)

// feedMirror is a consumer's copy of the keys of the bucket "sessions".
type feedMirror struct {
	cursor string
	keys   map[string]bool
	resets int
}

func (m *feedMirror) apply(e henge.Change) {
	m.cursor = e.Cursor
	switch {
	case e.Reset:
		m.resets++
		clear(m.keys)
	case e.Deleted:
		delete(m.keys, e.Key)
	case !e.Current:
		m.keys[e.Key] = true
	}
}

// catchUp reads the feed up to the present, as an incremental backup does.
func (m *feedMirror) catchUp(t *testing.T, n *henge.Node) {
	t.Helper()
	for e, err := range n.Bucket("sessions").Changes(t.Context(), henge.ChangeOptions{Since: m.cursor, Renewals: true, UntilNow: true}) {
		must.Do(t, err)
		m.apply(e)
	}
}

// follow reads the feed in the background until the test ends.
func (m *feedMirror) follow(t *testing.T, n *henge.Node) {
	events := n.Bucket("sessions").Changes(t.Context(), henge.ChangeOptions{Since: m.cursor, Renewals: true})
	go func() {
		for e, err := range events {
			if err != nil {
				return
			}
			m.apply(e)
		}
	}()
}

func (m *feedMirror) wantKeys(t *testing.T, want []string) {
	t.Helper()
	synctest.Wait()
	if got := slices.Sorted(maps.Keys(m.keys)); !slices.Equal(got, want) {
		t.Errorf("after %d resets, the consumer has %q, want %q", m.resets, got, want)
	}
}

// createSessions creates the bucket "sessions" with 40 values that are large enough to be reclaimed. It returns their
// keys in order, and a consumer that has read them.
func (c *testCluster) createSessions(grace time.Duration) ([]string, *feedMirror) {
	t, n := c.t, c.nodes[0]
	time.Sleep(5 * time.Second) // until the format level has risen
	must.Get(n.SetSettings(t.Context(), func(s henge.Settings) (henge.Settings, error) {
		s.GraceMillis = grace.Milliseconds()
		return s, nil
	}))(t)
	must.Get(n.CreateBucket(t.Context(), "sessions", henge.BucketChange{Policy: new("lww"), Changes: new(true)}))(t)

	var keys []string
	for i := range 40 {
		keys = append(keys, fmt.Sprintf("s%02d", i))
		must.Get(n.Bucket("sessions").Put(t.Context(), keys[i], make([]byte, 1000), henge.WriteOptions{TTL: 12 * time.Hour}))(t)
	}

	// Let the puts fall out of both margins for clock skew: that of a new cursor, and that of the record of a copy.
	time.Sleep(130 * time.Second)
	mirror := &feedMirror{cursor: "start", keys: map[string]bool{}}
	mirror.catchUp(t, n)
	return keys, mirror
}

// deleteAndCollect deletes keys, and waits until no node has their tombstones.
func (c *testCluster) deleteAndCollect(keys []string) {
	t := c.t
	for _, key := range keys {
		must.Get(c.nodes[0].Bucket("sessions").Delete(t.Context(), key, henge.WriteOptions{}))(t)
	}

	for range 200 {
		time.Sleep(3 * time.Second)
		collected := 0
		for _, n := range c.nodes {
			collected += int(gatherMetrics(t, n)["henge_reaped_keys_total"])
		}
		if collected == len(keys)*min(3, len(c.nodes)) {
			return
		}
	}
	t.Fatal("the tombstones were not collected")
}

// changeMembers adds new nodes and removes those with the given indexes, in one layout change. The new nodes have
// ten times the weight of the original ones. It returns the last node that is still a member.
func (c *testCluster) changeMembers(add int, remove ...int) (member *henge.Node) {
	t := c.t
	var steps []henge.LayoutStep
	for range add {
		c.nodes = append(c.nodes, nil)
		c.disks = append(c.disks, vfs.NewMem())
		c.open(len(c.nodes) - 1)
		steps = append(steps, henge.LayoutStep{Verb: ring.VerbAdd, Node: hostOf(len(c.nodes) - 1), Weight: 1000})
	}
	for _, i := range remove {
		steps = append(steps, henge.LayoutStep{Verb: ring.VerbRemove, Node: hostOf(i)})
	}
	time.Sleep(5 * time.Second)

	operator := c.nodes[slices.IndexFunc(c.nodes, func(n *henge.Node) bool { return n != nil })]
	must.Do(t, operator.Stage(t.Context(), steps...))
	must.Do(t, operator.Apply(t.Context(), must.Get(operator.Plan(t.Context()))(t).Hash))

	for i, n := range c.nodes {
		if n != nil && !slices.Contains(remove, i) {
			member = n
		}
	}
	time.Sleep(2 * time.Second)
	for began := time.Now(); member.Layout().Change != nil; time.Sleep(time.Second) {
		if time.Since(began) > 10*time.Minute {
			t.Fatal("the layout change did not finish")
		}
	}

	time.Sleep(2 * time.Second)
	for _, i := range remove {
		c.close(i)
	}
	return member
}

// The only record of a collected delete is in the logs of its replicas. A consumer that missed it gets a reset once a
// majority of them may be gone, even if the remaining nodes have restarted in between.
func TestFeedGap_CollectedDeletes(t *testing.T) {
	must.SkipUnlessLong(t)
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		keys, mirror := c.createSessions(time.Minute)
		c.deleteAndCollect(keys[:20])

		// After one replacement, any majority of the logs still has the deletes.
		early := &feedMirror{cursor: mirror.cursor, keys: maps.Clone(mirror.keys)}
		early.catchUp(t, c.changeMembers(1, 0))
		early.wantKeys(t, keys[20:])
		if early.resets != 0 {
			t.Errorf("the replacement of one node caused %d resets", early.resets)
		}

		c.close(3)
		c.open(3)
		must.Do(t, c.nodes[3].Ready(t.Context()))

		// After the second, the feed may count as complete while the last original node is down.
		member := c.changeMembers(1, 1)
		c.close(2)
		mirror.catchUp(t, member)
		mirror.wantKeys(t, keys[20:])
	})
}

// The replicas that logged a delete have joined and left since the cursor was issued, so it lists the current members.
func TestFeedGap_TransientMembers(t *testing.T) {
	must.SkipUnlessLong(t)
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		keys, mirror := c.createSessions(time.Minute)
		c.changeMembers(3)
		c.deleteAndCollect(keys[:30])
		mirror.catchUp(t, c.changeMembers(0, 3, 4, 5))
		mirror.wantKeys(t, keys[30:])
	})
}

// A single node collects a delete and gains two replicas, which are a majority without it.
func TestFeedGap_ReplicasAdded(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, c *testCluster) {
		keys, mirror := c.createSessions(time.Minute)
		c.deleteAndCollect(keys[:20])
		member := c.changeMembers(2)
		c.close(0)
		mirror.catchUp(t, member)
		mirror.wantKeys(t, keys[20:])
	})
}

// A delete from a slow clock is collected long before the grace period has passed; a short one has the same effect. A
// consumer that missed it is then only seconds behind when a majority of the replicas changes.
func TestFeedGap_CollectedEarly(t *testing.T) {
	withClusterOptions(t, 5, func(o *henge.Options) { o.Seams.Grace = time.Second }, func(t *testing.T, c *testCluster) {
		time.Sleep(5 * time.Second) // until the format level has risen
		must.Get(c.nodes[0].CreateBucket(t.Context(), "sessions", henge.BucketChange{Policy: new("lww"), Changes: new(true)}))(t)
		must.Get(c.nodes[0].Bucket("sessions").Put(t.Context(), "k", nil, henge.WriteOptions{}))(t)

		mirror := &feedMirror{cursor: "start", keys: map[string]bool{}}
		mirror.catchUp(t, c.nodes[0])
		readAt := time.Now()

		c.deleteAndCollect([]string{"k"})
		member := c.changeMembers(0, 0, 1)
		if behind := time.Since(readAt); behind >= 28*time.Second {
			t.Fatalf("the consumer is %v behind, so it would reset in any case", behind)
		}

		mirror.catchUp(t, member)
		mirror.wantKeys(t, nil)
		if mirror.resets == 0 {
			t.Error("the feed did not reset, although a majority of the logs may lack the delete")
		}
	})
}

// A renewal ends a session, whose value is reclaimed. The tombstone that a rebalance copies is still logged as a
// renewal, although it has the timestamp of the put.
func TestFeedGap_ReclaimedRenewalIsCopied(t *testing.T) {
	must.SkipUnlessLong(t)
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		keys, mirror := c.createSessions(24 * time.Hour)
		for _, key := range keys[:20] {
			must.Get(c.nodes[0].Bucket("sessions").Renew(t.Context(), key, time.Second))(t)
		}
		time.Sleep(20 * time.Second)

		mirror.catchUp(t, c.changeMembers(3, 0, 1, 2))
		mirror.wantKeys(t, keys[20:])
	})
}

// A consumer that has received a value reads its renewal only after the value was reclaimed. That is not a duplicate.
func TestFeedGap_ReclaimedRenewalIsDelivered(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		keys, mirror := c.createSessions(24 * time.Hour)
		mirror.follow(t, c.nodes[2])
		sessions := c.nodes[0].Bucket("sessions")
		must.Get(sessions.Put(t.Context(), "ended", make([]byte, 1000), henge.WriteOptions{TTL: time.Hour}))(t)
		time.Sleep(5 * time.Second)
		mirror.wantKeys(t, append([]string{"ended"}, keys...))

		c.net.Cut("n3", "n1")
		c.net.Cut("n3", "n2")
		must.Get(sessions.Renew(t.Context(), "ended", time.Second))(t)
		time.Sleep(20 * time.Second)
		c.net.Mend("n3", "n1")
		c.net.Mend("n3", "n2")
		time.Sleep(20 * time.Second)

		mirror.wantKeys(t, keys)
	})
}

// While one consumer keeps a node's buffers filled, members join, log writes alone, and leave. The buffers lack the
// backdated copies of these writes, so a consumer that resumes from before must not be served from them.
func TestFeedGap_SharedBuffer(t *testing.T) {
	must.SkipUnlessLong(t)
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		keys, live := c.createSessions(24 * time.Hour)
		live.follow(t, c.nodes[0])
		time.Sleep(5 * time.Second)
		resumed := &feedMirror{cursor: live.cursor, keys: maps.Clone(live.keys)}
		resumed.catchUp(t, c.nodes[0])

		c.changeMembers(3)
		for _, key := range keys[:30] {
			must.Get(c.nodes[0].Bucket("sessions").Delete(t.Context(), key, henge.WriteOptions{}))(t)
		}

		// Wait for longer than the maximum clock skew, or the copies would not be backdated.
		time.Sleep(70 * time.Second)
		c.changeMembers(0, 3, 4, 5)

		resumed.follow(t, c.nodes[0])
		time.Sleep(10 * time.Second)
		resumed.wantKeys(t, keys[30:])
		live.wantKeys(t, keys[30:])
		if live.resets != 0 {
			t.Errorf("a consumer that kept up got %d resets", live.resets)
		}
	})
}

package write_test

import (
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/antientropy"
	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
)

// lostVoteCluster has three replicas of RegisterKey, whose value is "old". a cannot reach c.
type lostVoteCluster struct {
	*nodetest.Cluster
	a, b, c *nodetest.Node
	disk    *nodetest.DelayedDisk // of b
	swap    request.WriteOptions  // replaces "old"
}

func inLostVoteCluster(t *testing.T, f func(t *testing.T, l *lostVoteCluster)) {
	t.Helper()
	nodetest.RunIdleOf(t, 3, func(t *testing.T, c *nodetest.Cluster, _ string, p []*nodetest.Node, disks []*nodetest.DelayedDisk) {
		must.Get(p[0].CreateBucket(t.Context(), nodetest.LinearizableBucket))(t)
		time.Sleep(time.Second)
		old := must.Get(p[0].PutRegister(t, "old", request.WriteOptions{W: request.All}))(t)
		c.SplitNetwork(p[:1], p[2:])

		f(t, &lostVoteCluster{Cluster: c, a: p[0], b: p[1], c: p[2], disk: disks[1], swap: request.WriteOptions{IfMatch: old.ETag}})
		time.Sleep(2 * time.Minute) // until the abandoned swap and its fsync have ended
	})
}

// acceptWithoutFsync makes a accept the swap to "x" durably, and b with an fsync that takes the given time.
func (l *lostVoteCluster) acceptWithoutFsync(t *testing.T, fsync time.Duration) {
	t.Helper()
	x := l.a.PrepareRegisterPut(t, "x", l.swap)
	l.disk.SetDelay(fsync)
	go func() {
		if _, err := x.Commit(t); err == nil {
			t.Error("the swap to x has succeeded with one durable vote")
		}
	}()

	time.Sleep(100 * time.Millisecond)
	if stored := l.b.StoredRegister(t); nodetest.JoinValues(stored) != "x" || ballot.VoteIn(stored, l.b.Self) != stored.Ballot() {
		t.Fatalf("b has not voted for x, and stores %q", nodetest.JoinValues(stored))
	}
}

// loseVote cuts b off from a, and restarts it with only the data that it has fsynced.
func (l *lostVoteCluster) loseVote(t *testing.T) {
	t.Helper()
	l.SplitNetwork([]*nodetest.Node{l.a}, []*nodetest.Node{l.b})
	synced := l.disk.Mem.CrashClone(vfs.CrashCloneCfg{})
	state := l.b.Agent.ClusterState()

	l.disk.SetDelay(0)
	l.b.DropOutgoing.Store(true)
	l.b.Stop()
	l.b.DropOutgoing.Store(false)

	l.b.OpenStore(t, synced)
	l.StartNode(l.b)
	must.Do(t, l.b.Agent.Adopt(t.Context(), state.Raw()))
	time.Sleep(3 * time.Second)
	if got := nodetest.JoinValues(l.b.StoredRegister(t)); got != "old" {
		t.Fatalf("b has restarted with %q, want the old value", got)
	}
}

// Two swaps of one version do not both take effect if a repair outlasts the power failure that has undone a vote, and
// returns that vote to its node after the other swap has been prepared there.
func TestLostVote_ReturnedByLateRepair(t *testing.T) {
	inLostVoteCluster(t, func(t *testing.T, l *lostVoteCluster) {
		l.acceptWithoutFsync(t, 10*time.Second)
		inFlight := l.b.StoredRegister(t)
		l.loseVote(t)

		// The copy is delivered as it was read, as by a node of release 0.10.0, which passes on the vote.
		y := l.c.PrepareRegisterPut(t, "y", l.swap)
		must.Do(t, l.c.Peers.Deliver(t.Context(), l.b.Self, nodetest.RegisterKey.Bucket, nodetest.RegisterKey.Key, inFlight))

		// A get through a and b returns x, so it must get x chosen first.
		l.SplitNetwork([]*nodetest.Node{l.b}, []*nodetest.Node{l.c})
		l.HealAround(l.a, l.b)
		l.a.ExpectRegister(t, "x")

		l.HealAround(l.c, l.a, l.b)
		if _, err := y.Commit(t); err == nil {
			t.Error("the swap to y has succeeded after a get has returned x")
		}
		l.a.ExpectRegister(t, "x")
	})
}

// Anti-entropy copies a vote to another replica before its fsync, and back after the power failure. It is then no vote.
func TestLostVote_ReturnedByAntiEntropy(t *testing.T) {
	inLostVoteCluster(t, func(t *testing.T, l *lostVoteCluster) {
		time.Sleep(30 * time.Second)
		l.acceptWithoutFsync(t, 200*time.Second)
		time.Sleep(150 * time.Second)

		l.Disconnect(l.c, l.b)
		l.loseVote(t)
		l.HealAround(l.c, l.b)
		time.Sleep(3 * antientropy.DefaultInterval)

		stored := l.b.StoredRegister(t)
		if vote := ballot.VoteIn(stored, l.b.Self); nodetest.JoinValues(stored) != "x" || vote != ballot.NoVote {
			t.Errorf("b has %q with the vote %d, want x without a vote", nodetest.JoinValues(stored), vote)
		}
	})
}

package replication

import (
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/internal/antientropy"
	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/replication/request"
)

// lostVoteCluster has three replicas of registerKey, whose value is "old". a cannot reach c.
type lostVoteCluster struct {
	*cluster
	a, b, c *testNode
	disk    *delayedDisk         // of b
	swap    request.WriteOptions // replaces "old"
}

func inLostVoteCluster(t *testing.T, f func(t *testing.T, l *lostVoteCluster)) {
	t.Helper()
	inIdleClusterOf(t, 3, func(t *testing.T, c *cluster, _ string, p []*testNode, disks []*delayedDisk) {
		must.Get(p[0].CreateBucket(t.Context(), linearizableBucket))(t)
		time.Sleep(time.Second)
		old := must.Get(p[0].putRegister(t, "old", request.WriteOptions{W: request.All}))(t)
		c.splitNetwork(p[:1], p[2:])

		f(t, &lostVoteCluster{cluster: c, a: p[0], b: p[1], c: p[2], disk: disks[1], swap: request.WriteOptions{IfMatch: old.ETag}})
		time.Sleep(2 * time.Minute) // until the abandoned swap and its fsync have ended
	})
}

// acceptWithoutFsync makes a accept the swap to "x" durably, and b with an fsync that takes the given time.
func (l *lostVoteCluster) acceptWithoutFsync(t *testing.T, fsync time.Duration) {
	t.Helper()
	x := l.a.prepareRegisterPut(t, "x", l.swap)
	l.disk.setDelay(fsync)
	go func() {
		if _, err := x.commit(t); err == nil {
			t.Error("the swap to x has succeeded with one durable vote")
		}
	}()

	time.Sleep(100 * time.Millisecond)
	if stored := l.b.storedRegister(t); joinValues(stored) != "x" || ballot.VoteIn(stored, l.b.self) != stored.Ballot() {
		t.Fatalf("b has not voted for x, and stores %q", joinValues(stored))
	}
}

// loseVote cuts b off from a, and restarts it with only the data that it has fsynced.
func (l *lostVoteCluster) loseVote(t *testing.T) {
	t.Helper()
	l.splitNetwork([]*testNode{l.a}, []*testNode{l.b})
	synced := l.disk.mem.CrashClone(vfs.CrashCloneCfg{})
	state := l.b.agent.ClusterState()

	l.disk.setDelay(0)
	l.b.dropOutgoing.Store(true)
	l.b.stop()
	l.b.dropOutgoing.Store(false)

	l.b.openStore(t, synced)
	l.startNode(l.b)
	must.Do(t, l.b.agent.Adopt(t.Context(), state.Raw()))
	time.Sleep(3 * time.Second)
	if got := joinValues(l.b.storedRegister(t)); got != "old" {
		t.Fatalf("b has restarted with %q, want the old value", got)
	}
}

// Two swaps of one version do not both take effect if a repair outlasts the power failure that has undone a vote, and
// returns that vote to its node after the other swap has been prepared there.
func TestLostVote_ReturnedByLateRepair(t *testing.T) {
	inLostVoteCluster(t, func(t *testing.T, l *lostVoteCluster) {
		l.acceptWithoutFsync(t, 10*time.Second)
		inFlight := l.b.storedRegister(t)
		l.loseVote(t)

		// The copy is delivered as it was read, as by a node of release 0.10.0, which passes on the vote.
		y := l.c.prepareRegisterPut(t, "y", l.swap)
		must.Do(t, l.c.peers.Deliver(t.Context(), l.b.self, registerKey.Bucket, registerKey.Key, inFlight))

		// A get through a and b returns x, so it must get x chosen first.
		l.splitNetwork([]*testNode{l.b}, []*testNode{l.c})
		l.healAround(l.a, l.b)
		l.a.expectRegister(t, "x")

		l.healAround(l.c, l.a, l.b)
		if _, err := y.commit(t); err == nil {
			t.Error("the swap to y has succeeded after a get has returned x")
		}
		l.a.expectRegister(t, "x")
	})
}

// Anti-entropy copies a vote to another replica before its fsync, and back after the power failure. It is then no vote.
func TestLostVote_ReturnedByAntiEntropy(t *testing.T) {
	inLostVoteCluster(t, func(t *testing.T, l *lostVoteCluster) {
		time.Sleep(30 * time.Second)
		l.acceptWithoutFsync(t, 200*time.Second)
		time.Sleep(150 * time.Second)

		l.disconnect(l.c, l.b)
		l.loseVote(t)
		l.healAround(l.c, l.b)
		time.Sleep(3 * antientropy.DefaultInterval)

		stored := l.b.storedRegister(t)
		if vote := ballot.VoteIn(stored, l.b.self); joinValues(stored) != "x" || vote != ballot.NoVote {
			t.Errorf("b has %q with the vote %d, want x without a vote", joinValues(stored), vote)
		}
	})
}

package scan_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage"
)

const (
	votedKeys  = 40
	votedValue = `{"n":1}`
)

// scansWithValues are the kinds of scan that count votes. Their long timeout must not make them wait longer for a node.
var scansWithValues = map[string]request.ScanOptions{
	"key order":  {Values: true, Timeout: request.MaxTimeout},
	"ring order": {Values: true, Timeout: request.MaxTimeout, Cursor: request.CursorAt(0)},
	"query":      {Values: true, Timeout: request.MaxTimeout, Query: &request.Query{Index: "ix"}},
}

// withIndexedRegisters runs f on three nodes that have an empty linearizable bucket with an index, and no network latency.
func withIndexedRegisters(t *testing.T, f func(t *testing.T, c *nodetest.Cluster, p []*nodetest.Node, disks []*nodetest.DelayedDisk)) {
	t.Helper()
	nodetest.RunIdleOf(t, 3, func(t *testing.T, c *nodetest.Cluster, _ string, p []*nodetest.Node, disks []*nodetest.DelayedDisk) {
		must.Get(c.Nodes[0].CreateBucket(t.Context(), nodetest.LinearizableBucket))(t)
		createIndex(t, c, "n")
		f(t, c, p, disks)
	})
}

// putVotedKeys coordinates the puts of votedKeys keys on n.
func putVotedKeys(t *testing.T, n *nodetest.Node, value string) {
	t.Helper()
	for i := range votedKeys {
		must.Get(n.CoordinateHere(t, storage.Key{Bucket: "b", Key: fmt.Sprint(i)}, value, request.WriteOptions{}))(t)
	}
	nodetest.Settle()
}

// scanVotedKeys checks that a scan returns votedValue for all keys, and returns its duration.
func scanVotedKeys(t *testing.T, n *nodetest.Node, o request.ScanOptions) time.Duration {
	t.Helper()
	began, listed := time.Now(), 0
	for entry, err := range n.Scan(t.Context(), "b", o) {
		if err != nil || string(entry.Value.Latest()) != votedValue {
			t.Fatalf("%s lists %q with %q, %v", n.Host, entry.Key, entry.Value.Latest(), err)
		}
		listed++
	}
	if listed != votedKeys {
		t.Errorf("%s lists %d keys, want %d", n.Host, listed, votedKeys)
	}
	return time.Since(began)
}

// catchUp leaves p[0] with repaired copies of keys that the other replicas have voted for.
func catchUp(t *testing.T, c *nodetest.Cluster, p []*nodetest.Node) {
	t.Helper()
	c.SplitNetwork(p[:1], p[1:])
	putVotedKeys(t, p[1], votedValue)
	c.HealAround(p[0], p[1:]...)
	repairVotedKeys(t, p)
}

// repairVotedKeys gives p[0] the keys of p[1] that it lacks.
func repairVotedKeys(t *testing.T, p []*nodetest.Node) {
	t.Helper()
	for i := range votedKeys {
		key := storage.Key{Bucket: "b", Key: fmt.Sprint(i)}
		must.Get(p[0].Replica.JoinLocal(t.Context(), key, must.Get(p[1].Store.Read(t.Context(), key))(t), storage.KindRepair))(t)
	}
}

// blockGets makes every linearizable get time out.
func blockGets(c *nodetest.Cluster) {
	for _, n := range c.Nodes {
		n.Machine.Hold(message.MethodPrepare)
	}
}

// After a node has caught up, scans, queries and the listing of a backup need no gets, and so write nothing.
func TestScanVotes_AfterCatchUp(t *testing.T) {
	withIndexedRegisters(t, func(t *testing.T, c *nodetest.Cluster, p []*nodetest.Node, _ []*nodetest.DelayedDisk) {
		logRegisterChanges(t, p[0])
		catchUp(t, c, p)
		time.Sleep(2 * time.Minute) // until a new feed no longer finds the puts in the change logs
		blockGets(c)

		for _, n := range p {
			for _, o := range scansWithValues {
				scanVotedKeys(t, n, o)
			}
		}
		if value, _ := watchRegister(t, p[0], request.SinceStart); value != votedValue {
			t.Errorf("the feed lists %q", value)
		}
	})
}

// A scan finishes promptly without a silent node, whether that was to send a page or only further votes.
func TestScanVotes_SilentReplica(t *testing.T) {
	for name, o := range scansWithValues {
		for _, silent := range []int{1, 2} {
			t.Run(fmt.Sprint(name, "/", silent), func(t *testing.T) {
				withIndexedRegisters(t, func(t *testing.T, c *nodetest.Cluster, p []*nodetest.Node, _ []*nodetest.DelayedDisk) {
					catchUp(t, c, p)
					time.Sleep(10 * time.Second) // until all nodes count as up again
					c.Disconnect(p[silent], p[0], p[3-silent])
					if elapsed := scanVotedKeys(t, p[0], o); elapsed > time.Second {
						t.Errorf("the scan took %v", elapsed)
					}
				})
			})
		}
	}
}

// A large page may take longer than a small one before it is hedged, but not as long as the replica timeout.
func TestScan_HedgeDelayGrowsWithPage(t *testing.T) {
	for name, tc := range map[string]struct {
		limit      int
		delay      time.Duration
		wantHedges int64
	}{
		"slow small page":  {limit: votedKeys, delay: 30 * time.Millisecond, wantHedges: 1},
		"usual large page": {limit: 1000, delay: 30 * time.Millisecond},
		"slow large page":  {limit: 1000, delay: 80 * time.Millisecond, wantHedges: 1},
	} {
		withIndexedRegisters(t, func(t *testing.T, _ *nodetest.Cluster, p []*nodetest.Node, _ []*nodetest.DelayedDisk) {
			n := p[0]
			putVotedKeys(t, n, votedValue)
			o := scansWithValues["query"]
			for range 12 { // earns the budget for one hedge
				scanVotedKeys(t, n, o)
			}

			before := n.Counters.Hedges.Load()
			time.AfterFunc(tc.delay, n.Machine.Hold(message.MethodKeyScan).Release)
			o.Limit = tc.limit
			scanVotedKeys(t, n, o)
			if got := n.Counters.Hedges.Load() - before; got != tc.wantHedges {
				t.Errorf("%s: %d hedges, want %d", name, got, tc.wantHedges)
			}
		})
	}
}

// A stalled disk with unsynced votes delays no scan for long, not even on its own node.
func TestScanVotes_StalledDisk(t *testing.T) {
	withIndexedRegisters(t, func(t *testing.T, c *nodetest.Cluster, p []*nodetest.Node, disks []*nodetest.DelayedDisk) {
		disks[0].SetDelay(10 * time.Second)
		putVotedKeys(t, p[1], votedValue)
		repairVotedKeys(t, p) // the stalled node can miss a put altogether, and the row of that key would need a get
		blockGets(c)

		for _, n := range p {
			for name, o := range scansWithValues {
				if elapsed := scanVotedKeys(t, n, o); elapsed > time.Second/2 {
					t.Errorf("%s at %s took %v", name, n.Host, elapsed)
				}
			}
		}
	})
}

// A page does not wait for the fsync of a vote for a key that it lacks.
func TestScanVotes_IgnoresOtherKeys(t *testing.T) {
	withIndexedRegisters(t, func(t *testing.T, _ *nodetest.Cluster, p []*nodetest.Node, disks []*nodetest.DelayedDisk) {
		putVotedKeys(t, p[0], votedValue)
		other := p[0].PrepareRegisterPut(t, "{}", request.WriteOptions{})
		disks[0].SetDelay(nodetest.SlowFsync)
		must.Do(t, other.StoreLocally(t))

		if elapsed := scanVotedKeys(t, p[0], scansWithValues["query"]); elapsed != 0 {
			t.Errorf("the query waited for %v", elapsed)
		}
	})
}

// A vote that a replica has reported to a scan survives a power cut. A replica with a slow disk reports none instead.
func TestScanVotes_SurvivePowerCut(t *testing.T) {
	for fsync, wantVote := range map[time.Duration]bool{5 * time.Millisecond: true, nodetest.SlowFsync: false} {
		withIndexedRegisters(t, func(t *testing.T, _ *nodetest.Cluster, p []*nodetest.Node, disks []*nodetest.DelayedDisk) {
			n := p[0]
			put := n.PrepareRegisterPut(t, "v", request.WriteOptions{})
			disks[0].SetDelay(fsync)
			must.Do(t, put.Attempt.Store(t.Context(), put.Operation))
			time.Sleep(time.Millisecond)

			at := nodetest.RegisterKey.Position()
			query := message.ScanRequest{Bucket: "b", From: message.ScanPosition{Position: at - 1}, Last: at, Values: true}
			vote := ballot.VoteIn(must.Get(n.Replica.ScanLocal(t.Context(), query))(t).Rows[0].Object, n.Self)

			crashed := disks[0].Mem.CrashClone(vfs.CrashCloneCfg{})
			n.Stop()
			n.OpenStore(t, crashed)
			kept := ballot.VoteIn(n.StoredRegister(t), n.Self)
			if hasVoted := vote != ballot.NoVote; hasVoted != wantVote || hasVoted && vote != kept {
				t.Errorf("with fsyncs of %v, the page has the vote %d, and the restarted replica %d", fsync, vote, kept)
			}
		})
	}
}

// A further replica counts only if it has voted for the row's own proposal. Otherwise the scan must get that chosen.
func TestScanVotes_FurtherReplicaHasNotVoted(t *testing.T) {
	for name, repaired := range map[string][]int{"both repaired": {1, 2}, "second repaired": {1}, "third repaired": {2}} {
		nodetest.RunLinearizable(t, 3, func(t *testing.T, _ *nodetest.Cluster, p []*nodetest.Node) {
			must.Get(p[0].PutRegister(t, "old", request.WriteOptions{W: request.All}))(t)
			p[0].AcceptOnlyHere(t, "proposed", request.WriteOptions{})
			proposal := p[0].StoredRegister(t)
			for _, i := range repaired {
				must.Get(p[i].Replica.JoinLocal(t.Context(), nodetest.RegisterKey, proposal, storage.KindRepair))(t)
			}

			if got := scanRegister(t, p[0], ""); p[0].StoredRegister(t).Ballot() == proposal.Ballot() {
				t.Errorf("%s: the scan returned %q without a proposal", name, got)
			}
		})
	}
}

// One replica reads each value, also if a page ends at its limit in bytes.
func TestScanVotes_ReadsEachValueOnce(t *testing.T) {
	withIndexedRegisters(t, func(t *testing.T, c *nodetest.Cluster, p []*nodetest.Node, _ []*nodetest.DelayedDisk) {
		const limit = 25
		value := votedValue + strings.Repeat(" ", 50<<10)
		putVotedKeys(t, p[0], value)

		o := scansWithValues["query"]
		o.Limit = limit
		before := storeReads(c)
		for entry, err := range p[0].Scan(t.Context(), "b", o) {
			if err != nil || string(entry.Value.Latest()) != value {
				t.Fatalf("%q has %d bytes, %v", entry.Key, len(entry.Value.Latest()), err)
			}
		}
		if reads := storeReads(c) - before; reads != limit {
			t.Errorf("%d reads for %d values", reads, limit)
		}
	})
}

// storeReads returns how many objects all nodes have read from their stores.
func storeReads(c *nodetest.Cluster) (reads int) {
	for _, n := range c.Nodes {
		reads += int(n.Store.Counters.Reads.Load())
	}
	return reads
}

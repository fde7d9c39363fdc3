package replication

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/replication/internal/message"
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
func withIndexedRegisters(t *testing.T, f func(t *testing.T, c *cluster, p []*testNode, disks []*delayedDisk)) {
	t.Helper()
	inIdleClusterOf(t, 3, func(t *testing.T, c *cluster, _ string, p []*testNode, disks []*delayedDisk) {
		must.Get(c.nodes[0].CreateBucket(t.Context(), linearizableBucket))(t)
		c.createIndex(t, "n")
		f(t, c, p, disks)
	})
}

// putVotedKeys coordinates the puts of votedKeys keys on n.
func (n *testNode) putVotedKeys(t *testing.T, value string) {
	t.Helper()
	for i := range votedKeys {
		must.Get(n.coordinateHere(t, storage.Key{Bucket: "b", Key: fmt.Sprint(i)}, value, request.WriteOptions{}))(t)
	}
	settle()
}

// scanVotedKeys checks that a scan returns votedValue for all keys, and returns its duration.
func (n *testNode) scanVotedKeys(t *testing.T, o request.ScanOptions) time.Duration {
	t.Helper()
	began, listed := time.Now(), 0
	for entry, err := range n.Scan(t.Context(), "b", o) {
		if err != nil || string(entry.Value.Latest()) != votedValue {
			t.Fatalf("%s lists %q with %q, %v", n.host, entry.Key, entry.Value.Latest(), err)
		}
		listed++
	}
	if listed != votedKeys {
		t.Errorf("%s lists %d keys, want %d", n.host, listed, votedKeys)
	}
	return time.Since(began)
}

// catchUp leaves p[0] with repaired copies of keys that the other replicas have voted for.
func (c *cluster) catchUp(t *testing.T, p []*testNode) {
	t.Helper()
	c.splitNetwork(p[:1], p[1:])
	p[1].putVotedKeys(t, votedValue)
	c.healAround(p[0], p[1:]...)

	for i := range votedKeys {
		key := storage.Key{Bucket: "b", Key: fmt.Sprint(i)}
		must.Get(p[0].replica.JoinLocal(t.Context(), key, must.Get(p[1].store.Read(t.Context(), key))(t), storage.KindRepair))(t)
	}
}

// blockGets makes every linearizable get time out.
func (c *cluster) blockGets() {
	for _, n := range c.nodes {
		n.machine.Hold(message.MethodPrepare)
	}
}

// After a node has caught up, scans, queries and the listing of a backup need no gets, and so write nothing.
func TestScanVotes_AfterCatchUp(t *testing.T) {
	withIndexedRegisters(t, func(t *testing.T, c *cluster, p []*testNode, _ []*delayedDisk) {
		p[0].logRegisterChanges(t)
		c.catchUp(t, p)
		time.Sleep(2 * time.Minute) // until a new feed no longer finds the puts in the change logs
		c.blockGets()

		for _, n := range p {
			for _, o := range scansWithValues {
				n.scanVotedKeys(t, o)
			}
		}
		if value, _ := p[0].watchRegister(t, request.SinceStart); value != votedValue {
			t.Errorf("the feed lists %q", value)
		}
	})
}

// A scan finishes promptly without a silent node, whether that was to send a page or only further votes.
func TestScanVotes_SilentReplica(t *testing.T) {
	for name, o := range scansWithValues {
		for _, silent := range []int{1, 2} {
			t.Run(fmt.Sprint(name, "/", silent), func(t *testing.T) {
				withIndexedRegisters(t, func(t *testing.T, c *cluster, p []*testNode, _ []*delayedDisk) {
					c.catchUp(t, p)
					time.Sleep(10 * time.Second) // until all nodes count as up again
					c.disconnect(p[silent], p[0], p[3-silent])
					if elapsed := p[0].scanVotedKeys(t, o); elapsed > time.Second {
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
		withIndexedRegisters(t, func(t *testing.T, _ *cluster, p []*testNode, _ []*delayedDisk) {
			n := p[0]
			n.putVotedKeys(t, votedValue)
			o := scansWithValues["query"]
			for range 12 { // earns the budget for one hedge
				n.scanVotedKeys(t, o)
			}

			before := n.Counters.Hedges.Load()
			time.AfterFunc(tc.delay, n.machine.Hold(message.MethodKeyScan).Release)
			o.Limit = tc.limit
			n.scanVotedKeys(t, o)
			if got := n.Counters.Hedges.Load() - before; got != tc.wantHedges {
				t.Errorf("%s: %d hedges, want %d", name, got, tc.wantHedges)
			}
		})
	}
}

// A stalled disk with unsynced votes delays no scan for long, not even on its own node.
func TestScanVotes_StalledDisk(t *testing.T) {
	withIndexedRegisters(t, func(t *testing.T, c *cluster, p []*testNode, disks []*delayedDisk) {
		disks[0].setDelay(10 * time.Second)
		p[1].putVotedKeys(t, votedValue)
		c.blockGets()

		for _, n := range p {
			for name, o := range scansWithValues {
				if elapsed := n.scanVotedKeys(t, o); elapsed > time.Second/2 {
					t.Errorf("%s at %s took %v", name, n.host, elapsed)
				}
			}
		}
	})
}

// A page does not wait for the fsync of a vote for a key that it lacks.
func TestScanVotes_IgnoresOtherKeys(t *testing.T) {
	withIndexedRegisters(t, func(t *testing.T, _ *cluster, p []*testNode, disks []*delayedDisk) {
		p[0].putVotedKeys(t, votedValue)
		other := p[0].prepareRegisterPut(t, "{}", request.WriteOptions{})
		disks[0].setDelay(slowFsync)
		must.Do(t, other.storeLocally(t))

		if elapsed := p[0].scanVotedKeys(t, scansWithValues["query"]); elapsed != 0 {
			t.Errorf("the query waited for %v", elapsed)
		}
	})
}

// A vote that a replica has reported to a scan survives a power cut. A replica with a slow disk reports none instead.
func TestScanVotes_SurvivePowerCut(t *testing.T) {
	for fsync, wantVote := range map[time.Duration]bool{5 * time.Millisecond: true, slowFsync: false} {
		withIndexedRegisters(t, func(t *testing.T, _ *cluster, p []*testNode, disks []*delayedDisk) {
			n := p[0]
			put := n.prepareRegisterPut(t, "v", request.WriteOptions{})
			disks[0].setDelay(fsync)
			must.Do(t, put.attempt.Store(t.Context(), put.w))
			time.Sleep(time.Millisecond)

			at := registerKey.Position()
			query := message.ScanRequest{Bucket: "b", From: message.ScanPosition{Position: at - 1}, Last: at, Values: true}
			vote := ballot.VoteIn(must.Get(n.replica.ScanLocal(t.Context(), query))(t).Rows[0].Object, n.self)

			crashed := disks[0].mem.CrashClone(vfs.CrashCloneCfg{})
			n.stop()
			n.openStore(t, crashed)
			kept := ballot.VoteIn(n.storedRegister(t), n.self)
			if hasVoted := vote != ballot.NoVote; hasVoted != wantVote || hasVoted && vote != kept {
				t.Errorf("with fsyncs of %v, the page has the vote %d, and the restarted replica %d", fsync, vote, kept)
			}
		})
	}
}

// A further replica counts only if it has voted for the row's own proposal. Otherwise the scan must get that chosen.
func TestScanVotes_FurtherReplicaHasNotVoted(t *testing.T) {
	for name, repaired := range map[string][]int{"both repaired": {1, 2}, "second repaired": {1}, "third repaired": {2}} {
		inLinearizableCluster(t, 3, func(t *testing.T, _ *cluster, p []*testNode) {
			must.Get(p[0].putRegister(t, "old", request.WriteOptions{W: request.All}))(t)
			p[0].acceptOnlyHere(t, "proposed", request.WriteOptions{})
			proposal := p[0].storedRegister(t)
			for _, i := range repaired {
				must.Get(p[i].replica.JoinLocal(t.Context(), registerKey, proposal, storage.KindRepair))(t)
			}

			if got := p[0].scanRegister(t, ""); p[0].storedRegister(t).Ballot() == proposal.Ballot() {
				t.Errorf("%s: the scan returned %q without a proposal", name, got)
			}
		})
	}
}

// One replica reads each value, also if a page ends at its limit in bytes.
func TestScanVotes_ReadsEachValueOnce(t *testing.T) {
	withIndexedRegisters(t, func(t *testing.T, c *cluster, p []*testNode, _ []*delayedDisk) {
		const limit = 25
		value := votedValue + strings.Repeat(" ", 50<<10)
		p[0].putVotedKeys(t, value)

		o := scansWithValues["query"]
		o.Limit = limit
		before := c.storeReads()
		for entry, err := range p[0].Scan(t.Context(), "b", o) {
			if err != nil || string(entry.Value.Latest()) != value {
				t.Fatalf("%q has %d bytes, %v", entry.Key, len(entry.Value.Latest()), err)
			}
		}
		if reads := c.storeReads() - before; reads != limit {
			t.Errorf("%d reads for %d values", reads, limit)
		}
	})
}

// storeReads returns how many objects all nodes have read from their stores.
func (c *cluster) storeReads() (reads int) {
	for _, n := range c.nodes {
		reads += int(n.store.Counters.Reads.Load())
	}
	return reads
}

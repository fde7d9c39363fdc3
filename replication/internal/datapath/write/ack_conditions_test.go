package write_test

import (
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/lease"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/internal/testcluster"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// Each test in this file is one condition for acknowledging a put, and runs against every entry of commitPaths.

// pathPuts is the number of puts in a group or a unit.
const pathPuts = 8

// commitPath is one way in which a put can reach its acknowledgement.
type commitPath struct {
	nodes   int // with four, the last primary is down, and the fallback takes its place
	options request.WriteOptions
	// send writes "v" to some of a.keys through their coordinator, and calls done as soon as each put returns.
	send func(a *ackTest, o request.WriteOptions, done func(key storage.Key, err error))
	// maxMessages is what the puts may send to replicas. On a path that shares less, they would send more.
	maxMessages int64
}

var commitPaths = map[string]commitPath{
	"alone":                    {nodes: 3, send: (*ackTest).putAlone, maxMessages: 2},
	"operation ID":             {nodes: 3, send: (*ackTest).putAlone, maxMessages: 3, options: request.WriteOptions{OpID: "op"}},
	"unsynced":                 {nodes: 3, send: (*ackTest).putAlone, maxMessages: 2, options: request.WriteOptions{Unsynced: request.On}},
	"fallback":                 {nodes: 4, send: (*ackTest).putAlone, maxMessages: 2},
	"single replica":           {nodes: 1, send: (*ackTest).putAlone},
	"single replica, unsynced": {nodes: 1, send: (*ackTest).putAlone, options: request.WriteOptions{Unsynced: request.On}},
	"group":                    {nodes: 3, send: (*ackTest).putInGroup, maxMessages: 2},
	"unit of a batch":          {nodes: 3, send: (*ackTest).putInBatch, maxMessages: 2},
	"unit of concurrent puts":  {nodes: 3, send: (*ackTest).putConcurrently, maxMessages: 2*pathPuts - 2},
	"unit of creates":          {nodes: 3, send: (*ackTest).putInBatch, maxMessages: 4, options: request.WriteOptions{IfNoneMatch: "*"}},
}

// ackTest is a cluster in which one commitPath is tested. p has the running primaries, and disks the disks of all
// running nodes, both in the preference order of the partition.
type ackTest struct {
	commitPath
	t         *testing.T
	cluster   *nodetest.Cluster
	p         []*nodetest.Node
	disks     []*nodetest.DelayedDisk
	partition ring.Partition
	keys      []storage.Key // of that partition, and absent
	keysTried int
}

// forEachCommitPath runs f for each path, in a cluster that has just committed other keys in that way. The connections are
// therefore open and the clocks' bounds durable, so that neither delays the puts of f.
func forEachCommitPath(t *testing.T, f func(t *testing.T, a *ackTest)) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // see inBusyCluster
	for name, path := range commitPaths {
		t.Run(name, func(t *testing.T) {
			nodetest.RunIdleOf(t, path.nodes, func(t *testing.T, c *nodetest.Cluster, key string, p []*nodetest.Node, disks []*nodetest.DelayedDisk) {
				a := &ackTest{commitPath: path, t: t, cluster: c, p: p, disks: disks, partition: nodetest.PartitionOf(c, key)}
				if len(disks) > len(p) {
					a.stopLastPrimary()
				}

				a.chooseKeys()
				commit := func() { a.commit(request.All, func(storage.Key) {}) }
				commit()
				if sent := countMessages(c, commit); sent > path.maxMessages {
					t.Fatalf("the puts took another path: they sent %d messages, want at most %d", sent, path.maxMessages)
				}
				f(t, a)
			})
		})
	}
}

// stopLastPrimary makes the coordinator send the last primary's copy to a fallback, as a hint.
func (a *ackTest) stopLastPrimary() {
	last := len(a.p) - 1
	a.p[last].Stop()
	a.p[0].Health.MarkDown(a.p[last].Self, "stopped")
	a.p = a.p[:last]
	a.disks = slices.Delete(a.disks, last, last+1)
}

func (a *ackTest) chooseKeys() {
	for a.keys = nil; len(a.keys) < pathPuts; a.keysTried++ {
		if key := fmt.Sprint(a.keysTried); nodetest.PartitionOf(a.cluster, key) == a.partition {
			a.keys = append(a.keys, storage.Key{Bucket: "default", Key: key})
		}
	}
}

// commit sends the path's puts, and calls check at each acknowledgement. A create may instead fail with one of the given errors.
func (a *ackTest) commit(w request.Count, check func(storage.Key), createErrs ...error) {
	o := a.options
	o.W = w
	a.send(a, o, func(key storage.Key, err error) {
		isExpected := o.IfNoneMatch != "" && slices.ContainsFunc(createErrs, func(want error) bool { return errors.Is(err, want) })
		if err == nil {
			check(key)
		} else if !isExpected {
			a.t.Errorf("put %s: %v", key.Key, err)
		}
	})
	a.chooseKeys()
}

func (a *ackTest) put(key storage.Key, o request.WriteOptions) error {
	_, err := a.p[0].Put(a.t.Context(), key.Bucket, key.Key, []byte("v"), o)
	return err
}

func (a *ackTest) putAlone(o request.WriteOptions, done func(storage.Key, error)) {
	done(a.keys[0], a.put(a.keys[0], o))
}

func (a *ackTest) putInGroup(o request.WriteOptions, done func(storage.Key, error)) {
	inOneGroup(a.t, a.p[0], a.keys[0], 0, pathPuts, func(int) { a.putAlone(o, done) })
}

func (a *ackTest) putConcurrently(o request.WriteOptions, done func(storage.Key, error)) {
	var running sync.WaitGroup
	for _, key := range a.keys {
		running.Go(func() { done(key, a.put(key, o)) })
	}
	running.Wait()
}

func (a *ackTest) putInBatch(o request.WriteOptions, done func(storage.Key, error)) {
	var items []request.Item
	for _, key := range a.keys {
		items = append(items, request.Item{Put: key.Key, Value: []byte("v"), Write: request.WriteOptions{IfNoneMatch: o.IfNoneMatch}})
	}
	for i, r := range runBatchOnce(a.t, a.p[0], "default", items, request.BatchOptions{W: o.W}) {
		done(a.keys[i], r.Err)
	}
}

// grantLease makes n grant a lease on the partition to a node that coordinates none of the puts.
func (a *ackTest) grantLease(n *nodetest.Node) {
	root, _ := n.Store.Trees.Root(a.partition)
	body := binary.BigEndian.AppendUint64(binary.AppendUvarint(nil, uint64(a.partition)), root)
	req := &rpc.Request{From: rpc.Peer{ID: 999}, Document: n.Agent.ClusterState().Version, Body: body}
	if granted := must.Get(n.Leases.Grant(a.t.Context(), req))(a.t); !slices.Equal(granted, []byte{1}) {
		a.t.Fatalf("%s has granted no lease", n.Host)
	}
}

// wantDelay returns a check that the given virtual time has passed from now.
func (a *ackTest) wantDelay(delay time.Duration, cause string) func(storage.Key) {
	began := time.Now()
	return func(key storage.Key) {
		if elapsed := time.Since(began); elapsed < delay {
			a.t.Errorf("%s was acknowledged after %v, during %s", key.Key, elapsed, cause)
		}
	}
}

// wantStored checks the coordinator's own copy, from which it serves reads under a lease.
func (a *ackTest) wantStored(key storage.Key) {
	o, err := a.p[0].Store.Read(a.t.Context(), key)
	if live := o.Live(0); err != nil || len(live) != 1 || string(live[0].Value) != "v" {
		a.t.Errorf("%s was acknowledged while its coordinator stored %q, %v", key.Key, nodetest.JoinValues(o), err)
	}
}

// No node counts towards W before its fsync has ended.
func TestAck_FollowsFsync(t *testing.T) {
	const fsyncTime = nodetest.BaseReplicaTimeout / 2 // so that a put stays in its unit
	forEachCommitPath(t, func(_ *testing.T, a *ackTest) {
		if a.options.Unsynced == request.On {
			return
		}
		for i, disk := range a.disks {
			disk.SetDelay(fsyncTime)
			a.commit(request.All, a.wantDelay(fsyncTime, fmt.Sprint("the fsync of disk ", i)))
			disk.SetDelay(0)
		}
	})
}

// No node counts towards W while another node holds its lease.
func TestAck_FollowsLease(t *testing.T) {
	forEachCommitPath(t, func(_ *testing.T, a *ackTest) {
		for _, n := range a.p {
			a.grantLease(n)
			a.commit(request.All, a.wantDelay(lease.GrantDuration, "the lease of "+n.Host))
		}
	})
}

// The other replicas' acks do not suffice until the coordinator's own commit is visible.
func TestAck_FollowsLocalCommit(t *testing.T) {
	const stall = nodetest.BaseReplicaTimeout / 2
	forEachCommitPath(t, func(t *testing.T, a *ackTest) {
		fillerKey := a.keys[0] // of a partition that the coordinator stores
		a.chooseKeys()

		var filling sync.WaitGroup
		defer filling.Wait()
		a.disks[0].RotationDelay.Store(int64(stall))
		filling.Go(func() { // overflows the first memtable, which rotates the WAL
			filler := testcluster.Object(testcluster.Write(1, 1, strings.Repeat("x", 900<<10)))
			if _, err := a.p[0].Replica.JoinLocal(t.Context(), fillerKey, filler, storage.KindJoin); err != nil {
				t.Error(err)
			}
		})
		synctest.Wait()
		if a.disks[0].RotationDelay.Load() != 0 {
			t.Fatal("the WAL was not rotated")
		}

		time.Sleep(time.Millisecond)
		if a.p[0].Store.Commits.Latency().InFlight == 0 {
			t.Error("the rotation does not count towards the latency of the disk")
		}

		a.commit(request.Quorum, a.wantStored)
	})
}

// The coordinator's own copy does not count if its partition has been quarantined since the commit.
func TestAck_SurvivesQuarantine(t *testing.T) {
	forEachCommitPath(t, func(t *testing.T, a *ackTest) {
		a.grantLease(a.p[0]) // keeps the puts between their commit and their acknowledgement
		key := a.keys[0]
		var putting sync.WaitGroup
		defer putting.Wait()
		putting.Go(func() { a.commit(request.All, a.wantStored, request.ErrWriteConflict) })

		time.Sleep(lease.GrantDuration / 3)
		if got := a.p[0].StoredValues(t, key.Key); got != "v" {
			t.Fatalf("before the quarantine, the coordinator stores %q", got)
		}
		a.p[0].QuarantineAndReopen(t, a.partition)
	})
}

// A put gets W acks before its idle coordinator's fsync has ended. If the coordinator crashes just after its acknowledgement
// and restarts with an earlier wall clock, its hybrid clock must still be past the write.
func TestAck_FollowsClockBound(t *testing.T) {
	forEachCommitPath(t, func(t *testing.T, a *ackTest) {
		time.Sleep(nodetest.IdlePeriod)
		a.disks[0].SetDelay(nodetest.BaseReplicaTimeout / 2)
		var first sync.Once
		var crashed *vfs.MemFS
		var acknowledged storage.Key
		a.commit(request.Quorum, func(key storage.Key) {
			first.Do(func() {
				crashed = a.disks[0].Mem.CrashClone(vfs.CrashCloneCfg{})
				acknowledged = key
			})
		})
		if crashed == nil {
			t.Fatal("no put was acknowledged")
		}

		var wall testcluster.Clock
		wall.Ahead.Store(int64(-time.Hour))
		restarted := must.Get(storage.Open("store", storage.Options{FS: crashed, Clock: &wall}))(t)
		resumed := restarted.Clock.Now()
		must.Do(t, restarted.Close())

		stored := must.Get(a.p[0].Store.Read(t.Context(), acknowledged))(t)
		if stored == nil || resumed < stored.MaxStamp() {
			t.Errorf("the clock resumes at %v, but the acknowledged write is dated %v", resumed.Time(), stored.MaxStamp().Time())
		}
	})
}

// A put replaces a version that its coordinator has missed, and a create fails because of it.
func TestAck_ReplacesMissedVersion(t *testing.T) {
	forEachCommitPath(t, func(t *testing.T, a *ackTest) {
		if len(a.p) == 1 {
			return
		}
		for _, key := range a.keys {
			nodetest.StoreVersion(t, key.Key, "missed", 77, a.p[1:]...)
		}

		a.commit(request.All, func(key storage.Key) {
			o, err := a.p[1].Store.Read(t.Context(), key)
			if err != nil || strings.Contains(nodetest.JoinValues(o), "missed") || a.options.IfNoneMatch != "" {
				t.Errorf("%s was acknowledged while a replica stored %q, %v", key.Key, nodetest.JoinValues(o), err)
			}
		}, request.ErrPrecondition)
	})
}

package replication

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hengedb/henge/internal/formatlevel"
	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

const (
	idlePeriod = 25 * time.Second // far longer than the lead of the hybrid clock's bound
	slowFsync  = 300 * time.Millisecond
)

// delayedDisk is a disk whose WAL fsyncs a test can slow down.
type delayedDisk struct {
	mem   *vfs.MemFS
	delay atomic.Int64

	rotationDelay atomic.Int64 // of the creation of a WAL file, during which no commit becomes visible
}

func (d *delayedDisk) setDelay(delay time.Duration) { d.delay.Store(int64(delay)) }

// inIdleCluster runs f on three nodes that have had no write for idlePeriod. key is a key of the default bucket, and p
// and disks are in its preference order.
func inIdleCluster(t *testing.T, f func(t *testing.T, key string, p []*testNode, disks []*delayedDisk)) {
	t.Helper()
	inIdleClusterOf(t, 3, func(t *testing.T, _ *cluster, key string, p []*testNode, disks []*delayedDisk) { f(t, key, p, disks) })
}

// inIdleClusterOf is inIdleCluster with any size. p has the primaries, and disks also has the fallbacks' disks, after theirs.
func inIdleClusterOf(t *testing.T, size int, f func(t *testing.T, c *cluster, key string, p []*testNode, disks []*delayedDisk)) {
	t.Helper()
	inIdleClusterAt(t, ring.Level, size, f)
}

// diskFaultLevels includes a format level at which no node steps aside, so that each request must fail over by itself.
var diskFaultLevels = []int{formatlevel.DiskStates - 1, ring.Level}

func inIdleClusterAt(t *testing.T, level, size int, f func(t *testing.T, c *cluster, key string, p []*testNode, disks []*delayedDisk)) {
	t.Helper()
	byIndex := make([]delayedDisk, size)
	newDisk := func(i int) vfs.FS {
		d := &byIndex[i]
		d.mem = vfs.NewCrashableMem()
		return errorfs.Wrap(d.mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if strings.HasSuffix(op.Path, ".log") && (op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData) {
				time.Sleep(time.Duration(d.delay.Load()))
			}
			if strings.HasSuffix(op.Path, ".log") && (op.Kind == errorfs.OpCreate || op.Kind == errorfs.OpReuseForWrite) {
				time.Sleep(time.Duration(d.rotationDelay.Swap(0)))
			}
			return nil
		}))
	}

	inClusterWithEnv(t, size, clusterEnv{level: level, disk: newDisk}, func(t *testing.T, c *cluster) {
		key, p, fallbacks := c.nthKey(0)
		var disks []*delayedDisk
		for _, n := range slices.Concat(p, fallbacks) {
			disk := &byIndex[slices.Index(c.nodes, n)]
			disks = append(disks, disk)
			defer disk.setDelay(0)
		}

		time.Sleep(idlePeriod)
		f(t, c, key, p, disks)
	})
}

// A put on an idle cluster waits for one fsync, and is dated at its arrival.
func TestIdleClock_PutWaitsForOneFsync(t *testing.T) {
	for name, o := range map[string]request.WriteOptions{"plain": {}, "operation ID": {OpID: "op"}, "unsynced": {Unsynced: request.On}} {
		t.Run(name, func(t *testing.T) {
			inIdleCluster(t, func(t *testing.T, key string, p []*testNode, disks []*delayedDisk) {
				for _, d := range disks {
					d.setDelay(slowFsync)
				}

				began := time.Now()
				p[0].mustPut(t, key, "v", o)
				if fsyncs := int(time.Since(began) / slowFsync); fsyncs != 1 {
					t.Errorf("the put waited for %d fsyncs, want 1", fsyncs)
				}

				v := p[0].mustGet(t, key, "v", request.ReadOptions{})
				if age := began.Sub(v.Siblings[0].Modified); age > time.Millisecond {
					t.Errorf("the put is dated %v before it began", age)
				}
			})
		})
	}
}

// An idle coordinator learns that its disk is stalled only after it has sent a put. Another coordinator then
// acknowledges that version in time, without creating a second one.
func TestIdleClock_StalledCoordinatorFailsOver(t *testing.T) {
	for _, level := range diskFaultLevels {
		for entry, name := range []string{"direct", "forwarded"} {
			t.Run(name, func(t *testing.T) {
				inIdleClusterAt(t, level, 3, func(t *testing.T, _ *cluster, key string, p []*testNode, disks []*delayedDisk) {
					const stall = 10 * time.Second
					disks[0].setDelay(stall)
					p[entry].mustPut(t, key, "v", request.WriteOptions{})

					disks[0].setDelay(0)
					time.Sleep(2 * stall)
					for _, n := range p {
						if got := n.storedValues(t, key); got != "v" {
							t.Errorf("%s stores %q, want one version", n.host, got)
						}
					}
				})
			})
		}
	}
}

// A conditional write fails over from a coordinator that cannot persist its promise.
func TestPromise_StalledCoordinatorFailsOver(t *testing.T) {
	for _, level := range diskFaultLevels {
		for entry := range 2 {
			inIdleClusterAt(t, level, 3, func(t *testing.T, _ *cluster, key string, p []*testNode, disks []*delayedDisk) {
				etag := p[entry].mustPut(t, key, "old", request.WriteOptions{W: request.All}).ETag // makes the clocks current
				disks[0].setDelay(10 * time.Second)

				p[entry].mustPut(t, key, "new", request.WriteOptions{IfMatch: etag})
				p[2].mustGet(t, key, "new", request.ReadOptions{})
				if p[2].Counters.Relays.Load() > 0 {
					t.Error("the write was relayed to the stalled coordinator")
				}
			})
		}
	}
}

// A write to a linearizable bucket is dated at its arrival, and not when the coordinator's clock stopped.
func TestIdleClock_LinearizablePutIsCurrent(t *testing.T) {
	inLinearizableCluster(t, 3, func(t *testing.T, _ *cluster, p []*testNode) {
		time.Sleep(idlePeriod)
		began := time.Now()
		must.Get(p[0].putRegister(t, "v", request.WriteOptions{}))(t)

		v := must.Get(p[0].Get(t.Context(), registerKey.Bucket, registerKey.Key, request.ReadOptions{}))(t)
		if age := began.Sub(v.Siblings[0].Modified); age > time.Millisecond {
			t.Errorf("the put is dated %v before it began", age)
		}
	})
}

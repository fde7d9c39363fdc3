package replication

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/datapath/write"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// coordinateUnitHere runs a put as a unit, with n as its coordinator.
func (n *testNode) coordinateUnitHere(t *testing.T, key storage.Key, value string, o request.WriteOptions) error {
	t.Helper()
	operation := must.Get(n.writes.Begin(t.Context(), nil, datapath.OpPut, key, []byte(value), o))(t)
	if !n.writes.FitsUnit(operation, operation.Placement.State) {
		t.Fatal("the put does not fit a unit")
	}

	ctx, cancel := n.lifecycle.WithTimeout(t.Context(), operation.Params.Timeout)
	defer cancel()
	w := &write.UnitWrite{Operation: operation}
	n.writes.CoordinateUnit(ctx, []*write.UnitWrite{w}, n.writes.Coordinate)
	return w.Err
}

// A node that has granted a lease delays its ack of a unit, both as a replica and as the coordinator.
func TestUnit_GrantorDelaysAck(t *testing.T) {
	for name, tc := range map[string]struct {
		coordinator int
		quorum      request.Count
	}{
		"replica":     {1, 2},
		"coordinator": {2, 1},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, 3, func(t *testing.T, c *cluster) {
				key, p := c.freshLease(t, ring.PolicySiblings)
				holder, coordinator := p[0], p[tc.coordinator]
				c.disconnect(coordinator, p[:tc.coordinator]...)
				must.Do(t, coordinator.coordinateUnitHere(t, key, "1", request.WriteOptions{W: tc.quorum}))

				c.reconnect(holder, p[2])
				leased := holder.Counters.ReadsLeased.Load()
				state := visibleState(t, holder, key)
				if holder.Counters.ReadsLeased.Load() != leased {
					t.Errorf("the holder served %s under a lease after the key was overwritten", state)
				}
			})
		})
	}
}

// No node counts towards the quorum of a unit before its fsync has ended.
func TestUnit_AckFollowsFsync(t *testing.T) {
	const fsyncTime = 20 * time.Millisecond // below the replica timeout, so that the put stays in its unit
	slowFsync := func(op errorfs.Op) error {
		isSync := op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData
		if isSync && strings.HasSuffix(op.Path, ".log") {
			time.Sleep(fsyncTime)
		}
		return nil
	}

	var isSlow [3]atomic.Bool
	inClusterWithDisks(t, 3, func(i int) vfs.FS { return faultyFS(&isSlow[i], slowFsync) }, func(t *testing.T, c *cluster) {
		c.raiseLevel(t)
		time.Sleep(2 * time.Second)
		key := storage.Key{Bucket: "default", Key: "k"}

		for slow, name := range []string{"the coordinator", "a replica"} {
			must.Do(t, c.nodes[0].coordinateUnitHere(t, key, "extends the clocks' bounds", request.WriteOptions{W: request.All}))
			isSlow[slow].Store(true)
			began := time.Now()
			must.Do(t, c.nodes[0].coordinateUnitHere(t, key, "v", request.WriteOptions{W: request.All}))
			if elapsed := time.Since(began); elapsed < fsyncTime {
				t.Errorf("the put was acknowledged after %v, during the fsync of %s", elapsed, name)
			}
			isSlow[slow].Store(false)
		}
	})
}

// A unit that reaches a replica after its keys were deleted and garbage collected does not resurrect them, although the
// replica's Merkle leaves are again those from before the unit.
func TestUnit_ArrivesAfterGC(t *testing.T) {
	inUnitCluster(t, 3, func(t *testing.T, c *cluster) {
		c.setOneSecondGrace(t)
		key, p, _ := c.nthKey(0)
		hold := p[0].machine.Hold(message.MethodJoinUnit)
		must.Do(t, p[0].coordinateUnitHere(t, storage.Key{Bucket: "default", Key: key}, "v", request.WriteOptions{W: 1}))
		hold.Await()
		hold.PassLaterCalls()

		must.Get(p[0].Delete(t.Context(), "default", key, request.WriteOptions{W: request.All}))(t)
		time.Sleep(2 * gcScanWait)
		if got := c.totalPurged(); got != 3 {
			t.Fatalf("%d keys were purged, want 3", got)
		}

		hold.Release()
		settle()
		for _, n := range p {
			if got := n.storedValues(t, key); got != "" {
				t.Errorf("%s has resurrected %s", n.host, got)
			}
		}
	})
}

package replication

import (
	"testing"
	"time"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/datapath/write"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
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

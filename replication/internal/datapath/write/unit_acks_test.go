package write_test

import (
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/datapath/write"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage"
)

// coordinateUnitHere runs a put as a unit, with n as its coordinator.
func coordinateUnitHere(t *testing.T, n *nodetest.Node, key storage.Key, value string, o request.WriteOptions) error {
	t.Helper()
	operation := must.Get(n.Writes.Begin(t.Context(), nil, datapath.OpPut, key, []byte(value), o))(t)
	if !n.Writes.FitsUnit(operation, operation.Placement.State) {
		t.Fatal("the put does not fit a unit")
	}

	ctx, cancel := n.Lifecycle.WithTimeout(t.Context(), operation.Params.Timeout)
	defer cancel()
	w := &write.UnitWrite{Operation: operation}
	n.Writes.CoordinateUnit(ctx, []*write.UnitWrite{w}, n.Writes.Coordinate)
	return w.Err
}

// A unit that reaches a replica after its keys were deleted and garbage collected does not resurrect them, although the
// replica's Merkle leaves are again those from before the unit.
func TestUnit_ArrivesAfterGC(t *testing.T) {
	nodetest.RunWithUnits(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		c.SetOneSecondGrace(t)
		key, p, _ := c.NthKey(0)
		hold := p[0].Machine.Hold(message.MethodJoinUnit)
		must.Do(t, coordinateUnitHere(t, p[0], storage.Key{Bucket: "default", Key: key}, "v", request.WriteOptions{W: 1}))
		hold.Await()
		hold.PassLaterCalls()

		must.Get(p[0].Delete(t.Context(), "default", key, request.WriteOptions{W: request.All}))(t)
		time.Sleep(2 * nodetest.GCScanWait)
		if got := c.TotalPurged(); got != 3 {
			t.Fatalf("%d keys were purged, want 3", got)
		}

		hold.Release()
		nodetest.Settle()
		for _, n := range p {
			if got := n.StoredValues(t, key); got != "" {
				t.Errorf("%s has resurrected %s", n.Host, got)
			}
		}
	})
}

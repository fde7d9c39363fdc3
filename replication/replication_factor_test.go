package replication

import (
	"testing"
	"time"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// After a set has shrunk to one replica, a former one may still store a conditional write that never got its votes. The
// winner must outrank its ballot, or it is displaced when the former replica hands over its data.
func TestConditional_SetShrinksToOne(t *testing.T) {
	inSlowCluster(t, 3, ring.PolicyLWW, func(t *testing.T, c *cluster, key storage.Key, p []*testNode) {
		former, sole := p[0], p[1]
		former.setClockOffset(30 * time.Second)
		c.disconnect(former, p[2])
		loser := former.prepareWrite(t, datapath.OpPut, key, "loser", createOnce("loser"))
		c.disconnect(former, sole)
		must.Do(t, loser.storeLocally(t))

		state := sole.agent.ClusterState().Clone()
		state.Version++
		state.Layout[loser.w.Placement.Partition] = ring.Entry{
			Serving: []ring.NodeID{sole.self}, Former: []ring.NodeID{former.self}, Phase: ring.PhaseDrop, Changed: state.Version,
		}
		state = must.Get(state.Seal())(t)
		for _, n := range p {
			must.Do(t, n.agent.Adopt(t.Context(), state.Raw()))
		}
		must.Get(sole.coordinateHere(t, key, "winner", createOnce("winner")))(t)

		c.reconnect(former, sole)
		time.Sleep(time.Minute)
		if former.Work.Transfer.Stats().Pushed == 0 {
			t.Fatal("the former replica has handed over nothing")
		}
		v := must.Get(sole.Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{}))(t)
		if data, _ := v.Bytes(); string(data) != "winner" {
			t.Errorf("the key has %q", data)
		}
	})
}

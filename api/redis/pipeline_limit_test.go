package redis

import (
	"bytes"
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/hengedb/henge/api"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// idleUnits finds no key in a unit of gets.
type idleUnits struct{ Keys }

func (idleUnits) GetUnits(context.Context, string, []string, func(int, []request.Sibling)) {}

// A unit of SETs waits while those of other pipelines leave no room for it, and a unit of GETs does not.
func TestUnits_LimitSetsInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &conn{ProtocolConn: &api.ProtocolConn{Context: t.Context()}, Server: New(Options{
			Keys: idleUnits{}, Admin: lwwAdmin{}, MaxValue: func() int64 { return request.MaxValue },
		})}
		must.Do(t, c.unitSets.Acquire(t.Context(), maxInFlight-1))

		var finished atomic.Int32
		for _, name := range []string{"GET", "SET", "SETEX"} {
			go func() {
				// A unit of SETs stops at the invalid arguments, before it writes.
				inv := &invocation{conn: c, name: name, command: c.commands[name], args: bytes.Fields([]byte("k 1 v"))}
				inv.runAsUnit([]*invocation{inv, inv})
				finished.Add(1)
			}()
		}
		synctest.Wait()
		if n := finished.Load(); n != 1 {
			t.Errorf("%d units ran without room for their SETs, want only the GETs", n)
		}

		c.unitSets.Release(1)
		synctest.Wait()
		if n := finished.Load(); n != 3 {
			t.Errorf("%d of 3 units ran with room for one at a time", n)
		}
	})
}

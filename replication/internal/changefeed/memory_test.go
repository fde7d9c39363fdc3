package changefeed

import (
	"runtime"
	"testing"
	"time"
	"weak"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/admission"
	"github.com/hengedb/henge/replication/request"
)

// A consumer remembers the version vectors of thousands of keys, which must not keep their values alive.
func TestFeed_ReleasesDeliveredValue(t *testing.T) {
	withFeed(t, func(t *testing.T, feed *Feed, a *singleNode) {
		c := must.Get(feed.Watch("b", request.ChangeOptions{Values: true}))(t)
		defer c.Close()

		// With a share of the memory budget, the consumer returns the value that it has read, and not a copy.
		share := admission.NewMemoryBudget(64<<20, nil).Share()
		defer share.Leave()

		time.Sleep(time.Second)
		a.putValue(t, "large", make([]byte, MaxSharedValueBytes+1))
		changes := must.Get(c.Next(admission.WithShare(t.Context(), share), time.Hour))(t)
		delivered := weak.Make(&changes[0].Value.Siblings[0].Data[0])
		clear(changes)

		runtime.GC()
		if delivered.Value() != nil {
			t.Error("the value is still reachable")
		}
	})
}

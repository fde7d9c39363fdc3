package peers

import (
	"time"

	"github.com/hengedb/henge/ring"
)

// RoundTrip returns the smoothed round-trip time to a node and its mean deviation. They cover the link and the node's
// scheduling, but not its disk. Both are zero for this node, and until the first connection to the node has opened.
func (p *Peers) RoundTrip(id ring.NodeID) (smoothed, deviation time.Duration) {
	if id == p.self {
		return 0, 0
	}
	return p.opts.RPC.RoundTrip(id)
}

package replica

import (
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/ring"
)

// appendEpochs appends a partition's GC epochs to the response for another node. If GC rounds run without that node, it
// omits an epoch that is not committed yet. The node may have been rolled back to a disk with old hints, and if it
// adopted the epoch of a running round, it could deliver them after the purge (protocol rule R5).
func (r *Replica) appendEpochs(resp []byte, p ring.Partition, to ring.NodeID) []byte {
	e := r.opts.Peers.Epochs(p)
	if e.Raised != e.Committed {
		if state := r.opts.Peers.ClusterState(); state.Change == nil && len(state.Draining) == 0 && state.Excludes(p, to) {
			e.Raised = e.Committed
		}
	}
	return message.AppendEpochs(resp, p, e)
}

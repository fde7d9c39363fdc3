package scan

import (
	"context"

	"github.com/hengedb/henge/replication/internal/datapath/placement"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/peers"
)

// This file has the reads of this node's disk that block the goroutine of a scan. Like those of a get, they are interrupted
// when the node steps aside, and avoided from then on. Pages in key order need neither, because they are hedged.

// readLocalPage reads this node's page, unless its disk is slow and the other replicas can supply the quorum.
func (s *ringOrder) readLocalPage(ctx context.Context, spec message.ScanRequest) (message.ScanPage, error) {
	if p := &s.Placement; p.Disks.State(s.scanner.Self) == peers.DiskSlow && len(p.Up) > s.Params.Quorum {
		return message.ScanPage{}, placement.ErrSteppedAside
	}
	return s.scanner.Replica.ScanLocal(s.WithReadInterrupt(ctx), spec)
}

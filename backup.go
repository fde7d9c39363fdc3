package henge

import (
	"context"
	"time"
)

// RecordBackup notes that a backup of all buckets, which began at the given time, is complete, so that the status and the
// metrics can report its age. Henge's own backups call it. It requires format level 7 and a majority of the voters.
func (n *Node) RecordBackup(ctx context.Context, began time.Time) error {
	return n.coord.Operator.RecordBackup(ctx, began)
}

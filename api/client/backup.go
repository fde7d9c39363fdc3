package client

import (
	"context"
	"net/http"
	"time"

	"github.com/hengedb/henge/api/wire"
)

// RecordBackup notes that a backup of all buckets, which began at the given time, is complete, so that the status and the
// metrics can report its age. Henge's own backups call it. It requires the admin right.
func (c *Client) RecordBackup(ctx context.Context, began time.Time) error {
	return c.submitChange(ctx, "record backup", http.MethodPost, wire.ClusterBackup, wire.BackupRecord{Began: began})
}

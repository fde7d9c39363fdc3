// Package backuptest backs up and restores embedded nodes.
//
// Deprecated: Use package [github.com/hengedb/henge/cmd/henge/backup].
package backuptest

import (
	"context"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/cmd/henge/backup"
)

// Cluster is the source of a backup or the target of a restore.
type Cluster struct {
	Node    *henge.Node   // receives the requests
	Members []*henge.Node // the members that can be reached directly, to read their clocks
	Notify  func(string)  // receives the commands' warnings and notices; may be nil
}

// Backup adds a restore point with the given buckets to dir. It returns the time that selects that restore point, and
// whether any bucket was backed up incrementally.
func (c Cluster) Backup(ctx context.Context, dir string, buckets []string) (at time.Time, incremental bool, err error) {
	point, err := backup.Create(ctx, backup.Embedded(c.Node, c.Members...), dir, backup.Options{Buckets: buckets, Notify: c.Notify})
	return point.Time, len(point.Incremental) > 0, err
}

// Restore writes one bucket of a restore point to the bucket target, and replaces the values that it finds there.
func (c Cluster) Restore(ctx context.Context, dir string, at time.Time, bucket, target string) error {
	return backup.Restore(ctx, backup.Embedded(c.Node, c.Members...), dir, backup.RestoreOptions{
		At: at, Buckets: []string{bucket}, As: target, Replace: true, Concurrency: 1, Notify: c.Notify,
	})
}

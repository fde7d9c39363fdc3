// Package backuptest (not needed by applications) runs the code of "henge backup" and "henge restore" against embedded
// nodes. It exists for the simulation in jepsen, which cannot import the command's internal packages.
package backuptest

import (
	"context"
	"errors"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/cmd/henge/internal/backup"
	"github.com/hengedb/henge/replication/request"
)

// Cluster is the source of a backup or the target of a restore. Access tokens are not backed up.
type Cluster struct {
	Node    *henge.Node   // receives the requests
	Members []*henge.Node // the members that can be reached directly, to read their clocks
	Notify  func(string)  // receives the commands' warnings and notices; may be nil
}

// Backup adds a restore point with the given buckets to dir. It returns the time that selects that restore point, and
// whether any bucket was backed up incrementally.
func (c Cluster) Backup(ctx context.Context, dir string, buckets []string) (at time.Time, incremental bool, err error) {
	report := func(r backup.Result) error {
		incremental = incremental || r.File != nil && !r.File.Full
		return nil
	}

	point, err := backup.Backup(ctx, adapter{c.Node, c.Members}, dir, backup.Options{Buckets: buckets, Notify: c.Notify, Report: report})
	return point.Began, incremental, err
}

// Restore writes one bucket of a restore point to the bucket target, and replaces the values that it finds there.
func (c Cluster) Restore(ctx context.Context, dir string, at time.Time, bucket, target string) error {
	return backup.Restore(ctx, adapter{c.Node, c.Members}, dir, backup.RestoreOptions{
		At: backup.SelectTime(at), Buckets: []string{bucket}, As: target, Replace: true, InFlight: 1, Notify: c.Notify,
	})
}

// adapter implements backup.Cluster.
type adapter struct {
	*henge.Node
	members []*henge.Node
}

// Keys implements backup.Node.
func (a adapter) Keys(bucket string) backup.Keys { return a.Bucket(bucket) }

// Settings implements backup.Cluster.
func (a adapter) Settings(context.Context) (wire.Settings, error) {
	settings, err := a.Node.Settings()
	return wire.SettingsOf(settings), err
}

// ExportTokens implements backup.Cluster.
func (a adapter) ExportTokens(context.Context) ([]wire.TokenRecord, error) { return nil, nil }

// ImportToken implements backup.Cluster.
func (a adapter) ImportToken(context.Context, wire.TokenRecord) (wire.ImportedToken, error) {
	return wire.ImportedToken{}, errors.ErrUnsupported
}

// WithMember implements backup.Cluster.
func (a adapter) WithMember(m request.MemberStatus, use func(backup.Node) error) error {
	for _, n := range a.members {
		if n.ID() == m.ID {
			return use(adapter{Node: n})
		}
	}
	return errors.New("the member is not running")
}

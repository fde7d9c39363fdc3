// Package backup backs up and restores a cluster from Go. It runs the code of "henge backup" and "henge restore", so
// either can use the other's directories. Only the command links an S3 client.
//
// Its notices and errors name the command's flags, which correspond to the fields of [Options] and [RestoreOptions].
package backup

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hengedb/henge/cmd/henge/internal/backup"
)

var (
	// ErrDamaged reports a missing or corrupt file.
	ErrDamaged = backup.ErrDamaged
	// ErrDoubtful reports that [Create] has saved a restore point of all selected buckets, but that those in Point.Doubtful
	// may lack acknowledged writes.
	ErrDoubtful = backup.ErrDoubtful
	// ErrLocked reports that another backup is writing to the directory.
	ErrLocked = backup.ErrLocked
)

// Point is a restore point. Buckets that had not changed are in neither Full nor Incremental.
type Point struct {
	Time        time.Time // when the backup began, in cluster time; selects the point in RestoreOptions
	Full        []string  // buckets that got a full backup
	Incremental []string  // buckets that got an incremental backup
	Missing     []string  // buckets whose backup failed or never ran
	Doubtful    []string  // buckets that were backed up, changed or not, but may lack acknowledged writes
}

func pointOf(from backup.RestorePoint, files []backup.File) Point {
	p := Point{Time: from.Began, Missing: from.Missing, Doubtful: from.Doubtful}
	for _, f := range files {
		if f.Full {
			p.Full = append(p.Full, f.Settings.Name)
		} else {
			p.Incremental = append(p.Incremental, f.Settings.Name)
		}
	}
	slices.Sort(p.Full)
	slices.Sort(p.Incremental)
	return p
}

// Options configures [Create]. The zero value backs up all buckets and deletes nothing.
type Options struct {
	Buckets     []string      // empty means all
	Keep        time.Duration // delete these buckets' restore points that are older than this; 0 keeps all
	ConfirmKeep bool          // apply Keep even if it is less than a tenth of the previous one
	Full        bool          // start a new chain with a full backup, even if nothing has changed
	ExtendChain bool          // stay incremental even if the chain outgrows its full backup or Keep, which keeps a catch-up short
	Notify      func(string)  // receives warnings, such as that nodes are down, one at a time; may be nil
}

// Create adds a restore point to dir while the cluster keeps serving. If it succeeds, the point restores every write that
// was acknowledged with its bucket's W before the call, or a later write of the same key. If it may not, the error matches
// [ErrDoubtful]. A failed or canceled call leaves the earlier points intact.
func Create(ctx context.Context, c Cluster, dir string, o Options) (Point, error) {
	if o.Keep < 0 {
		return Point{}, errors.New("backup.Options: Keep is negative; want 0 or more")
	}
	store, err := backup.NewLocalStore(dir, nil)
	if err != nil {
		return Point{}, err
	}

	var files []backup.File
	report := func(r backup.Result) error {
		if r.File != nil {
			files = append(files, *r.File)
		}
		return nil
	}
	point, err := backup.Backup(ctx, c.adapter, store, backup.Options{
		Buckets: o.Buckets, Keep: o.Keep, ConfirmKeep: o.ConfirmKeep, Full: o.Full, ExtendChain: o.ExtendChain, Notify: o.Notify, Report: report,
	})
	return pointOf(point, files), withContextErr(ctx, err)
}

// RestoreOptions configures [Restore]. The zero value restores the missing keys of all buckets from the newest point.
type RestoreOptions struct {
	At      time.Time // a Point.Time, or any time to select the last backup that had ended by then
	Buckets []string  // empty means all that existed at the restore point
	As      string    // name to restore under; Buckets must have one element
	Prefix  string    // restore only keys with this prefix
	Replace bool      // overwrite keys that have a value

	// CatchUp applies only the changes since the last complete restore or catch-up, which each target bucket records. It
	// deletes and overwrites keys, so applications must not write to the target yet.
	CatchUp bool
	// CatchUpFrom is like CatchUp, but starts from the Point with this Time. It fails if the target records an earlier
	// point. A target without a record is compared with the backup.
	CatchUpFrom time.Time
	// IgnorePolicy allows an existing bucket with another conflict policy. If that cannot keep a key's siblings, the
	// latest wins.
	IgnorePolicy bool
	// IgnoreClaims allows a linearizable target even if the client's token cannot read and write a bucket that may have its
	// claims of kv.Unique. Set it only if no program writes the restored keys with kv.Unique.
	IgnoreClaims bool
	// Tokens restores the access tokens too, including those revoked since. It needs a [Remote] cluster.
	Tokens bool

	Concurrency int          // number of concurrent puts; the default is 64
	Notify      func(string) // receives warnings, such as settings that were not applied; may be nil
}

// Restore writes a restore point of dir to the cluster, and creates missing buckets with their settings. It verifies the
// files first. A failed or canceled call can be repeated.
func Restore(ctx context.Context, c Cluster, dir string, o RestoreOptions) error {
	if o.As != "" && len(o.Buckets) != 1 {
		return errors.New("backup.RestoreOptions: As needs exactly one element in Buckets")
	}
	if _, isEmbedded := c.adapter.(embedded); isEmbedded && o.Tokens {
		return errEmbeddedTokens
	}
	store, err := backup.NewLocalStore(dir, nil)
	if err != nil {
		return err
	}

	return withContextErr(ctx, backup.Restore(ctx, c.adapter, store, backup.RestoreOptions{
		At: backup.SelectTime(o.At), CatchUp: o.CatchUp, CatchUpFrom: backup.SelectTime(o.CatchUpFrom),
		Buckets: o.Buckets, As: o.As, Prefix: o.Prefix, Replace: o.Replace, IgnoreClaims: o.IgnoreClaims,
		IgnorePolicy: o.IgnorePolicy, Tokens: o.Tokens, InFlight: cmp.Or(o.Concurrency, backup.DefaultInFlight), Notify: o.Notify,
	}))
}

// List returns the restore points in dir, oldest first. It fails if there are none.
func List(ctx context.Context, dir string) (points []Point, err error) {
	err = read(ctx, dir, func(d *backup.Directory) error {
		listings, err := d.List(nil)
		for _, l := range listings {
			points = append(points, pointOf(l.RestorePoint, l.Files))
		}
		return err
	})
	return points, err
}

// Verify checks the checksums of all files in dir, and returns [ErrDamaged] if any is missing or corrupt.
func Verify(ctx context.Context, dir string) error {
	return read(ctx, dir, func(d *backup.Directory) error {
		_, err := d.VerifyBuckets(nil)
		return err
	})
}

func read(ctx context.Context, dir string, use func(*backup.Directory) error) error {
	store, err := backup.NewLocalStore(dir, nil)
	if err != nil {
		return err
	}
	d, err := backup.Open(ctx, store)
	if err != nil {
		return err
	}
	return withContextErr(ctx, errors.Join(use(d), d.Close()))
}

// withContextErr makes the error of a canceled call match ctx.Err().
func withContextErr(ctx context.Context, err error) error {
	if err == nil || errors.Is(err, ctx.Err()) {
		return err
	}
	return errors.Join(err, ctx.Err())
}

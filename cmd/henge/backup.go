package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/hengedb/henge/cmd/henge/internal/backup"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/cmd/henge/internal/output"
	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage/clock"
)

type backupFlags struct {
	clusterFlags
	store   storeFlags
	options backup.Options
	every   time.Duration
}

func (a *app) backupCommand() *cobra.Command {
	var f backupFlags
	cmd := &cobra.Command{
		Use:   "backup DIR",
		Short: "Write a full or incremental backup to a directory or to S3",
		Long: `Backs up keys, bucket settings and, with the admin right, token hashes. Exit code 0 means that
the backup restores every write that was acknowledged with its bucket's w before the command
began. If it may not, the restore point is saved and the exit code is 8. Buckets with a change
log ("henge bucket set BUCKET --changes") are backed up incrementally after the first time.

DIR may be s3://BUCKET/PREFIX. Credentials come from AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and
AWS_SESSION_TOKEN, or else from AWS_PROFILE in AWS_SHARED_CREDENTIALS_FILE (~/.aws/credentials)
or AWS_CONFIG_FILE (~/.aws/config). They need the permissions to list the bucket, to get, put and
delete objects, and to abort uploads. Read-only credentials can restore, but do not postpone the
--keep of a concurrent backup. AWS_CA_BUNDLE names a private CA. AWS_REGION is optional.

Data files are immutable, so any file copying tool can take the directory off-site. They are
gzipped in the format of "henge export": "zcat FILE | jq" shows one, and
"henge import FILE --format export" loads it.`,
		Example: `  henge backup /backups/shop
  henge backup /backups/shop --bucket carts --every 15m --keep 30d
  henge backup list /backups/shop
  henge backup verify /backups/shop`,
		Args: exactArgs("a directory"),
		RunE: func(cmd *cobra.Command, args []string) error { return a.backup(cmd.Context(), &f, args[0]) },
	}
	f.addFlags(cmd)
	f.store.addFlags(cmd)
	f.markBulk(cmd)
	flags := cmd.Flags()
	flags.StringSliceVarP(&f.options.Buckets, "bucket", "b", nil, "back up only this bucket; may be repeated (default: all)")
	durationVar(flags, &f.every, "every", 0, "repeat the backup at this interval until interrupted")
	durationVar(flags, &f.options.Keep, "keep", 0, "delete the selected buckets' restore points that are older than this, such as 30d (default: keep all)")
	flags.BoolVar(&f.options.ConfirmKeep, "yes", false, "apply --keep even if it is less than a tenth of the previous one")
	flags.BoolVar(&f.options.ExtendChain, "extend-chain", false, "stay incremental even if the incremental backups have outgrown the full one, or that is older than --keep")
	flags.BoolVar(&f.options.Full, "full", false, "start a new chain with a full backup, even if nothing has changed")
	flags.BoolVar(&f.options.Force, "force", false, "allow a directory that holds backups of another cluster")
	flags.Var(quorumFlag{&f.options.R}, "r", "take a full backup with this read quorum; below a majority, it may lack writes and exits with 8 (default: at least a majority)")
	cmd.AddCommand(a.backupListCommand(), a.backupVerifyCommand())
	return cmd
}

// guessedSubcommands are words that a user more likely means as a subcommand than as the name of a new directory.
var guessedSubcommands = []string{"help", "status", "show", "info", "create", "delete", "prune"}

func (a *app) backup(ctx context.Context, f *backupFlags, dir string) error {
	if slices.Contains(guessedSubcommands, dir) && isMissing(dir) {
		return usageErrorf("henge backup has no command %q (see henge backup --help); to back up into a new directory of that name, write ./%[1]s", dir)
	}
	if f.every < 0 || f.options.Keep < 0 {
		return usageErrorf("backup: --every and --keep need a positive duration, such as 15m")
	}
	if f.options.Full && f.options.ExtendChain {
		return usageErrorf("backup: --full starts a new chain, so it cannot be combined with --extend-chain")
	}
	if keep := f.options.Keep; keep > 0 && keep < time.Hour && keep%time.Minute == 0 {
		a.warn(fmt.Sprintf("--keep %dm means minutes; for as many months, write %dd", keep/time.Minute, 30*keep/time.Minute))
	}

	if err := a.waiveDiskReserve(ctx, &f.clusterFlags); err != nil {
		return err
	}
	store, err := a.newStore(f.store, dir)
	if err != nil {
		return err
	}
	cluster, err := f.connectCluster()
	if err != nil {
		return err
	}
	defer func() { _ = cluster.Close() }() // no requests are in flight

	hasSucceeded := false
	for {
		start := time.Now()
		err := a.backupOnce(ctx, f, cluster, store)
		hasSucceeded = hasSucceeded || err == nil || errors.Is(err, backup.ErrDoubtful)

		// Credentials that have worked may have expired, and their file may be about to be renewed.
		isFileRejected := errors.Is(err, request.ErrUnauthenticated) && f.isTokenRenewable()
		mayBeRenewed := hasSucceeded && (isFileRejected || errors.Is(err, backup.ErrRejected))
		isPermanent := exit.Of(err) == exit.Usage && !mayBeRenewed || exit.Of(err) == exit.Data
		if f.every == 0 || isPermanent || ctx.Err() != nil {
			return err
		}
		if err != nil {
			a.notef("%v; retrying in %v", f.explainRejection(err), max(0, f.every-time.Since(start)).Round(time.Second))
		}
		if clock.Sleep(ctx, clock.System{}, f.every-time.Since(start)) != nil {
			return err // interrupted between scheduled backups: exit with the result of the last one
		}
	}
}

func (a *app) backupOnce(ctx context.Context, f *backupFlags, cluster *backupCluster, store backup.Store) error {
	var keys, total atomic.Int64 // total omits incremental backups, whose size is unknown in advance
	meter := a.startProgress(func() []progressLine {
		return []progressLine{{"backup", keys.Load(), total.Load(), humanize.Count(keys.Load(), "key")}}
	})

	// Only a terminal shows a progress bar, which needs the buckets' sizes.
	sizes := make(map[string]int64)
	if meter.terminal != nil {
		usage, _ := cluster.Usage(ctx) // without it, there is no progress bar
		for _, b := range usage.Buckets {
			if len(f.options.Buckets) == 0 || slices.Contains(f.options.Buckets, b.Name) {
				sizes[b.Name] = b.Keys
				total.Add(b.Keys)
			}
		}
	}

	o := f.options
	o.Incremental = func(bucket string) { total.Add(-sizes[bucket]) }
	o.CommandFlags = f.connectionArgs(a.environ)
	o.Notify = meter.printAbove
	o.Progress = func(n int) { keys.Add(int64(n)) }
	o.Report = func(r backup.Result) error {
		return meter.suspend(func() error { return a.printResult(r, describeBackup(r)) })
	}

	point, err := backup.Backup(ctx, cluster, store, o)
	if err == nil {
		total.Store(keys.Load()) // keys may have been added, deleted or have expired since they were counted
	}
	meter.finish()
	if err != nil {
		return fmt.Errorf("backup: %w", err)
	}

	if a.format == output.JSON { // scripts expect exactly one JSON object per bucket, so print no summary line
		return nil
	}
	return output.Lines(a.std.out, []string{"saved in " + store.String(), "restore point " + backup.FormatTime(point.Began)})
}

func describeBackup(r backup.Result) string {
	text := r.Bucket + ": nothing has changed"
	if f := r.File; f != nil {
		kind := "incremental"
		if f.Full {
			kind = "full"
		}
		text = fmt.Sprintf("%s: %s backup, %s, %s in %s", r.Bucket, kind, humanize.Count(f.Keys, "key"), formatMiB(f.Bytes), f.Name)
	}
	if r.Reason != "" {
		text += " (" + r.Reason + ")"
	}
	if r.Hint != "" {
		text += " (for incremental backups: " + r.Hint + ")"
	}
	return text
}

func formatMiB(bytes int64) string { return fmt.Sprintf("%.1f MiB", float64(bytes)/mib) }

// readBackups calls read with a directory that contains at least one backup, and one of each given bucket.
func (a *app) readBackups(ctx context.Context, f storeFlags, location string, buckets []string, read func(*backup.Directory) error) error {
	store, err := a.newStore(f, location)
	if err != nil {
		return err
	}
	dir, err := backup.Open(ctx, store)
	if err != nil {
		return err
	}
	defer dir.Close() //nolint:errcheck // read-only

	dir.ReportUnlisted(a.warn)
	for _, name := range buckets {
		if dir.Buckets[name] == nil {
			return exit.With(exit.NotFound, fmt.Errorf("bucket %q is not in the backup", name))
		}
	}
	return read(dir)
}

func (a *app) backupListCommand() *cobra.Command {
	var store storeFlags
	var buckets []string
	cmd := &cobra.Command{
		Use:   "list DIR",
		Short: "List the restore points in a backup directory",
		Long: `Lists the restore points, oldest first, without contacting a cluster. Pass one to
"henge restore --at". KEYS and SIZE count what that backup wrote; unchanged buckets add nothing.`,
		Example: "  henge backup list /backups/shop --bucket carts",
		Aliases: []string{"ls"},
		Args:    exactArgs("a directory"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.readBackups(cmd.Context(), store, args[0], buckets, func(dir *backup.Directory) error { return a.listBackups(dir, buckets) })
		},
	}
	store.addFlags(cmd)
	cmd.Flags().StringSliceVarP(&buckets, "bucket", "b", nil, "list only this bucket; may be repeated (default: all)")
	return cmd
}

func (a *app) listBackups(dir *backup.Directory, buckets []string) error {
	listings, err := dir.List(buckets)
	if err != nil {
		return err
	}

	rows := [][]string{{"RESTORE POINT", "BUCKETS", "FULL", "INCREMENTAL", "KEYS", "SIZE", "NOTES"}}
	for _, l := range listings {
		full := 0
		keys := 0
		size := int64(0)
		for _, f := range l.Files {
			keys = keys + f.Keys
			size = size + f.Bytes
			if f.Full {
				full++
			}
		}
		rows = append(rows, []string{
			backup.FormatTime(l.Began), strconv.Itoa(l.Buckets), strconv.Itoa(full), strconv.Itoa(len(l.Files) - full),
			strconv.Itoa(keys), formatMiB(size), humanize.EscapeUnprintable(strings.Join(l.Notes, "; ")),
		})
	}
	return a.printer().Result(map[string]any{"restore_points": listings}, func(w io.Writer) error { return output.Table(w, rows) })
}

func (a *app) backupVerifyCommand() *cobra.Command {
	var store storeFlags
	var buckets []string
	var maxAge time.Duration
	cmd := &cobra.Command{
		Use:     "verify DIR",
		Short:   "Verify the checksums of all files in a backup directory",
		Example: "  henge backup verify /backups/shop --newest 1h",
		Args:    exactArgs("a directory"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.readBackups(cmd.Context(), store, args[0], buckets, func(dir *backup.Directory) error { return a.verifyBackups(dir, buckets, maxAge) })
		},
	}
	store.addFlags(cmd)
	cmd.Flags().StringSliceVarP(&buckets, "bucket", "b", nil, "verify only this bucket; may be repeated (default: all)")
	durationVar(cmd.Flags(), &maxAge, "newest", 0, "fail if the last complete backup is older than this, by this machine's clock")
	return cmd
}

func (a *app) verifyBackups(dir *backup.Directory, buckets []string, maxAge time.Duration) error {
	files, err := dir.VerifyBuckets(buckets)
	if err != nil {
		return err
	}

	complete, newest := lastCompleteBackup(dir, buckets)
	switch age := time.Since(complete); {
	case maxAge > 0 && age > maxAge:
		return exit.With(exit.Incomplete, fmt.Errorf("no complete backup within %v: %s", maxAge, newest))
	case maxAge > 0 && age < -time.Minute:
		a.notef("warning: this machine's clock is at least %v behind the cluster's, so --newest underestimates the age", -age.Round(time.Second))
	}

	manifest := dir.Manifest
	manifest.Tokens = nil // keep the token hashes out of the output, which often ends up in logs
	return a.printResult(manifest, fmt.Sprintf("%s verified in %s; %s", humanize.Count(files, "file"), dir, newest))
}

// lastCompleteBackup returns the time up to which the given buckets, or else all of the cluster's, are backed up, and a
// phrase that reports it.
func lastCompleteBackup(dir *backup.Directory, buckets []string) (time.Time, string) {
	if len(buckets) > 0 {
		stalest := slices.MinFunc(buckets, func(a, b string) int { return dir.LastBackupOf(a).Compare(dir.LastBackupOf(b)) })
		at := dir.LastBackupOf(stalest)
		if at.IsZero() {
			return at, fmt.Sprintf("every backup of %s may lack acknowledged writes", stalest)
		}
		return at, fmt.Sprintf("the last backup of %s is %s", stalest, backup.FormatTime(at))
	}
	if dir.Complete.IsZero() {
		return time.Time{}, "there is no complete backup of all buckets yet; use --bucket to check only some"
	}
	return dir.Complete, "the last complete backup is " + backup.FormatTime(dir.Complete)
}

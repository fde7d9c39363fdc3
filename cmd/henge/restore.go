package main

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/hengedb/henge/cmd/henge/internal/backup"
	"github.com/hengedb/henge/cmd/henge/internal/process"
	"github.com/hengedb/henge/cmd/henge/internal/records"
	"github.com/hengedb/henge/internal/humanize"
)

type restoreFlags struct {
	clusterFlags
	store   storeFlags
	options backup.RestoreOptions
	at      string
	from    string
}

func (a *app) restoreCommand() *cobra.Command {
	var f restoreFlags
	cmd := &cobra.Command{
		Use:   "restore DIR",
		Short: "Restore a backup into a cluster",
		Long: `Restores a backup into a cluster of any size. Missing buckets are created with the settings that
they had at the restore point. Keys that have a value are kept unless --replace is given, so an
interrupted restore can be run again.

All files are verified first, and a bucket with a damaged file is skipped. If a bucket exists with
another conflict policy, nothing is restored. Cluster settings are not changed: restore prints the
command that applies them, except for those that would widen access.

--catch-up applies only the changes since the last complete restore or catch-up, which each target
bucket records. It deletes and overwrites keys, so applications must not write to the target yet.
A target without that record needs --catch-up-from, and is then compared with the backup.`,
		Example: `  henge restore /backups/shop --tokens
  henge restore /backups/shop --at 2026-12-20T18:00:00Z --bucket carts --as carts-monday
  henge restore /backups/shop --bucket carts --prefix alice --replace`,
		Args: exactArgs("a directory"),
		RunE: func(cmd *cobra.Command, args []string) error { return a.restore(cmd.Context(), &f, args[0]) },
	}
	f.addFlags(cmd)
	f.store.addFlags(cmd)
	f.markBulk(cmd)
	flags := cmd.Flags()
	o := &f.options
	flags.StringSliceVarP(&o.Buckets, "bucket", "b", nil, "restore only this bucket; may be repeated (default: all)")
	flags.StringVar(&o.As, "as", "", "restore the bucket given by --bucket under this name")
	flags.StringVar(&o.Prefix, "prefix", "", "restore only keys with this prefix")
	flags.StringVar(&f.at, "at", "", `a restore point from "henge backup list", or a time to select the last backup that had ended by then (default: the newest)`)
	flags.BoolVar(&o.CatchUp, "catch-up", false, "apply only the puts and deletes since the backup that the target holds")
	flags.StringVar(&f.from, "catch-up-from", "", "like --catch-up, but from this restore point, which the target must hold")
	flags.BoolVar(&o.Replace, "replace", false, "overwrite keys that have a value")
	flags.BoolVar(&o.IgnorePolicy, "ignore-policy", false, "restore into an existing bucket with another conflict policy; if it cannot keep a key's siblings, the latest wins")
	flags.BoolVar(&o.IgnoreClaims, "ignore-claims", false, ignoreClaimsHelp)
	flags.BoolVar(&o.Tokens, "tokens", false, "restore tokens too, including those revoked since the backup")
	flags.BoolVar(&o.DryRun, "dry-run", false, "check the backup and count its keys, but change nothing")
	flags.IntVar(&o.InFlight, "in-flight", backup.DefaultInFlight, "number of concurrent puts")
	return cmd
}

func (a *app) restore(ctx context.Context, f *restoreFlags, dir string) (err error) {
	o := f.options
	if f.at != "" {
		o.At, err = backup.ParseSelector(f.at)
		if err != nil {
			return usageErrorf("restore: --at: %w", err)
		}
	}
	if f.from != "" {
		o.CatchUpFrom, err = backup.ParseSelector(f.from)
		if err != nil {
			return usageErrorf("restore: --catch-up-from: %w", err)
		}
	}
	if o.InFlight < 1 {
		return usageErrorf("restore: --in-flight %d: want at least 1", o.InFlight)
	}
	if o.As != "" && len(o.Buckets) != 1 {
		return usageErrorf("restore: --as needs exactly one --bucket")
	}

	store, err := a.newStore(f.store, dir)
	if err != nil {
		return err
	}
	cluster, err := f.connectCluster()
	if err != nil {
		return err
	}
	defer cluster.Close() //nolint:errcheck // no requests are in flight

	o.Location = "at " + strings.Join(f.seedURLs(), ",")
	o.CommandFlags = f.connectionArgs(a.environ)
	o.Notify = func(message string) { a.notef("%s", message) }
	o.Report = func(r backup.RestoreResult) error { return a.printResult(r, describeRestore(r, o)) }
	o.ReportTokens = func(r backup.TokensResult) error { return a.printResult(r, describeTokenRestore(r, o)) }
	o.Track = func(bucket string, tally *records.Tally, total func() int64) func() {
		return a.startProgress(func() []progressLine {
			return []progressLine{{"restore " + bucket, tally.Counts().Done(), total(), formatImportProgress(tally.Counts())}}
		}).finish
	}

	process.FitHeapToCgroup(os.DirFS("/"))
	if err := backup.Restore(ctx, cluster, store, o); err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	return nil
}

func describeRestore(r backup.RestoreResult, o backup.RestoreOptions) string {
	subject := r.Bucket
	if r.As != r.Bucket {
		subject += " as " + r.As
	}
	subject = humanize.EscapeUnprintable(subject) + ", as of " + backup.FormatTime(r.Of)
	if o.DryRun {
		return subject + ": " + humanize.Count(r.Records, "key")
	}
	if o.IsCatchUp() {
		return fmt.Sprintf("%s: %s applied, %s kept, %d failed", subject, humanize.Count(r.Acked, "change"), humanize.Count(r.Kept, "lock"), r.Failed+r.Bad)
	}
	return fmt.Sprintf("%s: %s restored, %d existing kept, %d expired, %d failed", subject, humanize.Count(r.Acked, "key"), r.Kept, r.Expired, r.Failed+r.Bad)
}

func describeTokenRestore(r backup.TokensResult, o backup.RestoreOptions) string {
	subject := "tokens, as of " + backup.FormatTime(r.Of)
	if o.DryRun {
		return subject + ": " + humanize.Count(r.Tokens, "token")
	}
	return fmt.Sprintf("%s: %d restored, %d already present, %d failed", subject, r.Restored, r.Existing, r.Failed)
}

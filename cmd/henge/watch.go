package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/cmd/henge/internal/output"
	"github.com/hengedb/henge/cmd/henge/internal/records"
	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/request"
)

type watchFlags struct {
	clusterFlags
	since    string
	prefix   string
	values   bool
	renewals bool
	expiries bool
	progress bool
	limit    int
}

func (a *app) watchCommand() *cobra.Command {
	var f watchFlags
	cmd := &cobra.Command{
		Use:   "watch BUCKET",
		Short: "Follow a bucket's change feed",
		Long: `Prints a line for each key that changes, until Ctrl-C. The bucket's change feed must be
enabled, with "henge bucket set BUCKET --changes". If a node fails, the command resumes on
another one.

With --expiries, it prints the keys that expire instead, which needs the bucket setting of
the same name.

Delivery is at least once. To allow for clock skew, the first events may be up to a minute
old. With --output json, each line is an event with a cursor that --since can resume from.
A script that stores these cursors should add --progress.`,
		Example: `  henge bucket set carts --changes
  henge watch carts --values
  henge watch carts --since start --output json
  henge watch sessions --expiries`,
		Args:              exactArgs("a bucket name"),
		ValidArgsFunction: f.completeBucketArg,
		RunE:              func(cmd *cobra.Command, args []string) error { return a.runWatch(cmd, &f, args[0]) },
	}
	f.addFlags(cmd)
	flags := cmd.Flags()
	flags.StringVar(&f.since, "since", request.SinceNow, "starting point: now, start (all existing keys first), a time such as 2026-12-20T01:00:00Z, or a cursor")
	flags.StringVar(&f.prefix, "prefix", "", "only keys with this prefix")
	flags.BoolVar(&f.values, "values", false, "also print the values")
	flags.BoolVar(&f.renewals, "renewals", true, "also print TTL renewals; unless the flag is given, a cursor continues as its feed did")
	flags.BoolVar(&f.expiries, "expiries", false, "print the keys that expire instead of those that change")
	flags.BoolVar(&f.progress, "progress", false, "with --output json, also print a recent cursor while nothing changes")
	flags.IntVar(&f.limit, "limit", 0, "stop after this many changes; 0 means no limit")
	completeFlag(cmd, "since", request.SinceNow, request.SinceStart)
	return cmd
}

func (a *app) runWatch(cmd *cobra.Command, f *watchFlags, bucket string) error {
	if f.limit < 0 {
		return usageErrorf("--limit %d: want 0 (no limit) or more", f.limit)
	}
	if f.progress && a.format != output.JSON {
		return usageErrorf("--progress needs --output json, because only that shows cursors")
	}
	c, err := f.connect()
	if err != nil {
		return err
	}

	printed := 0
	cursor := ""
	options := request.ChangeOptions{Since: f.since, Prefix: f.prefix, Values: f.values, Expiries: f.expiries, Progress: true}
	if cmd.Flags().Changed("renewals") {
		options.Renewals, options.NoRenewals = f.renewals, !f.renewals
	}
	for change, err := range c.Bucket(bucket).Changes(cmd.Context(), options) {
		interrupted := err != nil && errors.Is(context.Cause(cmd.Context()), exit.ErrInterrupted)
		if interrupted && cursor != "" {
			a.notef("to continue: %s", f.resumeCommand(bucket, cursor))
		}
		if interrupted && f.limit == 0 {
			return nil // Ctrl-C is the normal way to stop
		}
		if err != nil {
			return asReadError(fmt.Errorf("watch %s: %w", bucket, err))
		}

		if f.progress || !change.Progress {
			if err := a.printChange(change, f); err != nil {
				return err
			}
		}

		// Advance the cursor only after printing, so that resuming from it skips nothing.
		cursor = change.Cursor
		if change.Progress {
			continue
		}
		printed++
		if printed == f.limit {
			return nil
		}
	}
	return nil
}

// resumeCommand returns the command that continues the feed from a cursor.
func (f *watchFlags) resumeCommand(bucket, cursor string) string {
	args := []string{"henge", "watch", bucket, "--since", cursor}
	if f.expiries {
		args = append(args, "--expiries")
	}
	return humanize.ShellCommand(args...)
}

func (a *app) printChange(change request.Event, f *watchFlags) error {
	switch {
	case a.format == output.JSON:
		return records.Encode(a.std.out, wire.ChangeOf(change, f.values))
	case change.Reset && f.expiries:
		a.notef("feed reset: the expiries that are still retained follow, but others may be missing, so scan the bucket to find the keys that remain")
		return nil
	case change.Current && f.expiries:
		return nil
	case change.Reset:
		a.notef("feed reset: some changes are no longer retained, so all keys follow")
		return nil
	case change.Current:
		a.notef("all existing keys listed; new changes follow")
		return nil
	}

	description := "changed"
	data, single := change.Value.Bytes()
	switch {
	case change.Expired:
		description = "expired"
	case change.Deleted:
		description = "deleted"
	case !single:
		description = fmt.Sprintf("changed: %d siblings", len(change.Value.Siblings))
	case f.values:
		description = "changed: " + output.Key(string(data))
	}
	_, err := fmt.Fprintf(a.std.out, "%s %s %s\n", change.At.Format("15:04:05.000"), output.Key(change.Key), description)
	return err
}

package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/request"
)

type deleteFlags struct {
	bucketTarget
	requestFlags
	context string
	ifMatch string
	keys    request.ScanOptions
	yes     bool
}

func (a *app) deleteCommand() *cobra.Command {
	var f deleteFlags
	cmd := &cobra.Command{
		Use:   "delete {KEY | --prefix PREFIX | --from KEY | --before KEY}",
		Short: "Delete a key or a range of keys",
		Long: `Deletes the values that an earlier read returned (--context), or by default those that a
read returns now. Concurrent writes are kept. Deleting a key that does not exist succeeds.

Without a key, it counts the keys that --prefix, --from and --before select, and deletes them
after confirmation. That is not atomic, and keeps keys that are written after they were listed.`,
		Aliases: []string{"rm"},
		Args: func(cmd *cobra.Command, args []string) error {
			if hasRange(f.keys) {
				return exactArgs("either a key or a range")(cmd, append(args, "range"))
			}
			return exactArgs("a key")(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if hasRange(f.keys) {
				return a.runDeleteRange(cmd, &f)
			}
			return a.runDelete(cmd, &f, args[0])
		},
	}
	f.addFlags(cmd, "bucket of the key")
	f.addWrite(cmd)
	cmd.Flags().StringVar(&f.context, "context", "", "context of the read whose values to delete")
	cmd.Flags().StringVar(&f.ifMatch, "if-match", "", "delete only if the current ETag matches; * matches any value")
	addRangeFlags(cmd, &f.keys)
	cmd.Flags().BoolVar(&f.yes, "yes", false, "delete a range without confirmation")
	return cmd
}

func (a *app) runDelete(cmd *cobra.Command, f *deleteFlags, key string) error {
	opts := f.writeOptions()
	opts.Context, opts.IfMatch = request.Context(f.context), parseETag(f.ifMatch)
	return a.runWrite(&f.bucketTarget, "delete", key, func(b *client.Bucket) (request.Receipt, error) {
		return b.Delete(cmd.Context(), key, opts)
	})
}

func (a *app) runDeleteRange(cmd *cobra.Command, f *deleteFlags) error {
	for _, name := range []string{"context", "if-match", "strict", "sync"} {
		if cmd.Flags().Changed(name) {
			return usageErrorf("delete: --%s applies only to a single key", name)
		}
	}
	if err := a.checkCanPrompt(f.yes, "delete"); err != nil {
		return err
	}
	bucket, err := f.connectBucket()
	if err != nil {
		return err
	}
	if f.keys.Timeout = f.timeout; !f.yes {
		listed, err := (&scanFlags{f.bucketTarget, f.keys}).scanKeys(cmd, bucket, false, func(request.Entry) error { return nil })
		if err == nil {
			err = a.confirm(listed.Keys == 0, "delete", fmt.Sprintf("delete %s from %s? [y/N] ", humanize.Count(listed.Keys, "key"), f.bucket), "yes", "y")
		}
		if err != nil {
			return err
		}
	}
	n, err := kv.DeleteRange(cmd.Context(), kv.Handle{Bucket: bucket, W: f.w}, f.keys)
	summary := fmt.Sprintf("deleted %s from %s", humanize.Count(n, "key"), f.bucket)
	if err != nil {
		return fmt.Errorf("%s, and then failed: %w", summary, err)
	}
	return a.printResult(map[string]int{"deleted": n}, summary)
}

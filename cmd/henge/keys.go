package main

import (
	"bufio"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/cmd/henge/internal/output"
	"github.com/hengedb/henge/cmd/henge/internal/records"
	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/request"
)

func (a *app) keysCommand() *cobra.Command {
	var f scanFlags
	cmd := &cobra.Command{
		Use:   "keys",
		Short: "List the keys of a bucket",
		Long: fmt.Sprintf(`Lists the keys of a bucket, one per line, normally in byte order; --sorted guarantees that.
Keys with unprintable characters are quoted.
If some keys are unavailable, the exit code is %d. With --output json, each line is
{"key":...}, and a final {"end":{...}} reports whether the listing is complete.`, exit.Incomplete),
		Example: `  henge keys --bucket orders --prefix alice/ --reverse --limit 10
  henge keys --bucket orders --from alice/2026-11 --before alice/2026-12`,
		Aliases: []string{"ls"},
		Args:    noArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return a.runKeys(cmd, &f) },
	}
	f.addFlags(cmd)
	return cmd
}

func (a *app) runKeys(cmd *cobra.Command, f *scanFlags) error {
	bucket, err := f.connectBucket()
	if err != nil {
		return err
	}

	w := bufio.NewWriter(a.std.out)
	l, err := f.scanKeys(cmd, bucket, false, func(e request.Entry) error {
		if a.format == output.JSON {
			return records.Encode(w, wire.KeyOf(e.Key))
		}
		_, err := fmt.Fprintln(w, output.Key(e.Key))
		return err
	})

	// The output so far and its cursor are written even after an error, so that the listing can be resumed.
	if a.format == output.JSON {
		if eerr := records.Encode(w, map[string]scanResult{"end": l}); eerr != nil {
			return eerr
		}
	}
	if ferr := w.Flush(); ferr != nil {
		return ferr
	}
	if err == nil && !l.Complete && a.format != output.JSON {
		a.notef("%s: limit reached; continue with --cursor %s", humanize.Count(l.Keys, "key"), humanize.ShellCommand(l.Cursor))
	}
	return err
}

package main

import (
	"bufio"
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/cmd/henge/internal/output"
	"github.com/hengedb/henge/cmd/henge/internal/records"
	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/request"
)

type keysFlags struct {
	scanFlags
	null bool
}

func (a *app) keysCommand() *cobra.Command {
	var f keysFlags
	cmd := &cobra.Command{
		Use:   "keys",
		Short: "List the keys of a bucket",
		Long: fmt.Sprintf(`Lists the keys of a bucket, one per line, in any order unless --sorted is set or implied.
Keys that could break a line or a terminal are quoted; --null prints every key unchanged.
If some keys are unavailable, the exit code is %d. With --output json, each line is
{"key":...}, and a final {"end":{...}} reports whether the listing is complete.`, exit.Incomplete),
		Example: `  henge keys --bucket orders --prefix alice/ --reverse --limit 10
  henge keys --bucket orders --from alice/2026-11 --before alice/2026-12
  henge keys --bucket orders --index by-status --eq paid --from 2026-12-01
  henge keys --prefix alice/ --null | xargs -0 -n 1 henge get --`,
		Aliases: []string{"ls"},
		Args:    noArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return a.runKeys(cmd, &f) },
	}
	f.addFlags(cmd)
	cmd.Flags().BoolVarP(&f.null, "null", "0", false, "end each key with a NUL byte instead of a newline, and never quote it, for xargs -0")
	return cmd
}

func (a *app) runKeys(cmd *cobra.Command, f *keysFlags) error {
	if err := a.checkScanFlags(&f.scanFlags); err != nil {
		return err
	}

	l, err := a.listKeys(cmd, f)
	if err == nil && f.index != "" {
		a.warnOfIndexes(cmd.Context(), &f.bucketTarget, f.index)
	}
	if err == nil && !l.Complete && a.format != output.JSON {
		a.notef("%s: limit reached; continue with --cursor %s", humanize.Count(l.Keys, "key"), humanize.ShellCommand(l.Cursor))
	}
	return err
}

// listKeys writes the selected keys to standard output.
func (a *app) listKeys(cmd *cobra.Command, f *keysFlags) (scanResult, error) {
	bucket, err := f.connectBucket()
	if err != nil {
		return scanResult{}, err
	}

	w := bufio.NewWriter(a.std.out)
	toTerminal := isTerminal(a.std.out)
	quoted, omitted := 0, 0
	l, scanErr := f.scanKeys(cmd, bucket, false, func(e request.Entry) error {
		text := e.Key + "\n"
		switch {
		case a.format == output.JSON:
			return records.Encode(w, wire.KeyOf(e.Key))
		case f.null && strings.Contains(e.Key, "\x00"): // the reader would take it for two other keys
			omitted++
			return nil
		case f.null:
			text = e.Key + "\x00"
		case toTerminal:
			text = output.Key(e.Key) + "\n"
		case !isPlainLine(e.Key):
			text = strconv.Quote(e.Key) + "\n"
			quoted++
		}
		_, err := w.WriteString(text)
		return err
	})

	// The output so far and its cursor are written even after an error, so that the listing can be resumed.
	if a.format == output.JSON {
		if err := records.Encode(w, map[string]scanResult{"end": l}); err != nil {
			return l, err
		}
	}
	if err := w.Flush(); err != nil {
		return l, err
	}

	if quoted > 0 {
		a.warn(fmt.Sprintf("%s quoted; to pass keys to another program, use henge keys --null", humanize.Count(quoted, "key")))
	}
	if scanErr == nil && omitted > 0 {
		return l, exit.With(exit.Incomplete, fmt.Errorf("omitted %s with a NUL byte; use --output json", humanize.Count(omitted, "key")))
	}
	return l, scanErr
}

// isPlainLine reports whether a key can be one line of a pipe as it is. That allows more than a terminal does, such as
// no-break spaces and joined emoji, but a pipe may still end on a terminal.
func isPlainLine(key string) bool {
	breaksLine := func(r rune) bool { return unicode.In(r, unicode.Cc, unicode.Zl, unicode.Zp) }
	return utf8.ValidString(key) && !strings.HasPrefix(key, `"`) && !strings.ContainsFunc(key, breaksLine)
}

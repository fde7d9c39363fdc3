package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/cmd/henge/internal/backup"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/request"
)

// scanFlags holds the flags that keys and export share.
type scanFlags struct {
	bucketTarget
	options request.ScanOptions
	index   string
	equal   []string
}

func (f *scanFlags) addFlags(cmd *cobra.Command) {
	f.bucketTarget.addFlags(cmd, "bucket to read")
	flags := cmd.Flags()
	addRangeFlags(cmd, &f.options)
	flags.StringVar(&f.index, "index", "", "query this secondary index, in its order; --prefix, --from and --before then apply to the first field without an --eq")
	flags.StringArrayVar(&f.equal, "eq", nil, "with --index, only keys whose next field has this `value`; may be repeated")
	flags.BoolVar(&f.options.Reverse, "reverse", false, "start at the highest key")
	flags.BoolVar(&f.options.Sorted, "sorted", false, "guarantee byte order; implied by --from, --before and --reverse")
	flags.StringVar(&f.options.Cursor, "cursor", "", "resume from the cursor that an earlier run printed")
	flags.IntVar(&f.options.Limit, "limit", 0, "stop after this many keys; 0 means no limit")
	durationVar(flags, &f.options.Timeout, "timeout", 0, "timeout per page of keys (default: the cluster setting timeout_ms, or 10s with values)")
}

// addRangeFlags adds the flags that select keys, and the quorum with which they are listed.
func addRangeFlags(cmd *cobra.Command, o *request.ScanOptions) {
	cmd.Flags().StringVar(&o.Prefix, "prefix", "", "only keys with this prefix")
	cmd.Flags().StringVar(&o.From, "from", "", "only this key and higher ones; a whole key, including any --prefix")
	cmd.Flags().StringVar(&o.Before, "before", "", "only keys lower than this one; a whole key, including any --prefix")
	cmd.Flags().Var(quorumFlag{&o.R}, "r", "read quorum of the listing: one, quorum, all or a number (default: the bucket's)")
	completeFlag(cmd, "r", "one", "quorum", "all")
}

func hasRange(o request.ScanOptions) bool { return o.Prefix != "" || o.From != "" || o.Before != "" }

// describePartialBounds explains the bounds that do not share the prefix's part up to its first slash, or returns "" if
// there are none. Such a bound excludes either all keys or none, and is usually meant as a sort key.
func describePartialBounds(o request.ScanOptions) string {
	partitionKey := o.Prefix[:strings.Index(o.Prefix, "/")+1]
	parent := o.Prefix[:strings.LastIndex(o.Prefix, "/")+1]

	var given, whole []string
	for _, bound := range []struct{ flag, key string }{{"--from", o.From}, {"--before", o.Before}} {
		if bound.key == "" || strings.HasPrefix(bound.key, partitionKey) {
			continue
		}
		key := partitionKey + bound.key
		if !strings.HasPrefix(key, parent) {
			key = parent + bound.key
		}
		given = append(given, bound.flag, bound.key)
		whole = append(whole, bound.flag, key)
	}

	if given == nil {
		return ""
	}
	return fmt.Sprintf("a bound is a whole key, so %s selects either all keys with the prefix %q or none; if you meant the part after %q, use %s",
		humanize.ShellCommand(given...), o.Prefix, parent, humanize.ShellCommand(whole...))
}

func (a *app) warnOfPartialBounds(o request.ScanOptions) {
	if problem := describePartialBounds(o); problem != "" {
		a.warn(problem)
	}
}

// checkScanFlags rejects a query without an index, which would otherwise list the whole bucket, and warns of bounds that
// are not whole keys.
func (a *app) checkScanFlags(f *scanFlags) error {
	if f.index == "" && (f.isSet("index") || f.isSet("eq")) {
		return usageErrorf("a query needs the name of an index in --index; see henge index list")
	}
	if f.index == "" {
		a.warnOfPartialBounds(f.options)
	}
	return nil
}

func (f *scanFlags) scanOptions(values bool) request.ScanOptions {
	opts := f.options
	opts.Values = values
	opts.AnyOrder = true // unless --sorted, a range or an index is given
	if values && opts.Timeout == 0 {
		opts.Timeout = backup.PageTimeout
	}

	if f.index != "" {
		opts.Query = &request.Query{Index: f.index, Prefix: opts.Prefix, From: opts.From, Before: opts.Before}
		opts.Prefix, opts.From, opts.Before = "", "", ""
		for _, value := range f.equal {
			opts.Query.Equal = append(opts.Query.Equal, value)
		}
	}
	return opts
}

type scanResult struct {
	Keys     int    `json:"keys"`
	Complete bool   `json:"complete"`
	Cursor   string `json:"cursor,omitempty"` // resumes after the last key
}

// scanKeys scans the bucket and passes every key to the callback.
func (f *scanFlags) scanKeys(cmd *cobra.Command, b kv.Bucket, values bool, each func(request.Entry) error) (scanResult, error) {
	var l scanResult
	if f.options.Limit < 0 {
		return l, usageErrorf("--limit %d: want 0 (no limit) or more", f.options.Limit)
	}
	for entry, err := range b.Scan(cmd.Context(), f.scanOptions(values)) {
		if err != nil {
			return l, f.wrapScanError(l, err)
		}
		if err := each(entry); err != nil {
			return l, err
		}
		l.Keys++
		l.Cursor = entry.Cursor
	}
	l.Complete = f.options.Limit == 0 || l.Keys < f.options.Limit
	return l, nil
}

// wrapScanError wraps the error of a scan. If some keys were already returned, it uses the exit code for an incomplete
// listing and includes the cursor to resume from.
func (f *scanFlags) wrapScanError(l scanResult, err error) error {
	if l.Keys == 0 {
		return asReadError(fmt.Errorf("list %s: %w", f.bucket, err))
	}
	resume := ""
	if l.Cursor != "" {
		resume = fmt.Sprintf(" (continue with --cursor %s)", humanize.ShellCommand(l.Cursor))
	}
	code := exit.Incomplete
	if exit.Of(err) == exit.Interrupted {
		code = exit.Interrupted
	}
	return exit.With(code, fmt.Errorf("list %s: incomplete after %s: %w%s", f.bucket, humanize.Count(l.Keys, "key"), err, resume))
}

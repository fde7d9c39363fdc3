package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/cmd/henge/internal/output"
	"github.com/hengedb/henge/internal/feature/indexes"
	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/request"
)

func (a *app) indexCommand() *cobra.Command {
	return withCommands(&cobra.Command{
		Use:   "index",
		Short: "Create, list and drop secondary indexes",
		Long: `A secondary index finds a bucket's keys by fields of their JSON values. Query it with the
flag --index of henge keys and henge export.`,
		Example: `  henge index create by-status status created:time --bucket orders
  henge keys --bucket orders --index by-status --eq paid --reverse --limit 10`,
	}, a.indexCreate(), a.indexList(), a.indexDrop())
}

func (a *app) indexCreate() *cobra.Command {
	var f bucketTarget
	var wait bool
	var level int
	cmd := f.withClient(&cobra.Command{
		Use:   "create NAME FIELD... --bucket BUCKET",
		Short: "Create an index, and wait until it is ready",
		Long: `Creates an index of one to four fields, which requires a majority of the voters. A field is a
path in the values, with an optional type:

  address/city   a string, compared by its bytes, or a JSON number
  total:number   a number, or a string that contains one
  created:time   a date or time in ISO 8601
  'tags/*'       every element of an array, or field of an object
  @partition     the key's partition key, as the first field

A value is not in the index if it lacks the first field, not counting @partition, or if that
has another type. The command warns if a sample of the values suggests a mistake.

The nodes build the index in the background, so interrupting the command does not stop them.
Run it again to continue waiting. It fails if the index exists with other fields.`,
		Example: `  henge index create by-email email --bucket users
  henge index create by-item 'lines/*/item' created:time --bucket orders`,
		Args: func(cmd *cobra.Command, args []string) error {
			return exactArgs("an index name", "its fields")(cmd, args[:min(len(args), 2)])
		},
	}, func(ctx context.Context, c *client.Client, args []string) error {
		index, err := c.CreateIndexAtLevel(ctx, f.bucket, args[0], level, args[1:]...)
		if err == nil && wait && !index.Ready {
			index, err = a.awaitIndex(ctx, c, f.bucket, index)
		}
		if err != nil {
			return wrapError("index create", output.Key(args[0]), err)
		}

		created := bucketIndex{f.bucket, index}
		return a.showIndexes(created, []bucketIndex{created})
	})

	f.addBucketFlag(cmd, "bucket to index")
	cmd.Flags().IntVar(&level, "level", 0, "give the index the rules of an earlier format level, to copy an outdated one")
	cmd.Flags().BoolVar(&wait, "wait", true, "show progress until the index is ready")
	return cmd
}

// indexWatcher is the indexes.Admin for an index that has been created. It records each poll for the progress display.
type indexWatcher struct {
	client *client.Client
	latest atomic.Pointer[request.Index]
	err    atomic.Pointer[error] // of the last poll
}

func (w *indexWatcher) CreateIndex(context.Context, string, string, ...string) (request.Index, error) {
	return *w.latest.Load(), nil
}

func (w *indexWatcher) Index(ctx context.Context, bucket, name string) (request.Index, error) {
	index, err := w.client.Index(ctx, bucket, name)
	w.err.Store(&err)
	if err == nil {
		w.latest.Store(&index)
	}
	return index, err
}

func (w *indexWatcher) progress() []progressLine {
	index := w.latest.Load()
	line := progressLine{name: index.Name, done: int64(1000 * index.Progress), total: 1000, text: describeIndexState(*index)}
	if err := w.err.Load(); err != nil && exit.Of(*err).IsTransient() {
		line.text, _, _ = strings.Cut(fmt.Sprintf("cannot get the progress, retrying: %v", *err), "\n")
	}
	return []progressLine{line}
}

// awaitIndex shows the progress of a build until the index is ready, and returns its final state.
func (a *app) awaitIndex(ctx context.Context, c *client.Client, bucket string, index request.Index) (request.Index, error) {
	watcher := &indexWatcher{client: c}
	watcher.latest.Store(&index)
	display := a.startProgress(watcher.progress)
	defer display.finish()

	isTransient := func(err error) bool { return exit.Of(err).IsTransient() }
	err := indexes.Ensure(ctx, watcher, slog.New(slog.DiscardHandler), isTransient, bucket, index.Name, index.Fields) // the caller prints the warning
	if err != nil && ctx.Err() != nil {
		err = exit.With(exit.Interrupted, errors.New("interrupted, but the build continues; see henge index list"))
	}
	return *watcher.latest.Load(), err
}

func (a *app) indexList() *cobra.Command {
	var f bucketTarget
	cmd := f.withClient(&cobra.Command{
		Use:     "list [--bucket BUCKET]",
		Short:   "List indexes with their fields and state",
		Example: `  henge index list --bucket orders`,
		Aliases: []string{"ls"},
		Args:    noArgs,
	}, func(ctx context.Context, c *client.Client, _ []string) error {
		all, err := listIndexes(ctx, c, f.bucket)
		if err != nil {
			return asReadError(fmt.Errorf("index list: %w", err))
		}
		return a.showIndexes(map[string]any{"indexes": all}, all)
	})

	f.addBucketFlag(cmd, "list only the indexes of this bucket")
	f.bucket = ""
	cmd.Flag("bucket").DefValue = ""
	return cmd
}

type bucketIndex struct {
	Bucket string `json:"bucket"`
	request.Index
}

// listIndexes returns the indexes of a bucket, or those of all buckets if its name is empty.
func listIndexes(ctx context.Context, c *client.Client, bucket string) (_ []bucketIndex, err error) {
	buckets := []client.BucketProperties{{Name: bucket}}
	if bucket == "" {
		if buckets, err = c.Buckets(ctx); err != nil {
			return nil, err
		}
	}

	all := []bucketIndex{}
	for _, b := range buckets {
		found, err := c.Indexes(ctx, b.Name)
		wasJustDropped := bucket == "" && errors.Is(err, request.ErrNoBucket)
		if err != nil && !wasJustDropped {
			return nil, err
		}
		for _, index := range found {
			all = append(all, bucketIndex{b.Name, index})
		}
	}
	return all, nil
}

// showIndexes prints the warnings of the indexes, and then their table, or result as JSON.
func (a *app) showIndexes(result any, all []bucketIndex) error {
	rows := [][]string{{"BUCKET", "INDEX", "FIELDS", "STATE"}}
	for _, index := range all {
		fields := humanize.EscapeUnprintable(humanize.ShellCommand(index.Fields...))
		rows = append(rows, []string{index.Bucket, index.Name, fields, describeIndexState(index.Index)})
		a.printIndexWarning(index.Bucket, index.Index)
		if index.Outdated {
			a.warn(describeRebuild(index))
		}
	}
	return a.printer().Result(result, func(w io.Writer) error { return output.Table(w, rows) })
}

// describeRebuild says how an outdated index differs from a new one, and how to replace it.
func describeRebuild(index bucketIndex) string {
	create := humanize.ShellCommand(slices.Concat([]string{"henge", "index", "create", "NEW_NAME"}, index.Fields, []string{"--bucket", index.Bucket})...)
	return humanize.EscapeUnprintable(fmt.Sprintf("%s in %s keeps the rules of format level %d, so it can omit values that lack a later field, or sort "+
		"numbers as text. To rebuild it, run %s, switch your queries to that index, and drop this one. "+
		"Check your range deletes first, because they can select more keys.", index.Name, index.Bucket, index.Level, create))
}

func (a *app) printIndexWarning(bucket string, index request.Index) {
	if index.Warning != "" {
		a.warn(indexes.FormatWarning(bucket, index))
	}
}

// indexWarningTimeout bounds what warnOfIndexes adds to a command. A node waits a second for its slowest peer.
const indexWarningTimeout = 3 * time.Second

// warnOfIndexes prints the warning of the named index, or those of all the bucket's indexes if name is empty.
func (a *app) warnOfIndexes(ctx context.Context, t *bucketTarget, name string) {
	ctx, cancel := context.WithTimeout(ctx, indexWarningTimeout)
	defer cancel()

	// The warnings are only advice, so a command that has done its work does not fail without them.
	c, err := t.connect()
	if err != nil {
		return
	}
	all, _ := c.Indexes(ctx, t.bucket)

	for _, index := range all {
		if name == "" || index.Name == name {
			a.printIndexWarning(t.bucket, index)
		}
	}
}

func describeIndexState(index request.Index) string {
	nodes := humanize.EscapeUnprintable(humanize.List(index.Building))
	switch {
	case index.Ready && len(index.Building) == 0:
		return "ready"
	case index.Ready:
		return "ready; still building on " + nodes
	case len(index.Building) == 0:
		return "waiting for nodes that do not respond; see henge status"
	}
	return fmt.Sprintf("building on %s (%d%%)", nodes, int(100*index.Progress))
}

func (a *app) indexDrop() *cobra.Command {
	var f bucketTarget
	var yes bool
	cmd := f.withClient(&cobra.Command{
		Use:   "drop NAME --bucket BUCKET",
		Short: "Delete an index",
		Long: `Deletes an index, which requires a majority of the voters. Its queries fail from then on.
The bucket's keys are not affected.`,
		Example: `  henge index drop by-status --bucket orders`,
		Args:    exactArgs("an index name"),
	}, func(ctx context.Context, c *client.Client, args []string) error {
		if err := a.checkCanPrompt(yes, "index drop"); err != nil {
			return err
		}

		index, err := c.Index(ctx, f.bucket, args[0])
		if err != nil {
			return asReadError(wrapError("index drop", output.Key(args[0]), err))
		}
		question := fmt.Sprintf("drop index %s of %s, so that its queries fail? [y/N] ", index.Name, f.bucket)
		if err := a.confirm(yes, "index drop", question, "yes", "y"); err != nil {
			return err
		}

		if err := c.DropIndex(ctx, f.bucket, index.Name); err != nil {
			return wrapError("index drop", index.Name, err)
		}
		return a.printResult(map[string]string{"dropped": index.Name, "bucket": f.bucket}, "dropped index "+index.Name+" of "+f.bucket)
	})

	f.addBucketFlag(cmd, "bucket of the index")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return cmd
}

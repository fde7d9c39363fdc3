package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sort"
	"strings"
	"sync/atomic"

	"github.com/spf13/cobra"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/cmd/henge/internal/backup"
	"github.com/hengedb/henge/cmd/henge/internal/output"
	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/request"
)

// The manual advises keeping a partition key below these limits. Nodes do not enforce them.
const (
	advisedPartitionKeyKeys  = 100_000
	advisedPartitionKeyBytes = 1 << 30
)

func (a *app) bucketPartitionKeys() *cobra.Command {
	var f clusterFlags
	var report partitionKeyReport
	cmd := f.withClient(&cobra.Command{
		Use:   "partition-keys NAME",
		Short: "Find a bucket's largest partition keys",
		Long: `Scans all keys of a bucket, and lists the partition keys that are nearest to the advised
limit of 100,000 keys or 1 GiB, or furthest above it. Sizes count keys and values once, not
per replica. For an ordinary bucket, it shows what partition keys the bucket would have.
It needs the rights list and read.`,
		Example:           `  henge bucket partition-keys orders~customer --top 20`,
		Args:              exactArgs("a bucket name"),
		ValidArgsFunction: f.completeBucketArg,
	}, func(ctx context.Context, c *client.Client, args []string) error {
		if report.top < 1 {
			return usageErrorf("--top %d: want at least 1", report.top)
		}

		err := checkBucketExists(ctx, c, args[0])
		if err == nil {
			err = a.scanPartitionKeys(ctx, c.Bucket(args[0]), &report)
		}
		if err != nil {
			return asReadError(wrapError("bucket partition-keys", args[0], err))
		}
		return a.printer().Result(report, report.writeText)
	})

	f.markBulk(cmd)
	cmd.Flags().IntVar(&report.top, "top", 10, "number of partition keys to list")
	return cmd
}

func (a *app) scanPartitionKeys(ctx context.Context, bucket *client.Bucket, report *partitionKeyReport) error {
	var scanned atomic.Int64
	display := a.startProgress(func() []progressLine {
		return []progressLine{{name: "scan", text: humanize.Count(scanned.Load(), "key")}}
	})
	defer display.finish()

	report.Largest = []partitionKeySize{} // not null in JSON
	for entry, err := range bucket.Scan(ctx, request.ScanOptions{Sorted: true, Metadata: true, Timeout: backup.PageTimeout}) {
		if err != nil {
			return err
		}
		report.add(entry)
		scanned.Add(1)
	}

	for len(report.open) > 0 {
		report.closeLast()
	}
	return nil
}

type partitionKeySize struct {
	Name  string `json:"partition_key"`
	Keys  int64  `json:"keys"`
	Bytes int64  `json:"bytes"`
}

func (s partitionKeySize) shareOfLimit() float64 {
	return max(float64(s.Keys)/advisedPartitionKeyKeys, float64(s.Bytes)/advisedPartitionKeyBytes)
}

// partitionKeyReport finds the largest partition keys in a sorted listing, with memory that does not grow with their number.
type partitionKeyReport struct {
	Largest       []partitionKeySize `json:"largest"` // in descending order
	PartitionKeys int64              `json:"partition_keys"`
	Keys          int64              `json:"keys"`
	OverLimit     int64              `json:"over_limit"`

	top int
	// open holds the partition keys that may have more keys, each a prefix of the next. There can be several, because
	// "ann-b/1" sorts between "ann" and "ann/1".
	open []partitionKeySize
}

func (r *partitionKeyReport) add(entry request.Entry) {
	name, _, _ := strings.Cut(entry.Key, "/")
	for len(r.open) > 0 && !strings.HasPrefix(name, r.open[len(r.open)-1].Name) {
		r.closeLast()
	}
	if len(r.open) == 0 || r.open[len(r.open)-1].Name != name {
		r.open = append(r.open, partitionKeySize{Name: name})
	}

	size := &r.open[len(r.open)-1]
	size.Keys++
	size.Bytes += int64(len(entry.Key))
	for _, sibling := range entry.Value.Siblings {
		size.Bytes += int64(sibling.Size)
	}
}

// closeLast moves the last open partition key into the results.
func (r *partitionKeyReport) closeLast() {
	size := r.open[len(r.open)-1]
	r.open = r.open[:len(r.open)-1]

	r.PartitionKeys++
	r.Keys += size.Keys
	if size.shareOfLimit() > 1 {
		r.OverLimit++
	}

	rank := sort.Search(len(r.Largest), func(i int) bool { return r.Largest[i].shareOfLimit() < size.shareOfLimit() })
	r.Largest = slices.Insert(r.Largest, rank, size)
	r.Largest = r.Largest[:min(len(r.Largest), r.top)]
}

func (r *partitionKeyReport) writeText(w io.Writer) error {
	rows := [][]string{{"PARTITION KEY", "KEYS", "SIZE", "OF LIMIT"}}
	for _, size := range r.Largest {
		rows = append(rows, []string{output.Key(size.Name), fmt.Sprint(size.Keys), request.Size(size.Bytes).String(), fmt.Sprintf("%.0f%%", 100*size.shareOfLimit())})
	}

	summary := fmt.Sprintf("%s in %s; %d above the advised limit of 100,000 keys or 1 GiB",
		humanize.Count(r.Keys, "key"), humanize.Count(r.PartitionKeys, "partition key"), r.OverLimit)
	return output.Lines(w, append(output.Align(rows), "", summary))
}

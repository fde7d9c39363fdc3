package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/cmd/henge/internal/output"
	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// verifyConcurrency is the number of partitions that are compared in parallel.
const verifyConcurrency = 4

type verifyFlags struct {
	clusterFlags
	bucket    string
	partition int
	repair    bool
}

func (a *app) verifyCommand() *cobra.Command {
	f := verifyFlags{partition: -1}
	cmd := f.withClient(&cobra.Command{
		Use:   "verify",
		Short: "Compare all replicas, key by key",
		Long: fmt.Sprintf(`Compares the on-disk data of all replicas, key by key, while they serve traffic. The setting
transfer_mibps limits the rate. With --repair, replicas that differ exchange their missing
versions.

The exit code is 0 if all replicas match, %d if differences remain, and %d if a replica did
not respond.`, exit.Failure, exit.Incomplete),
		Example: "  henge verify\n  henge verify --bucket carts --repair",
		Args:    noArgs,
	}, func(ctx context.Context, c *client.Client, _ []string) error {
		if f.partition < -1 {
			return usageErrorf("--partition %d: want 0 or more", f.partition)
		}
		return a.runVerify(ctx, c, &f)
	})
	flags := cmd.Flags()
	flags.StringVarP(&f.bucket, "bucket", "b", "", "compare only this bucket (default: all)")
	flags.IntVar(&f.partition, "partition", -1, "compare only this partition; -1 means all")
	flags.BoolVar(&f.repair, "repair", false, "repair the differences")
	return cmd
}

type verifyReport struct {
	Partitions int                 `json:"partitions"` // partitions that were compared completely
	Keys       int64               `json:"keys"`
	Differing  []wire.DifferingKey `json:"differing"`
	Repaired   int64               `json:"repaired"`
	Away       []string            `json:"away,omitempty"`   // replicas that did not respond for some partition
	Failed     []string            `json:"failed,omitempty"` // one error per partition that was not compared

	mu sync.Mutex
}

func (a *app) runVerify(ctx context.Context, c *client.Client, f *verifyFlags) error {
	layout, err := c.Layout(ctx)
	if err != nil {
		return asReadError(fmt.Errorf("layout: %w", err))
	}
	if err := checkBucketExists(ctx, c, f.bucket); err != nil {
		return asReadError(fmt.Errorf("verify: %w", err))
	}

	from, to := 0, layout.Partitions
	if f.partition >= 0 {
		from, to = f.partition, f.partition+1
		if to > layout.Partitions {
			return usageErrorf("--partition %d: want 0 to %d", f.partition, layout.Partitions-1)
		}
	}

	report := &verifyReport{Differing: []wire.DifferingKey{}}
	display := a.startProgress(func() []progressLine { return []progressLine{report.currentProgress(to - from)} })

	// A partition that fails is recorded in the report, and the others are still verified.
	slots := make(chan struct{}, verifyConcurrency)
	var wg sync.WaitGroup
	for p := from; p < to && ctx.Err() == nil; p++ {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			opts := request.VerifyOptions{Partition: ring.Partition(p), Bucket: f.bucket, Repair: f.repair}
			if err := report.verifyPartition(ctx, c, opts); err != nil {
				report.recordFailure(p, err)
			}
		})
	}
	wg.Wait()
	display.finish()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}

	if err := a.printer().Result(report, report.print); err != nil {
		return err
	}
	return report.exitError()
}

// verifyPartition pages through one partition and adds the results to the report.
func (v *verifyReport) verifyPartition(ctx context.Context, c *client.Client, opts request.VerifyOptions) error {
	for {
		part, err := c.Verify(ctx, opts)
		if err != nil {
			return err
		}

		v.mu.Lock()
		v.Keys += part.Keys
		v.Repaired += part.Repaired
		v.Differing = append(v.Differing, wire.VerificationOf(part).Differing...)
		for _, name := range part.Away {
			if !slices.Contains(v.Away, name) {
				v.Away = append(v.Away, name)
			}
		}
		if part.Next == "" {
			v.Partitions++
		}
		v.mu.Unlock()

		opts.After = part.Next
		if opts.After == "" {
			return nil
		}
	}
}

func (v *verifyReport) recordFailure(p int, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.Failed = append(v.Failed, fmt.Sprintf("partition %d: %v", p, err))
}

func (v *verifyReport) currentProgress(partitions int) progressLine {
	totals := v.formatTotals()
	v.mu.Lock()
	defer v.mu.Unlock()
	return progressLine{"verify", int64(v.Partitions + len(v.Failed)), int64(partitions), totals}
}

func (v *verifyReport) formatTotals() string {
	v.mu.Lock()
	defer v.mu.Unlock()
	totals := fmt.Sprintf("%s compared, %d differ", humanize.Count(v.Keys, "key"), len(v.Differing))
	if v.Repaired > 0 {
		totals += fmt.Sprintf(", %d repaired", v.Repaired)
	}
	return totals
}

// print writes the differing keys and the totals.
func (v *verifyReport) print(w io.Writer) error {
	var lines []string
	for i, d := range v.Differing {
		if i == maxListed {
			lines = append(lines, fmt.Sprintf("and %d more (use --output json to see all)", len(v.Differing)-i))
			break
		}
		var digests []string
		for name, digest := range d.Digests {
			digests = append(digests, name+" "+cmp.Or(digest, "nothing"))
		}
		slices.Sort(digests)
		lines = append(lines, fmt.Sprintf("%s in %s: %s", output.Key(d.String()), d.Bucket, strings.Join(digests, ", ")))
	}
	return output.Lines(w, append(lines, fmt.Sprintf("%d partitions: %s", v.Partitions, v.formatTotals())))
}

// exitError returns an error unless all replicas were compared and match.
func (v *verifyReport) exitError() error {
	switch {
	case len(v.Failed) > 0:
		return exit.With(exit.Incomplete, fmt.Errorf("%d partitions were not compared; %s", len(v.Failed), v.Failed[0]))
	case len(v.Differing) > 0:
		return exit.With(exit.Failure, fmt.Errorf("%d keys differ between replicas; run henge verify --repair", len(v.Differing)))
	case len(v.Away) > 0:
		return exit.With(exit.Incomplete, errors.New(strings.Join(v.Away, ", ")+" did not respond; the other replicas were compared"))
	}
	return nil
}

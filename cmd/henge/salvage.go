package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/spf13/cobra"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/cmd/henge/internal/output"
	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/request"
)

type salvageFlags struct {
	clusterFlags
	set    uint32
	bucket string
	prefix string
	yes    bool
}

func (a *app) salvageCommand() *cobra.Command {
	return withCommands(&cobra.Command{
		Use:   "salvage",
		Short: "List and restore a node's quarantined data",
		Long: `If a node starts from an old disk image, it quarantines the affected partitions and rebuilds
them from the other replicas. The quarantined sets stay on the node until you discard them,
because they may contain values that no other replica has. These commands apply only to the
node at --url.`,
		Example: `  henge salvage list --url http://127.0.0.1:7430
  henge salvage restore --url http://127.0.0.1:7430 --bucket carts
  henge salvage discard --url http://127.0.0.1:7430 --set 3`,
	}, a.salvageList(), a.salvageRestore(), a.salvageDiscard(), a.salvageOpen())
}

func (a *app) salvageList() *cobra.Command {
	return a.withSalvageScan(&cobra.Command{
		Use:   "list",
		Short: "List quarantined sets and the values that the replicas are missing",
		Long: `Compares each quarantined value with a quorum of its replicas, and lists those that the
replicas are missing. The setting transfer_mibps limits the rate. The list includes values
that were deleted long ago, because they are indistinguishable from values that only this
node had.`,
		Example: "  henge salvage list\n  henge salvage list --set 2 --output json",
		Args:    noArgs,
	}, (*client.Client).Lacking, "lack")
}

func (a *app) salvageRestore() *cobra.Command {
	return a.withSalvageScan(&cobra.Command{
		Use:   "restore",
		Short: "Write back quarantined values that the replicas are missing",
		Long: fmt.Sprintf(`Writes each missing value back as a concurrent version, without overwriting anything. This
also resurrects values that were deleted long ago, so review henge salvage list first and
narrow the selection with --bucket and --prefix. The sets stay until you discard them.

The exit code is %d if a value could not be compared or written.`, exit.Incomplete),
		Example: "  henge salvage restore\n  henge salvage restore --bucket carts --prefix user-",
		Args:    noArgs,
	}, (*client.Client).RestoreSet, "restored")
}

// salvageFunc compares one page of a quarantined set with the replicas, and may write back the values that they lack. A
// quarantined set is data that a node took out of service, for example after starting from an old disk image.
type salvageFunc func(*client.Client, context.Context, request.SalvageOptions) (request.Salvaged, error)

// withSalvageScan makes cmd apply the given function to the node's quarantined data (data taken out of service, for
// example after a start from an old disk image), and adds the flags that filter that data.
func (a *app) withSalvageScan(cmd *cobra.Command, scan salvageFunc, verb string) *cobra.Command {
	f := salvageFlags{singleNode: true}
	f.withClient(cmd, func(ctx context.Context, c *client.Client, _ []string) error {
		return a.runSalvage(ctx, c, &f, scan, verb)
	})
	flags := cmd.Flags()
	flags.Uint32Var(&f.set, "set", 0, "only this set (default: all complete sets)")
	flags.StringVarP(&f.bucket, "bucket", "b", "", "only this bucket (default: all)")
	flags.StringVar(&f.prefix, "prefix", "", "only keys with this prefix")
	return cmd
}

func (a *app) salvageDiscard() *cobra.Command {
	f := salvageFlags{singleNode: true}
	cmd := f.withClient(&cobra.Command{
		Use:     "discard --set N",
		Short:   "Permanently delete a quarantined set",
		Example: "  henge salvage discard --set 3",
		Args:    noArgs,
	}, func(ctx context.Context, c *client.Client, _ []string) error {
		if f.set == 0 {
			return usageErrorf("salvage discard needs --set with a set number from henge salvage list")
		}
		if err := a.confirm(f.yes, "salvage discard",
			fmt.Sprintf("this permanently deletes set %d, including values that no other node has; to continue, type discard: ", f.set), "discard"); err != nil {
			return err
		}
		if err := c.DiscardSet(ctx, f.set); err != nil {
			return fmt.Errorf("salvage discard: %w", err)
		}
		return a.printDecision(fmt.Sprintf("discarded: set %d", f.set))
	})
	cmd.Flags().Uint32Var(&f.set, "set", 0, "number of the set to delete")
	cmd.Flags().BoolVar(&f.yes, "yes", false, "do not ask for confirmation")
	return cmd
}

func (a *app) salvageOpen() *cobra.Command {
	f := salvageFlags{singleNode: true}
	cmd := f.withClient(&cobra.Command{
		Use:   "open",
		Short: "Serve quarantined partitions whose other replicas are permanently lost",
		Long: `A quarantined partition cannot be rebuilt if all its other replicas are permanently lost.
This command makes the node at --url serve what it has copied so far, which may be nothing.
Afterwards, run henge salvage restore to write the quarantined data back.`,
		Example: "  henge salvage open",
		Args:    noArgs,
	}, func(ctx context.Context, c *client.Client, _ []string) error { return a.runSalvageOpen(ctx, c, f.yes) })
	cmd.Flags().BoolVar(&f.yes, "yes", false, "do not ask for confirmation")
	return cmd
}

// runSalvageOpen puts back into service every partition that the node has quarantined (taken out of service to rebuild
// it) but cannot rebuild, because the other replicas are lost. It asks for confirmation first.
func (a *app) runSalvageOpen(ctx context.Context, c *client.Client, yes bool) error {
	list, err := c.Salvage(ctx)
	if err != nil {
		return asReadError(fmt.Errorf("salvage: %w", err))
	}

	var orphaned []request.FencedPartition
	for _, p := range list.Fenced {
		if p.Alone {
			orphaned = append(orphaned, p)
		}
	}
	if len(orphaned) == 0 {
		return exit.With(exit.Failure, errors.New("no partition on this node is waiting for a lost replica"))
	}

	if err := a.confirm(yes, "salvage open", fmt.Sprintf("this gives up the data in %d partitions that only the lost replicas had; to continue, type open: ", len(orphaned)), "open"); err != nil {
		return err
	}

	for _, p := range orphaned {
		if err := c.OpenFenced(ctx, p.Partition); err != nil {
			return fmt.Errorf("salvage open: partition %d: %w", p.Partition, err)
		}
	}
	return a.printDecision(fmt.Sprintf("opened: %d partitions; run henge salvage restore to write the quarantined data back", len(orphaned)))
}

// salvageReport is the result of "salvage list" and "salvage restore": the values in a node's quarantined
// (out-of-service) data that the replicas lack, and how many were written back.
type salvageReport struct {
	Sets     []request.SalvageSet      `json:"sets"`
	Fenced   []request.FencedPartition `json:"fenced,omitempty"`
	Looked   int64                     `json:"looked"`
	Lacking  []wire.LackingValue       `json:"lacking"`
	Restored int64                     `json:"restored"`

	mu   sync.Mutex
	verb string // "restored" if the summary counts restored values rather than missing ones
}

// runSalvage implements "salvage list" and "salvage restore". It calls scan to compare the node's quarantined
// (out-of-service) data with the replicas, and prints the report. For "salvage restore", scan also writes back the
// values that the replicas lack.
func (a *app) runSalvage(ctx context.Context, c *client.Client, f *salvageFlags, scan salvageFunc, verb string) error {
	if err := checkBucketExists(ctx, c, f.bucket); err != nil {
		return asReadError(fmt.Errorf("salvage: %w", err))
	}
	list, err := c.Salvage(ctx)
	if err != nil {
		return asReadError(fmt.Errorf("salvage: %w", err))
	}

	report := &salvageReport{Sets: list.Sets, Fenced: list.Fenced, Lacking: []wire.LackingValue{}, verb: verb}
	display := a.startProgress(func() []progressLine { return []progressLine{{name: "salvage", text: report.formatTotals()}} })
	known := false
	for _, set := range list.Sets {
		// Without --set, all complete sets are scanned.
		isSelected := f.set == 0 && set.Complete || f.set != 0 && set.Set == f.set
		if !isSelected {
			continue
		}
		known = true
		if err = report.scanSet(ctx, c, f, set.Set, scan); err != nil {
			break
		}
	}
	display.finish()

	switch {
	case err != nil:
		return fmt.Errorf("salvage: %w", err)
	case f.set != 0 && !known:
		return usageErrorf("--set %d: no such set", f.set)
	}
	if err := a.printer().Result(report, report.print); err != nil {
		return err
	}
	return report.exitError()
}

// scanSet compares one set of quarantined (out-of-service) data with the replicas, page by page, and adds the results
// to the report.
func (s *salvageReport) scanSet(ctx context.Context, c *client.Client, f *salvageFlags, set uint32, scan salvageFunc) error {
	for opts := (request.SalvageOptions{Set: set, Bucket: f.bucket, Prefix: f.prefix}); ; {
		part, err := scan(c, ctx, opts)
		if err != nil {
			return err
		}
		s.mu.Lock()
		s.Looked = s.Looked + part.Looked
		s.Restored = s.Restored + part.Restored
		s.Lacking = append(s.Lacking, wire.SalvagedOf(part).Lacking...)
		s.mu.Unlock()
		opts.After = part.Next
		if opts.After == "" {
			return nil
		}
	}
}

func (s *salvageReport) formatTotals() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.verb == "restored" {
		return fmt.Sprintf("%s compared, %s restored", humanize.Count(s.Looked, "key"), humanize.Count(s.Restored, "value"))
	}
	return fmt.Sprintf("%s compared, %d missing", humanize.Count(s.Looked, "key"), len(s.Lacking))
}

// print writes the sets of quarantined data, the partitions that are still in quarantine, and the quarantined values
// that the replicas lack.
func (s *salvageReport) print(w io.Writer) error {
	rows := [][]string{{"SET", "PARTITION", "SINCE", "OBJECTS", "HINTS", "BYTES", "STATE"}}
	for _, set := range s.Sets {
		state := "complete"
		if !set.Complete {
			state = "partition is being rebuilt"
		}
		rows = append(rows, []string{
			fmt.Sprint(set.Set), fmt.Sprint(set.Partition), set.Since.UTC().Format("2006-01-02 15:04:05Z"),
			fmt.Sprint(set.Objects), fmt.Sprint(set.Hints), fmt.Sprint(set.Bytes), state,
		})
	}

	lines := output.Align(rows)
	for _, p := range s.Fenced {
		line := fmt.Sprintf("partition %d is quarantined: %s, %d objects moved to quarantine, %d copied from replicas", p.Partition, p.Step, p.Aside, p.Refilled)
		if p.Waits != "" {
			line += "; waiting: " + p.Waits
		}
		lines = append(lines, line)
	}

	for i, v := range s.Lacking {
		if i == maxListed {
			lines = append(lines, fmt.Sprintf("and %d more (use --output json to see all)", len(s.Lacking)-i))
			break
		}
		line := fmt.Sprintf("%s in %s: %d bytes, modified %s", output.Key(v.String()), v.Bucket, v.Size, v.Modified.UTC().Format("2006-01-02 15:04:05Z"))
		switch {
		case v.Error != "":
			line += ": " + v.Error
		case v.Restored:
			line += ": restored"
		}
		lines = append(lines, line)
	}
	return output.Lines(w, append(lines, s.formatTotals()))
}

// exitError returns an error if any quarantined value could not be compared with the replicas or written back.
func (s *salvageReport) exitError() error {
	failed := 0
	first := ""
	for _, v := range s.Lacking {
		if v.Error != "" {
			failed++
			if first == "" {
				first = v.Error
			}
		}
	}
	if failed > 0 {
		return exit.With(exit.Incomplete, fmt.Errorf("%d values could not be compared or restored: %s", failed, first))
	}
	return nil
}

package cli

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/drill"
)

// drills defines the subcommands of "jepsen drill". Each runs one operational scenario, such as a rolling restart, on
// real processes.
var drills = []struct {
	name, short string
	run         func(context.Context, drill.Options) (bool, error)
}{
	{"checkout", "Kill a node while one bucket requires all replicas; another bucket must be unaffected", drill.Checkout},
	{"disk", "Throttle one node's disk; requests through the other nodes must be unaffected", drill.Disk},
	{"night", "Cause a series of incidents and follow the advice of henge status; no write may be lost", drill.Night},
	{"rolling", "Restart the nodes one at a time, waiting for /readyz; no request may fail", drill.Rolling},
	{"rules", "Change one bucket's settings under load; other buckets must be unaffected", drill.Rules},
	{"upgrade", "Upgrade three nodes from the previous release under load; no request may fail", drill.Upgrade},
	{"surge", "Overload one bucket; another bucket must be unaffected", drill.Surge},
}

func (a *app) drillCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "drill", Short: "Run an operational scenario with real processes and check its guarantees"}
	for _, d := range drills {
		var o drill.Options
		c := &cobra.Command{
			Use: d.name, Short: d.short, Args: cobra.NoArgs,
			RunE: func(cmd *cobra.Command, _ []string) error {
				// Only the "disk" and "night" scenarios mount file systems and need a mount namespace.
				if d.name != "disk" && d.name != "night" {
					return runDrill(cmd, o, d.run)
				}
				return inPrivateMounts(cmd, func() error { return runDrill(cmd, o, d.run) })
			},
		}
		c.Flags().StringVar(&o.Binary, "binary", "", "henge binary to test (default: build it from the current module)")
		c.Flags().StringVar(&o.Dir, "dir", "", "directory for data and logs (default: a temporary directory, removed if all checks pass)")
		c.Flags().DurationVar(&o.Phase, "part", 6*time.Second, "duration of each phase of the drill")
		if d.name == "rolling" {
			c.Flags().IntVar(&o.Restarts, "restarts", 20, "number of restarts")
		}
		if d.name == "upgrade" {
			c.Flags().StringVar(&o.Old, "old", "", "henge binary of the previous release (required)")
		}
		cmd.AddCommand(c)
	}
	return cmd
}

// runDrill runs one drill: an operational scenario, such as a rolling restart, on real processes. Without --dir it uses
// a temporary directory, which is kept only if the drill fails.
func runDrill(cmd *cobra.Command, o drill.Options, run func(context.Context, drill.Options) (bool, error)) error {
	keep := o.Dir != ""
	if !keep {
		dir, err := os.MkdirTemp("", "jepsen-drill-")
		if err != nil {
			return err
		}
		o.Dir = dir
	}
	o.Out = cmd.OutOrStdout()
	passed, err := run(cmd.Context(), o)
	if passed && err == nil && !keep {
		return os.RemoveAll(o.Dir)
	}
	printf(o.Out, "logs: %s\n", filepath.Join(o.Dir, "n*", "log"))
	switch {
	case err != nil:
		return err
	case !passed:
		return errVerdict(checker.Invalid)
	}
	return nil
}

// minSteadyDuration is the shortest soak test. It leaves time for several samples of resource usage in each quarter of
// the run.
const minSteadyDuration = 4 * time.Second

func (a *app) steadyCommand() *cobra.Command {
	var o drill.Options
	var length time.Duration
	cmd := &cobra.Command{
		Use:   "steady",
		Short: "Run a soak test and check that the nodes' resource usage stays flat",
		Long: `Start three nodes on this host and write to every kind of bucket, with TTLs, deletes and
retried writes, a change feed and scheduled backups, while two of the nodes are restarted
in turn. At the end, check the data, and report memory, disk usage, open files, goroutines,
tombstones, pins and the size of causal contexts for each quarter of the run. Usage needs
time to level off, so run for at least twelve grace periods.

The exit code is 0 if the data is intact and all usage stayed flat, and otherwise 1.`,
		Example: `  jepsen steady --time 15m
  jepsen steady --time 1h --grace 5m --light
  jepsen steady --time 8h --dir steady-run`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if length < minSteadyDuration {
				return errors.New("--time: want 4s or more")
			}
			if o.Grace < time.Minute {
				return errors.New("--grace: want 1m or more")
			}
			o.Phase = length / 4
			return runDrill(cmd, o, drill.Steady)
		},
	}
	flags := cmd.Flags()
	flags.DurationVar(&length, "time", 15*time.Minute, "duration of the workload")
	flags.DurationVar(&o.Grace, "grace", time.Minute, "grace period for tombstones; also the feed retention, but that is at least 10m")
	flags.BoolVar(&o.Light, "light", false, "run only the checked workload, without 16 more clients that add load")
	flags.IntVar(&o.Restarts, "restarts", 0, "number of restarts (default: one per minute)")
	flags.StringVar(&o.Binary, "binary", "", "henge binary to test (default: build it from the current module)")
	flags.StringVar(&o.Dir, "dir", "", "directory for data and logs (default: a temporary directory, removed if all checks pass)")
	return cmd
}

package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/cli/simulate"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/report"
)

// simOptions holds the flags of the sim and replay commands.
type simOptions struct {
	test, binary, out string
	seeds, from       uint64
	parallel          int
	all               bool
	timeout           time.Duration
}

func (o *simOptions) addTestFlag(c *cobra.Command) {
	c.Flags().StringVar(&o.test, "test", "swarm", "simulation to run: "+strings.Join(sortedKeys(simulate.Tests()), ", "))
}

// addFlags registers the flags that sim and replay share.
func (o *simOptions) addFlags(c *cobra.Command) {
	o.addTestFlag(c)
	c.Flags().StringVar(&o.binary, "binary", "", "the simulation, from jepsen build or an earlier run (default: build it from source, and keep it with the reports)")
	c.Flags().StringVar(&o.out, "out", "jepsen-runs", "directory for reports")
	c.Flags().DurationVar(&o.timeout, "patience", 5*time.Minute, "timeout for one seed")
}

func (a *app) simCommand() *cobra.Command {
	var o simOptions
	c := &cobra.Command{
		Use:   "sim",
		Short: "Run simulated clusters with faults generated from a range of seeds",
		Long: `Run complete clusters of the production code under virtual time. Each seed determines
the faults and the workload of one run. A report is written for every seed that fails.`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return a.runSimulations(c.Context(), o) },
	}
	o.addFlags(c)
	c.Flags().Uint64Var(&o.seeds, "seeds", 100, "number of seeds to run")
	c.Flags().Uint64Var(&o.from, "from", 1, "first seed")
	c.Flags().IntVar(&o.parallel, "parallel", runtime.NumCPU(), "number of seeds to run concurrently")
	c.Flags().BoolVar(&o.all, "all", false, "also write reports for seeds that pass")
	return c
}

func (a *app) runSimulations(ctx context.Context, o simOptions) (err error) {
	s, err := a.newSimulator(ctx, o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.close()) }()

	began := time.Now()
	var tally simulate.Tally
	show := a.newProgressPrinter(o.seeds)
	var reportErr error // errors from building reports
	s.RunSeeds(ctx, o.from, o.seeds, o.parallel, func(out simulate.Outcome) {
		s.observe(out)
		tally.Add(out)
		if out.Dir != "" && out.Err == nil {
			if _, err := report.Build(out.Dir); err != nil {
				reportErr = errors.Join(reportErr, err)
			}
		}
		show(tally, out)
	})
	if err := a.printSummary(o, tally, time.Since(began)); err != nil {
		return err
	}
	switch {
	case reportErr != nil:
		return reportErr
	case ctx.Err() != nil:
		return fmt.Errorf("interrupted after %d of %d seeds: %w", tally.Seeds, o.seeds, context.Cause(ctx))
	case len(tally.Failed) > 0:
		return verdictError(checker.Invalid)
	case tally.Seeds == 0:
		return verdictError(checker.Unknown)
	}
	return nil
}

// printSummary prints how often each kind of event occurred in the simulations, rarest first, followed by the seeds
// that failed.
func (a *app) printSummary(o simOptions, t simulate.Tally, took time.Duration) error {
	w := tabwriter.NewWriter(a.std.out, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "event (rarest first)\tcount\tseeds\n") //nolint:errcheck // Flush returns the error
	for _, name := range t.Names() {
		e := t.Events[name]
		fmt.Fprintf(w, "%s\t%d\t%d of %d\n", name, e.Times, e.Seeds, t.Seeds) //nolint:errcheck // Flush returns the error
	}
	if len(t.Excused) > 0 {
		fmt.Fprintf(w, "\nexcused by a documented limit\toperations\tshare\n") //nolint:errcheck // Flush returns the error
	}
	for _, name := range sortedKeys(t.Excused) {
		fmt.Fprintf(w, "%s\t%d\t%.3f%%\n", name, t.Excused[name], 100*float64(t.Excused[name])/float64(t.Operations)) //nolint:errcheck // Flush returns the error
	}
	if err := errors.Join(w.Flush(), a.printPairs(o, t), a.printJudged(t)); err != nil {
		return err
	}
	slices.SortFunc(t.Failed, func(a, b simulate.Outcome) int { return int(int64(a.Seed) - int64(b.Seed)) })
	for _, f := range t.Failed {
		if _, err := fmt.Fprintf(a.std.out, "\nseed %d: %s\n", f.Seed, describeFailure(f)); err != nil {
			return err
		}
	}

	// The brief simulation omits the checker that counts operations.
	scope := fmt.Sprintf("%d seeds of %s from %d", t.Seeds, o.test, o.from)
	if t.Operations > 0 {
		scope += fmt.Sprintf(", %d operations", t.Operations)
	}
	_, err := fmt.Fprintf(a.std.out, "\n%s, in %v: %d failed\n", scope, took.Round(time.Second), len(t.Failed))
	return err
}

// printJudged prints how many of all operations each checker has judged and exempted, because one that judges nothing
// passes too.
func (a *app) printJudged(t simulate.Tally) error {
	share := func(count, total int) string {
		return fmt.Sprintf("%d (%.1f%%)", count, 100*float64(count)/float64(max(total, 1)))
	}

	var judged, exempt, requests, text strings.Builder
	for _, name := range sortedKeys(t.Stats) {
		// The checkers of availability count attempts or calls instead of operations, and those that have failed.
		stats := t.Stats[name]
		if total := stats["requests"]; total > 0 {
			fmt.Fprintf(&requests, "%s\tall\t%d\t%s\n", name, total, share(stats["failed requests"], total))
			for _, stat := range sortedKeys(stats) {
				if stat == "judged" || strings.HasPrefix(stat, "exempt: ") {
					fmt.Fprintf(&requests, "%s\t%s\t%s\t%d\n", name, stat, share(stats[stat], total), stats["failed "+stat])
				}
			}
			fmt.Fprintf(&requests, "%s\tjudged, of those during faults\t%s\t\n", name, share(stats["judged during faults"], stats["requests during faults"]))
			continue
		}

		if stats["judged"] > 0 {
			fmt.Fprintf(&judged, "%s\t%s\t%s\n", name, share(stats["judged"], t.Operations), share(stats["judged during faults"], t.Operations))
		}
		for _, stat := range sortedKeys(stats) {
			if reason, ok := strings.CutPrefix(stat, "exempt: "); ok {
				fmt.Fprintf(&exempt, "%s\t%s\t%s\n", name, reason, share(stats[stat], t.Operations))
			}
		}
	}

	// Only the model of the combined simulation has these statistics.
	order := t.Stats["resurrected"]
	if order["acknowledged writes"] == 0 {
		return nil
	}
	fmt.Fprintf(&text, "\nchecker\texemption\toperations\n%s", &exempt)
	fmt.Fprintf(&text, "\nchecker\toperations judged\tduring faults\n%s", &judged)
	fmt.Fprintf(&text, "\nchecker\tclass\tattempts or calls\tfailed\n%s", &requests)
	fmt.Fprintf(&text, "\nacknowledged writes checked for their order: %s\n", share(order["ordered writes"], order["acknowledged writes"]))

	w := tabwriter.NewWriter(a.std.out, 0, 0, 2, ' ', 0)
	_, err := fmt.Fprint(w, text.String())
	return errors.Join(err, w.Flush())
}

// maxPrintedPairs is the number of pairs in the summary. There are more than a thousand.
const maxPrintedPairs = 15

// printPairs prints the pairs of features and faults that overlapped in the fewest seeds, and saves all of them.
func (a *app) printPairs(o simOptions, t simulate.Tally) error {
	if len(t.Pairs) == 0 {
		return nil
	}

	var lines []string
	missed := 0
	for _, pair := range t.PairNames() {
		lines = append(lines, fmt.Sprintf("%d\t%s\n", t.Pairs[pair], pair))
		if t.Pairs[pair] == 0 {
			missed++
		}
	}

	path := filepath.Join(o.out, "pairs.tsv")
	if err := os.WriteFile(path, []byte(strings.Join(lines, "")), 0o644); err != nil {
		return fmt.Errorf("save the coverage of pairs: %w", err)
	}

	_, err := fmt.Fprintf(a.std.out, "\nseeds\tpair (rarest first)\n%s%d of %d pairs never overlapped; %s lists all\n",
		strings.Join(lines[:min(len(lines), maxPrintedPairs)], ""), missed, len(lines), path)
	return err
}

// describeFailure summarizes why a seed failed and gives the path of its results.
func describeFailure(o simulate.Outcome) string {
	if o.Err != nil {
		return fmt.Sprintf("%v\n  %s", o.Err, o.Dir)
	}
	var lines []string
	for _, r := range o.Run.Report {
		if r.Valid != checker.Valid {
			text := r.Reason
			if len(r.Anomalies) > 0 {
				text = r.Anomalies[0].Text
			}
			lines = append(lines, fmt.Sprintf("  %s: %s, %d anomalies: %s", r.Checker, r.Valid, len(r.Anomalies), text))
		}
	}
	lines = append(lines, "  "+filepath.Join(o.Dir, report.PageFile), "  "+o.Run.Replay)
	return strings.Join(lines, "\n")[2:]
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

const progressInterval = 15 * time.Second

// newProgressPrinter returns a callback that logs each failed seed immediately and the overall progress periodically.
func (a *app) newProgressPrinter(total uint64) func(simulate.Tally, simulate.Outcome) {
	began, last := time.Now(), time.Now()
	return func(t simulate.Tally, o simulate.Outcome) {
		if o.Failed() {
			a.logf("seed %d: %s", o.Seed, describeFailure(o))
		}
		if time.Since(last) >= progressInterval {
			last = time.Now()
			a.logf("%d of %d seeds in %v, %d failed", t.Seeds, total, time.Since(began).Round(time.Second), len(t.Failed))
		}
	}
}

func (a *app) replayCommand() *cobra.Command {
	var o simOptions
	c := &cobra.Command{
		Use:   "replay SEED|FILE",
		Short: "Rerun one simulation and write its report",
		Long: `Rerun one simulation and write its report.

FILE is the directory of a saved run or its run.json, which identify the test and the
seed. It can also be a plan file in that directory, which then replaces the seed's
faults. To minimize a failure, replay a copy of plan.json with steps removed.`,
		Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			o.all = true
			seed, plan, err := o.resolveReplayArg(args[0])
			if err != nil {
				return err
			}
			return a.runReplay(c.Context(), o, seed, plan)
		},
	}
	o.addFlags(c)
	return c
}

// resolveReplayArg interprets the argument of "jepsen replay" as a seed, a saved run (its directory or its run.json) or
// a file with a fault schedule. For a saved run it also sets o.test to the simulation that produced the run.
func (o *simOptions) resolveReplayArg(arg string) (seed uint64, plan string, err error) {
	if seed, err := strconv.ParseUint(arg, 10, 64); err == nil {
		return seed, "", nil
	}
	dir := arg
	switch info, err := os.Stat(arg); {
	case err != nil:
		return 0, "", fmt.Errorf("%q is neither a seed nor a file: %w", arg, err)
	case !info.IsDir():
		dir = filepath.Dir(arg)
		if filepath.Base(arg) != evidence.RunFile {
			if plan, err = filepath.Abs(arg); err != nil {
				return 0, "", err
			}
		}
	}
	run, err := evidence.LoadSummary(dir)
	switch {
	case err != nil:
		return 0, "", err
	case run.Test == "":
		return 0, "", fmt.Errorf("%q is not a simulated run; reproduce it with: %s", run.Name, run.Replay)
	}
	o.test = run.Test
	return run.Seed, plan, nil
}

func (a *app) runReplay(ctx context.Context, o simOptions, seed uint64, plan string) (err error) {
	s, err := a.newSimulator(ctx, o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	s.Plan = plan
	if plan != "" {
		s.Dir = filepath.Join(s.Dir, "replayed") // keep the original results for comparison
	}
	out := s.Run(ctx, seed)
	s.observe(out)
	if out.Err != nil {
		return out.Err
	}
	r, err := report.Build(out.Dir)
	if err != nil {
		return err
	}
	return a.printReport(out.Dir, r)
}

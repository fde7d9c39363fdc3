package cli

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/report"
	"github.com/hengedb/henge/jepsen/internal/source"
)

func (a *app) checkCommand() *cobra.Command {
	var need int
	var dir string
	c := &cobra.Command{
		Use:   "check FILE",
		Short: "Run the history checkers on a JSON Lines history",
		Args:  cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			h, err := evidence.LoadHistory(args[0])
			if err != nil {
				return err
			}
			results := checker.Check(h, need)
			if dir != "" {
				r, err := report.Write(dir, evidence.Run{
					Name: filepath.Base(args[0]), Replay: source.JepsenCommand("check", "--need", strconv.Itoa(need), args[0]), Need: need, Report: results, History: h,
				})
				if err != nil {
					return err
				}
				a.logf("report written to %s", filepath.Join(dir, report.PageFile))
				return verdictError(r.Verdict)
			}
			return a.printVerdicts(results)
		},
	}
	c.Flags().IntVar(&need, "need", 2, "partition size (live nodes) at which every request must succeed")
	c.Flags().StringVar(&dir, "report", "", "write an HTML report to this directory")
	return c
}

// printVerdicts prints each checker's result and returns the overall verdict as an error.
func (a *app) printVerdicts(r checker.Report) error {
	for _, result := range r {
		text := formatResult(result)
		if result.Valid == checker.Valid && len(result.Stats) > 0 {
			text += formatStats(result.Stats)
		}
		if _, err := fmt.Fprintln(a.std.out, text); err != nil {
			return err
		}
	}
	return verdictError(r.Valid())
}

// formatResult does not call a result valid if its checker had nothing to check.
func formatResult(r checker.Result) string {
	if !r.IsExercised() {
		return r.Checker + ": not exercised"
	}
	return r.String()
}

func formatStats(stats map[string]int) string {
	var parts []string
	for _, name := range sortedKeys(stats) {
		parts = append(parts, fmt.Sprintf("%s %d", name, stats[name]))
	}
	return " (" + strings.Join(parts, ", ") + ")"
}

func (a *app) reportCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "report DIR",
		Short: "Print the report of a saved run and regenerate its HTML page",
		Args:  cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			r, err := report.Build(args[0])
			if err != nil {
				return err
			}
			return a.printReport(args[0], r)
		},
	}
}

// printReport prints r and the path of its page, and returns its verdict as an error.
func (a *app) printReport(dir string, r report.Result) error {
	if err := report.Print(a.std.out, r); err != nil {
		return err
	}
	a.logf("report written to %s", filepath.Join(dir, report.PageFile))
	return verdictError(r.Verdict)
}

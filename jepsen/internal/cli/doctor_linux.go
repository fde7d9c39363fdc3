package cli

import (
	"fmt"
	"os"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/hengedb/henge/jepsen/internal/nemesis"
)

// processCommands returns the commands that run real processes.
func (a *app) processCommands() []*cobra.Command {
	return []*cobra.Command{a.doctorCommand(), a.runCommand(), a.drillCommand(), a.steadyCommand()}
}

func (a *app) doctorCommand() *cobra.Command {
	return &cobra.Command{
		Use: "doctor", Short: "Show which faults this host can inject, and why others are unavailable", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			dir, err := os.MkdirTemp("", "jepsen-doctor-")
			if err != nil {
				return err
			}
			defer os.RemoveAll(dir) //nolint:errcheck // the probes have already emptied it
			return printCapabilities(cmd, nemesis.Look(cmd.Context(), dir))
		},
	}
}

func printCapabilities(cmd *cobra.Command, host nemesis.Findings) error {
	out := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
	word := map[bool]string{true: "yes", false: "no"}
	var lines strings.Builder
	lines.WriteString("ABILITY\t\tWHY\n")
	for _, f := range host {
		fmt.Fprintf(&lines, "%s\t%s\t%s\n", f.Ability, word[f.Able], f.Why)
	}
	lines.WriteString("\nNEMESIS\t\tDESCRIPTION\n")
	for _, name := range nemesis.Names() {
		needs, err := nemesis.Needs(name)
		if err != nil {
			return err
		}
		fmt.Fprintf(&lines, "%s\t%s\t%s\n", name, word[host.Find(needs).Able], nemesis.Words(name))
	}
	if _, err := fmt.Fprint(out, lines.String()); err != nil {
		return err
	}
	return out.Flush()
}

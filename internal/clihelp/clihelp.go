// Package clihelp formats the help of the commands henge and jepsen.
package clihelp

import (
	"io"
	"strings"

	"github.com/spf13/cobra"
)

// boolSyntax is what pflag appends to the name of each boolean flag.
const boolSyntax = "[=true|false]"

// OmitBoolSyntax makes the help of root and its subcommands show a boolean flag as it is typed, without a value.
func OmitBoolSyntax(root *cobra.Command) {
	printUsage := root.UsageFunc()
	root.SetUsageFunc(func(cmd *cobra.Command) error {
		out := cmd.OutOrStderr()
		defer cmd.SetOut(out)

		var usage strings.Builder
		cmd.SetOut(&usage)
		if err := printUsage(cmd); err != nil {
			return err
		}

		// The spaces keep the descriptions aligned.
		_, err := io.WriteString(out, strings.ReplaceAll(usage.String(), boolSyntax, strings.Repeat(" ", len(boolSyntax))))
		return err
	})
}

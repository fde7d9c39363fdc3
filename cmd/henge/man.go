package main

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
)

const manFiles = `  /etc/henge/henge.yaml   node configuration; also the clients' default URL and secret file
  /etc/henge/secret       cluster secret, identical on all nodes
  /var/lib/henge          data directory`

// manCommand is hidden, because only packagers need it.
func manCommand() *cobra.Command {
	return &cobra.Command{
		Use: "man DIR", Short: "Write a man page for each command to an existing directory", Hidden: true, Args: exactArgs("a directory"),
		RunE: func(cmd *cobra.Command, args []string) error { return writeManPages(cmd.Root(), args[0]) },
	}
}

func manName(cmd *cobra.Command) string { return strings.ReplaceAll(cmd.CommandPath(), " ", "-") }

// writeManPages writes the pages of cmd and its subcommands. They have no date, so that releases are reproducible.
func writeManPages(cmd *cobra.Command, dir string) error {
	var page strings.Builder
	fmt.Fprintf(&page, ".TH %s 1 \"\" Henge \"Henge Manual\"\n.nh\n.ad l\n", strings.ToUpper(manName(cmd)))

	// Escape what roff would interpret or typeset differently, including a dot at the start of a line.
	escape := strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, "`", `\(ga`, "~", `\(ti`, "\n.", "\n\\&.").Replace
	add := func(request, text string) { // a paragraph with indented lines is a table or an example, and is not refilled
		page.WriteString(request)
		for i, paragraph := range strings.Split(strings.TrimRight(text, "\n"), "\n\n") {
			paragraph = escape("\n" + paragraph)
			if strings.Contains(paragraph, "\n ") {
				paragraph = "\n.nf" + paragraph + "\n.fi"
			}
			page.WriteString(strings.Repeat("\n.PP", min(i, 1)) + paragraph)
		}
		page.WriteString("\n")
	}

	add(".SH NAME", manName(cmd)+" - "+cmd.Short)
	add(".SH SYNOPSIS", cmd.UseLine())
	add(".SH DESCRIPTION", cmp.Or(cmd.Long, cmd.Short))

	page.WriteString(".SH OPTIONS\n")
	cmd.InitDefaultHelpFlag() // also merges the inherited flags
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if syntax, defaultValue, usage := describeFlag(f); !f.Hidden {
			add(".TP\n.B "+escape(syntax), strings.TrimSuffix(usage+" (default "+defaultValue+")", " (default )"))
		}
	})
	if cmd.Example != "" {
		add(".SH EXAMPLES", cmd.Example)
	}

	if cmd.HasAvailableSubCommands() {
		page.WriteString(".SH COMMANDS\n")
	}
	for _, c := range cmd.Commands() {
		if c.IsAvailableCommand() {
			add(".TP\n.BR "+escape(manName(c))+" (1)", c.Short)
			if err := writeManPages(c, dir); err != nil {
				return err
			}
		}
	}

	if cmd.HasParent() {
		add(".SH SEE ALSO", manName(cmd.Parent())+"(1)")
	} else {
		page.WriteString(".SH EXIT STATUS\n")
		for _, row := range exit.Table() {
			add(fmt.Sprintf(".TP\n.B %d", row.Code), row.Meaning)
		}
		add(".SH FILES", manFiles)
	}
	return os.WriteFile(filepath.Join(dir, manName(cmd)+".1"), []byte(page.String()), 0o644)
}

// describeFlag returns a flag's syntax, default and description. As in the help, a zero default is omitted.
func describeFlag(f *pflag.Flag) (syntax, defaultValue, usage string) {
	valueName, usage := pflag.UnquoteUsage(f)
	syntax = strings.TrimSpace("--" + f.Name + " " + valueName)
	if f.Shorthand != "" {
		syntax = "-" + f.Shorthand + ", " + syntax
	}
	defaultValue = strings.Trim(f.DefValue, "[]")
	if slices.Contains([]string{"false", "0", "0s"}, defaultValue) {
		defaultValue = ""
	}
	return syntax, defaultValue, usage
}

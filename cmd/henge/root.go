package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/term"

	"github.com/hengedb/henge/cmd/henge/internal/config"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/cmd/henge/internal/output"
	"github.com/hengedb/henge/internal/clihelp"
)

// app holds the state of one invocation of the command.
type app struct {
	std     stdio
	in      io.Reader // standard input, wrapped so that reads fail once the command is canceled
	environ []string
	format  output.Format
	parsed  bool // the command line was valid, so later errors are not usage errors by default

	cluster *clusterFlags // the cluster to which the command has connected; nil until then

	stderrTimeout time.Duration // bounds writing the final error to stderr; 0 means no limit
	disks         vfs.FS        // reports free space; nil selects the real disks
	lookup        hostLookup    // finds the machines of the nodes; nil selects the real resolver
}

// appKey is the key under which a command's context has its app.
type appKey struct{}

// run executes one command line and returns its exit code.
func run(ctx context.Context, args []string, std stdio, environ []string) exit.Code {
	a := &app{std: std, in: &cancelableReader{ctx: ctx, in: std.in}, environ: environ, format: output.Human}
	root := a.rootCommand()
	root.SetArgs(args)
	cmd, err := root.ExecuteContextC(context.WithValue(ctx, appKey{}, a))
	if err == nil {
		return exit.OK
	}

	// An error before the flags were parsed is a usage error, and must still be printed in the requested format.
	if !a.parsed {
		a.detectFormat(args)
		err = exit.With(exit.Usage, err)
	}
	if exit.Of(err) == exit.Usage && !a.parsed {
		err = exit.With(exit.Usage, fmt.Errorf("%w (see %s --help)", err, cmd.CommandPath()))
	}

	err = explainNoMajority(explainConnError(a.cluster.explainRejection(err)))
	werr := writeWithTimeout(a.stderrTimeout, func() error { return output.WriteError(std.err, a.format, err) })
	if werr != nil && a.stderrTimeout == 0 {
		return exit.Failure
	}
	return exit.Of(err)
}

// detectFormat finds the output format after a parse error, which may have stopped cobra before it reached --output. It
// ignores errors, because the caller already has one to report.
func (a *app) detectFormat(args []string) {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.ParseErrorsAllowlist.UnknownFlags = true
	flags.SetOutput(io.Discard)
	flags.Usage = func() {}
	a.addGlobalFlags(flags)
	if flags.Parse(args) == nil {
		_ = config.Apply(flags, a.environ, func(string) {})
	}
}

func (a *app) addGlobalFlags(flags *pflag.FlagSet) {
	flags.VarP(&a.format, "output", "o", "output format: human or json")
	flags.String(config.FileFlag, "", "read flags from this YAML file")
}

func (a *app) rootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:   "henge",
		Short: "A Dynamo-style distributed key-value store",
		Long: `Henge is a leaderless, Dynamo-style key-value store: any node accepts reads and writes. To
try it, run "henge dev", which starts a local cluster.

Every flag can also be set with an environment variable (HENGE_LOG_LEVEL for --log-level) or
in the YAML file named by --config (log-level: debug). The command line takes precedence
over the environment, and the environment over the file. A command that lists, deletes, saves or
restores data prints a note if the environment or the file changes which data that is.

A command rejects a file with keys that it does not know, so client commands cannot use a node's
file. An empty variable counts as unset. An empty flag causes a warning, or an error if it selects
what a command overwrites or deletes. NO_COLOR turns off colored output.

If no URL, CA, secret or token is set, client commands other than bench connect to the node that
/etc/henge/henge.yaml describes, with its secret.`,
		SilenceErrors: true, SilenceUsage: true,
		Args: unknownSubcommand, PersistentPreRunE: a.loadConfig,
	}
	version := root.Flags().BoolP("version", "v", false, "show the version")
	root.RunE = func(cmd *cobra.Command, _ []string) error {
		if *version {
			return a.printVersion()
		}
		return cmd.Help()
	}
	root.SetFlagErrorFunc(explainFlagError)
	root.SetIn(a.std.in)
	root.SetOut(a.std.out)
	root.SetErr(a.std.err)
	a.addGlobalFlags(root.PersistentFlags())
	completeFlag(root, "output", output.Formats()...)
	addGroup(root, "Run nodes:", "run", a.devCommand(), a.serveCommand(), a.secretCommand(), a.caCommand())
	addGroup(root, "Use a cluster:", "use", a.putCommand(), a.getCommand(), a.mergeCommand(), a.deleteCommand(),
		a.keysCommand(), a.lockCommand(), a.watchCommand(), a.explainCommand(), a.statusCommand())
	addGroup(root, "Manage a cluster:", "setup", a.layoutCommand(), a.leaveCommand(), a.bucketCommand(), a.indexCommand(),
		a.tokenCommand(), a.settingsCommand(), a.topCommand(), a.verifyCommand(), a.salvageCommand(), a.governorCommand(), a.upgradeCommand())
	addGroup(root, "Back up, import, export and benchmark:", "move", a.backupCommand(), a.restoreCommand(), a.importCommand(), a.exportCommand(), a.benchCommand())
	root.AddCommand(a.versionCommand(), exitCodesTopic(), manCommand())
	rejectUnknownTopics(root)
	hideZeroDefaults(root)
	clihelp.OmitBoolSyntax(root)
	return root
}

// explainFlagError improves a flag parsing error. For commands that take a key, an unknown flag may really be a key or
// value that starts with a dash, so it explains how to pass one.
func explainFlagError(cmd *cobra.Command, err error) error {
	err = config.ExplainFlagError(err)
	if _, unknown := errors.AsType[*pflag.NotExistError](err); !unknown || !strings.Contains(cmd.Use, " KEY") {
		return err
	}
	return fmt.Errorf("%w; put -- before a key or value that starts with a dash, as in: henge put balance -- -5", err)
}

// rejectUnknownTopics makes cobra's help and completion commands fail on unknown arguments. By default they print help
// and exit with 0.
func rejectUnknownTopics(root *cobra.Command) {
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()

	for _, c := range root.Commands() {
		switch c.Name() {
		case "help":
			help := c.Run
			c.Run = nil
			c.RunE = func(cmd *cobra.Command, args []string) error {
				if found, rest, err := root.Find(args); err != nil || len(rest) > 0 && found.HasSubCommands() {
					return usageErrorf("help: unknown command %q", strings.Join(args, " "))
				}
				help(cmd, args)
				return nil
			}
		case "completion":
			c.Args = cobra.ArbitraryArgs
			c.RunE = func(cmd *cobra.Command, args []string) error {
				if len(args) > 0 {
					return usageErrorf("completion: unknown shell %q: want bash, zsh, fish or powershell", args[0])
				}
				return cmd.Help()
			}
		}
	}
}

// addGroup adds commands under a heading of the help text.
func addGroup(root *cobra.Command, title, id string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: id, Title: title})
	for _, c := range commands {
		c.GroupID = id
		root.AddCommand(c)
	}
}

// loadConfig fills unset flags from the environment and the config file. It runs before every command, once the command
// line has been parsed. The root command is exempt, so that a bad setting cannot hide the help or the version.
func (a *app) loadConfig(cmd *cobra.Command, args []string) error {
	if !cmd.HasParent() {
		return nil
	}
	if err := errors.Join(config.Apply(cmd.Flags(), a.environ, a.warn), cmd.ValidateFlagGroups()); err != nil {
		return err
	}
	a.parsed = true

	if err := cmp.Or(a.checkEmptyFlags(cmd), checkDeleteKey(cmd, args)); err != nil {
		return err
	}
	a.noteConfiguredFlags(cmd)
	return nil
}

func (a *app) printer() output.Printer {
	return output.Printer{Out: a.std.out, Format: a.format, Color: a.usesColor(a.std.out)}
}

// printResult prints value as JSON, or line in text mode.
func (a *app) printResult(value any, line string) error {
	return a.printer().Result(value, func(w io.Writer) error {
		_, err := fmt.Fprintln(w, output.Escape(line))
		return err
	})
}

// notef writes one line to stderr, with unprintable characters escaped. Errors are ignored because there is nowhere
// else to report them.
func (a *app) notef(format string, args ...any) {
	fmt.Fprintln(a.std.err, output.Escape(fmt.Sprintf(format, args...))) //nolint:errcheck // see above
}

func isTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// completeFlag registers a fixed list of shell completions for a flag.
func completeFlag(cmd *cobra.Command, flag string, values ...string) {
	err := cmd.RegisterFlagCompletionFunc(flag, cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp))
	if err != nil {
		panic("complete: " + err.Error()) // unknown flag: a programming error that any test catches
	}
}

// withCommands makes cmd a parent command that only prints its help.
func withCommands(cmd *cobra.Command, subcommands ...*cobra.Command) *cobra.Command {
	cmd.Args = unknownSubcommand
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
	cmd.AddCommand(subcommands...)
	return cmd
}

// unknownSubcommand is the argument check of parent commands, for which any argument is an unknown subcommand.
func unknownSubcommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	cmd.SuggestionsMinimumDistance = 2 // edit distance
	if near := cmd.SuggestionsFor(args[0]); len(near) > 0 {
		return fmt.Errorf("%s has no command %q; did you mean %s?", cmd.CommandPath(), args[0], strings.Join(near, " or "))
	}
	return fmt.Errorf("%s has no command %q", cmd.CommandPath(), args[0])
}

func exitCodesTopic() *cobra.Command {
	return &cobra.Command{Use: "exit-codes", Short: "List the exit codes", Long: "Exit codes:\n" + exit.Help()}
}

// keyAndValueArgs accepts a key and an optional value.
func keyAndValueArgs(cmd *cobra.Command, args []string) error {
	if len(args) == 1 || len(args) == 2 {
		return nil
	}
	return fmt.Errorf("%s takes a key and a value, but got %d arguments", cmd.CommandPath(), len(args))
}

// noArgs is like cobra.NoArgs, whose error misleadingly calls the argument an unknown command.
func noArgs(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	return fmt.Errorf("%s takes no arguments, but got %q", cmd.CommandPath(), args[0])
}

// exactArgs requires one argument per name. The names appear in the error message.
func exactArgs(names ...string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) == len(names) {
			return nil
		}
		return fmt.Errorf("%s takes %s, but got %d arguments", cmd.CommandPath(), strings.Join(names, " and "), len(args))
	}
}

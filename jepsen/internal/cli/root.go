package cli

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/hengedb/henge/internal/clihelp"
	"github.com/hengedb/henge/jepsen/internal/checker"
)

// Exit codes.
const (
	exitOK      = 0 // all results are valid
	exitFailure = 1 // a result is invalid, or the command failed
	exitUsage   = 2 // invalid command line
	exitUnknown = 3 // no result is invalid, but at least one is unknown
)

// app is the state of one invocation of the command.
type app struct {
	std    outputStreams
	parsed bool // the command line has been parsed, so errors are not usage errors
}

type outputStreams struct{ out, err io.Writer }

// errVerdict carries a verdict that has already been printed, and determines the exit code.
type errVerdict checker.Verdict

// Error implements error.
func (e errVerdict) Error() string { return "the verdict is " + string(e) }

// verdictError returns nil for a valid verdict and an errVerdict otherwise.
func verdictError(v checker.Verdict) error {
	if v == checker.Valid {
		return nil
	}
	return errVerdict(v)
}

// Run executes a command line with the given standard output and error, and returns its exit code.
func Run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	return run(ctx, args, outputStreams{out: stdout, err: stderr})
}

// run executes one command line and returns its exit code.
func run(ctx context.Context, args []string, std outputStreams) int {
	a := &app{std: std}
	root := a.rootCommand()
	root.SetArgs(args)
	err := root.ExecuteContext(ctx)
	var verdict errVerdict
	switch {
	case err == nil:
		return exitOK
	case errors.As(err, &verdict) && checker.Verdict(verdict) == checker.Unknown:
		return exitUnknown
	case errors.As(err, &verdict):
		return exitFailure
	case !a.parsed:
		a.logf("jepsen: %v (see jepsen --help)", err)
		return exitUsage
	}
	a.logf("jepsen: %v", err)
	return exitFailure
}

func (a *app) rootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:   "jepsen",
		Short: "Inject faults into Henge clusters and check the clients' histories",
		Long: `Jepsen injects faults into Henge clusters and checks the clients' histories.

Exit codes:
  0  all results are valid
  1  a result is invalid, or the command failed
  2  the command line is invalid
  3  no result is invalid, but at least one is unknown`,
		SilenceErrors: true, SilenceUsage: true,
		PersistentPreRun: func(*cobra.Command, []string) { a.parsed = true },
	}
	root.SetOut(a.std.out)
	root.SetErr(a.std.err)
	root.AddCommand(a.simCommand(), a.replayCommand(), a.buildCommand(), a.overlayCommand(), a.checkCommand(), a.reportCommand())
	root.AddCommand(a.processCommands()...)
	clihelp.OmitBoolSyntax(root)
	return root
}

// logf writes one line to standard error.
func (a *app) logf(format string, args ...any) {
	fmt.Fprintf(a.std.err, format+"\n", args...) //nolint:errcheck // there is nowhere left to report the error
}

package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"github.com/spf13/cobra"

	"github.com/hengedb/henge/jepsen/internal/cli/simulate"
	"github.com/hengedb/henge/jepsen/internal/source"
)

func (a *app) buildCommand() *cobra.Command {
	var o simOptions
	c := &cobra.Command{
		Use:   "build FILE",
		Short: "Compile a simulation for the flag --binary of sim and replay",
		Long: `Compile a simulation with a deterministic scheduler, for the flag --binary of sim and
replay. One binary serves combined and all its presets, and another brief and feeds.`,
		Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			test, err := simulate.ResolveTest(o.test)
			if err != nil {
				return err
			}
			return a.buildSimulation(c.Context(), test, args[0])
		},
	}
	o.addTestFlag(c)
	return c
}

func (a *app) overlayCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "overlay",
		Short: "Print the path of a file for go test -overlay, with which your tests in package lab replay",
		Long: `Print the path of a file for go test -overlay. It patches the Go runtime so that, with
one CPU, a seed of package lab also determines the order of goroutines. Run it in your
module, because the file fits only the toolchain that the module selects.

The file is kept below "go env GOCACHE", and the toolchain is not modified. The first
build with it recompiles every package. Use it only for tests.`,
		Example: `  go mod edit -tool github.com/hengedb/henge/cmd/jepsen && go mod tidy
  go test -cpu 1 -overlay "$(go tool jepsen overlay)"`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			path, err := simulate.Overlay(c.Context(), ".")
			if err != nil {
				return err
			}
			_, err = fmt.Fprintln(a.std.out, path)
			return err
		},
	}
}

func (a *app) buildSimulation(ctx context.Context, test, binary string) error {
	binary, err := filepath.Abs(binary)
	if err != nil {
		return err
	}

	a.logf("building the simulation")
	return simulate.Build(ctx, test, binary, func(err error) { a.logf("warning: %v", err) })
}

// simulator is a simulate.Simulator that may own its binary. It keeps that binary if a report refers to it, because any
// change of the source gives a seed another history.
type simulator struct {
	simulate.Simulator
	temporaryDir  string // has the binary; empty if that must be kept
	warnUnpatched func()
}

// newSimulator returns a simulator, building its binary if none was given. The caller must close it.
func (a *app) newSimulator(ctx context.Context, o simOptions) (*simulator, error) {
	test, err := simulate.ResolveTest(o.test)
	if err != nil {
		return nil, err
	}

	s := &simulator{Binary: o.binary, Test: test, Dir: o.out, All: o.all, Timeout: o.timeout}
	s.warnUnpatched = sync.OnceFunc(func() {
		a.logf("warning: seeds may not replay to the same history, because %s has the ordinary Go runtime; compile it with jepsen build", s.Binary)
	})

	if s.Binary == "" {
		if err := os.MkdirAll(o.out, 0o755); err != nil {
			return nil, fmt.Errorf("create the directory for reports: %w", err)
		}
		s.temporaryDir, err = os.MkdirTemp(o.out, "build-")
		if err != nil {
			return nil, fmt.Errorf("create the directory for the simulation: %w", err)
		}

		s.Binary = filepath.Join(s.temporaryDir, "simulation.test")
		if err := a.buildSimulation(ctx, test, s.Binary); err != nil {
			return nil, errors.Join(err, s.close())
		}
	}

	s.Replay = source.JepsenCommand("replay", "--binary", s.Binary)
	return s, nil
}

// observe must be called with the outcome of each seed.
func (s *simulator) observe(out simulate.Outcome) {
	if out.Dir != "" {
		s.temporaryDir = ""
	}
	if out.HasOrdinaryRuntime() {
		s.warnUnpatched()
	}
}

func (s *simulator) close() error { return os.RemoveAll(s.temporaryDir) }

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	_ "net/http/pprof" // adds symbol lookups to --pprof; nothing serves http.DefaultServeMux itself
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/cmd/internal/timerslack"
)

func main() {
	if wantsTimerSlack(os.Args[1:]) {
		timerslack.Relax()
	}
	os.Exit(int(runWithSignals(os.Args[1:], stdio{in: os.Stdin, out: os.Stdout, err: os.Stderr}, os.Environ())))
}

// wantsTimerSlack reports whether args run a node or a benchmark, the only commands that save CPU with a larger Linux
// timer slack. A false positive, such as a key named "serve", only costs one re-execution of the process, except under
// "henge lock", whose command would inherit the slack.
func wantsTimerSlack(args []string) bool {
	if dash := slices.Index(args, "--"); dash >= 0 && slices.Contains(args[:dash], "lock") {
		return false
	}
	return slices.Contains(args, "serve") || slices.Contains(args, "bench")
}

// stdio holds the standard streams, which tests replace.
type stdio struct {
	in  io.Reader
	out io.Writer
	err io.Writer
}

// runWithSignals runs a command line. The first signal cancels the command's context, and a later one exits without
// waiting for it.
func runWithSignals(args []string, std stdio, environ []string) exit.Code {
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)

	signals := make(chan os.Signal, 2)
	signal.Notify(signals, shutdownSignals()...)
	defer signal.Stop(signals)
	ctx = context.WithValue(ctx, shutdownSignalsKey{}, signals)

	done := make(chan exit.Code, 1)
	go func() { done <- run(ctx, args, std, environ) }()
	return waitForExit(signals, done, std.err, func() { cancel(exit.ErrInterrupted) })
}

// shutdownSignalsKey is the context key of the channel on which runWithSignals receives signals.
type shutdownSignalsKey struct{}

// disableShutdownSignals keeps signals from canceling ctx or ending the process. It is for a command that has installed
// its own handlers.
func disableShutdownSignals(ctx context.Context) {
	if signals, ok := ctx.Value(shutdownSignalsKey{}).(chan os.Signal); ok {
		signal.Stop(signals)
	}
}

// signalDebounce is how long further signals count as duplicates of the first, because a terminal, a shell and a
// supervisor may each forward the same Ctrl-C.
const signalDebounce = time.Second

// waitForExit calls cancel on the first signal, and returns when the command finishes or a second signal arrives.
func waitForExit(signals <-chan os.Signal, done <-chan exit.Code, errs io.Writer, cancel func()) exit.Code {
	var firstSignal time.Time
	for {
		select {
		case code := <-done:
			return code
		case sig := <-signals:

			// A signal that follows the first within signalDebounce counts as the same request to stop.
			if firstSignal.IsZero() {
				firstSignal = time.Now()
				cancel()
			} else if time.Since(firstSignal) >= signalDebounce {
				_ = writeWithTimeout(exitFlushTimeout, func() error {
					_, err := fmt.Fprintf(errs, "henge: received a second signal (%v); exiting immediately\n", sig)
					return err
				})
				return exit.Interrupted
			}
		}
	}
}

// shutdownSignals returns the signals that stop a command. SIGHUP is omitted if it is already ignored, as under nohup.
func shutdownSignals() []os.Signal {
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) {
		signals = append(signals, syscall.SIGHUP)
	}
	return signals
}

// exitFlushTimeout bounds how long an exiting process waits for its final output to be consumed.
const exitFlushTimeout = 500 * time.Millisecond

// writeWithTimeout calls write but abandons it after timeout, because a write to a pipe blocks if nobody reads it. A
// zero timeout waits indefinitely.
func writeWithTimeout(timeout time.Duration, write func() error) error {
	if timeout == 0 {
		return write()
	}
	written := make(chan error, 1)
	go func() { written <- write() }()
	select {
	case err := <-written:
		return err
	case <-time.After(timeout):
		return errStderrBlocked
	}
}

var errStderrBlocked = errors.New("timed out writing to standard error")

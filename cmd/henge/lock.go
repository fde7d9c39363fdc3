package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/cmd/henge/internal/job"
)

// maxMinHold limits how long a mistyped --min-hold can block a lock.
const maxMinHold = 24 * time.Hour

type lockFlags struct {
	bucketTarget
	ttl, wait          time.Duration
	minHold, killAfter time.Duration
	heldCode, lostCode uint8
}

func (a *app) lockCommand() *cobra.Command {
	var f lockFlags
	cmd := &cobra.Command{
		Use:   "lock NAME -- COMMAND [ARG...]",
		Short: "Run a command while holding a lock",
		Long: `Runs the command with the fencing token in HENGE_LOCK_TOKEN, and exits with its exit code. Exits
with 4 if the lock is still held after --wait, or if it is lost; the command then gets SIGTERM,
and SIGKILL after --kill-after.

On Linux, the job is the command and all its descendants, except those that run as another user.
On other systems it is the command alone, so a script should exec its last step. Windows kills
instead of sending SIGTERM.

At Ctrl-C, the lock is held while the job handles the terminal's SIGINT. Processes that the signal
did not reach get SIGTERM once the command has exited. At SIGTERM, or at SIGINT outside a
terminal's foreground, the job gets SIGTERM, and the lock is held until it has ended. In both
cases, a second signal kills the job. SIGHUP, SIGQUIT, SIGUSR1 and SIGUSR2 are forwarded to the
command. On Linux, the job is also killed if henge lock is killed, or is suspended until its lease
ends.

When the command exits by itself, the lock is released, and background processes continue without
it. If the command cannot start, the lock is released at once, despite --min-hold.`,
		Example: `  henge lock nightly --wait 0 --min-hold 10m --held-exit-code 0 -- ./report.sh`,
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case cmd.ArgsLenAtDash() != 1 || len(args) < 2:
				return usageErrorf("want henge lock NAME -- COMMAND")
			case f.ttl == 0:
				return usageErrorf("lock: want a --ttl of 1s to 1h")
			case min(f.wait, f.minHold, f.killAfter) < 0:
				return usageErrorf("lock: --wait, --min-hold and --kill-after cannot be negative")
			case f.minHold > maxMinHold:
				return usageErrorf("lock: want a --min-hold of at most 24h")
			}

			// The lease ends a tenth of the TTL before another holder can start. The job gets half of that time.
			if !f.isSet("kill-after") {
				f.killAfter = f.ttl / 20
			}
			return a.runLock(cmd.Context(), &f, args[0], args[1:])
		},
	}

	f.addFlags(cmd, "bucket of the lock; must have the policy siblings")
	flags := cmd.Flags()
	durationVar(flags, &f.ttl, "ttl", 15*time.Second, "how long the lock outlasts its last renewal: 1s to 1h")
	durationVar(flags, &f.wait, "wait", 0, "how long to wait for the lock; 0 tries once (default: no limit)")
	durationVar(flags, &f.minHold, "min-hold", 0, "leave the lock held until this long after it was acquired, if the command ends sooner")
	durationVar(flags, &f.killAfter, "kill-after", 0, "delay between SIGTERM and SIGKILL if the lock is lost (default: --ttl/20, before another holder can start)")
	flags.Uint8Var(&f.heldCode, "held-exit-code", uint8(exit.Conflict), "exit code if the lock is held; with 0, nothing is printed")
	flags.Uint8Var(&f.lostCode, "lost-exit-code", uint8(exit.Conflict), "exit code if the lock is lost")
	return cmd
}

// runLock runs a command as a job, and keeps the lock until the job has ended.
func (a *app) runLock(ctx context.Context, f *lockFlags, name string, argv []string) error {
	lease, err := f.acquire(ctx, name)
	isHeld := errors.Is(err, kv.ErrHeld) && ctx.Err() == nil
	switch {
	case isHeld && f.heldCode == 0:
		return nil // cron mails any output
	case isHeld:
		return exit.With(exit.Code(f.heldCode), err)
	case err != nil:
		return err
	}
	holdUntil := time.Now().Add(f.minHold)

	// From now on, signals are meant for the job. The channel has room for one of each kind.
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, append(job.ForwardedSignals(), os.Interrupt, syscall.SIGTERM)...)
	defer signal.Stop(signals)
	disableShutdownSignals(ctx)

	cmd := job.Command(argv)
	cmd.Stdin = a.std.in
	cmd.Stdout = a.std.out
	cmd.Stderr = a.std.err
	cmd.Env = append(slices.Clip(a.environ), fmt.Sprint("HENGE_LOCK_TOKEN=", lease.Token()))
	locked := &lockedJob{app: a, lease: lease, flags: f}
	runErr := locked.run(ctx, cmd, signals)
	if !locked.hasRun {
		holdUntil = time.Time{} // let another host run the job
	}

	if err := lease.UnlockAt(context.WithoutCancel(ctx), holdUntil); errors.Is(err, kv.ErrLost) {
		return exit.With(exit.Code(f.lostCode), wrapError("lock", name, err))
	} else if err != nil {
		a.notef("henge: cannot release the lock, which will expire within %v: %v", f.ttl, err)
	}
	if runErr != nil {
		return wrapError("run", argv[0], runErr)
	}
	return nil
}

// acquire waits for the lock as long as --wait allows.
func (f *lockFlags) acquire(ctx context.Context, name string) (*kv.Lease, error) {
	bucket, err := f.connectBucket()
	if err != nil {
		return nil, err
	}

	acquire := kv.Lock
	if f.wait > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, f.wait)
		defer cancel()
	} else if f.isSet("wait") {
		acquire = kv.TryLock
	}

	lease, err := acquire(ctx, bucket, name, kv.LockOptions{TTL: f.ttl})
	if err != nil {
		return nil, asReadError(wrapError("lock", name, err))
	}
	return lease, nil
}

// lockedJob is a job that may run only as long as a lease lasts.
type lockedJob struct {
	*job.Job
	app   *app
	lease *kv.Lease
	flags *lockFlags

	firstInterrupt time.Time
	hasRun         bool // the command has started and ended
	isTerminated   bool // the job has received SIGTERM
	isKilled       bool // by a second interrupt
}

// run starts the job and waits for its end. The error carries the command's exit code.
func (j *lockedJob) run(ctx context.Context, cmd *exec.Cmd, signals <-chan os.Signal) (err error) {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	j.Job, err = job.Start(cmd, j.lease.Expiry().Add(j.flags.killAfter))
	if err != nil {
		return err
	}

	// Renewals move the job's deadline. It is enforced even while this process is stopped.
	ticker := time.NewTicker(j.flags.ttl / 40)
	defer ticker.Stop()
	canceled := ctx.Done()
	lost := j.lease.Context().Done()
	var done <-chan struct{} // nil until the command has exited
	for {
		select {
		case <-ticker.C:
			if j.lease.Context().Err() == nil && !j.isKilled {
				j.SetDeadline(j.lease.Expiry().Add(j.flags.killAfter))
			}
		case <-lost:
			lost = nil
			j.handleLostLease()
		case <-canceled:
			canceled = nil
			j.handleSignal(syscall.SIGTERM)
		case sig := <-signals:
			j.handleSignal(sig)
		case result := <-j.Exited():
			done = j.Done()
			j.hasRun = !result.NotStarted
			err = j.handleExit(result)
		case <-done:
			if j.isKilled {
				return exit.ErrInterrupted
			}
			return err
		}
	}
}

func (j *lockedJob) terminate() {
	if !j.isTerminated {
		j.isTerminated = true
		j.Terminate()
	}
}

func (j *lockedJob) handleLostLease() {
	j.terminate()

	// After a takeover, the lease has ended before its expiry. After a pause, the delay may be over already.
	delay := j.flags.killAfter + min(0, time.Until(j.lease.Expiry()))
	j.SetDeadline(time.Now().Add(delay))
	j.app.notef("henge: %v; sent SIGTERM to the command, and SIGKILL follows in %v",
		context.Cause(j.lease.Context()), max(0, delay).Round(time.Millisecond))
}

// handleSignal lets the job end at the first interrupt, kills it at the second, and forwards other signals.
func (j *lockedJob) handleSignal(sig os.Signal) {
	switch {
	case sig != os.Interrupt && sig != syscall.SIGTERM:
		j.Signal(sig)
	case j.firstInterrupt.IsZero() && sig == os.Interrupt && job.IsForeground():
		// The terminal has sent SIGINT to the job too, and SIGTERM would end the cleanup that it has started.
		j.firstInterrupt = time.Now()
		j.CompleteInterrupt()
		j.app.notef("henge: waiting for the command to end; press Ctrl-C again to kill it")
	case j.firstInterrupt.IsZero(), sig == syscall.SIGTERM && !j.isTerminated:
		j.firstInterrupt = time.Now()
		j.terminate()
	case time.Since(j.firstInterrupt) >= signalDebounce:
		j.isKilled = true
		j.SetDeadline(time.Now())
		j.app.notef("henge: received a second signal (%v); killing the command", sig)
	}
}

// handleExit decides what becomes of the processes that the command has left, and converts its exit into an error.
func (j *lockedJob) handleExit(result job.Exit) error {
	// Like a shell, we report death by a signal as 128 plus its number.
	const signalBase, maxSignal = 128, 31
	code := result.Status.ExitStatus()
	err := fmt.Errorf("exit status %d", code)
	if result.Status.Signaled() {
		code = signalBase + int(result.Status.Signal())
		err = fmt.Errorf("signal: %v", result.Status.Signal())
	}

	// The command's exit can overtake our own SIGINT.
	isCtrlC := !j.firstInterrupt.IsZero() || code == signalBase+int(syscall.SIGINT) && job.IsForeground()

	// A command that was interrupted may have left steps unfinished. One that has finished by itself may have started a
	// daemon, for which we would wait forever.
	switch {
	case j.isTerminated:
	case isCtrlC:
		j.CompleteInterrupt()
	case code > signalBase && code <= signalBase+maxSignal:
		j.terminate()
	case result.HasLeftovers:
		j.Detach()
		j.app.notef("henge: the command has left background processes, which continue without the lock")
	}

	switch {
	case result.Failure != "":
		return errors.New(result.Failure)
	case code == 0:
		return nil
	}
	return exit.With(exit.Code(code), err)
}

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
)

type lockFlags struct {
	bucketTarget
	ttl, wait time.Duration
}

func (a *app) lockCommand() *cobra.Command {
	var f lockFlags
	cmd := &cobra.Command{
		Use:   "lock NAME -- COMMAND [ARG...]",
		Short: "Run a command while holding a lock",
		Long: `Runs the command with the fencing token in HENGE_LOCK_TOKEN, and exits with its exit code. Exits
with 4 if the lock is still held after --wait, or if it is lost; the command then gets SIGTERM.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if cmd.ArgsLenAtDash() != 1 || len(args) < 2 || f.wait < 0 || f.ttl == 0 {
				return usageErrorf("want henge lock NAME -- COMMAND, with a --ttl of 1s to 1h and a --wait that is not negative")
			}
			return a.runLock(cmd.Context(), &f, args[0], args[1:])
		},
	}
	f.addFlags(cmd, "bucket of the lock; must have the policy siblings")
	durationVar(cmd.Flags(), &f.ttl, "ttl", 15*time.Second, "how long the lock outlasts its last renewal: 1s to 1h")
	durationVar(cmd.Flags(), &f.wait, "wait", 0, "how long to wait for the lock; 0 tries once (default: no limit)")
	return cmd
}

// runLock forwards an interrupt to the command as SIGTERM, and keeps the lock until the command has exited.
func (a *app) runLock(ctx context.Context, f *lockFlags, name string, argv []string) error {
	bucket, err := f.connectBucket()
	if err != nil {
		return err
	}
	acquire, waiting, cancel := kv.Lock, ctx, func() {}
	if f.wait > 0 {
		waiting, cancel = context.WithTimeout(ctx, f.wait)
	} else if f.isSet("wait") {
		acquire = kv.TryLock
	}
	lease, err := acquire(waiting, bucket, name, kv.LockOptions{TTL: f.ttl})
	if cancel(); err != nil {
		return asReadError(wrapError("lock", name, err))
	}
	running, stop := context.WithCancel(lease.Context())
	defer context.AfterFunc(ctx, stop)() // otherwise Unlock ends running
	child := exec.CommandContext(running, argv[0], argv[1:]...)
	child.Stdin, child.Stdout, child.Stderr = a.std.in, a.std.out, a.std.err
	child.Env = append(a.environ, fmt.Sprint("HENGE_LOCK_TOKEN=", lease.Token()))
	if runtime.GOOS != "windows" { // which can only kill
		child.Cancel = func() error { return terminateTree(child.Process) }
	}
	err = child.Run()
	if err := lease.Unlock(context.WithoutCancel(ctx)); errors.Is(err, kv.ErrLost) {
		return wrapError("lock", name, err)
	} else if err != nil {
		a.notef("henge: cannot release the lock, which will expire within %v: %v", f.ttl, err)
	}
	if exited, ok := errors.AsType[*exec.ExitError](err); ok {
		if status, ok := exited.Sys().(syscall.WaitStatus); ok && status.Signaled() {
			return exit.With(exit.Code(128+status.Signal()), wrapError("run", argv[0], err))
		}
		return exit.With(exit.Code(exited.ExitCode()), wrapError("run", argv[0], err))
	}
	return err
}

// terminateTree sends SIGTERM to root and, on Linux, to its descendants. A process group of its own would be simpler to
// signal, but would cut the command off from the terminal and from signals to our group.
func terminateTree(root *os.Process) error {
	children := make(map[int][]int)
	files, _ := filepath.Glob("/proc/[0-9]*/status") // fails only for a malformed pattern
	for _, file := range files {
		var pid, parent int
		status, _ := os.ReadFile(file) // empty if the process has exited
		_, ids, _ := strings.Cut(string(status), "\nPid:")
		if _, err := fmt.Sscanf(ids, "%d\nPPid:%d", &pid, &parent); err == nil {
			children[parent] = append(children[parent], pid)
		}
	}
	if err := root.Signal(syscall.SIGTERM); err != nil { // parents first, so that a script does not start its next step
		return err
	}
	for queue := children[root.Pid]; len(queue) > 0; queue = append(queue[1:], children[queue[0]]...) {
		if p, err := os.FindProcess(queue[0]); err == nil {
			_, _ = p.Signal(syscall.SIGTERM), p.Release() // it may have exited, or belong to another user
		}
	}
	return nil
}

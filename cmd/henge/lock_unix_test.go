//go:build unix

package main

import (
	"bufio"
	"context"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/must"
)

func TestLock_RunsCommand(t *testing.T) {
	s := startNode(t)
	lock := func(want exit.Code, script string) string {
		return strings.TrimSpace(s.runStdin(want, "input", "lock", "job", "--ttl", "1h", "--wait", "1m", "--", "sh", "-c", script).out)
	}
	first := must.Get(strconv.Atoi(lock(exit.OK, "echo $HENGE_LOCK_TOKEN")))(t)
	second, hasInput := strings.CutPrefix(lock(42, "cat; echo $HENGE_LOCK_TOKEN; exit 42"), "input")
	if !hasInput || must.Get(strconv.Atoi(second))(t) <= first {
		t.Errorf("the command printed %q, want its input and a token above %d", second, first)
	}
	lock(128+9, "kill -9 $$")
	s.run(exit.Failure, "lock", "job", "--ttl", "1h", "--", "./no-such-command")
	lock(exit.OK, "true") // every failure has released the lock
}

func TestLock_ExitCodes(t *testing.T) {
	s := startNode(t)
	lease := must.Get(kv.Lock(t.Context(), s.bucketClient("default"), "held", kv.LockOptions{TTL: time.Hour, Holder: "web-2"}))(t)
	defer func() { must.Do(t, lease.Unlock(t.Context())) }()
	s.run(exit.OK, "bucket", "create", "cache", "--policy", "lww")
	for _, tc := range []struct {
		args string
		code exit.Code
		text string
	}{
		{"held --wait 0 -- echo ran", exit.Conflict, "web-2"},
		{"job -b cache -- echo ran", exit.Conflict, "siblings"},
		{"job --ttl 2h -- echo ran", exit.Usage, "1s to 1h"},
		{"job --ttl 0s -- echo ran", exit.Usage, "1s to 1h"},
		{"job echo ran", exit.Usage, "NAME -- COMMAND"},
		{"job --", exit.Usage, "NAME -- COMMAND"},
	} {
		r := s.run(tc.code, strings.Fields("lock "+tc.args)...)
		if wantContains(t, tc.args, r.err, tc.text); r.out != "" {
			t.Errorf("%s: the command ran", tc.args)
		}
	}
}

// startLockHolder starts "henge lock" as a process, and returns once its command is running. The command exits with 7
// at SIGTERM.
func startLockHolder(t *testing.T, s testShell, ttl string) *exec.Cmd {
	t.Helper()
	binary := hengeBinary(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*e2eTimeout)
	t.Cleanup(cancel)
	const script = `trap "exit 7" TERM; echo running; while kill -0 $PPID; do sleep 0.1; done`
	holder := exec.CommandContext(ctx, binary, "lock", "job", "--url", s.url, "--ttl", ttl, "--", "sh", "-c", script)
	out := must.Get(holder.StdoutPipe())(t)
	must.Do(t, holder.Start())
	must.Get(bufio.NewReader(out).ReadString('\n'))(t)
	return holder
}

// A holder that is stopped until another has taken the lock over terminates its command when it resumes.
func TestLock_HolderIsStopped(t *testing.T) {
	t.Parallel()
	s := startNode(t)
	holder := startLockHolder(t, s, "10s")
	must.Do(t, holder.Process.Signal(syscall.SIGSTOP))
	s.run(exit.OK, "lock", "job", "--wait", "1m", "--ttl", "1h", "--", "true")
	_ = holder.Process.Signal(syscall.SIGCONT) // on a busy machine, it may have lost the lock and exited before it was stopped
	if err := holder.Wait(); holder.ProcessState.ExitCode() != int(exit.Conflict) {
		t.Errorf("the holder ended with %v, want exit code 4", err)
	}
}

func TestLock_ForwardsInterrupt(t *testing.T) {
	s := startNode(t)
	holder := startLockHolder(t, s, "1h")
	must.Do(t, holder.Process.Signal(syscall.SIGTERM))
	if err := holder.Wait(); holder.ProcessState.ExitCode() != 7 {
		t.Errorf("the holder ended with %v, want the command's exit code 7", err)
	}
	s.run(exit.OK, "lock", "job", "--wait", "1m", "--ttl", "1h", "--", "true")
}

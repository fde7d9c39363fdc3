//go:build unix

package main

import (
	"bufio"
	"context"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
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
		{"held --wait 0 --held-exit-code 75 -- echo ran", 75, "web-2"},
		{"held --wait 0 --held-exit-code 256 -- echo ran", exit.Usage, "held-exit-code"},
		{"job --min-hold 2d -- echo ran", exit.Usage, "at most 24h"},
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

// Of several hosts whose schedules differ a little, one runs the job, and the others exit silently.
func TestLock_MinHold(t *testing.T) {
	s := startNode(t)
	var output string
	for range 3 {
		r := s.run(exit.OK, "lock", "nightly", "--wait", "0", "--min-hold", "1h", "--held-exit-code", "0", "--", "echo", "ran")
		output += r.out + r.err
	}
	if output != "ran\n" {
		t.Errorf("three runs printed %q", output)
	}
}

// A host on which the command cannot start leaves the job to the next host, despite --min-hold. A script needs no "#!".
func TestLock_CommandDoesNotStart(t *testing.T) {
	s, dir := startNode(t), t.TempDir()
	write := func(name, text string, mode os.FileMode) string {
		must.Do(t, os.WriteFile(filepath.Join(dir, name), []byte(text), mode))
		return filepath.Join(dir, name)
	}
	lock := func(want exit.Code, command string) string {
		return s.run(want, "lock", "nightly", "--wait", "0", "--min-hold", "1h", "--", command, "a  b").out
	}

	lock(exit.Failure, "no-such-command")
	lock(exit.Failure, filepath.Join(dir, "missing"))
	lock(exit.Failure, write("not-executable", "echo ran", 0o600))
	lock(exit.Failure, write("no-interpreter", "#!/no/such/shell\n", 0o700))
	lock(exit.Failure, write("foreign-binary", "\x7fELF\x00\x00", 0o700))

	if got := lock(3, write("plain-script", `echo "$1"; exit 3`, 0o700)); got != "a  b\n" {
		t.Errorf("the script printed %q, want its argument", got)
	}
	lock(exit.Conflict, "true") // that script has run, although it failed
}

// startLockHolder starts "henge lock" as a process, and returns once its command is running. The command exits with 0
// at SIGTERM, and prints the names of other signals.
func startLockHolder(t *testing.T, s testShell, ttl string) (*exec.Cmd, *bufio.Reader) {
	t.Helper()
	binary := hengeBinary(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*e2eTimeout)
	t.Cleanup(cancel)

	const script = `trap "exit 0" TERM; trap "echo HUP" HUP; trap "echo USR1" USR1
		echo running; while kill -0 $PPID; do sleep 0.1; done`
	holder := exec.CommandContext(ctx, binary, "lock", "job", "--url", s.url, "--ttl", ttl, "--", "sh", "-c", script)
	out := bufio.NewReader(must.Get(holder.StdoutPipe())(t))
	must.Do(t, holder.Start())
	must.Get(out.ReadString('\n'))(t)
	return holder, out
}

// A holder that is stopped until another has taken the lock over terminates its command when it resumes.
func TestLock_HolderIsStopped(t *testing.T) {
	t.Parallel()
	s := startNode(t)
	holder, _ := startLockHolder(t, s, "10s")
	must.Do(t, holder.Process.Signal(syscall.SIGSTOP))
	s.run(exit.OK, "lock", "job", "--wait", "1m", "--ttl", "1h", "--", "true")
	_ = holder.Process.Signal(syscall.SIGCONT) // on a busy machine, it may have lost the lock and exited before it was stopped
	if err := holder.Wait(); holder.ProcessState.ExitCode() != int(exit.Conflict) {
		t.Errorf("the holder ended with %v, want exit code 4", err)
	}
}

func TestLock_ForwardsSignals(t *testing.T) {
	s := startNode(t)
	holder, out := startLockHolder(t, s, "1h")

	for sig, name := range map[syscall.Signal]string{syscall.SIGHUP: "HUP", syscall.SIGUSR1: "USR1"} {
		if signal.Ignored(sig) {
			continue // the tests run under nohup
		}
		must.Do(t, holder.Process.Signal(sig))
		wantContains(t, "the command's output", must.Get(out.ReadString('\n'))(t), name)
	}

	must.Do(t, holder.Process.Signal(syscall.SIGTERM))
	if err := holder.Wait(); err != nil {
		t.Errorf("the holder ended with %v, want the command's exit code 0", err)
	}
	s.run(exit.OK, "lock", "job", "--wait", "1m", "--ttl", "1h", "--", "true")
}

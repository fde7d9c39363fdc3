package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
)

// lockedScript is "henge lock" in a process group of its own. Its command is a shell that forwards no signals, and
// that runs one step in another session.
type lockedScript struct {
	*exec.Cmd
	t      *testing.T
	input  *os.File      // the step ends when this is closed
	output *bufio.Reader // standard output and error of all processes
	step   int           // pid
}

// startLockedScript returns once the step is running. The step runs onTerm at SIGTERM.
func startLockedScript(t *testing.T, s testShell, onTerm string, flags ...string) *lockedScript {
	t.Helper()
	binary := hengeBinary(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*e2eTimeout)
	t.Cleanup(cancel)

	step := fmt.Sprintf(`trap '%s' TERM; echo $$; read line`, onTerm)
	args := append([]string{"lock", "job", "--url", s.url}, flags...)
	cmd := exec.CommandContext(ctx, binary, append(args, "--", "sh", "-c", `setsid sh -c "$0"; true`, step)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}

	// Unlike the pipes of exec.Cmd, these stay open after Wait.
	stdin, input, inErr := os.Pipe()
	output, stdout, outErr := os.Pipe()
	must.Do(t, errors.Join(inErr, outErr))
	t.Cleanup(func() { _, _ = input.Close(), output.Close() })
	cmd.Stdin, cmd.Stdout, cmd.Stderr = stdin, stdout, stdout
	must.Do(t, errors.Join(cmd.Start(), stdin.Close(), stdout.Close()))
	must.Do(t, output.SetReadDeadline(time.Now().Add(e2eTimeout)))

	l := &lockedScript{Cmd: cmd, t: t, input: input, output: bufio.NewReader(output)}
	l.step = must.Get(strconv.Atoi(l.readLine()))(t)
	return l
}

func (l *lockedScript) readLine() string {
	l.t.Helper()
	return strings.TrimSpace(must.Get(l.output.ReadString('\n'))(l.t))
}

// waitForEnd returns the remaining output once no process has the pipe open any more.
func (l *lockedScript) waitForEnd(want exit.Code) string {
	l.t.Helper()
	rest, err := io.ReadAll(l.output)
	if err != nil {
		l.t.Fatalf("a process of the job is still running: %v; output: %s", err, rest)
	}
	if err := l.Wait(); l.ProcessState.ExitCode() != int(want) {
		l.t.Errorf("henge lock ended with %v, want exit code %d; output: %s", err, want, rest)
	}
	return string(rest)
}

func parentOf(t *testing.T, pid int) int {
	t.Helper()
	status := must.Get(os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)))(t)
	_, rest, _ := strings.Cut(string(status), "\nPPid:")
	return must.Get(strconv.Atoi(strings.Fields(rest)[0]))(t)
}

// After a signal, the lock is held until the last process has ended, although the command itself dies at once.
func TestLock_WaitsForSignalledSteps(t *testing.T) {
	s := startNode(t)
	for _, target := range []string{"henge", "command"} {
		l := startLockedScript(t, s, "echo terminated; read line; exit", "--ttl", "1h")
		pid := l.Process.Pid
		if target == "command" {
			pid = parentOf(t, l.step)
		}
		must.Do(t, syscall.Kill(pid, syscall.SIGTERM))
		wantContains(t, target, l.readLine(), "terminated")

		s.run(exit.Conflict, "lock", "job", "--wait", "300ms", "--", "true")

		must.Do(t, l.input.Close())
		l.waitForEnd(128 + exit.Code(syscall.SIGTERM))
		s.run(exit.OK, "lock", "job", "--wait", "0", "--", "true")
	}
}

func TestLock_SecondSignalKillsJob(t *testing.T) {
	t.Parallel()
	s := startNode(t)
	l := startLockedScript(t, s, "echo terminated; read line", "--ttl", "1h")
	must.Do(t, l.Process.Signal(syscall.SIGTERM))
	l.readLine()

	time.Sleep(signalDebounce)
	must.Do(t, l.Process.Signal(syscall.SIGTERM))

	l.waitForEnd(exit.Interrupted)
	s.run(exit.OK, "lock", "job", "--wait", "0", "--", "true")
}

func TestLock_JobDiesWithWrapper(t *testing.T) {
	const killed = -1 // the exit code of a process that a signal has ended
	for _, tc := range []struct {
		name   string
		target func(l *lockedScript) int
		want   exit.Code
	}{
		{"henge", func(l *lockedScript) int { return l.Process.Pid }, killed},
		{"process group", func(l *lockedScript) int { return -l.Process.Pid }, killed},
		{"supervisor", func(l *lockedScript) int { return parentOf(l.t, parentOf(l.t, l.step)) }, exit.Failure},
	} {
		t.Run(tc.name, func(t *testing.T) {
			l := startLockedScript(t, startNode(t), "", "--ttl", "1h")
			must.Do(t, syscall.Kill(tc.target(l), syscall.SIGKILL))
			l.waitForEnd(tc.want)
		})
	}
}

// A SIGKILL for the process group ends the whole job even if it arrives as the job starts. The window is short, so
// the test makes many attempts.
func TestLock_GroupKilledAtStart(t *testing.T) {
	binary, s := hengeBinary(t), startNode(t)
	const job = `set -m; (sleep 5; echo survived) & kill -9 0` // with -m, the subshell gets a process group of its own

	for i := range 40 {
		cmd := exec.CommandContext(t.Context(), binary, "lock", fmt.Sprint("job", i), "--url", s.url, "--", "bash", "-c", job)
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}

		// Output returns once no process has the pipe open any more.
		output, err := cmd.Output()
		if cmd.ProcessState.ExitCode() != -1 || len(output) > 0 {
			t.Fatalf("attempt %d: henge lock ended with %v, and the job printed %q; want both killed", i, err, output)
		}
	}
}

// A lost lease is reported while the job still runs, and a job that ignores SIGTERM is killed.
func TestLock_LostLeaseKillsJob(t *testing.T) {
	t.Parallel()
	s := startNode(t)
	l := startLockedScript(t, s, "", "--ttl", "5s", "--lost-exit-code", "75")

	s.run(exit.OK, "delete", "job")

	wantContains(t, "the first message", l.readLine(), "lost", "SIGKILL follows")
	l.waitForEnd(75)
}

// The job of a stopped "henge lock" is killed when the lease ends.
func TestLock_StoppedWrapperLosesJob(t *testing.T) {
	t.Parallel()
	s := startNode(t)
	l := startLockedScript(t, s, "", "--ttl", "5s")
	must.Do(t, l.Process.Signal(syscall.SIGSTOP))

	for deadline := time.Now().Add(e2eTimeout); syscall.Kill(l.step, 0) == nil; time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the job is still running")
		}
	}

	must.Do(t, l.Process.Signal(syscall.SIGCONT))
	l.waitForEnd(exit.Conflict)
}

// The command inherits open files and the timer slack, and a daemon that it starts does not hold the lock.
func TestLock_CommandEnvironment(t *testing.T) {
	s := startNode(t)
	file := filepath.Join(t.TempDir(), "slack")
	stdin, input, err := os.Pipe() // keeps the daemon running
	must.Do(t, err)
	defer input.Close() //nolint:errcheck // nothing was written

	const script = `"$0" lock serve --url "$1" -- sh -c 'cat /proc/self/timerslack_ns >&3; cat <&4 >/dev/null 2>&1 &' serve 3>"$2" 4<&0`
	ctx, cancel := context.WithTimeout(t.Context(), 2*e2eTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh", "-c", script, hengeBinary(t), s.url, file)
	cmd.Stdin = stdin
	out, err := cmd.CombinedOutput()
	must.Do(t, errors.Join(err, stdin.Close()))

	wantContains(t, "the output", string(out), "background processes")
	got, want := must.Get(os.ReadFile(file))(t), must.Get(os.ReadFile("/proc/self/timerslack_ns"))(t)
	if string(got) != string(want) {
		t.Errorf("the command has a timer slack of %q, want %q", got, want)
	}
}

// Ctrl-C reaches the job from the terminal. Its cleanup then finishes, and processes that Ctrl-C misses still end.
func TestLock_CtrlCAllowsCleanup(t *testing.T) {
	t.Parallel()
	binary, s := hengeBinary(t), startNode(t)
	const step = `trap 'trap : INT; sleep 0.2 && echo cleaned; exit 7' INT; echo running; while :; do sleep 0.05; done`
	for _, tc := range []struct {
		name, script string
		want         int
	}{
		{"command", step, 7},
		{"step that outlives the command", `env --default-signal=INT sh -c "$0" & wait`, 130},
		{"command in another session", `exec setsid sh -c "$0"`, 7},
		{"leftovers", `sleep 600 & setsid -f sleep 600; ` + step, 7},
	} {
		ctx, cancel := context.WithTimeout(t.Context(), e2eTimeout)
		t.Cleanup(cancel)
		master, terminal := s.openTerminal()
		cmd := exec.CommandContext(ctx, binary, "lock", "job", "--url", s.url, "--ttl", "1h", "--", "sh", "-c", tc.script, step)
		cmd.Stdin = terminal
		cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
		output := bufio.NewReader(must.Get(cmd.StdoutPipe())(t))
		must.Do(t, errors.Join(cmd.Start(), terminal.Close()))

		must.Get(output.ReadString('\n'))(t)
		must.Get(master.WriteString("\x03"))(t)

		rest := must.Get(io.ReadAll(output))(t) // returns once all processes of the job have ended
		if err := cmd.Wait(); cmd.ProcessState.ExitCode() != tc.want || string(rest) != "cleaned\n" {
			t.Errorf("%s: henge lock ended with %v after the output %q, want exit code %d after the cleanup", tc.name, err, rest, tc.want)
		}
	}
}

package main

import (
	"bufio"
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/hengedb/henge/internal/must"
)

// SIGTERM reaches a grandchild of the command, although no process in between forwards it.
func TestLock_SignalsDescendants(t *testing.T) {
	s, binary := startNode(t), hengeBinary(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*e2eTimeout)
	defer cancel()
	// Without a signal, the grandchild ends silently once henge has exited and the test has waited for it.
	const grandchild = `trap "echo terminated; exit" TERM; echo running; while kill -0 $1; do sleep 0.1; done`
	holder := exec.CommandContext(ctx, binary, "lock", "job", "--url", s.url, "--ttl", "1h", "--",
		"sh", "-c", `(sh -c "$0" sh $PPID; true); true`, grandchild)
	out, in, err := os.Pipe() // unlike StdoutPipe, it stays open after Wait
	must.Do(t, err)
	defer out.Close() //nolint:errcheck // only read
	holder.Stdout = in
	must.Do(t, errors.Join(holder.Start(), in.Close()))
	lines := bufio.NewReader(out)
	must.Get(lines.ReadString('\n'))(t)
	must.Do(t, holder.Process.Signal(syscall.SIGTERM))
	if err := holder.Wait(); holder.ProcessState.ExitCode() != 128+int(syscall.SIGTERM) {
		t.Errorf("the holder ended with %v, want the exit code of SIGTERM", err)
	}
	if rest := string(must.Get(io.ReadAll(lines))(t)); rest != "terminated\n" {
		t.Errorf("the grandchild printed %q, want that it was terminated", rest)
	}
}

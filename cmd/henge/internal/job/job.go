// Package job runs a command so that it cannot outlive its caller, or a deadline that the caller keeps extending.
//
// On Linux a job is the command and all its descendants. The caller cannot end them itself once it has been killed or
// stopped, so it executes its own binary again as a supervisor:
//
//	caller ── socket ── supervisor ── command ── descendants
//
// The supervisor is a child subreaper (see prctl(2)), so orphans remain its descendants. It kills them all when the
// socket closes or the deadline passes. If the supervisor is killed, the caller does the same. A process group would be
// simpler to signal, but it would cut the command off from the terminal, and programs such as timeout(1) leave it.
//
// On other systems a job is the command alone, and only a running caller can end it.
package job

import (
	"bytes"
	"io"
	"os"
	"os/exec"
	"runtime"
	"syscall"
)

// Command is like exec.Command, except that it passes a script without "#!" to sh, as cron and execvp(3) do.
func Command(argv []string) *exec.Cmd {
	if path, err := exec.LookPath(argv[0]); err == nil && runtime.GOOS != "windows" && needsShell(path) {
		argv = append([]string{"/bin/sh", "-c", `exec "$0" "$@"`, path}, argv[1:]...)
	}
	return exec.Command(argv[0], argv[1:]...) //nolint:noctx // the Job ends it
}

// needsShell reports whether a file is text that names no interpreter. An unreadable file may be a valid binary.
func needsShell(path string) bool {
	file, err := os.Open(path)
	if err != nil {
		return false
	}
	defer file.Close() //nolint:errcheck // only read

	head, err := io.ReadAll(io.LimitReader(file, 128))
	return err == nil && !bytes.HasPrefix(head, []byte("#!")) && bytes.IndexByte(head, 0) < 0
}

// Exit describes how the command ended.
type Exit struct {
	Status       syscall.WaitStatus
	Failure      string // why there is no status
	NotStarted   bool   // the command could not be executed
	HasLeftovers bool   // other processes of the job were still running
}

// Exited returns a channel that receives one value, when the command has ended.
func (j *Job) Exited() <-chan Exit { return j.exited }

// Done returns a channel that is closed when all processes of the job have ended, or have been detached.
func (j *Job) Done() <-chan struct{} { return j.done }

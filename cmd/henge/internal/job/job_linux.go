package job

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Job is a running command with its descendants. Its methods are not safe for concurrent use.
type Job struct {
	socket *os.File
	exited chan Exit
	done   chan struct{}
}

// request is a message to the supervisor, with one field set. The only message from the supervisor is an Exit.
type request struct {
	Deadline  time.Time
	Signal    syscall.Signal
	Terminate bool
	Interrupt bool
	Detach    bool
}

// Start starts cmd under a supervisor, which kills the job at the deadline. It modifies cmd. A process can run only one
// job at a time, and must have no other children that matter, because all are killed if the supervisor dies.
func Start(cmd *exec.Cmd, deadline time.Time) (*Job, error) {
	if cmd.Err != nil {
		return nil, cmd.Err
	}

	// The supervisor inherits its end under the same number. Cmd.ExtraFiles would move it to descriptor 3, and replace
	// whatever the user's shell has opened there for the command.
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	if err != nil {
		return nil, fmt.Errorf("create the supervisor's socket: %w", err)
	}
	defer unix.Close(fds[1]) //nolint:errcheck // the supervisor has its own descriptor
	unix.CloseOnExec(fds[0])
	j := &Job{socket: os.NewFile(uintptr(fds[0]), "supervisor"), exited: make(chan Exit, 1), done: make(chan struct{})}
	j.SetDeadline(deadline)

	cmd.Args = append([]string{supervisorName, strconv.Itoa(fds[1]), cmd.Path}, cmd.Args...)
	cmd.Path = "/proc/self/exe" // works even if an upgrade has replaced the file
	if err = setSubreaper(1); err == nil {
		err = cmd.Start()
	}
	if err != nil {
		_ = j.socket.Close()
		return nil, fmt.Errorf("start the supervisor: %w", err)
	}

	go j.wait(cmd)
	return j, nil
}

// wait reports the command's exit, and then the end of the job.
func (j *Job) wait(supervisor *exec.Cmd) {
	defer close(j.done)
	defer j.socket.Close() //nolint:errcheck // the supervisor has exited
	defer setSubreaper(0)  //nolint:errcheck // it succeeded in Start

	var exit Exit
	if err := json.NewDecoder(j.socket).Decode(&exit); err != nil {
		exit.Failure = "killed, because its supervisor process died"
	}
	j.exited <- exit

	// The children of a dead supervisor have become ours.
	if err := supervisor.Wait(); err != nil && !supervisor.ProcessState.Success() {
		killDescendants(func(int, syscall.WaitStatus) {})
	}
}

// send ignores errors, which mean that the job has ended.
func (j *Job) send(r request) { _ = json.NewEncoder(j.socket).Encode(r) }

// Signal sends a signal to the command alone, unless it has exited.
func (j *Job) Signal(sig os.Signal) {
	if number, ok := sig.(syscall.Signal); ok {
		j.send(request{Signal: number})
	}
}

// Terminate sends SIGTERM to all processes of the job.
func (j *Job) Terminate() { j.send(request{Terminate: true}) }

// CompleteInterrupt signals the processes that a terminal's SIGINT has missed. A running command receives SIGINT if it
// has left the process group. After its exit, the processes that have left the group or ignore SIGINT receive SIGTERM.
func (j *Job) CompleteInterrupt() { j.send(request{Interrupt: true}) }

// SetDeadline changes the time at which all processes of the job are killed.
func (j *Job) SetDeadline(deadline time.Time) {
	j.send(request{Deadline: time.Now().Add(time.Until(deadline))}) // the wall clock may have been set in the meantime
}

// Detach lets the processes that remain after the command's exit run on without supervision.
func (j *Job) Detach() { j.send(request{Detach: true}) }

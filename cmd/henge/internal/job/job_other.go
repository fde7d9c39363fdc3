//go:build !linux

package job

import (
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"time"
)

// Job is a running command.
type Job struct {
	process   *os.Process
	killTimer *time.Timer
	exited    chan Exit
	done      chan struct{}
}

// Start starts cmd, and kills it at the deadline.
func Start(cmd *exec.Cmd, deadline time.Time) (*Job, error) {
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	j := &Job{process: cmd.Process, exited: make(chan Exit, 1), done: make(chan struct{})}
	j.killTimer = time.AfterFunc(time.Until(deadline), func() { j.Signal(os.Kill) })

	go func() {
		defer close(j.done)
		defer j.killTimer.Stop()
		if err := cmd.Wait(); cmd.ProcessState == nil {
			j.exited <- Exit{Failure: err.Error()}
			return
		}
		status, _ := cmd.ProcessState.Sys().(syscall.WaitStatus) // the type on all supported systems
		j.exited <- Exit{Status: status}
	}()
	return j, nil
}

// Signal sends a signal to the command, unless it has exited.
func (j *Job) Signal(sig os.Signal) { _ = j.process.Signal(sig) }

// Terminate sends SIGTERM to the command. Windows can only kill it.
func (j *Job) Terminate() {
	if runtime.GOOS == "windows" {
		j.Signal(os.Kill)
		return
	}
	j.Signal(syscall.SIGTERM)
}

// CompleteInterrupt does nothing, because process groups and descendants are not tracked.
func (j *Job) CompleteInterrupt() {}

// SetDeadline changes the time at which the command is killed.
func (j *Job) SetDeadline(deadline time.Time) { j.killTimer.Reset(time.Until(deadline)) }

// Detach does nothing, because descendants are not tracked.
func (j *Job) Detach() {}

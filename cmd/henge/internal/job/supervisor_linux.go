package job

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// supervisorName is the supervisor's argv[0]. It does not contain "henge", so that killing the caller by name spares it.
const supervisorName = "lock-supervisor"

// killInterval is the pause between two rounds of SIGKILL. One round misses the processes that are forked during it.
const killInterval = 20 * time.Millisecond

// init turns the process into the supervisor, in any binary that can call Start. It also runs on the main thread, which
// Pdeathsig needs, because that signal is sent when the parent thread exits.
func init() {
	if len(os.Args) < 4 || os.Args[0] != supervisorName {
		return
	}
	fd, err := strconv.Atoi(os.Args[1])
	if err != nil {
		os.Exit(2)
	}
	unix.CloseOnExec(fd)

	s := &supervisor{socket: os.NewFile(uintptr(fd), "caller"), group: unix.Getpgrp()}
	if err := s.run(os.Args[2], os.Args[3:]); err != nil {
		s.report(Exit{Failure: err.Error(), NotStarted: true})
	}
	os.Exit(0)
}

// supervisor is the state of the supervisor process.
type supervisor struct {
	socket  *os.File
	group   int   // the caller's process group
	command int   // the command's pid; 0 once it has been reaped, after which the pid may be reused
	exit    *Exit // set from the reaping of the command until it is reported
}

// run starts the command, and returns when the job has ended or has been detached. It fails only if the command
// has not started.
func (s *supervisor) run(path string, argv []string) error {
	// Survive the signals that a terminal or service manager sends to all processes. Unlike signal.Ignore, a handler is
	// not inherited by the command.
	signal.Notify(make(chan os.Signal, 1), append(ForwardedSignals(), os.Interrupt, syscall.SIGTERM)...)
	childExited := make(chan os.Signal, 1)
	signal.Notify(childExited, syscall.SIGCHLD)

	if err := setSubreaper(1); err != nil {
		return err
	}
	if err := s.startCommand(path, argv); err != nil {
		return err
	}

	if s.serve(childExited) {
		killDescendants(s.recordExit)
	}
	s.reportExit(false)
	return nil
}

// startCommand starts the command in the caller's process group, which the supervisor leaves so that it outlasts a
// SIGKILL or Ctrl-Z for that group. It leaves first, or such a signal could end it while the job is already running.
func (s *supervisor) startCommand(path string, argv []string) (err error) {
	leaveGroup := func() { _ = unix.Setpgid(0, 0) } // fails only for a session leader
	attributes := &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}

	if s.group != 0 {
		attributes.Setpgid = true
		attributes.Pgid = s.group
		leaveGroup()
	} else { // the group has no ID in this PID namespace, so the command can only inherit it
		defer leaveGroup()
	}

	s.command, err = syscall.ForkExec(path, argv, &syscall.ProcAttr{Env: os.Environ(), Files: []uintptr{0, 1, 2}, Sys: attributes})
	return err
}

// serve handles the caller's requests and reaps children. It reports whether the job must be killed.
func (s *supervisor) serve(childExited <-chan os.Signal) (mustKill bool) {
	requests := make(chan request)
	go func() {
		defer close(requests)
		for decoder := json.NewDecoder(s.socket); ; {
			var r request
			if decoder.Decode(&r) != nil {
				return
			}
			requests <- r
		}
	}()

	var deadline <-chan time.Time
	for {
		select {
		case <-deadline:
			return true
		case <-childExited:
			if !reap(s.recordExit) {
				return false
			}
			s.reportExit(true)
		case r, isCallerAlive := <-requests:
			switch {
			case !isCallerAlive:
				return true
			case r.Detach:
				return false
			case r.Terminate:
				signalDescendants(syscall.SIGTERM)
			case r.Interrupt:
				s.completeInterrupt()
			case r.Signal != 0:
				s.signalCommand(r.Signal)
			case time.Until(r.Deadline) <= 0:
				return true
			default:
				deadline = time.After(time.Until(r.Deadline))
			}
		}
	}
}

func (s *supervisor) signalCommand(sig syscall.Signal) {
	if s.command != 0 {
		_ = syscall.Kill(s.command, sig) // it may belong to another user
	}
}

func (s *supervisor) completeInterrupt() {
	if s.command != 0 {
		if s.hasLeftGroup(s.command) {
			s.signalCommand(syscall.SIGINT)
		}
		return
	}

	// The other processes may still be cleaning up, because a shell need not wait for a step after SIGINT.
	for _, pid := range descendants() {
		if s.hasLeftGroup(pid) || ignoresInterrupt(pid) {
			_ = syscall.Kill(pid, syscall.SIGTERM) // it may have exited, or belong to another user
		}
	}
}

func (s *supervisor) hasLeftGroup(pid int) bool {
	group, err := unix.Getpgid(pid)
	return err == nil && group != s.group
}

// ignoresInterrupt reports whether a process ignores SIGINT, as those do that a script starts with "&".
func ignoresInterrupt(pid int) bool {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)) // empty if the process has exited
	_, field, _ := strings.Cut(string(status), "\nSigIgn:")
	var mask uint64
	_, err := fmt.Sscanf(field, "%x", &mask)
	return err == nil && mask&(1<<(syscall.SIGINT-1)) != 0
}

func (s *supervisor) recordExit(pid int, status syscall.WaitStatus) {
	if pid == s.command {
		s.command = 0
		s.exit = &Exit{Status: status}
	}
}

// reportExit reports the command's exit once, if it has been reaped.
func (s *supervisor) reportExit(hasLeftovers bool) {
	if s.exit != nil {
		s.exit.HasLeftovers = hasLeftovers
		s.report(*s.exit)
		s.exit = nil
	}
}

// report ignores errors, which mean that the caller has died.
func (s *supervisor) report(exit Exit) { _ = json.NewEncoder(s.socket).Encode(exit) }

func setSubreaper(value uintptr) error {
	return os.NewSyscallError("prctl", unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, value, 0, 0, 0))
}

// reap collects the children that have exited, and reports whether any others remain.
func reap(onExit func(pid int, status syscall.WaitStatus)) (hasChildren bool) {
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, syscall.WNOHANG, nil)
		if pid <= 0 {
			return !errors.Is(err, syscall.ECHILD)
		}
		onExit(pid, status)
	}
}

// killDescendants returns when this process has no descendants left. It waits for those that it may not kill.
func killDescendants(onExit func(pid int, status syscall.WaitStatus)) {
	for reap(onExit) {
		signalDescendants(syscall.SIGKILL)
		time.Sleep(killInterval)
	}
}

func signalDescendants(sig syscall.Signal) {
	for _, pid := range descendants() {
		_ = syscall.Kill(pid, sig) // it may have exited, or belong to another user
	}
}

// descendants lists parents before their children, so that a script is signalled before it can start its next step.
func descendants() (pids []int) {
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

	for queue := children[os.Getpid()]; len(queue) > 0; queue = append(queue[1:], children[queue[0]]...) {
		pids = append(pids, queue[0])
	}
	return pids
}

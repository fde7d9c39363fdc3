package timerslack

import (
	"os"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// timerSlack is how late the kernel may fire this process's timers. Twenty times the default of 50 µs eliminates most
// of the CPU cost of the wakeups of sysmon, the Go runtime's monitor thread. Much more would noticeably delay the
// handoff of work between threads.
const timerSlack = time.Millisecond

// Relax sets the timer slack of all threads to timerSlack by re-executing the program once. That is necessary because a
// thread can set only its own slack and sysmon starts before main, whereas the slack survives exec and is inherited by
// new threads. If a step fails, the program continues with the default slack.
func Relax() {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if threadSlack() >= timerSlack || unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(timerSlack), 0, 0, 0) != nil || threadSlack() < timerSlack {
		return // already re-executed, or slack is unavailable, as under a real-time policy
	}
	if program, err := os.Executable(); err == nil {
		_ = syscall.Exec(program, os.Args, os.Environ())
	}
}

// threadSlack returns the timer slack of the calling thread, or 0 if it cannot be read.
func threadSlack() time.Duration {
	ns, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err != nil {
		return 0
	}
	return time.Duration(ns)
}

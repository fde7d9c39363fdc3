//go:build unix

package job

import (
	"os"
	"os/signal"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// ForwardedSignals returns the signals whose meaning is up to the command, such as a reload. It omits those that are
// ignored, as SIGHUP is under nohup, because the command inherits that only if we install no handler.
func ForwardedSignals() []os.Signal {
	return slices.DeleteFunc([]os.Signal{syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGUSR1, syscall.SIGUSR2}, signal.Ignored)
}

// IsForeground reports whether this process, and so its job, is in the process group that receives a terminal's Ctrl-C.
func IsForeground() bool {
	terminal, err := os.Open("/dev/tty")
	if err != nil {
		return false // there is no controlling terminal
	}
	defer terminal.Close() //nolint:errcheck // nothing was written

	foreground, terminalErr := unix.IoctlGetInt(int(terminal.Fd()), unix.TIOCGPGRP)
	own, groupErr := unix.Getpgid(0)
	return terminalErr == nil && groupErr == nil && foreground == own
}

//go:build unix

package job

import (
	"os"
	"os/signal"
	"slices"
	"syscall"
)

// ForwardedSignals returns the signals whose meaning is up to the command, such as a reload. It omits those that are
// ignored, as SIGHUP is under nohup, because the command inherits that only if we install no handler.
func ForwardedSignals() []os.Signal {
	return slices.DeleteFunc([]os.Signal{syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGUSR1, syscall.SIGUSR2}, signal.Ignored)
}

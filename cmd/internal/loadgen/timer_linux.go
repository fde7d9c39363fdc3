package loadgen

import (
	"context"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// fdTimer is a timerfd. Its expiry reaches the Go runtime as a network event, so neither the millisecond resolution of
// the runtime's poller nor the timer slack delays it.
type fdTimer struct {
	fd     int
	file   *os.File // owns fd
	detach func() bool
}

// newPreciseTimer returns an fdTimer, or a runtimeTimer if the process is out of file descriptors.
func newPreciseTimer(ctx context.Context) timer {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return newRuntimeTimer(ctx)
	}
	file := os.NewFile(uintptr(fd), "timerfd")
	// Setting the deadline fails only if the timer is closed, and then there is no sleep to interrupt.
	return fdTimer{fd, file, context.AfterFunc(ctx, func() { _ = file.SetReadDeadline(time.Now()) })}
}

func (t fdTimer) sleep(d time.Duration) bool {
	if err := unix.TimerfdSettime(t.fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(d))}, nil); err != nil {
		panic("loadgen: cannot arm an open timerfd: " + err.Error())
	}
	var expirations [8]byte
	_, err := t.file.Read(expirations[:])
	return err == nil
}

func (t fdTimer) close() {
	t.detach()
	_ = t.file.Close() // a timer has no data to lose
}

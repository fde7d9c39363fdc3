package api

import "golang.org/x/sys/unix"

// canDetectHangup reports whether isPeerClosed works on this platform.
const canDetectHangup = true

// isPeerClosed reports whether the peer has closed, half-closed or reset the socket. POLLRDHUP detects this even if
// there is unread data, such as a pipelined request or a TLS close_notify.
func isPeerClosed(fd uintptr) bool {
	fds := [1]unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
	n, err := unix.Poll(fds[:], 0)
	return err == nil && n > 0
}

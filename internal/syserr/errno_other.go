//go:build !windows

package syserr

import "syscall"

// posixErrnos is empty, because this system returns POSIX errors.
var posixErrnos map[syscall.Errno]syscall.Errno

//go:build unix

package api

import "syscall"

// openFileLimit returns the process's limit on file descriptors, capped at 2*maxConns, or 0 if it is unknown.
func openFileLimit() int {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return 0
	}
	return int(min(limit.Cur, 2*maxConns))
}

//go:build unix

package fdlimit

import (
	"math"
	"syscall"
)

// Get returns the soft limit on file descriptors, or 0 if it is unknown.
func Get() int {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return 0
	}
	return int(min(limit.Cur, math.MaxInt32))
}

package disk

import (
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// canShrink reports whether exclusiveSize is implemented on this platform.
const canShrink = true

// exclusiveSize returns the size of an unlinked file, or 0 if truncating it could affect somebody else: that is, if it
// has a hard link or is open elsewhere, as during a backup or while Repair.Locate reads it. The kernel grants a write
// lease only to the sole user of a file.
func exclusiveSize(f *os.File) int64 {
	var stat syscall.Stat_t
	if err := syscall.Fstat(int(f.Fd()), &stat); err != nil || stat.Nlink > 0 {
		return 0
	}
	for _, lease := range []int{unix.F_WRLCK, unix.F_UNLCK} {
		if _, err := unix.FcntlInt(f.Fd(), unix.F_SETLEASE, lease); err != nil {
			return 0
		}
	}
	return stat.Size
}

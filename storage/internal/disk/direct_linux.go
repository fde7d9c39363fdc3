package disk

import (
	"golang.org/x/sys/unix"
)

// setDirectIO sets or clears O_DIRECT on an open file. It fails if the file system does not support direct I/O.
func setDirectIO(fd uintptr, mode ioMode) error {
	flags, err := unix.FcntlInt(fd, unix.F_GETFL, 0)
	if err != nil {
		return err
	}

	flags &^= unix.O_DIRECT
	if mode == directIO {
		flags |= unix.O_DIRECT
	}
	_, err = unix.FcntlInt(fd, unix.F_SETFL, flags)
	return err
}

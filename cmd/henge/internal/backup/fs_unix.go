//go:build unix && !aix

package backup

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

func tryLockExclusive(f *os.File) error { return flock(f, unix.LOCK_EX|unix.LOCK_NB) }
func lockShared(f *os.File) error       { return flock(f, unix.LOCK_SH) }
func unlock(f *os.File) error           { return flock(f, unix.LOCK_UN) }

func flock(f *os.File, how int) error {
	for {
		switch err := unix.Flock(int(f.Fd()), how); {
		case err == nil:
			return nil
		case errors.Is(err, unix.EINTR):
		case errors.Is(err, unix.EWOULDBLOCK):
			return ErrLocked
		case errors.Is(err, unix.ENOLCK): // NFS without a lock daemon
			return errors.ErrUnsupported
		default:
			return &os.PathError{Op: "flock", Path: f.Name(), Err: err}
		}
	}
}

// syncDirectory makes the directory's entries durable. SMB and some FUSE file systems reject fsync on a directory
// and offer no alternative, so that is not an error.
func syncDirectory(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	if err = dir.Sync(); errors.Is(err, unix.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		err = nil
	}
	return errors.Join(err, dir.Close())
}

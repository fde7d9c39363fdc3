//go:build darwin || dragonfly || freebsd || linux || netbsd || openbsd

package disk

import (
	"errors"
	"io"
	"os"
	"syscall"
)

// lockedFile is a file that holds an flock until Close.
type lockedFile struct{ f *os.File }

// flock creates a file if necessary and locks it exclusively. It returns ErrLocked if the file is already locked, by
// any process and under any path.
func flock(path string) (io.Closer, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	switch {
	case errors.Is(err, syscall.EWOULDBLOCK):
		return nil, errors.Join(lockedError(path, err), f.Close())
	case err != nil:
		return nil, errors.Join(&os.PathError{Op: "flock", Path: path, Err: err}, f.Close())
	}
	return lockedFile{f}, nil
}

// Close releases the lock explicitly before it closes the file. A child process between fork and exec shares the
// descriptor, and would otherwise keep the lock alive.
func (l lockedFile) Close() error {
	return errors.Join(syscall.Flock(int(l.f.Fd()), syscall.LOCK_UN), l.f.Close())
}

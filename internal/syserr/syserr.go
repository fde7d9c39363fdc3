// Package syserr makes the operating system's errors match the constants of package syscall on every platform.
//
// On Windows, constants such as syscall.ECONNREFUSED are placeholders that no system call returns (golang/go#45621), so
// errors.Is never finds them in the errors of sockets and files.
package syserr

import (
	"errors"
	"syscall"
)

// Normalize returns an error with the text and the causes of err that also matches the POSIX equivalent of its system
// error, if it has one. On other systems than Windows, it returns err.
func Normalize(err error) error {
	if len(posixErrnos) == 0 {
		return err
	}
	return normalize(err, posixErrnos)
}

func normalize(err error, equivalents map[syscall.Errno]syscall.Errno) error {
	errno, _ := errors.AsType[syscall.Errno](err)
	if posix, found := equivalents[errno]; found {
		return normalizedError{err, posix}
	}
	return err
}

type normalizedError struct {
	error
	posix syscall.Errno
}

// Unwrap returns the original error, and its POSIX equivalent.
func (e normalizedError) Unwrap() []error { return []error{e.error, e.posix} }

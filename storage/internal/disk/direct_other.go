//go:build !linux

package disk

import "errors"

func setDirectIO(uintptr, ioMode) error { return errors.ErrUnsupported }

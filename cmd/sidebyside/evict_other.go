//go:build !linux

package main

import (
	"errors"
	"os"
)

func evictPages(*os.File) error {
	return errors.New("files can be evicted from the page cache only on Linux")
}

package main

import (
	"os"

	"golang.org/x/sys/unix"
)

// evictPages removes the clean pages of a file from the page cache.
func evictPages(f *os.File) error { return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) }

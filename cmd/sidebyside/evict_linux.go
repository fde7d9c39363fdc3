package main

import "golang.org/x/sys/unix"

// evictPages removes the clean pages of a file from the page cache.
func evictPages(fd uintptr) error { return unix.Fadvise(int(fd), 0, 0, unix.FADV_DONTNEED) }

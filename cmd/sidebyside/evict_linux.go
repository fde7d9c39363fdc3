package main

import "golang.org/x/sys/unix"

// evictPages removes the clean pages of a file from the page cache.
func evictPages(fd uintptr) error { return unix.Fadvise(int(fd), 0, 0, unix.FADV_DONTNEED) }

// syncFileSystem commits all changes to the file system that holds a file.
func syncFileSystem(fd uintptr) error { return unix.Syncfs(int(fd)) }

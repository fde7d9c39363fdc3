//go:build !linux

package main

import "errors"

var errLinuxOnly = errors.New("the page cache can be controlled only on Linux")

func evictPages(uintptr) error { return errLinuxOnly }

func syncFileSystem(uintptr) error { return errLinuxOnly }

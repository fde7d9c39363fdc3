//go:build !linux

package main

import "errors"

func evictPages(uintptr) error { return errors.New("the page cache can be controlled only on Linux") }

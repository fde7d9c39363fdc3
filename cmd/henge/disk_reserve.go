package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/replication/request"
)

const (
	// The reserve is maxDiskReserve, or 1/diskReserveDivisor of a smaller disk. It exceeds a node's low watermark, below which
	// the node rejects puts. With the default memtables, that is at most 640 MiB, and at most a tenth of the disk.
	maxDiskReserve     = 1 << 30
	diskReserveDivisor = 8

	// diskCheckBytes is how much is written between two checks. A smaller file therefore also fits on a disk that is
	// already below its reserve.
	diskCheckBytes = 1 << 20
)

// reserveWriter writes to a file until its disk is nearly full. A node may share that disk, as it does in a container.
type reserveWriter struct {
	file      *os.File
	disks     vfs.FS
	remedy    string
	unchecked int // bytes since the last successful check
}

// keepDiskReserve returns a writer for the file, whose error for a nearly full disk ends with the given remedy.
func (a *app) keepDiskReserve(file *os.File, remedy string) io.Writer {
	return &reserveWriter{file: file, disks: cmp.Or(a.disks, vfs.Default), remedy: remedy}
}

// Write implements io.Writer.
func (w *reserveWriter) Write(p []byte) (int, error) {
	w.unchecked += len(p)
	if w.unchecked >= diskCheckBytes {
		if err := w.checkRoomFor(len(p)); err != nil {
			return 0, err
		}
		w.unchecked = 0
	}
	return w.file.Write(p)
}

func (w *reserveWriter) checkRoomFor(size int) error {
	dir := filepath.Dir(w.file.Name())
	usage, err := w.disks.GetDiskUsage(dir)
	if errors.Is(err, vfs.ErrUnsupported) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("cannot read free disk space of %s: %w", dir, err)
	}

	// Some network file systems report no size, which makes the reserve zero.
	reserve := min(maxDiskReserve, usage.TotalBytes/diskReserveDivisor)
	if reserve > 0 && usage.AvailBytes < reserve+uint64(size) {
		return fmt.Errorf("not enough disk space in %s: %s must stay free for any node on that disk; %s", dir, request.Size(reserve), w.remedy)
	}
	return nil
}

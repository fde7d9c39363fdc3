// Package diskreserve keeps exports and backups from filling a disk. A node may share that disk, as it does in a container.
package diskreserve

import (
	"cmp"
	"errors"
	"fmt"
	"io"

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

// ErrFull means that a write would use the reserve.
var ErrFull = errors.New("not enough disk space")

type writer struct {
	file      io.Writer
	path      string
	disks     vfs.FS
	remedy    string
	unchecked int // bytes since the last successful check
}

// NewWriter returns a writer for a file on the disk of the given path. Once that is nearly full, it fails with ErrFull and the
// remedy. disks may be nil.
func NewWriter(file io.Writer, path string, disks vfs.FS, remedy string) io.Writer {
	return &writer{file: file, path: path, disks: cmp.Or(disks, vfs.Default), remedy: remedy}
}

// Write implements io.Writer.
func (w *writer) Write(p []byte) (int, error) {
	w.unchecked += len(p)
	if w.unchecked >= diskCheckBytes {
		if err := w.checkRoomFor(len(p)); err != nil {
			return 0, err
		}
		w.unchecked = 0
	}
	return w.file.Write(p)
}

func (w *writer) checkRoomFor(size int) error {
	usage, err := w.disks.GetDiskUsage(w.path)
	if errors.Is(err, vfs.ErrUnsupported) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("cannot read free disk space of %s: %w", w.path, err)
	}

	// Some network file systems report no size, which makes the reserve zero.
	reserve := min(maxDiskReserve, usage.TotalBytes/diskReserveDivisor)
	if reserve > 0 && usage.AvailBytes < reserve+uint64(size) {
		return fmt.Errorf("%w in %s: %s must stay free for any node on that disk; %s", ErrFull, w.path, request.Size(reserve), w.remedy)
	}
	return nil
}

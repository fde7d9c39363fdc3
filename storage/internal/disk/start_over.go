package disk

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
)

// A node that the cluster has removed starts over with an empty store. Two marker files, with the same contents, make
// that safe against a crash at any point:
//
//	MarkRemoved         OpenDirectory moves db to removed,            ClearMarkers
//	───────────▶ REMOVED ─────────────────────────────────▶ REJOINING ────────────▶ no marker
//	                     and then renames the marker
//
// Pebble is never opened while REMOVED exists, so that marker cannot outlive the store that it refers to.
const (
	removedFile   = "REMOVED"
	rejoiningFile = "REJOINING"
	removedDir    = "removed" // Pebble's files from before the node last started over
)

// MarkRemoved durably arranges for the next OpenDirectory to set the store aside, so that it opens an empty one.
// RejoinNote then returns note.
func (d *Directory) MarkRemoved(note []byte) error {
	return writeFileAtomic(d.FS, d.Path, d.FS.PathJoin(d.Path, removedFile), string(note))
}

// RejoinNote returns the note with which the previous store was marked as removed, or nil if there is none.
func (d *Directory) RejoinNote() ([]byte, error) {
	f, err := d.FS.Open(d.FS.PathJoin(d.Path, rejoiningFile))
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	note, err := io.ReadAll(f)
	return note, errors.Join(err, f.Close())
}

// ClearMarkers durably undoes MarkRemoved, and deletes the note that RejoinNote returns.
func (d *Directory) ClearMarkers() error {
	for _, name := range []string{removedFile, rejoiningFile} {
		if err := d.FS.Remove(d.FS.PathJoin(d.Path, name)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return syncDir(d.FS, d.Path)
}

// startOverIfMarked sets the store aside if MarkRemoved was called for it. The directory must be locked. The Merkle tree
// checkpoint may stay, because a new store deletes it without using it.
func (d *Directory) startOverIfMarked() error {
	marker := d.FS.PathJoin(d.Path, removedFile)
	_, err := d.FS.Stat(marker)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}

	if err == nil {
		err = d.moveStoreAside()
	}
	if err == nil {
		err = d.deleteOldStoreIfLarge()
	}
	if err == nil {
		err = d.FS.Rename(marker, d.FS.PathJoin(d.Path, rejoiningFile))
	}
	if err == nil {
		err = syncDir(d.FS, d.Path)
	}
	if err != nil {
		return fmt.Errorf("set aside the data of a removed node: %w", err)
	}
	return nil
}

// moveStoreAside replaces removedDir by Pebble's directory, unless an attempt before a crash has done so.
func (d *Directory) moveStoreAside() error {
	names, err := d.FS.List(d.Pebble())
	if err != nil || !slices.ContainsFunc(names, func(name string) bool { return name != lockFile }) {
		return err
	}

	// Pebble's lock file is among the files that move, and Windows cannot rename a directory that has an open file.
	err = d.lock.Close()
	d.lock = nil
	if err != nil {
		return err
	}

	aside := d.FS.PathJoin(d.Path, removedDir)
	if err := d.FS.RemoveAll(aside); err != nil {
		return err
	}
	if err := d.FS.Rename(d.Pebble(), aside); err != nil {
		return err
	}

	// The rename must be durable first, or a crash could leave the new, empty directory in place of the old store.
	if err := syncDir(d.FS, d.Path); err != nil {
		return err
	}
	if err := mkdirAllSynced(d.FS, d.Pebble()); err != nil {
		return err
	}
	return d.lockPebble()
}

// deleteOldStoreIfLarge deletes removedDir unless twice its size is free. The node is about to receive as much data
// again, and automatic joins do not check for disk space.
func (d *Directory) deleteOldStoreIfLarge() error {
	aside := d.FS.PathJoin(d.Path, removedDir)
	names, err := d.FS.List(aside)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}

	size := uint64(0)
	for _, name := range names {
		info, err := d.FS.Stat(d.FS.PathJoin(aside, name))
		if err != nil {
			return err
		}
		size += uint64(info.Size())
	}

	// If the file system does not report its free space, keep the data.
	if usage, err := d.FS.GetDiskUsage(d.Path); err == nil && usage.AvailBytes < 2*size {
		return d.FS.RemoveAll(aside)
	}
	return nil
}

package disk

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/wal"
)

// openForReplay wraps a WAL file that pebble.Open is about to replay. If the file is damaged, it keeps a copy and lets
// Pebble read only the records before the damage. Later files are kept and skipped too, as in RocksDB's point-in-time
// recovery, because the key index and the Merkle trees are consistent only with a prefix of the writes.
//
// The files themselves are not modified, so a crash during the replay leads to the same result.
func (d *ErrorFS) openForReplay(f vfs.File, name string) (vfs.File, error) {
	intactBytes := int64(0)
	if !d.WALWasDamaged() {
		scan, isDamaged, err := d.checkWAL(f, name)
		if err != nil {
			return nil, errors.Join(fmt.Errorf("check WAL %s: %w", name, err), f.Close())
		}
		if !isDamaged {
			return f, nil
		}
		intactBytes = scan.intactBytes
		d.foundDamagedWAL.Store(true)
	}

	if err := d.keepWAL(name); err != nil {
		return nil, errors.Join(fmt.Errorf("keep damaged WAL %s: %w", name, err), f.Close())
	}
	return prefixFile{File: f, prefix: io.LimitReader(f, intactBytes)}, nil
}

// checkWAL reports whether a WAL file has lost records that were durable.
func (d *ErrorFS) checkWAL(f vfs.File, name string) (scan *walScan, isDamaged bool, err error) {
	number, _, _ := wal.ParseLogFilename(d.PathBase(name)) // Pebble chose the name
	scan, err = scanWAL(f, uint32(number))
	if err != nil || scan.endsCleanly() {
		return scan, false, err
	}

	// Only the newest file can have a torn tail, because Pebble syncs each before it creates the next.
	names, err := d.List(d.PathDir(name))
	hasSuccessor := slices.ContainsFunc(names, func(other string) bool {
		otherNumber, _, ok := wal.ParseLogFilename(other)
		return ok && otherNumber > number
	})
	return scan, hasSuccessor || scan.wasInvalidChunkSynced(), err
}

// keepWAL durably links or copies a WAL file into Directory.DamagedWAL, because Pebble deletes it after the replay.
func (d *ErrorFS) keepWAL(name string) error {
	if err := mkdirAllSynced(d.FS, d.damagedWALDir); err != nil {
		return err
	}

	// The suffix hides the file from jobs that clean up logs. A copy from an interrupted start may be incomplete.
	kept := d.PathJoin(d.damagedWALDir, d.PathBase(name)+".damaged")
	if err := d.FS.Remove(kept); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := vfs.LinkOrCopy(d.FS, name, kept); err != nil {
		return err
	}
	return syncDir(d.FS, d.damagedWALDir)
}

// WALWasDamaged reports whether pebble.Open replayed only the part of the WAL before a damaged record.
func (d *ErrorFS) WALWasDamaged() bool { return d.foundDamagedWAL.Load() }

// prefixFile is a file whose sequential reads end early.
type prefixFile struct {
	vfs.File
	prefix io.Reader
}

// Read implements vfs.File.
func (f prefixFile) Read(p []byte) (int, error) { return f.prefix.Read(p) }

package disk

import (
	"os"
	"strings"
)

// removeChunkBytes is how much of an obsolete sstable is freed at a time. A file system that is mounted with discard
// blocks the device while it frees a file: deleting 8 MiB at once delayed WAL fsyncs by 7 ms. Pebble's
// TargetByteDeletionRate does not help, because it pauses only between files.
const removeChunkBytes = 512 << 10

// Remove implements vfs.FS. While the store serves requests, it frees an obsolete sstable gradually, like RocksDB's
// delete scheduler. The file is unlinked first, so a truncated sstable is never visible under its name.
func (d *ErrorFS) Remove(name string) error {
	remove := func() error { return d.FS.Remove(name) }
	canPace := canShrink && d.onOS && d.opened.Load()
	if !canPace || !strings.HasSuffix(name, ".sst") || onStoreGoroutine() {
		return d.runRetryableOp(remove)
	}

	// The open descriptor keeps the file's space allocated after the unlink.
	f, err := os.OpenFile(name, os.O_WRONLY, 0)
	if err != nil {
		return d.runRetryableOp(remove)
	}
	defer f.Close() //nolint:errcheck // frees whatever is left of the file
	if err := d.runRetryableOp(remove); err != nil {
		return err
	}

	for size := exclusiveSize(f) - removeChunkBytes; size > 0 && !d.isClosingOrFailed(); size -= removeChunkBytes {
		pause := d.pacer.pauseAfterFreeing(removeChunkBytes, d.clock.Now())
		if pause == 0 || f.Truncate(size) != nil {
			break
		}
		d.sleep(pause)
	}
	return nil
}

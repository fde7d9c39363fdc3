package disk

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"strings"
)

// This file detects a WAL that another program has removed. Pebble names its WAL files *.log, so jobs that clean up or
// rotate logs match them, and Pebble itself does not notice.

// currentWAL is the WAL file that Pebble writes to.
type currentWAL struct {
	name string
	file *walFile
}

// LostWAL returns the name of the current WAL file if it has been deleted, renamed or truncated, and otherwise "". Other
// errors are left to the writes, which fail the store.
func (d *ErrorFS) LostWAL() string {
	wal := d.currentWAL.Load()
	if wal == nil {
		return ""
	}
	hasData := wal.file.hasData.Load()

	// A record's header is never all zeros. After a truncation, the next write leaves a hole there.
	var header [8]byte
	var f interface {
		io.ReaderAt
		io.Closer
	}
	var err error
	if d.onOS {
		f, err = os.Open(wal.name) // vfs would probe for sync_file_range each time
	} else {
		f, err = d.FS.Open(wal.name)
	}
	if err == nil {
		_, err = f.ReadAt(header[:], 0)
		err = errors.Join(err, f.Close())
	}
	isEmpty := (err == nil || errors.Is(err, io.EOF)) && header == [8]byte{}
	isLost := errors.Is(err, fs.ErrNotExist) || hasData && isEmpty

	if !isLost || d.currentWAL.Load() != wal { // Pebble may have flushed and recycled the file meanwhile
		return ""
	}
	return wal.name
}

// noteOpened records what pebble.Open reads.
func (d *ErrorFS) noteOpened(name string) {
	switch {
	case d.isWAL(name):
		d.replayedWAL.Store(true)
	case strings.HasPrefix(d.PathBase(name), "OPTIONS-"):
		d.foundOptions.Store(true)
	}
}

// WALWasMissing reports whether pebble.Open found an existing database, but no WAL to replay. Pebble always leaves one,
// even after a clean shutdown, and creates the first one before the OPTIONS file. Listing the directory would not do,
// because it also holds obsolete WAL files.
func (d *ErrorFS) WALWasMissing() bool { return d.foundOptions.Load() && !d.replayedWAL.Load() }

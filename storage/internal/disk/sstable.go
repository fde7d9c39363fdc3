package disk

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/syserr"
)

// sstableFile is an sstable that is open for reading and verifies block checksums itself, at about 1 µs per block. On a
// checksum mismatch, Pebble tries flipping every bit of the block to diagnose the error. That takes so much CPU, on
// every read of the block, that requests would time out although another replica could serve them in a millisecond.
// Returning a corruption error from ReadAt skips the diagnosis.
type sstableFile struct {
	vfs.File
	fs   *ErrorFS
	name string
	size int64
}

// blockTrailerSize covers a block's compression type and checksum.
const blockTrailerSize = 5

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checksum returns the CRC of b as Pebble stores it, which is masked as in LevelDB: rotated, plus a constant.
func checksum(b []byte) uint32 {
	crc := crc32.Checksum(b, castagnoli)
	return (crc>>15 | crc<<17) + 0xa282ead8
}

// Open implements vfs.FS.
func (d *ErrorFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	if !d.opened.Load() {
		d.noteOpened(name)
	}
	f, err := d.FS.Open(name, opts...)
	if err == nil && !d.opened.Load() && d.isWAL(name) {
		return d.openForReplay(f, name)
	}
	if err != nil || !strings.HasSuffix(name, ".sst") {
		return f, err
	}
	info, err := f.Stat()
	if err != nil {
		_ = f.Close() // the Stat error is the relevant one
		return nil, err
	}
	return &sstableFile{File: f, fs: d, name: d.PathBase(name), size: info.Size()}, nil
}

// ReadAt reads one block and verifies its checksum. The footer, at the end of the file, has a different format and is
// not verified. Media errors are reported as corruption too, because Pebble would treat them as transient and retry the
// compaction forever without reporting anything.
func (f *sstableFile) ReadAt(p []byte, off int64) (int, error) {
	n, err := f.timedRead(p, off)
	if n < len(p) && isMediaError(err) {
		return n, fmt.Errorf("%w: sstable %s: cannot read block at offset %d: %w", pebble.ErrCorruption, f.name, off, err)
	}
	if err != nil || off+int64(n) >= f.size || n < blockTrailerSize {
		return n, err
	}

	if checksum(p[:n-4]) != binary.LittleEndian.Uint32(p[n-4:n]) {
		return n, fmt.Errorf("%w: sstable %s: checksum mismatch in block at offset %d", pebble.ErrCorruption, f.name, off)
	}
	return n, nil
}

// maxTimedReadBytes excludes blocks with large values from the latency estimate, because they take long on any disk.
const maxTimedReadBytes = 256 << 10

func (f *sstableFile) timedRead(p []byte, off int64) (int, error) {
	if len(p) <= maxTimedReadBytes {
		began := f.fs.recentReads.begin(f.fs.clock.Now())
		defer func() { f.fs.recentReads.end(began, f.fs.clock.Now()) }()
	}

	return f.File.ReadAt(p, off)
}

// errUnclean is EUCLEAN, which package syscall defines only on Linux.
const errUnclean = syscall.Errno(117)

// isMediaError reports whether err indicates a bad sector, a file system checksum failure or a truncated file.
func isMediaError(err error) bool {
	err = syserr.Normalize(err)
	return errors.Is(err, syscall.EIO) || errors.Is(err, syscall.EBADMSG) || errors.Is(err, errUnclean) || errors.Is(err, io.EOF)
}

package disk

import (
	"errors"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// chunkBytes is the unit in which a flush or compaction writes and is paced. Pebble writes each 4 KiB block separately,
// and the system calls cost a tenth of the CPU of a 10 KiB put. A larger chunk would occupy the processor for longer
// than a request takes.
const chunkBytes = 64 << 10

// pacedFile is an sstable that a flush or compaction writes sequentially. It buffers writes, so an error may be returned
// by a later call. That is safe because Pebble syncs an sstable before it uses it.
//
// Unlike the WAL, it goes through the page cache. Direct reads and writes would save a third of a compaction's CPU, but the
// next get of each block would have to read the disk, at more than twice the CPU, even if the store fits in memory.
type pacedFile struct {
	vfs.File
	fs      *ErrorFS
	buffer  []byte
	written int64 // bytes passed to File

	resumed     time.Time // when the file was created, or its writer last paused
	sinceResume int       // bytes written since then
	syncsFully  bool      // the platform cannot start writeback without a full fsync
}

// Write implements vfs.File.
func (f *pacedFile) Write(p []byte) (int, error) {
	f.fs.recordBlock(int64(len(p)))
	for rest := p; len(rest) > 0; {
		n := min(len(rest), chunkBytes-len(f.buffer))
		f.buffer = append(f.buffer, rest[:n]...)
		rest = rest[n:]
		if len(f.buffer) < chunkBytes {
			break
		}

		if err := f.flush(); err != nil {
			return 0, err
		}
		if err := f.maybePause(); err != nil {
			return 0, err
		}
	}

	AwaitHeap(int64(len(p))) // the next block may be as large
	return len(p), nil
}

// flush writes the buffer to the file.
func (f *pacedFile) flush() error {
	if len(f.buffer) == 0 {
		return nil
	}
	n, err := f.File.Write(f.buffer)
	f.buffer = f.buffer[:copy(f.buffer, f.buffer[n:])]
	f.written += int64(n)
	f.sinceResume += n
	return err
}

// maybePause sleeps if the pacer requires it, and lets the disk write the new data meanwhile. Pebble's BytesPerSync
// alone leaves more than 1 MiB to the final fsync, and a WAL fsync waits behind all of it: beside a writer at 20 MB/s,
// the p99 of fsyncs was 1.75 ms that way, and 0.8 ms this way, as on an idle disk.
func (f *pacedFile) maybePause() (err error) {
	now := f.fs.clock.Now()
	pause := f.fs.pacer.pauseAfter(f.sinceResume, now.Sub(f.resumed), now)
	if pause == 0 {
		return nil
	}
	if !f.syncsFully {
		f.syncsFully, err = f.File.SyncTo(f.written)
		if err != nil {
			return err
		}
	}
	f.fs.sleep(pause - f.fs.clock.Now().Sub(now))
	f.resumed = f.fs.clock.Now()
	f.sinceResume = 0
	return nil
}

// Sync implements vfs.File.
func (f *pacedFile) Sync() error {
	if err := f.flush(); err != nil {
		return err
	}
	return f.File.Sync()
}

// SyncData implements vfs.File.
func (f *pacedFile) SyncData() error {
	if err := f.flush(); err != nil {
		return err
	}
	return f.File.SyncData()
}

// SyncTo implements vfs.File.
func (f *pacedFile) SyncTo(length int64) (full bool, err error) {
	if err := f.flush(); err != nil { // on some platforms SyncTo is a full fsync, which must cover all writes
		return false, err
	}
	return f.File.SyncTo(length)
}

// Close implements vfs.File.
func (f *pacedFile) Close() error { return errors.Join(f.flush(), f.File.Close()) }

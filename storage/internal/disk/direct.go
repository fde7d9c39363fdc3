package disk

import (
	"errors"
	"syscall"
	"unsafe"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// ioMode says whether a file's writes go through the page cache.
type ioMode int

const (
	bufferedIO ioMode = iota
	directIO
)

const (
	// directAlignment is the alignment of the address, offset and length of a direct write. It covers the sector sizes
	// of common disks.
	directAlignment = 4 << 10
	// directBufferSize is the largest direct write. It is large because the writes are synchronous, so a large value
	// pays the disk's latency once for each.
	directBufferSize = 1 << 20
)

// directWriter appends to a WAL with direct I/O. The WAL is read only after a crash, so the page cache adds nothing but
// the cost of allocating its pages and writing them back, which is a tenth of the CPU of a put at 500 puts per second.
//
// Like the page cache, directWriter rewrites the last partial block whenever that grows, and its writes are durable only
// after an fsync. It pads that block with zeros, which Pebble reads as the end of the WAL.
type directWriter struct {
	file    vfs.File
	buffer  []byte // the WAL from offset on
	offset  int64  // a multiple of directAlignment
	isDirty bool   // buffer has bytes that the file does not
}

// newDirectWriter switches an empty or recycled WAL to direct I/O. It returns nil if the file does not support that.
func newDirectWriter(file vfs.File) *directWriter {
	if setDirectIO(file.Fd(), directIO) != nil {
		return nil
	}
	return &directWriter{file: file, buffer: alignedBuffer(directBufferSize)[:0]}
}

// fill buffers as much of p as fits, and returns the rest, which must wait for a flush.
func (w *directWriter) fill(p []byte) (rest []byte) {
	n := min(len(p), cap(w.buffer)-len(w.buffer))
	w.buffer = append(w.buffer, p[:n]...)
	w.isDirty = true
	return p[n:]
}

// flush writes the buffer to the file. After an error the buffer is unchanged, so that flush can be retried.
func (w *directWriter) flush() error {
	if !w.isDirty {
		return nil
	}

	padded := w.buffer[:alignUp(int64(len(w.buffer)))]
	clear(padded[len(w.buffer):])
	_, err := w.file.WriteAt(padded, w.offset)
	if errors.Is(err, syscall.EINVAL) && setDirectIO(w.file.Fd(), bufferedIO) == nil { // the disk has larger sectors
		_, err = w.file.WriteAt(padded, w.offset)
	}
	if err != nil {
		return err
	}

	// Keep the last partial block, which the next flush writes again.
	complete := len(w.buffer) - len(w.buffer)%directAlignment
	w.buffer = append(w.buffer[:0], w.buffer[complete:]...)
	w.offset += int64(complete)
	w.isDirty = false
	return nil
}

func alignUp(n int64) int64 { return (n + directAlignment - 1) / directAlignment * directAlignment }

// alignedBuffer returns zeros whose address and capacity are suitable for direct I/O.
func alignedBuffer(size int) []byte {
	b := make([]byte, size+directAlignment)
	skip := int(-uintptr(unsafe.Pointer(&b[0])) % directAlignment)
	return b[skip : skip+size : skip+size]
}

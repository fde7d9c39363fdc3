package main

import (
	"encoding/binary"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/internal/walltime"
	"github.com/hengedb/henge/storage/clock"
)

// offsetBytes is the size of a clock offset file, which holds big-endian nanoseconds.
const offsetBytes = 8

// offsetClock adds the offset in a file to the system's wall clock, to simulate clock skew in tests. As with a real
// clock step, monotonic time and timers are unaffected. Every call re-reads the file, at the cost of a system call,
// because tests change it while the node runs.
type offsetClock struct {
	clock.System
	file *os.File
	last atomic.Int64 // last offset read successfully
}

var _ clock.Clock = (*offsetClock)(nil)

// openOffsetClock returns an error unless the file exists and contains an offset.
func openOffsetClock(path string) (*offsetClock, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	c := &offsetClock{file: f}
	if err := c.loadOffset(); err != nil {
		_ = f.Close() // the read error is more useful
		return nil, err
	}
	return c, nil
}

func (c *offsetClock) loadOffset() error {
	var raw [offsetBytes]byte
	if n, err := c.file.ReadAt(raw[:], 0); n < offsetBytes {
		return fmt.Errorf("%s has %d bytes, want %d: %w", c.file.Name(), n, offsetBytes, err)
	}
	c.last.Store(int64(binary.BigEndian.Uint64(raw[:])))
	return nil
}

// Now returns the system time plus the offset. If the file is unreadable, it uses the last offset.
func (c *offsetClock) Now() time.Time {
	_ = c.loadOffset() // Now cannot return an error
	return walltime.Set(time.Now(), time.Duration(c.last.Load()))
}

// Close closes the file. The clock keeps its last offset.
func (c *offsetClock) Close() error { return c.file.Close() }

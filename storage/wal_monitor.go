package storage

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/storage/clock"
)

const (
	// walCheckInterval bounds how long writes go to a WAL file that has been deleted.
	walCheckInterval = time.Second
	// closeFlushTimeout is how long Close waits for a flush, which cannot finish on a full disk.
	closeFlushTimeout = 30 * time.Second
)

// WALMonitor notices if another program, usually a job that cleans up logs, removes the WAL. The store carries on in any
// case, because such a job tends to run on every machine. It also reports the damaged WAL files that Open has kept.
type WALMonitor struct {
	engine          *engine
	hasDamagedFiles atomic.Bool

	mu      sync.Mutex // guards the fields below
	timer   clock.Timer
	stopped bool
	lostAt  time.Time
	flushed <-chan struct{} // closed once the writes in the lost WAL are in sstables; nil if none was lost
}

// WasMissing reports whether Open found no WAL. The store then lacks the writes that had not been flushed.
func (m *WALMonitor) WasMissing() bool { return m.engine.fs.WALWasMissing() }

// DamagedDir returns the directory with the damaged WAL files that this or an earlier Open found, or "" if there are
// none or an operator has removed them. The store lost the writes that followed the damage.
func (m *WALMonitor) DamagedDir() string {
	if !m.hasDamagedFiles.Load() {
		return ""
	}
	return m.engine.directory.DamagedWAL()
}

// MayHaveLostWrites reports whether the WAL was missing or damaged, so that the store should be repaired at once.
func (m *WALMonitor) MayHaveLostWrites() bool { return m.WasMissing() || m.hasDamagedFiles.Load() }

// checkDamagedFiles updates hasDamagedFiles. A directory that cannot be read is assumed to have some.
func (m *WALMonitor) checkDamagedFiles() {
	names, err := m.engine.directory.FS.List(m.engine.directory.DamagedWAL())
	m.hasDamagedFiles.Store(len(names) > 0 || err != nil && !errors.Is(err, fs.ErrNotExist))
}

// LostAt returns when the WAL was last removed while the store was open, or the zero time.
func (m *WALMonitor) LostAt() time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.lostAt
}

// scheduleCheck checks the WAL periodically until stop is called.
func (m *WALMonitor) scheduleCheck() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.stopped {
		return
	}

	m.timer = m.engine.opts.Clock.AfterFunc(clock.UntilTick(m.engine.opts.Clock, walCheckInterval), func() {
		if m.engine.enter() == nil {
			defer m.engine.gate.leave()
			m.check()
			if m.hasDamagedFiles.Load() {
				m.checkDamagedFiles()
			}
			m.scheduleCheck()
		}
	})
}

// check starts a flush if the WAL is gone. That makes its writes durable again, and gives later writes a new WAL.
func (m *WALMonitor) check() {
	name := m.engine.fs.LostWAL()
	if name == "" {
		return
	}

	m.engine.opts.Logger.Error("WAL file was deleted or truncated; flushing its writes. Exclude the data directory from log cleanup", "file", name)
	flushed, err := m.engine.db.pebble.AsyncFlush()
	if err != nil {
		m.engine.fault.Fail(err)
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	m.lostAt = m.engine.opts.Clock.Now()
	m.flushed = flushed
}

// stop ends the periodic checks.
func (m *WALMonitor) stop() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.stopped = true
	if m.timer != nil {
		m.timer.Stop()
	}
}

// flushIfLost is the last check before Pebble is closed, which discards the memtables. No call may be in flight.
func (m *WALMonitor) flushIfLost() error {
	m.check()
	if m.flushed == nil {
		return nil
	}

	ctx, cancel := clock.WithTimeout(context.Background(), m.engine.opts.Clock, closeFlushTimeout)
	defer cancel()
	if err := m.engine.awaitFlush(ctx, m.flushed); err != nil {
		return fmt.Errorf("flush the writes of a deleted WAL: %w", err)
	}
	return nil
}

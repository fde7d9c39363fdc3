//go:build long

package singlefault

import (
	"bytes"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/sim"
)

// tinyCacheBytes is less than the table's data, so that a node keeps reading its disk.
const tinyCacheBytes = 16 << 10

// warmUpPeriod is the time after its start in which a node takes moderately slow reads for a cold cache.
const warmUpPeriod = 5 * time.Minute

// commitLocker is the method by which a lab's disk keeps virtual time going during a slow fsync.
type commitLocker interface{ LockCommits() (unlock func()) }

// readDelayDisk is a lab's disk whose reads of sstables can be slow, while its fsyncs stay fast.
type readDelayDisk struct {
	vfs.FS
	commitLocker

	delays  atomic.Pointer[func() time.Duration]
	delayed atomic.Int64 // counts the reads that the delay has applied to

	// steppedAside signals a waiting receiver that the node has logged a step aside. Its metrics cannot show the time of that,
	// because gathering them reads the disk.
	steppedAside chan struct{}
}

// Write receives the node's warnings.
func (d *readDelayDisk) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("stepping aside")) {
		select {
		case d.steppedAside <- struct{}{}:
		default:
		}
	}
	return len(line), nil
}

// restartWithReadDelay restarts a node, which moves its data to sstables and empties its caches.
func restartWithReadDelay(t *testing.T, n *sim.Node, cacheBytes int64, delay time.Duration) *readDelayDisk {
	d := &readDelayDisk{steppedAside: make(chan struct{})}
	d.setDelay(delay)
	edit := func(o *henge.Options) {
		d.FS = errorfs.Wrap(o.Seams.FS, errorfs.InjectorFunc(d.delayRead))
		locker, isLabDisk := o.Seams.FS.(commitLocker)
		if !isLabDisk {
			t.Errorf("the node's file system is a %T, want a lab's disk", o.Seams.FS)
		}
		d.commitLocker = locker
		o.Seams.FS = d
		o.CacheBytes = cacheBytes
		o.Logger = slog.New(slog.NewMultiHandler(o.Logger.Handler(), slog.NewTextHandler(d, &slog.HandlerOptions{Level: slog.LevelWarn})))
	}

	n.Kill()
	must.Do(t, n.StartWith(t.Context(), edit))
	n.SlowDisk(normalFsync)
	must.Do(t, n.AwaitReady(t.Context()))
	return d
}

func (d *readDelayDisk) setDelay(delay time.Duration) {
	d.setDelays(func() time.Duration { return delay })
}

// setDelays makes each read take as long as the function returns.
func (d *readDelayDisk) setDelays(draw func() time.Duration) { d.delays.Store(&draw) }

func (d *readDelayDisk) delayRead(op errorfs.Op) error {
	if op.Kind != errorfs.OpFileReadAt || !strings.HasSuffix(op.Path, ".sst") {
		return nil
	}

	if delay := (*d.delays.Load())(); delay > 0 {
		d.delayed.Add(1)
		time.Sleep(delay)
	}
	return nil
}

func slowReads(t *testing.T, c *cluster, d time.Duration) {
	c.delayReads(t, time.Duration(pick(c.rand, 20, 40, 80, 200, 500, 1000, 3000))*time.Millisecond, d)
}

// stallReads makes each read last for the whole fault.
func stallReads(t *testing.T, c *cluster, d time.Duration) { c.delayReads(t, d, d) }

func (c *cluster) delayReads(t *testing.T, delay, d time.Duration) {
	t.Logf("each read of an sstable on %s takes %v", c.faulty.Name(), delay)
	c.faultyDisk.setDelay(delay)
	time.Sleep(d)
	c.faultyDisk.setDelay(0)

	if c.faultyDisk.delayed.Load() == 0 {
		t.Errorf("%s has read no sstable during the fault", c.faulty.Name())
	}
}

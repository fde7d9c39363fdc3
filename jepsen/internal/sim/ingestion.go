package sim

import (
	"strings"
	"sync/atomic"
	"time"
)

// ingestionFS is the file system of one process. It crashes the node at some steps of an sstable ingestion, which a
// fault at a random time would hardly ever hit. See Options.CrashIngestions.
type ingestionFS struct {
	*memDisk
	node  *Node
	seed  uint64
	steps atomic.Uint64
}

// ingestedFile is the name under which package storage writes an sstable for ingestion.
const ingestedFile = "REBUILD.sst"

// Link implements vfs.FS. Pebble links the sstable into its directory before it updates the manifest.
func (f *ingestionFS) Link(oldname, newname string) error {
	err := f.memDisk.Link(oldname, newname)
	f.maybeCrash(oldname, "before")
	return err
}

// Remove implements vfs.FS. Pebble removes the original sstable after it has ingested it.
func (f *ingestionFS) Remove(name string) error {
	err := f.memDisk.Remove(name)
	if err == nil {
		f.maybeCrash(name, "after")
	}
	return err
}

// maybeCrash kills the node or cuts its power at one in four steps, and restarts it a moment later.
func (f *ingestionFS) maybeCrash(path, when string) {
	n, l := f.node, f.node.lab
	mayCrash := l.opts.CrashIngestions > 0 && l.Now() < workloadStart+l.opts.CrashIngestions
	if !mayCrash || !strings.HasSuffix(path, ingestedFile) {
		return
	}
	n.mu.Lock()
	running := n.proc != nil && n.disk == f.memDisk
	n.mu.Unlock()
	draw := hashParts(f.seed, f.steps.Add(1))
	if !running || draw%4 != 0 {
		return
	}
	fault := Step{Do: FaultKill, Node: n.name}
	if draw%8 == 0 {
		fault.Do = FaultPower
	}
	l.Sometimes.Saw("a node crashed " + when + " it ingested an sstable")
	ctx := l.ctx
	l.recordAsyncError(l.Do(ctx, fault))
	l.background.Go(func() {
		if sleep(ctx, durationBelow(draw, 100*time.Millisecond)) {
			l.recordAsyncError(l.Do(ctx, Step{Do: EndStart, Node: n.name}))
		}
	})
}

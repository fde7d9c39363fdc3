package nemesis

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/jepsen/internal/nemesis/link"
	"github.com/hengedb/henge/storage/clock"
)

// Apply executes each step of a fault plan at its scheduled time, until the plan is complete or the context named stop
// is done. It calls onStep before a step, and the function that onStep returns after it. A step in progress runs to
// completion unless ctx is done. Network faults and node faults run as two concurrent sequences, so a slow step delays
// only the later steps of its own sequence.
func (f *Field) Apply(ctx, stop context.Context, plan Plan, onStep func(Step) (onDone func())) error {
	began := time.Now()
	stop, cancel := context.WithCancel(stop)
	defer cancel()

	var tracks sync.WaitGroup
	errs := make([]error, 2)
	for i := range errs {
		tracks.Go(func() {
			for _, s := range plan {
				if s.isNetworkStep() != (i == 1) {
					continue
				}
				if !sleep(stop, s.At-time.Since(began)) {
					return // the run has ended, or the other fault-injecting goroutine has failed and will report its error
				}
				onDone := onStep(s)
				if err := f.Do(ctx, s); err != nil {
					errs[i] = fmt.Errorf("%s: %w", s.Words, err)
					cancel()
					return
				}
				onDone()
			}
		})
	}
	tracks.Wait()
	return errors.Join(errs...)
}

func (f *Field) nodeByName(name string) (*cluster.Node, error) {
	for _, p := range f.nodes {
		if p.node.Name == name {
			return p.node, nil
		}
	}
	return nil, fmt.Errorf("unknown node %q", name)
}

// Do executes one step of a fault plan, whose disks and cgroups must have been prepared by Equip. It marks the node as
// faulty before injecting a fault and as healthy only after removing it, so that availability is never expected of a
// faulty node.
func (f *Field) Do(ctx context.Context, s Step) error {
	if s.isNetworkStep() {
		return f.applyLinkStep(s)
	}
	if s.Do == Finalize {
		_ = f.finalizeUpgrade(ctx) // a network fault can prevent it, so Recover tries again and reports the error
		return nil
	}

	n, err := f.nodeByName(s.Node)
	if err != nil {
		return err
	}
	markDown := func(p *nodeState) { p.up = false }
	markImpaired := func(p *nodeState) { p.impaired = true }
	markHealthy := func(p *nodeState) { p.impaired = false }

	switch s.Do {
	case Kill:
		f.updateNode(n, markDown)
		return n.Kill()
	case Stop:
		f.updateNode(n, markDown)
		return n.Stop(ctx)
	case Start:
		return f.startNode(ctx, n)
	case Pause:
		f.updateNode(n, markImpaired)
		return n.Pause()
	case Resume:
		defer f.updateNode(n, func(p *nodeState) { p.impaired, p.resumedAt = false, time.Now() })
		return n.Resume()
	case Power:
		f.updateNode(n, markDown)
		return f.cutPower(ctx, n)
	case Fill:
		f.updateNode(n, markImpaired)
		return f.equipment.disks[n.Name].fill()
	case Room:
		defer f.updateNode(n, markHealthy)
		return f.equipment.disks[n.Name].removeBalloon()
	case Quota:
		g := f.equipment.cpuGroups[n.Name]
		return f.applyLimit(n, g, s.Percent, func() error { return g.limitCPU(n.PID(), s.Percent) })
	case Throttle:
		g := f.equipment.ioGroups[n.Name]
		return f.applyLimit(n, g, s.Ops, func() error { return g.limitIOPS(n.PID(), f.equipment.disks[n.Name], s.Ops) })
	case Clock:

		// An offset of zero ends the fault.
		if s.Offset == 0 {
			defer f.updateNode(n, markHealthy)
		} else {
			f.updateNode(n, func(p *nodeState) {
				p.impaired = true
				p.clockJumpedAhead = p.clockJumpedAhead || s.Offset > maxClockSkew
			})
		}
		return setClockOffset(f.equipment.clockFiles[n.Name], s.Offset)
	case Swap:
		return f.replaceNode(ctx, n, s.With)
	case Release:
		return f.switchRelease(ctx, n, s.Old)
	case Links, Heal, Finalize:
	}
	return fmt.Errorf("unknown step kind %q", s.Do)
}

func (f *Field) applyLinkStep(s Step) error {
	if f.links == nil {
		return errors.New("this cluster's network does not support fault injection")
	}
	if s.Do == Heal {
		f.links.Heal()
		f.setDegraded(false)
		return nil
	}

	// Availability is not checked on links that are lossy or too slow, so record that before degrading them.
	if s.State.Rough() {
		f.setDegraded(true)
	}

	for _, e := range s.Edges {
		from, err := f.nodeByName(e.From)
		if err != nil {
			return err
		}
		to, err := f.nodeByName(e.To)
		if err != nil {
			return err
		}
		if err := f.links.Set(link.Pair{From: from.Index(), To: to.Index()}, s.State); err != nil {
			return err
		}
	}
	return nil
}

// startNode starts n if it is not running, and marks it as up once it is ready. A partitioned node may not become ready
// until the partition heals.
func (f *Field) startNode(ctx context.Context, n *cluster.Node) error {
	if n.Running() {
		return nil
	}
	if err := n.Start(ctx); err != nil {
		return err
	}
	f.updateNode(n, func(p *nodeState) { p.up = true })
	return nil
}

// cutPower simulates a power failure. It freezes the process, snapshots the disk image, kills the process and remounts
// the snapshot, which discards unsynced writes.
func (f *Field) cutPower(ctx context.Context, n *cluster.Node) error {
	if err := n.Pause(); err != nil {
		return err
	}
	d := f.equipment.disks[n.Name]
	image, err := d.snapshot(ctx)
	if err := errors.Join(err, n.Kill()); err != nil {
		return err
	}
	return d.restore(ctx, image)
}

// applyLimit imposes a cgroup limit on node n by calling the given function, or removes the node's limit if the new
// limit is 0.
func (f *Field) applyLimit(n *cluster.Node, g *cgroup, limit int, set func() error) error {
	if limit == 0 {
		defer f.updateNode(n, func(p *nodeState) { p.impaired = false })
		return g.removeLimit(n.PID())
	}
	f.updateNode(n, func(p *nodeState) { p.impaired = true })
	return set()
}

// Recover heals all faults, restarts stopped members and completes an upgrade. It returns once all members are
// ready and have had time to reconnect.
func (f *Field) Recover(ctx context.Context) error {
	if f.links != nil {
		f.links.Heal()
		f.setDegraded(false)
	}

	for _, n := range f.Members() {
		if err := f.recoverNode(ctx, n); err != nil {
			return fmt.Errorf("%s: %w", n.Name, err)
		}
	}

	// Wait only after all nodes have been started, because one may need the others to become ready.
	for _, n := range f.Members() {
		if err := n.Ready(ctx); err != nil {
			return err
		}
	}
	if err := f.completeUpgrade(ctx); err != nil {
		return err
	}
	sleep(ctx, reconnectDelay)
	return context.Cause(ctx)
}

func (f *Field) recoverNode(ctx context.Context, n *cluster.Node) error {
	defer f.updateNode(n, func(p *nodeState) { p.impaired = false })
	if file := f.equipment.clockFiles[n.Name]; file != "" {
		if err := setClockOffset(file, 0); err != nil {
			return err
		}
	}
	if d := f.equipment.disks[n.Name]; d != nil {
		if err := d.removeBalloon(); err != nil {
			return err
		}
	}

	// The remaining faults apply to a process, so a new one has none of them.
	if !n.Running() {
		return f.startNode(ctx, n)
	}

	for _, g := range []*cgroup{f.equipment.cpuGroups[n.Name], f.equipment.ioGroups[n.Name]} {
		if g == nil {
			continue
		}
		if err := g.removeLimit(n.PID()); err != nil {
			return err
		}
	}
	return n.Resume()
}

// sleep waits for d. It returns false if ctx is done first.
func sleep(ctx context.Context, d time.Duration) bool {
	return clock.Sleep(ctx, clock.System{}, d) == nil
}

// setClockOffset writes the offset that a node adds to its wall clock, as 8 big-endian bytes of nanoseconds. It
// overwrites the file without truncating it, so that the node never reads a partial value.
func setClockOffset(file string, offset time.Duration) error {
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(binary.BigEndian.AppendUint64(nil, uint64(offset)), 0)
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	return err
}

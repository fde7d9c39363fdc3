package nemesis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/jepsen/cluster"
)

// Releases sets the binaries of the previous release and of this version for an upgrade test, and records that all
// current members run the previous release.
func (f *Field) Releases(last, this string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.oldBinary = last
	f.newBinary = this
	for _, p := range f.nodes {
		p.old = p.member
	}
}

// switchRelease restarts n gracefully, with the previous release if old is set and with this version otherwise. A node
// that has been replaced stays down.
func (f *Field) switchRelease(ctx context.Context, n *cluster.Node, old bool) error {
	if !slices.Contains(f.Members(), n) {
		return nil
	}

	f.mu.Lock()
	binary := f.newBinary
	if old {
		binary = f.oldBinary
	}
	f.stateLocked(n).old = old
	f.mu.Unlock()

	if n.Running() {
		f.updateNode(n, func(p *nodeState) { p.up = false })
		if err := n.Stop(ctx); err != nil {
			return err
		}
	}
	n.Use(binary)
	return f.startNode(ctx, n)
}

// completeUpgrade upgrades every member that still runs the previous release, and raises the format level.
func (f *Field) completeUpgrade(ctx context.Context) error {
	if f.oldBinary == "" {
		return nil
	}

	for _, n := range f.Members() {
		f.mu.Lock()
		old := f.stateLocked(n).old
		f.mu.Unlock()
		if !old {
			continue
		}
		if err := f.switchRelease(ctx, n, false); err != nil {
			return err
		}
	}
	return f.finalizeUpgrade(ctx)
}

// finalizeTimeout allows for gossip to forget a killed process of the previous release.
const finalizeTimeout = 20 * time.Second

// finalizeUpgrade raises the format level, and retries for up to finalizeTimeout.
func (f *Field) finalizeUpgrade(ctx context.Context) (err error) {
	c, err := f.Members()[0].Client(client.Options{})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()

	for began := time.Now(); ; {
		err := c.FinalizeUpgrade(ctx)
		if err == nil {
			break
		}
		if time.Since(began) > finalizeTimeout || !sleep(ctx, time.Second) {
			return fmt.Errorf("finalize the upgrade: %w", err)
		}
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	f.isFinalized = true
	return nil
}

// IsFinalized reports whether the cluster has acknowledged the request to raise its format level.
func (f *Field) IsFinalized() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.isFinalized
}

package nemesis

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/jepsen/internal/nemesis/link"
)

// Equipment holds the host resources that a plan needs: disks, cgroups and clock offset files.
type Equipment struct {
	Dir   string   // the cluster's directory
	Names []string // node names; the last is the spare that can replace a member
	Tag   string   // distinguishes this run's cgroups from those of concurrent runs

	disks      map[string]*testDisk
	cpuGroups  map[string]*cgroup
	ioGroups   map[string]*cgroup
	clockFiles map[string]string
}

// Equip creates the resources that plan needs for the named nodes. It must be called before the cluster starts, because
// it mounts disks on the data directories. It fails if the host lacks a required capability.
func Equip(ctx context.Context, dir, tag string, names []string, plan Plan) (*Equipment, error) {
	e := &Equipment{Dir: dir, Names: names, Tag: tag, disks: make(map[string]*testDisk), cpuGroups: make(map[string]*cgroup), ioGroups: make(map[string]*cgroup), clockFiles: make(map[string]string)}
	needs := make(map[Ability]bool)
	for _, s := range plan {
		needs[abilityByKind[s.Do]] = true
	}
	for _, name := range names {
		if err := e.prepareNode(ctx, name, needs); err != nil {
			return nil, errors.Join(fmt.Errorf("prepare fault injection for %s: %w", name, err), e.Close())
		}
	}
	return e, nil
}

func (e *Equipment) prepareNode(ctx context.Context, name string, needs map[Ability]bool) (err error) {
	data := filepath.Join(e.Dir, name, "data")
	switch {
	case needs[LoopDisks], needs[DiskQuota]:
		e.disks[name], err = newLoopDisk(ctx, data)
	case needs[Mounts]:
		e.disks[name], err = newTmpfsDisk(data)
	}

	// A disk that could not be created must not be left in the map as nil.
	if e.disks[name] == nil {
		delete(e.disks, name)
	}

	if err == nil && needs[CPUQuota] {
		e.cpuGroups[name], err = newCgroup(cpuController, "henge-jepsen-"+e.Tag+"-"+name)
	}
	if err == nil && needs[DiskQuota] {
		e.ioGroups[name], err = newCgroup(ioController, "henge-jepsen-"+e.Tag+"-"+name)
	}
	if err == nil && needs[ClockFile] {
		e.clockFiles[name] = filepath.Join(e.Dir, name+".clock")
		err = setClockOffset(e.clockFiles[name], 0)
	}
	return err
}

// Args returns the additional "henge serve" arguments for the given node.
func (e *Equipment) Args(node int) []string {
	if file := e.clockFiles[e.Names[node]]; file != "" {
		return []string{"--clock-offset", file}
	}
	return nil
}

// Close unmounts the disks and removes the cgroups. The cluster must be closed first.
func (e *Equipment) Close() error {
	var errs []error
	for _, d := range e.disks {
		errs = append(errs, d.unmount())
	}
	for _, groups := range []map[string]*cgroup{e.cpuGroups, e.ioGroups} {
		for _, g := range groups {
			errs = append(errs, g.remove())
		}
	}
	return errors.Join(errs...)
}

// Field injects faults into a cluster and tracks which of them are active.
type Field struct {
	links     *link.Table // nil if the network does not support fault injection
	equipment *Equipment
	spare     *cluster.Node // the node that can replace a member, or nil

	oldBinary, newBinary string // the previous release and this version; empty without an upgrade

	mu            sync.Mutex // guards the fields below
	nodes         []*nodeState
	degraded      bool      // some link is lossy or too slow, so requests may time out
	degradedUntil time.Time // when the links last stopped being lossy or too slow
	lastStall     time.Time // when the host last failed to schedule processes on time
	isFinalized   bool
}

// nodeState is the fault state of one node.
type nodeState struct {
	node             *cluster.Node
	member           bool
	up               bool      // running, and has reported ready
	impaired         bool      // paused, throttled, out of disk space, or with a skewed clock
	clockJumpedAhead bool      // the clock was set far ahead; never cleared, because a hybrid clock cannot go back
	old              bool      // runs the previous release
	resumedAt        time.Time // from its last pause
	updatedAt        time.Time
}

// NewField returns a fault injector for a cluster whose nodes are all ready. The link table is optional, and so is the
// standby node that can replace a member, which must not be running yet.
func NewField(c *cluster.Cluster, links *link.Table, e *Equipment, spare *cluster.Node) *Field {
	f := &Field{links: links, equipment: e, spare: spare}
	for _, n := range c.Nodes() {
		f.nodes = append(f.nodes, &nodeState{node: n, member: true, up: true})
	}
	if spare != nil {
		f.nodes = append(f.nodes, &nodeState{node: spare})
	}
	return f
}

// isHealthy reports whether the node, if it is up, is expected to serve requests.
func (p *nodeState) isHealthy() bool { return !p.impaired && !p.clockJumpedAhead }

// Members returns the current members of the cluster, including those that are down.
func (f *Field) Members() []*cluster.Node {
	f.mu.Lock()
	defer f.mu.Unlock()
	var nodes []*cluster.Node
	for _, p := range f.nodes {
		if p.member {
			nodes = append(nodes, p.node)
		}
	}
	return nodes
}

// Serving reports whether clients should send requests to n, that is, it is a member and is not known to be down.
func (f *Field) Serving(n *cluster.Node) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	p := f.stateLocked(n)
	return p.member && p.up
}

func (f *Field) stateLocked(n *cluster.Node) *nodeState {
	for _, p := range f.nodes {
		if p.node == n {
			return p
		}
	}
	panic("nemesis: " + n.Name + " belongs to another cluster")
}

// updateNode applies change to the state of n and records the time of the update.
func (f *Field) updateNode(n *cluster.Node, change func(*nodeState)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	p := f.stateLocked(n)
	change(p)
	p.updatedAt = time.Now()
}

// stallGracePeriod is how long requests are allowed to fail after the host stalls. It exceeds the nodes' request
// timeout.
const stallGracePeriod = 2 * time.Second

// Stalled records that the host failed to schedule processes on time. All nodes share the host, so this amounts to an
// unplanned pause of the whole cluster.
func (f *Field) Stalled() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.lastStall = time.Now()
}

// resumeDelay is how long a node may reject writes after a pause, because it cannot tell them from those that were queued
// during it: two ticks of its pause detector, and a margin.
const resumeDelay = 1500 * time.Millisecond

// reconnectDelay is how long two nodes must have been connected before requests are required to succeed. After a
// partition, TCP's retransmission backoff can delay data by up to about the duration of the partition, and peers probe
// a node that was down about once per second.
const reconnectDelay = 6 * time.Second

// Side returns the number of nodes on n's side of the partition, including n. It counts only healthy nodes that have
// been connected to n for a few seconds. It returns 0 if the size is not well defined: those nodes are not fully
// connected, links are degraded, the host has stalled, or n itself is faulty.
func (f *Field) Side(n *cluster.Node) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.degraded || time.Since(f.degradedUntil) < reconnectDelay || time.Since(f.lastStall) < stallGracePeriod {
		return 0
	}
	self := f.stateLocked(n)
	if !self.member || !self.up || !self.isHealthy() || time.Since(self.resumedAt) < resumeDelay {
		return 0
	}

	var side []*nodeState
	for _, p := range f.nodes {
		isSettled := p.member && p.up && p.isHealthy() && time.Since(p.updatedAt) >= reconnectDelay
		if p == self || isSettled && f.isConnected(self, p) {
			side = append(side, p)
		}
	}

	// The side has a size only if its nodes are also connected to each other, which a ring or a bridge prevents.
	for i, a := range side {
		for _, b := range side[i+1:] {
			if !f.isConnected(a, b) {
				return 0
			}
		}
	}
	return len(side)
}

// isConnected reports whether the links in both directions between a and b are uncut and have not changed for
// reconnectDelay.
func (f *Field) isConnected(a, b *nodeState) bool {
	if f.links == nil {
		return true
	}
	forward := link.Pair{From: a.node.Index(), To: b.node.Index()}
	for _, p := range []link.Pair{forward, forward.Back()} {
		if state, since := f.links.Get(p); state.Cut || time.Since(since) < reconnectDelay {
			return false
		}
	}
	return true
}

// setDegraded records whether any link is lossy or too slow.
func (f *Field) setDegraded(degraded bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.degraded && !degraded {
		f.degradedUntil = time.Now()
	}
	f.degraded = degraded
}

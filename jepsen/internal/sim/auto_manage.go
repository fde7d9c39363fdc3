package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/replication/request"
)

// This file simulates the orchestrator of a cluster with Options.AutoManage. It restarts and replaces processes, and
// leaves the layout to the cluster.

const (
	// removeAfter is the initial remove_after_ms. It outlasts any single fault of Draw, so that few members are expelled
	// although they will return.
	removeAfter = time.Minute
	// supervisorDelay is how long a node stays stopped before its process is restarted.
	supervisorDelay = 10 * time.Second
)

// faultLoseMachine destroys the machine of Step.Node, and starts a replacement.
const faultLoseMachine Kind = "lose"

var errAutoManaged = errors.New("with Options.AutoManage, the cluster changes its layout itself; start a spare, or power off a member")

// followLayout takes the members from the newest cluster state of any running node.
func (l *Lab) followLayout() {
	var newest request.Layout
	for _, n := range l.nodes {
		if p := n.Process(); p != nil {
			if layout := p.Layout(); layout.Document.Compare(newest.Document) > 0 {
				newest = layout
			}
		}
	}

	// The nodes that had the newest state may all be down by now.
	l.mu.Lock()
	defer l.mu.Unlock()
	if newest.Document.Compare(l.followed) <= 0 {
		return
	}
	l.followed = newest.Document
	for _, n := range l.nodes {
		isListed := slices.ContainsFunc(newest.Nodes, func(m request.LayoutNode) bool { return m.Name == n.name })
		n.setMembership(isListed, n.isLost())
	}
}

// pendingJoins returns what each running node is waiting for, if the cluster has yet to add it.
func (l *Lab) pendingJoins() (reasons []string) {
	if !l.opts.AutoManage {
		return nil
	}
	for _, n := range l.nodes {
		p := n.Process()
		if p == nil {
			continue
		}

		hasLeft := p.Err() == nil && n.Serving() && !n.isMember() && slices.Contains(p.Layout().Left, n.name)
		if err := p.CheckJoined(); err != nil && !hasLeft {
			reasons = append(reasons, fmt.Sprintf("%s: %v", n.name, err))
		}
	}
	return reasons
}

// supervise ends the applications of a process whose node has stopped, as an expelled one does, and restarts it.
func (n *Node) supervise(p *nodeProcess) {
	l := n.lab
	select {
	case <-p.ctx.Done():
		return
	case <-p.node.Done():
	}
	if errors.Is(p.node.Err(), henge.ErrClosed) {
		return
	}

	l.Net.faultLog.add(fmt.Sprintf("%s has stopped: %v", n.name, p.node.Err()))
	p.cancel()
	if !sleep(l.ctx, supervisorDelay) || !n.Alive(p.node) {
		return
	}

	n.Kill()
	if err := l.Do(l.ctx, Step{Do: EndStart, Node: n.name}); err != nil && l.ctx.Err() == nil {
		l.recordAsyncError(err)
	}
}

// drawMachineLoss returns a plan of length d that loses one machine, for half of the seeds. It is empty if the cluster
// would not replace that machine by itself.
func (l *Lab) drawMachineLoss(seed uint64, members []string, d time.Duration) Plan {
	r := rand.New(rand.NewPCG(seed, hashString("machine loss")))
	canReplace := l.opts.AutoManage && len(members) >= 3 && l.ReplicationFactor() >= 2
	if !canReplace || d <= 0 || r.IntN(2) == 0 {
		return nil
	}
	return Plan{{At: durationBelow(r.Uint64(), d), Do: faultLoseMachine, Node: pickNode(r, members)}}
}

// loseMachine powers a node off and erases its disk. An unused spare of its zone replaces it, as in a Deployment. If there
// is none, the node returns with its name, as in a StatefulSet.
func (l *Lab) loseMachine(ctx context.Context, n *Node) error {
	// If another member is being removed, or may be soon, the two could have the only copies of a write.
	if !l.isLayoutStable() {
		return nil
	}
	l.Sometimes.Saw("a machine was lost")

	n.PowerOff(0)
	if err := l.Do(ctx, Step{Do: FaultWipe, Node: n.name}); err != nil {
		return err
	}
	for _, spare := range l.nodes {
		if spare.zone == n.zone && spare.isUnused() {
			n.mu.Lock()
			n.lost = true
			n.mu.Unlock()
			l.Net.faultLog.add(Step{Do: ChangeSwap, Node: n.name, To: spare.name}.String())
			return spare.Start(ctx)
		}
	}
	return n.Start(ctx)
}

func (n *Node) isUnused() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.starts == 0
}

// shouldRestart reports whether EndStart starts the node. With Options.AutoManage, a removed node joins again.
func (n *Node) shouldRestart() bool {
	if n.lab.opts.AutoManage {
		return !n.isLost()
	}
	return n.isMember()
}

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

// Interruption is what happens to a layout change while it is in progress.
type Interruption string

// The ways in which a layout change can be interrupted.
const (
	InterruptPause  Interruption = "pause"  // the layout change is paused, and later resumed
	InterruptRevert Interruption = "revert" // the layout change is reverted
	InterruptAmend  Interruption = "amend"  // the joining or leaving node fails permanently; the operator amends the change if necessary
	InterruptSilent Interruption = "silent" // the joining node fails permanently; the cluster must finish the layout change without an operator
)

func (t Interruption) descriptionSuffix() string {
	if t == "" {
		return ""
	}
	return ", interrupted by: " + string(t)
}

// interruptChange interrupts the step's layout change after a short delay, as its Interruption specifies: by a pause, a revert or a
// node failure. It returns false if the lab was closed.
func (l *Lab) interruptChange(ctx context.Context, s Step) bool {
	if s.Interruption == "" {
		return true
	}
	after := s.At % (3 * time.Second) // a pseudorandom delay, derived from the step's random start time
	if !sleep(ctx, after) {
		return false
	}
	edit := func(op func(*henge.Node, context.Context) error) bool {
		return l.retryOnAnyNode(ctx, func(ctx context.Context, p *henge.Node) bool {
			ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
			defer cancel()
			err := op(p, ctx)
			l.Sometimes.SawIf(err == nil, "a layout change was interrupted: "+string(s.Interruption))
			return err == nil || errors.Is(err, request.ErrNoChange) // ErrNoChange: the layout change has already completed
		})
	}
	switch s.Interruption {
	case InterruptPause:
		return edit((*henge.Node).PauseChange) && sleep(ctx, 10*time.Second) && edit((*henge.Node).ResumeChange)
	case InterruptRevert:
		if !edit((*henge.Node).RevertChange) {
			return false
		}
		if spare := l.Node(s.To); spare != nil {
			spare.setMembership(true, true) // reverting the rebalance removes the replacement node again, unless it had already completed
		} else if s.Do == ChangeAdd {
			l.Node(s.Node).setMembership(true, true)
		}
		return true
	}
	victim := l.Node(s.To)
	if s.Do != ChangeSwap {
		victim = l.Node(s.Node)
	}
	victim.killPermanently() // finishChange will make the layout change continue without this node
	return true
}

// DrawChanges generates a fault plan of length d with layout changes in random order: additions, removals, and at most
// one replacement of a failed node. Some changes are interrupted (see Interruption). At most one member and its replacement
// fail permanently, because one of the two replicas that acknowledged a write must survive.
func DrawChanges(seed uint64, members, spares []string, d time.Duration) Plan {
	r := rand.New(rand.NewPCG(seed, hashString("changes")))
	members, spares = slices.Clone(members), slices.Clone(spares)
	var plan Plan
	swapped := false
	for at := logUniform(r, time.Second, 20*time.Second); at < d; at += logUniform(r, 10*time.Second, d/2) {
		step := Step{At: at}
		switch choice := r.IntN(3); {
		case choice == 0 && len(spares) > 0:
			step.Do, step.Node = ChangeAdd, spares[0]
			members, spares = append(members, spares[0]), spares[1:]
		case choice == 1 && len(members) > 4:
			i := r.IntN(len(members))
			step.Do, step.Node = ChangeGo, members[i]
			members = slices.Delete(members, i, i+1)
		case len(spares) > 0 && !swapped:
			i := r.IntN(len(members))
			step.Do, step.Node, step.To = ChangeSwap, members[i], spares[0]
			members, spares = slices.Delete(members, i, i+1), spares[1:]
			members, swapped = append(members, step.To), true
		default:
			continue
		}
		plan = append(plan, step)
	}
	plan.drawInterruptions(rand.New(rand.NewPCG(seed, hashString("twists"))), swapped)
	plan.drawReturns(rand.New(rand.NewPCG(seed, hashString("returns"))))
	return plan
}

// drawInterruptions picks about half of the plan's layout changes to be interrupted, and gives each a random Interruption.
func (p Plan) drawInterruptions(r *rand.Rand, swapped bool) {
	mayDie := !swapped
	for i := range p {
		s := &p[i]
		switch r.IntN(8) {
		case 0:
			s.Interruption = InterruptPause
		case 1:
			s.Interruption = InterruptRevert
		case 2, 3:
			if mayDie || s.Do == ChangeSwap {
				s.Interruption, mayDie = InterruptAmend, false
			}
		case 4:
			if s.Do != ChangeGo && (mayDie || s.Do == ChangeSwap) {
				s.Interruption, mayDie = InterruptSilent, false
			}
		}
	}
}

// Return specifies how a node that was expelled as dead comes back with its old data. The zero value means that it
// never does.
type Return string

// The ways in which an expelled node can come back.
const (
	ReturnStart Return = "start" // the node's process had crashed, and is restarted
	ReturnLink  Return = "link"  // the node kept running in isolation, and is reconnected
)

// drawReturns picks how each node that the plan expels comes back: by a restart, by a reconnect or not at all, with
// equal probability.
func (p Plan) drawReturns(r *rand.Rand) {
	for i := range p {
		if p[i].Do == ChangeSwap {
			p[i].Return = []Return{"", ReturnStart, ReturnLink}[r.IntN(3)]
		}
	}
}

// maxReturnDelay bounds the time between a node's expulsion and its return. It is short enough that some nodes may not
// yet know of the expulsion.
const maxReturnDelay = 30 * time.Second

// prepareExpulsion makes n appear dead to the cluster: it kills n or, for ReturnLink, isolates it. An isolated node is
// no longer a member, but clients continue to send requests to it.
func (n *Node) prepareExpulsion(r Return) {
	if r != ReturnLink {
		n.killPermanently()
		return
	}
	n.mu.Lock()
	n.member, n.lost, n.isolated = false, true, true
	n.mu.Unlock()
	n.lab.enforceIsolation()
}

// enforceIsolation cuts all links of isolated nodes. It must be called after every step that may have restored them.
func (l *Lab) enforceIsolation() {
	for _, n := range l.nodes {
		n.mu.Lock()
		isolated := n.isolated
		n.mu.Unlock()
		for _, other := range l.Names() {
			if isolated && other != n.name {
				l.Net.Cut(n.name, other)
				l.Net.Cut(other, n.name)
			}
		}
	}
}

// reviveExpelled reconnects an expelled node, and restarts it if it is not running.
func (n *Node) reviveExpelled(ctx context.Context) error {
	n.mu.Lock()
	n.isolated, n.leaving = false, false
	running := n.proc != nil
	n.mu.Unlock()
	for _, other := range n.lab.Names() {
		n.lab.Net.Mend(n.name, other)
		n.lab.Net.Mend(other, n.name)
	}
	if running {
		return nil
	}
	return n.Start(ctx)
}

// returnExpelled brings an expelled node back and waits for it to shut itself down. Until then it may receive client
// requests, and its responses are checked like any others.
func (l *Lab) returnExpelled(ctx context.Context, s Step) {
	node := l.Node(s.Node)
	var returnedAt time.Time
	for wait := s.At % maxReturnDelay; sleep(ctx, wait); wait = time.Second {
		p := node.Process()
		switch {
		case returnedAt.IsZero() || p == nil: // the expelled node has not been brought back yet, or another fault has killed it again
			if err := l.Do(ctx, Step{Do: FaultReturn, Node: s.Node}); err != nil {
				l.recordAsyncError(err)
				return
			}
			if returnedAt.IsZero() {
				returnedAt = time.Now()
			}
		case errors.Is(p.Err(), henge.ErrExpelled):
			l.Sometimes.Saw("an expelled node came back and shut down: " + string(s.Return))
			node.stop()
			return
		case time.Since(returnedAt) > layoutChangeTimeout:
			l.recordAsyncError(fmt.Errorf("%s is still serving although it was expelled", s.Node))
			node.stop()
			return
		}
	}
}

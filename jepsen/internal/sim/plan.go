package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/clock"
)

// Kind is the action that a Step performs.
type Kind string

// The step kinds: faults, layout changes, and steps that end faults.
const (
	FaultSplit   Kind = "split"   // partition the network into Step.Groups
	FaultOneWay  Kind = "oneway"  // cut the link from the node Step.From to the node Step.To
	FaultSlow    Kind = "slow"    // add Step.Delay and Step.Loss to all links of Step.Node
	FaultReset   Kind = "reset"   // reset all connections of Node
	FaultKill    Kind = "kill"    // kill Node's process
	FaultPower   Kind = "power"   // power Step.Node off; Step.Kept is the percentage of unsynced data that survives
	FaultWipe    Kind = "wipe"    // replace the disk of Node, which must be down, with an empty one
	FaultClock   Kind = "clock"   // offset Node's wall clock by Offset; 0 ends the fault
	FaultCopy    Kind = "copy"    // save a copy of Node's disk
	FaultRestore Kind = "restore" // roll the disk of Node, which must be down, back to the copy that FaultCopy saved
	EndStart     Kind = "start"   // restart Node
	ChangeAdd    Kind = "add"     // add Step.Node, which is not a member yet, to the cluster
	ChangeGo     Kind = "remove"  // remove Node from the cluster
	ChangeSwap   Kind = "swap"    // expel Step.Node as dead and replace it with the new node Step.To
	FaultReturn  Kind = "return"  // bring the expelled node Step.Node back with its old data
	EndHeal      Kind = "heal"    // remove all network faults

	FaultReorder  Kind = "reorder"  // delay the share Step.Loss of the RPC messages, and some kinds of those of Node and To if they are set, by up to Step.Delay
	FaultStall    Kind = "stall"    // give Node's process no CPU for Step.Delay
	FaultSlowDisk Kind = "slowdisk" // add Step.Delay to each fsync of Node; 0 ends the fault
	FaultFull     Kind = "full"     // fill the disk of Node to Step.Used percent; at 100, WAL writes fail; 0 ends the fault
	ChangeMembers Kind = "members"  // add the nodes Step.Joining, decommission Step.Leaving and set Step.Replicas, in one layout change

	// FaultKeyIsolation isolates nodes for single keys, a few times per key and for up to Step.Delay. It affects the keys
	// that end with one of Step.KeyPrefixes and a number. It cannot be combined with FaultReorder.
	FaultKeyIsolation Kind = "keyisolation"
)

// Step is one scheduled action of a Plan. See Kind for the fields that each action uses.
type Step struct {
	At           time.Duration `json:"at"`
	Do           Kind          `json:"do"`
	Node         string        `json:"node,omitempty"`
	Groups       [][]string    `json:"groups,omitempty"`
	From         string        `json:"from,omitempty"`
	To           string        `json:"to,omitempty"`
	Delay        time.Duration `json:"delay,omitempty"`
	Loss         float64       `json:"loss,omitempty"`
	Kept         int           `json:"kept,omitempty"`
	Offset       time.Duration `json:"offset,omitempty"`
	Interruption Interruption  `json:"interruption,omitempty"` // for a layout change: how it is interrupted, if at all
	Return       Return        `json:"return,omitempty"`       // for ChangeSwap: how the expelled node comes back, if at all

	Used     int      `json:"used,omitempty"`
	Joining  []string `json:"joining,omitempty"`
	Leaving  []string `json:"leaving,omitempty"`
	Replicas int      `json:"replicas,omitempty"` // the new replication factor; 0 keeps it

	KeyPrefixes []string `json:"key_prefixes,omitempty"`
}

// String returns a human-readable description of the step.
func (s Step) String() string {
	switch s.Do {
	case FaultSplit:
		groups := make([]string, len(s.Groups))
		for i, group := range s.Groups {
			groups[i] = strings.Join(group, " ")
		}
		return "split " + strings.Join(groups, " | ")
	case FaultOneWay:
		return fmt.Sprintf("%s receives nothing from %s", s.To, s.From)
	case FaultSlow:
		return fmt.Sprintf("links of %s: %v added delay, %.0f%% packet loss", s.Node, s.Delay, 100*s.Loss)
	case FaultReorder:
		return fmt.Sprintf("%.0f%% of the messages between nodes are delayed by up to %v; backlogged nodes: %s", 100*s.Loss, s.Delay, cmp.Or(strings.TrimSpace(s.Node+" "+s.To), "none"))
	case FaultKeyIsolation:
		return fmt.Sprintf("nodes are isolated for single keys with the prefixes %q, for up to %v", s.KeyPrefixes, s.Delay)
	case FaultPower:
		return fmt.Sprintf("%s loses power; %d%% of unsynced data survives", s.Node, s.Kept)
	case FaultWipe:
		return s.Node + " loses its disk"
	case FaultClock:
		return fmt.Sprintf("the clock offset of %s is set to %v", s.Node, s.Offset)
	case FaultCopy:
		return fmt.Sprintf("the disk of %s is copied", s.Node)
	case FaultRestore:
		return fmt.Sprintf("the disk of %s is rolled back to its copy", s.Node)
	case ChangeSwap:
		return fmt.Sprintf("%s replaces %s%s", s.To, s.Node, s.Interruption.descriptionSuffix())
	case FaultStall:
		return fmt.Sprintf("%s stalls for %v", s.Node, s.Delay)
	case FaultSlowDisk:
		return fmt.Sprintf("an fsync of %s takes %v", s.Node, s.Delay)
	case FaultFull:
		return fmt.Sprintf("the disk of %s is %d%% full", s.Node, s.Used)
	case ChangeMembers:
		if s.Replicas != 0 {
			return fmt.Sprintf("set N=%d, add %v, remove %v%s", s.Replicas, s.Joining, s.Leaving, s.Interruption.descriptionSuffix())
		}
		return fmt.Sprintf("add %v, remove %v%s", s.Joining, s.Leaving, s.Interruption.descriptionSuffix())
	case FaultReturn:
		return s.Node + " comes back with its old data"
	case FaultReset, FaultKill, faultLoseMachine, EndStart, ChangeAdd, ChangeGo:
		return fmt.Sprintf("%s %s%s", s.Do, s.Node, s.Interruption.descriptionSuffix())
	case EndHeal:
	}
	return string(s.Do)
}

// Plan is a schedule of faults, ordered by time. It can be saved as JSON, edited and replayed.
type Plan []Step

// Faults lists the kinds of fault from which Draw generates a plan. Listing a kind twice doubles its probability.
type Faults []Kind

// AllFaults returns every kind of fault that Draw can generate.
func AllFaults() Faults {
	return Faults{FaultSplit, FaultSplit, FaultOneWay, FaultSlow, FaultReset, FaultKill, FaultPower}
}

// Draw generates a fault plan of length d. Each seed uses only a random subset of faults (swarm testing), because some
// bugs are masked when all kinds occur together. Faults may overlap, but at most one node is down at a time, so that
// two of any three replicas are running.
func Draw(seed uint64, nodes []string, d time.Duration, faults Faults) Plan {
	r := rand.New(rand.NewPCG(seed, hashString("plan")))
	kinds := slices.Clone(faults)
	r.Shuffle(len(kinds), func(i, j int) { kinds[i], kinds[j] = kinds[j], kinds[i] })
	kinds = kinds[:1+r.IntN(len(kinds))]
	var plan Plan
	restartAt := time.Duration(0) // when the most recently crashed node restarts
	for at := logUniform(r, time.Second, 5*time.Second); at < d; at += logUniform(r, 2*time.Second, 20*time.Second) {
		step := Step{At: at, Do: kinds[r.IntN(len(kinds))]}
		duration := logUniform(r, 200*time.Millisecond, 30*time.Second)
		switch step.Do {
		case FaultSplit:
			step.Groups = randomGroups(r, nodes)
		case FaultOneWay:
			pair := r.Perm(len(nodes))
			step.From, step.To = nodes[pair[0]], nodes[pair[1]]
		case FaultSlow:
			step.Node = pickNode(r, nodes)
			step.Delay = logUniform(r, time.Millisecond, 80*time.Millisecond)
			step.Loss = draw.PacketLoss(r)
		case FaultReset:
			step.Node = pickNode(r, nodes)
		case FaultKill, FaultPower:
			if at < restartAt {
				continue
			}
			step.Node, step.Kept = pickNode(r, nodes), 100*r.IntN(2)
			restartAt = at + duration
			plan = append(plan, Step{At: restartAt, Do: EndStart, Node: step.Node})
		}
		plan = append(plan, step)
		if step.Do == FaultSplit || step.Do == FaultOneWay || step.Do == FaultSlow {
			plan = append(plan, Step{At: at + duration, Do: EndHeal})
		}
	}
	return plan.With(nil)
}

// clockSampleTTL is how long a node relies on its last reading of a peer's clock when it computes the median cluster
// time.
const clockSampleTTL = 20 * time.Second

// DrawClocks generates a plan of length d that offsets wall clocks by up to five minutes and later corrects them. The
// faults are spaced so that no node sees more than one wrong clock at a time, which keeps the median clock correct.
func DrawClocks(seed uint64, nodes []string, d time.Duration) Plan {
	r := rand.New(rand.NewPCG(seed, hashString("clocks")))
	var plan Plan
	for at := logUniform(r, time.Second, d); at < d; at += clockSampleTTL + logUniform(r, time.Second, time.Minute) {
		step := Step{At: at, Do: FaultClock, Node: pickNode(r, nodes), Offset: logUniform(r, time.Second, 5*time.Minute).Truncate(time.Second)}
		if r.IntN(2) == 0 {
			step.Offset = -step.Offset
		}
		at += logUniform(r, time.Second, time.Minute)
		plan = append(plan, step, Step{At: at, Do: FaultClock, Node: step.Node})
	}
	return plan
}

// With returns both plans merged in order of time.
func (p Plan) With(other Plan) Plan {
	both := slices.Concat(p, other)
	slices.SortStableFunc(both, func(a, b Step) int { return cmp.Compare(a.At, b.At) })
	return both
}

// logUniform returns a duration between low and high, with each order of magnitude equally likely.
func logUniform(r *rand.Rand, low, high time.Duration) time.Duration {
	span := float64(high) / float64(low)
	return time.Duration(float64(low) * math.Pow(span, r.Float64()))
}

func pickNode(r *rand.Rand, list []string) string { return list[r.IntN(len(list))] }

// randomGroups divides the nodes into two or three partition sides.
func randomGroups(r *rand.Rand, nodes []string) [][]string {
	shuffled := slices.Clone(nodes)
	r.Shuffle(len(shuffled), func(i, j int) { shuffled[i], shuffled[j] = shuffled[j], shuffled[i] })
	cut := 1 + r.IntN(len(shuffled)-1)
	parts := [][]string{shuffled[:cut], shuffled[cut:]}
	if rest := len(shuffled) - cut; rest > 1 && r.IntN(4) == 0 {
		parts = [][]string{shuffled[:cut], shuffled[cut : cut+rest/2], shuffled[cut+rest/2:]}
	}
	for _, part := range parts {
		slices.Sort(part)
	}
	return parts
}

// Apply executes each step of the plan at its scheduled time, relative to the call. It returns after the last step, at
// the first error, or when ctx is done.
func (l *Lab) Apply(ctx context.Context, plan Plan) error {
	began := time.Now()
	for _, step := range plan {
		if !sleep(ctx, step.At-time.Since(began)) {
			return context.Cause(ctx)
		}
		if err := l.Do(ctx, step); err != nil {
			return fmt.Errorf("%v: %w", step, err)
		}
	}
	return nil
}

// selfLoggedKinds are executed by a method that tests also call directly, and that adds the step to the fault log.
var selfLoggedKinds = []Kind{FaultSplit, FaultOneWay, FaultKill, FaultPower, FaultStall, FaultSlowDisk, faultLoseMachine, EndStart, EndHeal}

// Do executes one step immediately. Layout changes continue in the background.
func (l *Lab) Do(ctx context.Context, s Step) error {
	if l.opts.AutoManage && slices.Contains([]Kind{ChangeAdd, ChangeGo, ChangeSwap, ChangeMembers}, s.Do) {
		return errAutoManaged
	}

	l.History.Add(history.Op{Process: history.NoProcess, Type: history.Info, F: history.Fault, Value: s.String(), T: l.Now()})
	l.Sometimes.Saw("fault " + string(s.Do))
	l.recordStep(ctx, s)
	if !slices.Contains(selfLoggedKinds, s.Do) {
		l.Net.faultLog.add(s.String())
	}

	node := l.Node(s.Node)
	if s.Node != "" && node == nil {
		return fmt.Errorf("unknown node %q", s.Node)
	}
	switch s.Do {
	case FaultSplit:
		l.Net.Split(s.Groups...)
		l.enforceIsolation()
	case FaultOneWay:
		l.Net.Cut(s.From, s.To)
	case FaultSlow:
		for _, other := range l.Names() {
			l.Net.slow(s.Node, other, s.Delay, s.Loss)
			l.Net.slow(other, s.Node, s.Delay, s.Loss)
		}
		if s.Loss > 0 || l.Net.longestDelay() > checker.MaxLinkDelay {
			l.setLinksDegraded(true)
		}
	case FaultReorder:
		l.setLinksDegraded(true)
		l.Net.setReordering(reordering{share: s.Loss, maxDelay: s.Delay, backlogged: []string{s.Node, s.To}})
	case FaultKeyIsolation:
		l.setLinksDegraded(true)
		l.Net.setReordering(reordering{keys: newKeyIsolation(l.Net.seed, s.KeyPrefixes, s.Delay)})
	case FaultReset:
		for _, other := range l.Names() {
			if other != s.Node {
				l.Net.reset(s.Node, other)
			}
		}
	case FaultKill:
		node.Kill()
	case FaultPower:
		node.PowerOff(s.Kept)
	case FaultWipe:
		return node.wipeDisk()
	case FaultClock:
		node.setClock(s.Offset)
	case FaultStall:
		node.Stall(s.Delay)
	case FaultSlowDisk:
		node.SlowDisk(s.Delay)
	case FaultFull:
		node.fillDisk(s.Used)
	case FaultCopy:
		return node.copyDisk()
	case FaultRestore:
		return node.restoreDisk()
	case faultLoseMachine:
		return l.loseMachine(ctx, node)
	case EndStart:
		if !node.shouldRestart() {
			return nil
		}
		if err := node.Start(ctx); !errors.Is(err, errRunning) {
			return err
		}
	case FaultReturn:
		return node.reviveExpelled(ctx)
	case ChangeAdd, ChangeGo, ChangeSwap:
		l.startChange(func() { l.runLayoutChange(s) })
	case ChangeMembers:
		l.startChange(func() { l.changeMembers(s) })
	case EndHeal:
		l.setLinksDegraded(false)
		l.Net.Heal()
		l.enforceIsolation()
	}
	return nil
}

// recordStep records the executed fault plan step s, and each running member's pending hint count, for the report.
func (l *Lab) recordStep(ctx context.Context, s Step) {
	l.mu.Lock()
	l.steps = append(l.steps, executedStep{s, l.Now()})
	l.mu.Unlock()
	for _, n := range l.Members() {
		if p := n.Process(); p != nil {
			status := p.Status(ctx)
			l.recordHints(n.name, status.Hints.Count)
			l.recordVoters(status, s)
		}
	}
}

// recordVoters records, as test coverage, how the faults affect the voters of a cluster in which not all members vote.
func (l *Lab) recordVoters(status request.Status, s Step) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range status.Members {
		l.voted[m.Name] = l.voted[m.Name] || m.Votes
		l.Sometimes.SawIf(l.voted[m.Name] && !m.Votes && m.Going == "" && m.Health == request.HealthDown, "a voter that was down was replaced")
		l.Sometimes.SawIf(m.Votes && m.Name == s.Node && len(status.Members) > ring.MaxVoters, "fault "+string(s.Do)+" of one of five voters")
	}
}

func (l *Lab) setLinksDegraded(degraded bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.linksDegraded && !degraded {
		l.degradedUntil = time.Now()
	}
	l.linksDegraded = degraded
}

// sleep waits for d of virtual time. It returns false if ctx is done first.
func sleep(ctx context.Context, d time.Duration) bool {
	return clock.Sleep(ctx, clock.System{}, d) == nil
}

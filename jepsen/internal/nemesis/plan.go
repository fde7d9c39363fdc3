package nemesis

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/hengedb/henge/jepsen/internal/nemesis/link"
)

// Kind is the action that a Step performs.
type Kind string

// The step kinds. Links and Heal act on the network, and the others act on Step.Node.
const (
	Links    Kind = "links"    // apply the link faults in Step.State to the links in Step.Edges
	Heal     Kind = "heal"     // remove all network faults
	Kill     Kind = "kill"     // SIGKILL; unsynced writes survive in the page cache
	Stop     Kind = "stop"     // SIGTERM; the node drains and exits
	Start    Kind = "start"    // restart the node with the same flags
	Pause    Kind = "pause"    // SIGSTOP
	Resume   Kind = "resume"   // SIGCONT
	Power    Kind = "power"    // power failure; unsynced writes are lost
	Fill     Kind = "fill"     // fill the disk
	Room     Kind = "room"     // free the disk space that Fill took up
	Quota    Kind = "quota"    // limit to Percent of one CPU; 0 removes the limit
	Throttle Kind = "throttle" // limit the disk to Ops IOPS; 0 removes the limit
	Clock    Kind = "clock"    // offset the wall clock by Offset
	Swap     Kind = "swap"     // kill the node permanently and replace it with the node With

	Release  Kind = "release"  // restart gracefully with this version, or with the previous release if Step.Old is set
	Finalize Kind = "finalize" // raise the format level, which ends an upgrade
)

// maxClockSkew is Henge's default limit on clock skew. A node whose clock is further off rejects writes.
const maxClockSkew = time.Minute

// Edge is a directed link between two named nodes.
type Edge struct {
	From string `json:"from"`
	To   string `json:"to"`
}

// Step is one scheduled action of a Plan.
type Step struct {
	At      time.Duration `json:"at"` // scheduled time since the workload started; a slow previous step delays this one
	Do      Kind          `json:"do"`
	Words   string        `json:"words"` // human-readable description
	Node    string        `json:"node,omitempty"`
	With    string        `json:"with,omitempty"`
	Edges   []Edge        `json:"edges,omitempty"`
	State   link.State    `json:"state,omitzero"`
	Percent int           `json:"percent,omitempty"`
	Ops     int           `json:"ops,omitempty"`
	Offset  time.Duration `json:"offset,omitempty"`
	Old     bool          `json:"old,omitempty"` // for Release: downgrade instead of upgrade
}

func (s *Step) isNetworkStep() bool { return s.Do == Links || s.Do == Heal }

// Plan is a schedule of faults, ordered by time.
type Plan []Step

// Check verifies that the steps are in order and refer only to known kinds and to the given nodes. It reports all
// errors that it finds.
func (p Plan) Check(nodes []string) error {
	var errs []error
	last := time.Duration(0)
	for i, s := range p {
		if s.At < last {
			errs = append(errs, fmt.Errorf("step %d at %v is earlier than the previous step", i, s.At))
		}
		last = s.At
		if _, known := abilityByKind[s.Do]; !known {
			errs = append(errs, fmt.Errorf("step %d: unknown kind %q", i, s.Do))
		}

		// A step names nodes in different fields, depending on its kind.
		named := []string{s.Node}
		if s.isNetworkStep() || s.Do == Finalize {
			named = nil
		}
		for _, e := range s.Edges {
			named = append(named, e.From, e.To)
		}
		if s.Do == Swap {
			named = append(named, s.With)
		}
		for _, name := range named {
			if !slices.Contains(nodes, name) {
				errs = append(errs, fmt.Errorf("step %d: unknown node %q", i, name))
			}
		}
	}
	return errors.Join(errs...)
}

// abilityByKind maps every step kind to the capability that it requires.
var abilityByKind = map[Kind]Ability{
	Links: Network, Heal: Network, Kill: Signals, Stop: Signals, Start: Signals, Pause: Signals, Resume: Signals, Swap: Signals, Release: Signals,
	Finalize: Signals,
	Power:    LoopDisks, Fill: Mounts, Room: Mounts, Quota: CPUQuota, Throttle: DiskQuota, Clock: ClockFile,
}

// Write encodes the plan as indented JSON.
func (p Plan) Write(w io.Writer) error {
	encoder := json.NewEncoder(w)
	encoder.SetIndent("", " ")
	return encoder.Encode(p)
}

// ReadPlan decodes a plan encoded by Write. It rejects unknown fields, because ignoring them would run a different plan
// than intended.
func ReadPlan(r io.Reader) (Plan, error) {
	var p Plan
	decoder := json.NewDecoder(r)
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&p); err != nil {
		return nil, fmt.Errorf("plan: %w", err)
	}
	return p, nil
}

// An upgrade starts at least upgradeDelay after one node fault and at least upgradeDuration before the next, which
// leaves time for a graceful restart.
const (
	upgradeDelay    = time.Second
	upgradeDuration = 3 * time.Second
)

// Upgraded adds a rolling upgrade to p, for a cluster that starts on the previous release. Its steps lie between node
// faults. All nodes are upgraded in turn, the first one is rolled back and upgraded again, and the format level is raised.
// Field.Recover completes an upgrade for which the plan has no time.
func (p Plan) Upgraded(nodes []string, length time.Duration) Plan {
	upgrade := func(node string) Step { return Step{Do: Release, Node: node, Words: node + " is upgraded"} }
	var pending []Step
	for _, n := range nodes {
		pending = append(pending, upgrade(n))
	}
	pending = append(pending,
		Step{Do: Release, Node: nodes[0], Old: true, Words: nodes[0] + " is rolled back to the previous release"},
		upgrade(nodes[0]),
		Step{Do: Finalize, Words: "the upgrade is finalized"})

	slots := p.upgradeSlots(length)
	for i := range min(len(slots), len(pending)) {
		pending[i].At = slots[i]
		p = append(p, pending[i])
	}

	slices.SortStableFunc(p, func(a, b Step) int { return cmp.Compare(a.At, b.At) })
	return p
}

// upgradeSlots returns the times at which no node fault is active or about to start.
func (p Plan) upgradeSlots(length time.Duration) (slots []time.Duration) {
	free := time.Duration(0)
	faulty := make(map[string]int)
	addSlots := func(until time.Duration) {
		for at := free + upgradeDelay; len(faulty) == 0 && at+upgradeDuration <= until; at += 2 * upgradeDuration {
			slots = append(slots, at)
		}
	}

	for _, s := range p {
		if s.isNetworkStep() || s.Do == Swap {
			continue
		}
		addSlots(s.At)
		if s.endsNodeFault() {
			delete(faulty, s.Node)
		} else {
			faulty[s.Node]++
		}
		free = s.At
	}
	addSlots(length)
	return slots
}

// endsNodeFault reports whether s ends a node fault.
func (s *Step) endsNodeFault() bool {
	return s.Do == Start || s.Do == Resume || s.Do == Room ||
		s.Do == Quota && s.Percent == 0 || s.Do == Throttle && s.Ops == 0 || s.Do == Clock && s.Offset == 0
}

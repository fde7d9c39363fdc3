package nemesis

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/jepsen/internal/nemesis/link"
)

// Bounds on the duration of a fault, and on the gap between two network faults or two node faults. Most gaps are longer
// than reconnectDelay, so that availability is also checked between faults.
const (
	minFaultDuration = 3 * time.Second
	maxFaultDuration = 8 * time.Second
	maxInitialDelay  = 2 * time.Second
	minFaultGap      = 5 * time.Second
	maxFaultGap      = 8 * time.Second
)

// planBuilder generates a Plan.
type planBuilder struct {
	rand  *rand.Rand
	nodes []string
	spare string // the node that can replace a member; empty once it has been used
	plan  Plan

	replacedAt        time.Duration // when a member is replaced by a new node; 0 if none is
	nodesAfterReplace []string      // the members after a node has been replaced
}

// nemesisSpec defines a named nemesis. generate appends the steps of one fault that starts at the given time, and
// returns the time at which the fault ends.
type nemesisSpec struct {
	isNetwork   bool // the nemesis injects network faults, which may overlap with node faults
	needs       Ability
	description string
	generate    func(d *planBuilder, at, duration time.Duration) time.Duration
}

// Names returns the names of all nemeses in sorted order.
func Names() []string { return slices.Sorted(maps.Keys(nemeses)) }

// Words returns a one-line description of the named nemesis.
func Words(name string) string { return nemeses[name].description }

// Needs returns the capability that the named nemesis requires, or an error if the name is unknown.
func Needs(name string) (Ability, error) {
	n, found := nemeses[name]
	if !found {
		return "", fmt.Errorf("unknown nemesis %q; choose from %s", name, strings.Join(Names(), ", "))
	}
	return n.needs, nil
}

// Draw generates a random fault plan of the given length from the named nemeses. Network faults and node faults are
// scheduled independently. Within each group, faults do not overlap and every nemesis occurs once before any is
// repeated. spare names a node that can replace a member once; it may be empty.
func Draw(seed uint64, names, nodes []string, spare string, length time.Duration) (Plan, error) {
	d := &planBuilder{rand: rand.New(rand.NewPCG(seed, 7)), nodes: nodes, spare: spare}
	var tracks [2][]nemesisSpec
	for _, name := range names {
		if _, err := Needs(name); err != nil {
			return nil, err
		}
		n := nemeses[name]
		track := 0
		if n.isNetwork {
			track = 1
		}
		tracks[track] = append(tracks[track], n)
	}

	// The tracks cover the same period, so each starts with the original members, whatever the other has replaced.
	for _, track := range tracks {
		d.nodes = nodes
		d.fillTrack(track, length)
	}
	slices.SortStableFunc(d.plan, func(a, b Step) int { return cmp.Compare(a.At, b.At) })
	return d.plan, nil
}

func (d *planBuilder) fillTrack(track []nemesisSpec, length time.Duration) {
	if len(track) == 0 {
		return
	}

	// Each round is a permutation of the track, so that every nemesis occurs before any is repeated.
	var round []nemesisSpec
	for at := d.randomDuration(maxInitialDelay/2, maxInitialDelay); at < length; at += d.randomDuration(minFaultGap, maxFaultGap) {
		if len(round) == 0 {
			round = slices.Clone(track)
			d.rand.Shuffle(len(round), func(i, j int) { round[i], round[j] = round[j], round[i] })
		}
		if d.replacedAt > 0 && at >= d.replacedAt {
			d.nodes = d.nodesAfterReplace
		}
		at = round[0].generate(d, at, d.randomDuration(minFaultDuration, maxFaultDuration))
		round = round[1:]
	}
}

func (d *planBuilder) randomDuration(low, high time.Duration) time.Duration {
	return low + time.Duration(d.rand.Int64N(int64(high-low)+1)).Truncate(time.Millisecond)
}

func (d *planBuilder) randomNode() string { return d.nodes[d.rand.IntN(len(d.nodes))] }

// shuffledNodes returns a random permutation of the node indexes.
func (d *planBuilder) shuffledNodes() []int { return d.rand.Perm(len(d.nodes)) }

func (d *planBuilder) addStep(s Step) { d.plan = append(d.plan, s) }

// nodeNames returns the names of the given nodes in index order, separated by spaces.
func (d *planBuilder) nodeNames(numbers []int) string {
	var list []string
	for _, i := range slices.Sorted(slices.Values(numbers)) {
		list = append(list, d.nodes[i])
	}
	return strings.Join(list, " ")
}

// addLinkFault adds two steps to the fault plan: one that applies the given fault to a set of links, and a later one
// that heals them. It returns the time of the healing step.
func (d *planBuilder) addLinkFault(at, duration time.Duration, description string, shape link.Shape, state link.State) time.Duration {
	s := Step{At: at, Do: Links, Words: description, State: state}
	for _, p := range shape {
		s.Edges = append(s.Edges, Edge{From: d.nodes[p.From], To: d.nodes[p.To]})
	}
	d.addStep(s)
	d.addStep(Step{At: at + duration, Do: Heal, Words: "all links are healed"})
	return at + duration
}

// addNodeFault adds two steps for one node to the fault plan: the first injects a fault and the second ends it. It
// returns the time of the second.
func (d *planBuilder) addNodeFault(at, duration time.Duration, do, undo Step) time.Duration {
	do.At = at
	undo.At = at + duration
	undo.Node = do.Node
	d.addStep(do)
	d.addStep(undo)
	return at + duration
}

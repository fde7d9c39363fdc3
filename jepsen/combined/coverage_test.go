package combined

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/features"
	"github.com/hengedb/henge/jepsen/internal/model"
	"github.com/hengedb/henge/ring"
)

// activity is the use of a feature, or a fault, on some partitions for some time.
type activity struct {
	partitions uint64 // a bit set
	from, to   time.Duration
}

const allPartitions = math.MaxUint64

// overlapMargin is how far apart two activities on a partition may be and still count as overlapping.
const overlapMargin = time.Second

func (a activity) overlaps(b activity) bool {
	return a.partitions&b.partitions != 0 && a.from <= b.to+overlapMargin && b.from <= a.to+overlapMargin
}

// coverPairs returns, for each pair of features, and each feature and fault, whether they overlapped on a partition.
// Traits and the replication factor count as features that are always in use.
func (s *simulation) coverPairs(faults []evidence.Fault) map[string]bool {
	ops := s.Operations()
	if len(ops) == 0 || s.causal != nil { // the presets with causal clients leave out most features
		return nil
	}

	used := make(map[string][]activity)
	for _, o := range ops {
		if o.IsOK() && !o.IsFinal {
			used[o.Feature] = append(used[o.Feature], activity{s.partitionsOfKey(o), o.Began, o.Ended})
		}
	}
	always := []activity{{allPartitions, 0, model.Never}}
	for name := range traitChances {
		if s.Enabled[name] {
			used[name] = always
		}
	}
	if s.options.GC.Grace > ops[len(ops)-1].Ended {
		delete(used, withGC) // the grace period has not elapsed
	}
	used[fmt.Sprint("N=", s.options.Replicas)] = always
	for _, f := range faults {
		for _, name := range s.namesOfFault(f) {
			used[name] = append(used[name], activity{s.partitionsOfNodes(f), f.From, f.To})
		}
	}

	pairs := make(map[string]bool)
	for _, pair := range possiblePairs() {
		pairs[pair[0]+" + "+pair[1]] = slices.ContainsFunc(used[pair[0]], func(a activity) bool { return slices.ContainsFunc(used[pair[1]], a.overlaps) })
	}
	return pairs
}

func possiblePairs() (pairs [][2]string) {
	names := append([]string{"N=1", "N=3", "N=5"}, slices.Sorted(maps.Keys(traitChances))...)
	const replicationFactors = 3 // which exclude each other
	for _, f := range features.All() {
		names = append(names, f.Name)
	}
	faults := []string{"pause", "revert"}
	for _, f := range faultKinds() {
		faults = append(faults, f.name)
	}

	for i, a := range names {
		for _, b := range slices.Concat(names[max(i+1, replicationFactors):], faults) {
			if pair := [2]string{a, b}; impossiblePairs[pair] == "" {
				pairs = append(pairs, pair)
			}
		}
	}
	return pairs
}

// impossiblePairs has the pairs that no seed draws, with the reasons.
var impossiblePairs = map[[2]string]string{
	{"N=1", "wipe"}:      "it would lose the only copy of a key",
	{"N=1", "restore"}:   "it would roll back the only copy of a key",
	{"N=1", "expulsion"}: "it would lose the only copy of a key",
}

// The generator draws every possible pair often enough that a thousand seeds are unlikely to miss it, and no other.
func TestPairs_AllAreDrawn(t *testing.T) {
	const seeds, minSeeds = 3000, 15
	seedsByName := make(map[string][]bool)
	for seed := range seeds {
		for name, isDrawn := range namesInConfig(drawConfig(uint64(seed), nil)) {
			if seedsByName[name] == nil {
				seedsByName[name] = make([]bool, seeds)
			}
			seedsByName[name][seed] = isDrawn
		}
	}

	seedsWith := func(pair [2]string) (count int) {
		first, second := seedsByName[pair[0]], seedsByName[pair[1]]
		for seed := range min(len(first), len(second)) {
			if first[seed] && second[seed] {
				count++
			}
		}
		return count
	}

	for _, pair := range possiblePairs() {
		if count := seedsWith(pair); count < minSeeds {
			t.Errorf("only %d of %d seeds draw %q; raise a chance, or add the pair to impossiblePairs", count, seeds, pair)
		}
	}
	for pair, reason := range impossiblePairs {
		if count := seedsWith(pair); count > 0 {
			t.Errorf("%d seeds draw %q, although %s", count, pair, reason)
		}
	}
}

// namesInConfig returns the features and traits of a configuration, and the faults that its plan has during the load.
func namesInConfig(c config) map[string]bool {
	names := maps.Clone(c.Enabled)
	names[fmt.Sprint("N=", c.options.Replicas)] = true

	// A plan need not contain all the faults that it may use.
	for _, f := range faultKinds() {
		delete(names, f.name)
	}
	for _, f := range c.drawnFaults {
		names[f.name] = true
	}
	for _, step := range c.plan {
		if step.At < runLength {
			names[kindOf(step)] = true
		}
	}
	return names
}

// stepsOfComposites has the kinds of step of those faults that are not named after one.
var stepsOfComposites = map[string][]string{"isolation": {"split"}, "zone loss": {"split", "power"}, longStall: {"stall"}, allClocks: {"clock"}}

// namesOfFault returns the names in faultKinds that describe a fault.
func (s *simulation) namesOfFault(f evidence.Fault) []string {
	names := []string{f.Kind}
	for _, drawn := range s.drawnFaults {
		if slices.Contains(stepsOfComposites[drawn.name], f.Kind) && (s.layouts[0].from+drawn.from-f.From).Abs() < overlapMargin {
			names = append(names, drawn.name)
		}
	}
	return names
}

func (s *simulation) partitionsOfKey(o *model.Operation) uint64 {
	if o.Key == "" {
		return allPartitions
	}
	return 1 << ring.PositionOf(o.Bucket, o.Key).Partition(s.layouts[0].Partitions)
}

// partitionsOfNodes returns the partitions that had a replica on a node of the fault.
func (s *simulation) partitionsOfNodes(f evidence.Fault) (partitions uint64) {
	if len(f.Nodes) == 0 {
		return allPartitions
	}

	layout := s.layouts[0]
	for _, sample := range s.layouts {
		if sample.from <= f.From {
			layout = sample
		}
	}
	for p, replicas := range layout.Replicas {
		if slices.ContainsFunc(replicas, func(i int) bool { return slices.Contains(f.Nodes, layout.Nodes[i].Name) }) {
			partitions |= 1 << p
		}
	}
	return partitions
}

// layoutSample is the cluster's layout from some time on.
type layoutSample struct {
	from time.Duration
	henge.Layout
}

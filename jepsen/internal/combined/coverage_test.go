package combined

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/hengedb/henge/jepsen/evidence"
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
func (m *model) coverPairs() map[string]bool {
	if len(m.ops) == 0 {
		return nil
	}

	used := make(map[string][]activity)
	for _, o := range m.ops {
		if o.isOK() && !o.isFinal {
			used[o.feature] = append(used[o.feature], activity{m.partitionsOfKey(o), o.began, o.ended})
		}
	}
	always := []activity{{allPartitions, 0, never}}
	for name := range traitChances {
		if m.enabled[name] {
			used[name] = always
		}
	}
	if m.options.Forget.Grace > m.ops[len(m.ops)-1].ended {
		delete(used, withGC) // the grace period has not elapsed
	}
	used[fmt.Sprint("N=", m.options.Replicas)] = always
	for _, f := range m.faults {
		for _, name := range m.namesOfFault(f) {
			used[name] = append(used[name], activity{m.partitionsOfNodes(f), f.From, f.To})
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
	for _, f := range features() {
		names = append(names, f.name)
	}
	faults := []string{"pause", "revert"}
	for _, f := range faultKinds() {
		faults = append(faults, f.name)
	}

	for i, a := range names {
		for _, b := range slices.Concat(names[max(i+1, replicationFactors):], faults) {
			losesOnlyCopy := a == "N=1" && slices.Contains([]string{"wipe", "restore", "expulsion"}, b)
			wouldHang := a == withLargeValues && b == "slowdisk" // see planner.slowDisk
			if !losesOnlyCopy && !wouldHang {
				pairs = append(pairs, [2]string{a, b})
			}
		}
	}
	return pairs
}

// namesOfFault returns the names in faultKinds that describe a fault.
func (m *model) namesOfFault(f evidence.Fault) []string {
	names := []string{f.Kind}
	for _, drawn := range m.drawnFaults {
		isComposite := drawn.name == "isolation" && f.Kind == "split" || drawn.name == "zone loss" && (f.Kind == "split" || f.Kind == "power")
		if isComposite && (m.layouts[0].from+drawn.from-f.From).Abs() < overlapMargin {
			names = append(names, drawn.name)
		}
	}
	return names
}

func (m *model) partitionsOfKey(o *operation) uint64 {
	if o.key == "" {
		return allPartitions
	}
	return 1 << ring.PositionOf(o.bucket, o.key).Partition(m.layouts[0].Partitions)
}

// partitionsOfNodes returns the partitions that had a replica on a node of the fault.
func (m *model) partitionsOfNodes(f evidence.Fault) (partitions uint64) {
	if len(f.Nodes) == 0 {
		return allPartitions
	}

	layout := m.layouts[0]
	for _, sample := range m.layouts {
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

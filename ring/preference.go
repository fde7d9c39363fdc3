package ring

import (
	"cmp"
	"iter"
	"slices"

	"github.com/cespare/xxhash/v2"
)

// Entry returns the layout of a partition. The caller must not modify its slices.
func (st *State) Entry(p Partition) Entry { return st.Layout[p] }

// Primaries returns the replicas that serve a partition, which are the head of its preference list. The first one that
// is up coordinates its writes. The caller must not modify the result.
func (st *State) Primaries(p Partition) []NodeID { return st.coordinators[p] }

// IsPrimary reports whether a node serves a partition.
func (st *State) IsPrimary(p Partition, id NodeID) bool {
	return slices.Contains(st.Layout[p].Serving, id)
}

// Fallbacks yields the rest of a partition's preference list: the members that accept hinted writes in a sloppy quorum.
// It walks the ring clockwise from the next partition and yields each node once (sections 4.3 and 4.6 of the Dynamo
// paper), followed by members without partitions. Leaving members and the partition's own replicas are skipped. If
// LimitsFallbacks is true, it ends after 2N nodes. It is lazy because a request needs only the first few.
func (st *State) Fallbacks(p Partition) iter.Seq[NodeID] {
	if !st.LimitsFallbacks() {
		return st.walkRing(p)
	}
	return func(yield func(NodeID) bool) {
		remaining := fallbacksPerReplica * st.Replicas
		for id := range st.walkRing(p) {
			remaining--
			if !yield(id) || remaining == 0 {
				return
			}
		}
	}
}

// walkRing is Fallbacks without the limit.
func (st *State) walkRing(p Partition) iter.Seq[NodeID] {
	return func(yield func(NodeID) bool) {
		// Skip the partition's replicas, and leaving members, which would have to pass their hints on at once.
		seen := make(map[NodeID]bool)
		for _, m := range st.Members {
			if m.Going != "" {
				seen[m.ID] = true
			}
		}
		for _, id := range slices.Concat(st.Layout[p].Serving, st.Layout[p].Second()) {
			seen[id] = true
		}

		// Walk clockwise until every member has been seen.
		for i := 1; i < len(st.Layout) && len(seen) < len(st.Members); i++ {
			for _, id := range st.Layout[(int(p)+i)%len(st.Layout)].Serving {
				if seen[id] {
					continue
				}
				seen[id] = true
				if !yield(id) {
					return
				}
			}
		}

		// Members that serve no partition do not occur on the ring.
		for _, m := range st.Members {
			if !seen[m.ID] && !yield(m.ID) {
				return
			}
		}
	}
}

const (
	// partitionLoad is the write load of one partition, in units small enough that dividing it among any number of
	// replicas loses little to rounding.
	partitionLoad = 1 << 20
	// balanceRounds is the number of passes that coordinatorOrder makes to spread the role of write coordinator evenly.
	// After three passes, each node coordinates within 20 % of its fair share of the partitions.
	balanceRounds = 3
)

// coordinatorOrder orders the replicas of each partition by their priority as coordinator. It depends only on the
// layout, so all nodes agree.
//
// The order in the layout is unsuitable, because in a cluster that grew from one node, that node is first in every
// replica set. We order by hash instead, and then swap replicas until each node coordinates about its fair share of the
// partitions that it stores.
func coordinatorOrder(layout []Entry) [][]NodeID {
	order := make([][]NodeID, len(layout))
	deficit := make(map[NodeID]int) // by node: its fair share of the write load to coordinate, minus the load assigned to it
	for p, e := range layout {
		row := slices.Clone(e.Serving)
		slices.SortFunc(row, func(a, b NodeID) int { return cmp.Compare(hashReplica(Partition(p), a), hashReplica(Partition(p), b)) })
		for _, id := range row {
			deficit[id] += partitionLoad / len(row)
		}
		deficit[row[0]] -= partitionLoad
		order[p] = row
	}

	// Pass the role to a replica that is further below its fair share, if that narrows the gap between the two.
	for range balanceRounds {
		for _, row := range order {
			for i := range row {
				if deficit[row[i]]-deficit[row[0]] > partitionLoad {
					deficit[row[i]] -= partitionLoad
					deficit[row[0]] += partitionLoad
					row[0], row[i] = row[i], row[0]
				}
			}
		}
	}
	return order
}

func hashReplica(p Partition, id NodeID) uint64 {
	return xxhash.Sum64([]byte{
		byte(p), byte(p >> 8), byte(id), byte(id >> 8), byte(id >> 16), byte(id >> 24),
		byte(id >> 32), byte(id >> 40), byte(id >> 48), byte(id >> 56),
	})
}

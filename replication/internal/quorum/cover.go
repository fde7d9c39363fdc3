package quorum

import (
	"iter"
	"slices"

	"github.com/hengedb/henge/ring"
)

// A Cover chooses the nodes for a request that needs a quorum in many partitions at once, such as a scan in key order.
// It is a greedy set cover: it prefers the node that replicates the most partitions that still need a response.
//
//	partition  replicas  quorum       requests
//	0          a b c     2            a for 0 1 2
//	1          b c a     2            b for 0 1 2
//	2          c a b     2            c only if a or b fails
type Cover struct {
	eligible   map[ring.NodeID]ring.PartitionSet // by node: the partitions that it replicates and has not yet been sent a request for
	missing    []int8                            // by partition: responses still needed for the quorum
	unassigned []int8                            // by partition: how many more nodes must be contacted to reach its quorum
	needsNode  ring.PartitionSet                 // the partitions that need a request to one more node to reach their quorum
	unmet      int                               // the number of partitions whose quorum is not met yet
}

// An Assignment is one node's share of a multi-partition request: the partitions requested from that node, and whether
// it has responded.
type Assignment struct {
	Node       ring.NodeID
	Partitions ring.PartitionSet
	State      State
}

// NewCover returns a Cover, which chooses the nodes for a request that needs a quorum in many partitions. The callback
// returns a partition's quorum size and the replicas that can count towards it.
func NewCover(partitions int, need func(ring.Partition) (quorum int, replicas []ring.NodeID)) *Cover {
	c := &Cover{
		eligible: map[ring.NodeID]ring.PartitionSet{}, needsNode: ring.NewPartitionSet(partitions),
		missing: make([]int8, partitions), unassigned: make([]int8, partitions),
	}
	for i := range partitions {
		p := ring.Partition(i)
		quorum, replicas := need(p)
		c.missing[p] = int8(quorum)
		c.addUnassigned(p, quorum)
		if quorum > 0 {
			c.unmet++
		}
		for _, id := range replicas {
			if c.eligible[id] == nil {
				c.eligible[id] = ring.NewPartitionSet(partitions)
			}
			c.eligible[id].Add(p)
		}
	}
	return c
}

func (c *Cover) addUnassigned(p ring.Partition, delta int) {
	c.unassigned[p] += int8(delta)
	if c.unassigned[p] > 0 {
		c.needsNode.Add(p)
	} else {
		c.needsNode.Remove(p)
	}
}

// Next chooses one more node to contact, and the partitions to request from it. It returns nil if no further node is
// needed or none can help. The arguments are groups of nodes in order of preference: a node is used only if no node of
// an earlier group can help.
func (c *Cover) Next(tiers ...[]ring.NodeID) *Assignment {
	for _, nodes := range tiers {
		best, bestCount := ring.NodeID(0), 0
		for _, id := range nodes {
			if n := c.needsNode.Shared(c.eligible[id]); n > bestCount {
				best, bestCount = id, n
			}
		}
		if bestCount > 0 {
			return c.assign(best)
		}
	}
	return nil
}

func (c *Cover) assign(id ring.NodeID) *Assignment {
	part := &Assignment{Node: id, Partitions: slices.Clone(c.needsNode)}
	for i := range part.Partitions {
		part.Partitions[i] &= c.eligible[id][i]
		c.eligible[id][i] &^= part.Partitions[i]
	}
	for p := range part.Partitions.All() {
		c.addUnassigned(p, -1)
	}
	return part
}

// CountExisting counts towards the quorums of the given partitions a response that the caller already has from a node.
func (c *Cover) CountExisting(id ring.NodeID, partitions ring.PartitionSet) {
	for p := range partitions.All() {
		if c.eligible[id].Has(p) {
			c.eligible[id].Remove(p)
			c.addUnassigned(p, -1)
			c.countResponse(p)
		}
	}
}

func (c *Cover) countResponse(p ring.Partition) {
	c.missing[p]--
	if c.missing[p] == 0 {
		c.unmet--
	}
}

// RecordResponse counts a node's response towards the quorums of the partitions that were requested from it. The second
// argument lists partitions that the node could not serve, for which Next will choose other nodes.
func (c *Cover) RecordResponse(part *Assignment, except ring.PartitionSet) {
	previous := part.State
	part.State = OK
	for p := range part.Partitions.All() {
		switch {
		case !except.Has(p):
			c.countResponse(p)
			if previous == Unresponsive {
				c.addUnassigned(p, -1)
			}
		case previous == Pending:
			c.addUnassigned(p, 1)
		}
	}
}

// MarkUnresponsive marks a node as unresponsive, so that Next assigns its partitions to other nodes too. Its response
// still counts if it arrives.
func (c *Cover) MarkUnresponsive(part *Assignment) { c.releasePartitions(part, Unresponsive) }

// MarkFailed marks a node as failed, so that Next assigns its partitions to other nodes.
func (c *Cover) MarkFailed(part *Assignment) { c.releasePartitions(part, Failed) }

func (c *Cover) releasePartitions(part *Assignment, state State) {
	if part.State == Pending {
		for p := range part.Partitions.All() {
			c.addUnassigned(p, 1)
		}
	}
	part.State = state
}

// AllowRetry lets Next assign a partition to a node again, although that node has already been assigned it once.
func (c *Cover) AllowRetry(id ring.NodeID, p ring.Partition) { c.eligible[id].Add(p) }

// NeedsMoreNodes reports whether some partition needs a request to one more node.
func (c *Cover) NeedsMoreNodes() bool { return c.needsNode.Len() > 0 }

// Unassigned returns the partitions that need a request to one more node.
func (c *Cover) Unassigned() iter.Seq[ring.Partition] { return c.needsNode.All() }

// IsMet reports whether every partition has its quorum.
func (c *Cover) IsMet() bool { return c.unmet == 0 }

// FirstUnmet returns the first partition without a quorum, and the number of responses that it is missing.
func (c *Cover) FirstUnmet() (ring.Partition, int) {
	p := max(slices.IndexFunc(c.missing, func(n int8) bool { return n > 0 }), 0)
	return ring.Partition(p), int(max(c.missing[p], 0))
}

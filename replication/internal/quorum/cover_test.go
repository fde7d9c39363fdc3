package quorum

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/hengedb/henge/internal/testutil/property"
	"github.com/hengedb/henge/ring"
)

// With three nodes that each replicate everything, two requests give every partition a quorum of two.
func TestCover_UsesFewNodes(t *testing.T) {
	nodes := []ring.NodeID{1, 2, 3}
	c := NewCover(256, func(ring.Partition) (int, []ring.NodeID) { return 2, nodes })
	for _, want := range []ring.NodeID{3, 1} {
		if part := c.Next([]ring.NodeID{3}, nodes); part == nil || part.Node != want || part.Partitions.Len() != 256 {
			t.Fatalf("Next = %+v, want node %d for all partitions", part, want)
		}
	}
	if part := c.Next(nodes); part != nil || c.IsMet() || c.NeedsMoreNodes() {
		t.Errorf("Next = %+v with two requests pending, want nil and an unmet cover", part)
	}
}

// Whichever nodes fail or are slow, a cover is met exactly when every partition has a quorum of its own replicas. It
// sends no unnecessary request, and does not give up while another replica could respond.
func TestCover_QuorumPerPartition(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		nodes := []ring.NodeID{1, 2, 3, 4, 5, 6, 7}[:rapid.IntRange(1, 7).Draw(t, "nodes")]
		partitions := 1 << rapid.IntRange(0, 7).Draw(t, "partitions")
		needs, replicas := make([]int, partitions), make([][]ring.NodeID, partitions)
		for p := range partitions {
			replicas[p] = rapid.Permutation(nodes).Draw(t, "replicas")[:rapid.IntRange(1, min(3, len(nodes))).Draw(t, "n")]
			needs[p] = rapid.IntRange(0, len(replicas[p])).Draw(t, "need")
		}

		c := NewCover(partitions, func(p ring.Partition) (int, []ring.NodeID) { return needs[p], replicas[p] })
		called, counted, pending := make([][]ring.NodeID, partitions), make([]int, partitions), make([]int, partitions)
		met := func() bool {
			for p := range needs {
				if counted[p] < needs[p] {
					return false
				}
			}
			return true
		}

		var inFlight []*Assignment
		for {
			if part := c.Next(nodes); part != nil {
				for p := range part.Partitions.All() {
					if slices.Contains(called[p], part.Node) || !slices.Contains(replicas[p], part.Node) {
						t.Fatalf("node %d was assigned partition %d twice, or is not its replica", part.Node, p)
					}
					if counted[p]+pending[p] >= needs[p] {
						t.Fatalf("partition %d was assigned to another node despite %d received or pending responses", p, needs[p])
					}
					called[p] = append(called[p], part.Node)
					pending[p]++
				}
				inFlight = append(inFlight, part)
				continue
			}

			if c.IsMet() != met() {
				t.Fatalf("Met = %v with responses %v and quorums %v", c.IsMet(), counted, needs)
			}
			if len(inFlight) == 0 {
				break
			}

			i := rapid.IntRange(0, len(inFlight)-1).Draw(t, "part")
			part := inFlight[i]
			outcome := rapid.SampledFrom([]State{OK, Failed, Unresponsive}).Draw(t, "outcome")
			if part.State == Pending {
				for p := range part.Partitions.All() {
					pending[p]--
				}
			}

			switch outcome {
			case Unresponsive:
				c.MarkUnresponsive(part)
				continue
			case Failed:
				c.MarkFailed(part)
			default:
				except := ring.NewPartitionSet(partitions)
				for p := range part.Partitions.All() {
					if rapid.IntRange(0, 9).Draw(t, "rejects") == 0 {
						except.Add(p)
					} else {
						counted[p]++
					}
				}
				c.RecordResponse(part, except)
			}
			inFlight = slices.Delete(inFlight, i, i+1)
		}

		for p := range needs {
			if counted[p] < needs[p] && len(called[p]) < len(replicas[p]) {
				t.Fatalf("partition %d has %d of %d responses, but only %v of %v were contacted", p, counted[p], needs[p], called[p], replicas[p])
			}
		}
		if p, missing := c.FirstUnmet(); !c.IsMet() && missing != needs[p]-counted[p] {
			t.Fatalf("partition %d is reported to miss %d responses, but has %d of %d", p, missing, counted[p], needs[p])
		}
	})
}

// Partitions that already have their responses are not requested again.
func TestCover_KeepsEarlierResponses(t *testing.T) {
	c := NewCover(2, func(ring.Partition) (int, []ring.NodeID) { return 2, []ring.NodeID{1, 2, 3} })
	first := ring.NewPartitionSet(2)
	first.Add(0)
	c.CountExisting(1, first)
	c.CountExisting(2, first)
	for range 2 {
		if part := c.Next([]ring.NodeID{1, 2, 3}); part == nil || part.Partitions.Has(0) || !part.Partitions.Has(1) {
			t.Errorf("Next = %+v, want only partition 1", part)
		}
	}
}

package model

import (
	"maps"
	"slices"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/evidence"
	"github.com/hengedb/henge/jepsen/history"
	"github.com/hengedb/henge/ring"
)

// View is a period in which a node has served requests under one cluster state.
type View struct {
	Node     string
	ID       ring.NodeID // changes when the node starts over
	From, To time.Duration
	Layout   *Layout
}

// Layout is the part of a cluster state that decides which nodes a request needs.
type Layout struct {
	Level      int
	Members    []ring.NodeID // without those that are being expelled
	Leaving    []ring.NodeID
	Buckets    []string
	Partitions []Placement
}

// Placement has the nodes of one partition.
type Placement struct {
	Serving, Second []ring.NodeID // see ring.Entry
	Usable          []ring.NodeID // those that count towards a sloppy quorum
}

// side is a set of healthy nodes that all reach each other. It has the views of each during one request.
type side map[string][]*View

// settleFunc returns for how long after its end a fault counts.
type settleFunc func(evidence.Fault) time.Duration

// findSide reports whether the node of a request, or any node if its client chooses, is on an acceptable side.
func (m *Model) findSide(a attempt, settle settleFunc, accept func(side, attempt) bool) bool {
	nodes := make(side)
	for _, v := range m.Views {
		if v.From <= a.Ended && a.Began <= v.To && m.isHealthy(v.Node, a, settle) {
			nodes[v.Node] = append(nodes[v.Node], v)
		}
	}

	var cuts [][2]string
	for _, f := range m.Faults {
		if f.From <= a.Ended && a.Began <= f.To+settle(f) {
			cuts = append(cuts, cutLinks(f)...)
		}
	}
	return nodes.search(a.Node, cuts, func(s side) bool { return accept(s, a) })
}

// search tries the largest subsets of s that include the given node and none of the cut links.
func (s side) search(node string, cuts [][2]string, accept func(side) bool) bool {
	if len(s) == 0 || node != AnyNode && s[node] == nil {
		return false
	}

	i := slices.IndexFunc(cuts, func(link [2]string) bool { return s[link[0]] != nil && s[link[1]] != nil })
	if i < 0 {
		return accept(s)
	}
	return slices.ContainsFunc(cuts[i][:], func(end string) bool {
		rest := maps.Clone(s)
		delete(rest, end)
		return rest.search(node, cuts[i+1:], accept)
	})
}

// cutLinks returns the pairs of nodes that a fault separates in at least one direction.
func cutLinks(f evidence.Fault) (links [][2]string) {
	if f.Kind == "oneway" {
		return [][2]string{[2]string(f.Nodes)}
	}
	for i, group := range f.Groups {
		for _, to := range slices.Concat(f.Groups[i+1:]...) {
			for _, from := range group {
				links = append(links, [2]string{from, to})
			}
		}
	}
	return links
}

// isHealthy reports whether a node has served throughout a request, without a fault of its own.
func (m *Model) isHealthy(node string, a attempt, settle settleFunc) bool {
	isServingAt := func(t time.Duration) bool {
		return slices.ContainsFunc(m.Views, func(v *View) bool { return v.From <= t && t <= v.To && v.Node == node })
	}
	return isServingAt(a.Began) && isServingAt(a.Ended) && !slices.ContainsFunc(m.Faults, func(f evidence.Fault) bool {
		return f.From <= a.Ended && slices.Contains(f.Nodes, node) && impairsNode(f) && a.Began <= f.To+settle(f)
	})
}

// placementsDuring returns the placement of a request's key in each view that overlaps the request.
func (m *Model) placementsDuring(a attempt) (placements []Placement) {
	position := ring.PositionOf(a.op.Bucket, a.op.Key)
	for _, v := range m.Views {
		if v.From <= a.Ended && a.Began <= v.To {
			placements = append(placements, v.Layout.Partitions[position.Partition(len(v.Layout.Partitions))])
		}
	}
	return placements
}

// holdsForLayouts reports whether a condition holds for a key under every layout that a node of the side has used.
func (s side) holdsForLayouts(o *Operation, condition func(*Layout, Placement) bool) bool {
	position := ring.PositionOf(o.Bucket, o.Key)
	for _, views := range s {
		for _, v := range views {
			if !condition(v.Layout, v.Layout.Partitions[position.Partition(len(v.Layout.Partitions))]) {
				return false
			}
		}
	}
	return true
}

// count returns how many of the given nodes are on the side.
func (s side) count(ids []ring.NodeID) (count int) {
	for _, views := range s {
		if slices.Contains(ids, views[0].ID) {
			count++
		}
	}
	return count
}

// hasQuorum reports whether the side has the nodes that a request needs.
func (s side) hasQuorum(a attempt) bool {
	return s.holdsForLayouts(a.op, func(l *Layout, p Placement) bool {
		isMember := a.Node == AnyNode || slices.Contains(l.Members, s[a.Node][0].ID)
		return isMember && s.hasQuorumIn(a, p)
	})
}

// hasSteadyQuorum is like hasQuorum, but a leaving member is no fallback, and a replica of the second set no coordinator.
func (s side) hasSteadyQuorum(a attempt) bool {
	return s.hasQuorum(a) && s.holdsForLayouts(a.op, func(l *Layout, p Placement) bool {
		others := slices.Concat(l.Leaving, p.Second)
		fallbacks := slices.DeleteFunc(slices.Clone(p.Usable), func(id ring.NodeID) bool { return slices.Contains(others, id) })
		coordinators := slices.Concat(p.Serving, fallbacks)
		p.Usable = slices.Concat(coordinators, p.Second)
		return s.count(coordinators) > 0 && s.hasQuorumIn(a, p)
	})
}

// hasQuorumIn requires a quorum of both replica sets for a request that may write (rule R4).
func (s side) hasQuorumIn(a attempt, p Placement) bool {
	isMet := func(replicas []ring.NodeID) bool {
		if a.isStrict() {
			return s.count(replicas) >= a.quorumOf(len(replicas))
		}
		return s.count(p.Usable) >= a.quorumOf(len(replicas))
	}

	needsSecond := len(p.Second) > 0 && (a.op.F != history.Get || a.op.isOnRegister)
	return isMet(p.Serving) && (!needsSecond || isMet(p.Second))
}

func (s side) hasPrimary(a attempt) bool {
	return s.holdsForLayouts(a.op, func(_ *Layout, p Placement) bool { return s.count(p.Serving) > 0 })
}

func (s side) knowsBucket(a attempt) bool {
	return s.hasQuorum(a) && s.holdsForLayouts(a.op, func(l *Layout, _ Placement) bool { return slices.Contains(l.Buckets, a.op.Bucket) })
}

// isMajority reports whether the side has the request's quorum, one of its primaries, and most of the members.
func (s side) isMajority(a attempt) bool {
	hasMostMembers := func(l *Layout, _ Placement) bool { return 2*s.count(l.Members) > len(l.Members) }
	return s.hasQuorum(a) && s.hasPrimary(a) && s.holdsForLayouts(a.op, hasMostMembers)
}

// isStrict reports whether only primaries count towards the request's quorum.
func (a attempt) isStrict() bool {
	keepsLoser := a.op.HasContext && (a.op.Bucket == SiblingsBucket || a.op.Bucket == BasketBucket)
	return a.Quorums.Strict == henge.On || a.op.hasCondition() && a.Quorums.Strict != henge.Off && !keepsLoser
}

// quorumOf returns how many nodes the request needs in a replica set of the given size.
func (a attempt) quorumOf(replicas int) int {
	sizes := map[henge.Count]int{1: 1, henge.Quorum: replicas/2 + 1, henge.All: replicas}
	r, w := sizes[a.Quorums.R], sizes[a.Quorums.W]
	switch o := a.op; {
	case o.F == history.Get:
		return r
	case o.hasCondition():
		return max(r, w, sizes[henge.Quorum])
	case o.F == history.Put:
		return w
	}
	return max(r, w) // it may read first
}

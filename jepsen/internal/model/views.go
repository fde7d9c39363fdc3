package model

import (
	"maps"
	"slices"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/history"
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

// side is a set of responsive nodes that all reach each other. It has the views of each during one request.
type side map[string][]*View

// findSide reports whether the node of a request, or any node if its client chooses, is on an acceptable side. Faults
// of nodes and links outside that side do not matter.
func (m *Model) findSide(a attempt, accept func(side, attempt) bool) bool {
	faults := slices.DeleteFunc(slices.Clone(m.Faults), func(f evidence.Fault) bool {
		return a.Ended < f.From || f.To+m.settleTimeOf(f) < a.Began
	})

	nodes := make(side)
	for _, v := range m.Views {
		if v.From <= a.Ended && a.Began <= v.To {
			nodes[v.Node] = append(nodes[v.Node], v)
		}
	}
	maps.DeleteFunc(nodes, func(_ string, views []*View) bool { return !isServing(views, a, faults) })

	var cuts [][2]string
	for x := range nodes {
		for y := range nodes {
			if x < y && m.responseTime([2]string{x, y}, faults) > MaxResponseTime {
				cuts = append(cuts, [2]string{x, y})
			}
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

// isServing reports whether the node with the given views has served throughout a request, without a fault of its own.
func isServing(views []*View, a attempt, faults []evidence.Fault) bool {
	until := a.Began
	for _, v := range views {
		if v.From > until {
			return false
		}
		until = v.To
	}

	node := views[0].Node
	return until >= a.Ended && !slices.ContainsFunc(faults, func(f evidence.Fault) bool {
		cutsClient := f.Kind == ClientLinkFault && (a.Node == AnyNode || a.Node == node)
		return slices.Contains(f.Nodes, node) && (impairsNode(f) || cutsClient)
	})
}

// responseTime returns the longest that two nodes take to respond to each other, or Never. It ignores the isolation
// of single keys, which strikes no Call, and exempts all single attempts.
func (m *Model) responseTime(link [2]string, faults []evidence.Fault) time.Duration {
	isElsewhere := func(node string) bool { return node != link[0] && node != link[1] }
	separates := func(group []string) bool { return slices.Contains(group, link[0]) != slices.Contains(group, link[1]) }

	total := m.RoundTrip
	for _, f := range faults {
		isOnLink := !slices.ContainsFunc(f.Nodes, isElsewhere)
		switch {
		case f.Kind == "split" && slices.ContainsFunc(f.Groups, separates), f.Kind == "oneway" && isOnLink:
			return Never
		case f.Kind == "slow" && isOnLink && f.Loss > 0: // retransmissions have no bound
			return Never
		case f.Kind == "slow" && isOnLink, f.Kind == "reorder": // the latter delays some messages on every link
			total += 2 * f.Delay
		case f.Kind == "slowdisk" && isOnLink:
			total += f.Delay
		}
	}
	return total
}

// canServe is the definition of the nodes that a request needs. It must hold under every layout that a node of the side
// has used, and for a scan in every partition.
func (s side) canServe(a attempt) bool {
	for _, views := range s {
		for _, v := range views {
			l := v.Layout
			placements := l.Partitions
			if !a.op.IsScan {
				placements = placements[ring.PositionOf(a.op.Bucket, a.op.Key).Partition(len(placements)):][:1]
			}

			isMember := a.Node == AnyNode || slices.Contains(l.Members, s[a.Node][0].ID)
			lacksQuorum := func(p Placement) bool { return !s.hasQuorum(a, l, p) }
			if !isMember || !slices.Contains(l.Buckets, a.op.Bucket) || slices.ContainsFunc(placements, lacksQuorum) {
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

// countMembers returns how many nodes of the side were members when the request began.
func (s side) countMembers() (count int) {
	for _, views := range s {
		if slices.Contains(views[0].Layout.Members, views[0].ID) {
			count++
		}
	}
	return count
}

// hasQuorum reports whether the side has a coordinator and a quorum for one partition.
func (s side) hasQuorum(a attempt, l *Layout, p Placement) bool {
	// A leaving member is no fallback, and a replica of the second set no coordinator.
	others := slices.Concat(l.Leaving, p.Second)
	fallbacks := slices.DeleteFunc(slices.Clone(p.Usable), func(id ring.NodeID) bool { return slices.Contains(others, id) })

	// Every request but a plain put depends on the key's value, which only a primary is certain to have.
	coordinators := p.Serving
	if a.op.F == history.Put && !a.op.hasCondition() {
		coordinators = slices.Concat(p.Serving, fallbacks)
	}

	isMet := func(replicas []ring.NodeID) bool {
		if a.isStrict() {
			return s.count(replicas) >= a.quorumOf(len(replicas))
		}
		return s.count(slices.Concat(p.Serving, p.Second, fallbacks)) >= a.quorumOf(len(replicas))
	}

	// A request that may write needs a quorum of both replica sets (rule R4).
	needsSecond := len(p.Second) > 0 && (a.op.F != history.Get || a.op.IsOnRegister)
	return s.count(coordinators) > 0 && isMet(p.Serving) && (!needsSecond || isMet(p.Second))
}

// isStrict reports whether only primaries count towards the request's quorum.
func (a attempt) isStrict() bool {
	keepsLoser := a.op.CanMerge() && (a.op.Bucket == SiblingsBucket || a.op.Bucket == BasketBucket)
	return a.Quorums.Strict == henge.On || a.op.IsScan || a.op.hasCondition() && a.Quorums.Strict != henge.Off && !keepsLoser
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

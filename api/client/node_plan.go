package client

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// maxRejections is the number of retryable error responses after which a call tries only the replicas that it has not
// tried yet: one per replica for N=3, plus one.
const maxRejections = 4

// nodePlan chooses the nodes for the attempts of a call, like the query plan of a Cassandra driver. A batch keeps its
// plan across resends, and a stream across reconnections. It performs no I/O and reads no clock.
//
// A call makes passes over the cluster, in each of which it tries a node at most once. Nodes are ordered by their
// nodeRank, then by their remaining backoff, and then with the key's replicas first.
type nodePlan struct {
	topo     *topology
	replicas []*node // in order of preference; nil if they are unknown or the call has no key
	offset   uint32  // rotates the order, to spread the calls that prefer no node

	tried      []*nodeHealth // unlike a node, its health keeps its identity when the topology is replaced
	passStart  int           // the index in tried at which the current pass begins
	unreached  []ring.NodeID // nodes that may have the quorum, on the other side of a network partition
	rejections int
	backoffs   int
}

// next returns the node for the next attempt, or else nodes of which one must first respond to a ping. It returns
// neither at the end of a pass. The caller passes the nodes that it uses to markTried.
func (p *nodePlan) next(now time.Duration) (n *node, toPing []*node) {
	for _, isCandidate := range []func(*node) bool{p.isUnreached, p.isLastResort, p.isUntried} {
		n = p.best(isCandidate, now)
		if n == nil {
			continue
		}

		// A node that seems to be down usually is. While others respond, an attempt there would turn a prompt failure
		// into a timeout with an unknown outcome.
		if !n.seemsDown() || !slices.ContainsFunc(p.topo.nodes, func(m *node) bool { return !m.seemsDown() }) {
			return n, nil
		}
		for _, m := range p.topo.nodes {
			if isCandidate(m) {
				toPing = append(toPing, m)
			}
		}
		return nil, toPing
	}
	return nil, nil
}

// best returns the first candidate in the plan's order, or nil.
func (p *nodePlan) best(isCandidate func(*node) bool, now time.Duration) (best *node) {
	for _, nodes := range [][]*node{p.replicas, p.topo.nodes} {
		for i := range nodes {
			n := nodes[(int(p.offset%uint32(len(nodes)))+i)%len(nodes)]
			if !isCandidate(n) {
				continue
			}

			rank, backoff := n.rank(), n.backoffLeft(now)
			if rank == rankHealthy && backoff == 0 {
				return n
			}
			if best == nil || cmp.Or(cmp.Compare(rank, best.rank()), cmp.Compare(backoff, best.backoffLeft(now))) < 0 {
				best = n
			}
		}
	}
	return best
}

// leastRecentlyTried returns the candidate whose last attempt is the oldest, or nil. It ignores the ranks, so that a
// node that keeps rejecting a call does not hide one that has recovered from a failure.
func (p *nodePlan) leastRecentlyTried(isCandidate func(*node) bool) *node {
	candidates := slices.DeleteFunc(slices.Clone(p.topo.nodes), func(n *node) bool { return !isCandidate(n) })
	if len(candidates) == 0 {
		return nil
	}
	return slices.MinFunc(candidates, func(a, b *node) int { return cmp.Compare(p.lastTried(a), p.lastTried(b)) })
}

// lastTried returns the index in tried of the last attempt at n's address, which several members can have, or -1.
func (p *nodePlan) lastTried(n *node) int {
	for i, tried := range slices.Backward(p.tried) {
		if tried == n.nodeHealth {
			return i
		}
	}
	return -1
}

func (p *nodePlan) isUntried(n *node) bool {
	return !slices.Contains(p.tried[p.passStart:], n.nodeHealth)
}

func (p *nodePlan) isUnreached(n *node) bool {
	return slices.Contains(p.unreached, n.id) && p.isUntried(n)
}

// isLastResort reports whether the call would give up, except that it has never tried n, which may be a replica.
func (p *nodePlan) isLastResort(n *node) bool {
	if p.rejections < maxRejections || slices.Contains(p.tried, n.nodeHealth) {
		return false
	}
	return len(p.replicas) == 0 || slices.Contains(p.replicas, n) || p.isUnreached(n)
}

// hasUntried reports whether the current pass has a node left.
func (p *nodePlan) hasUntried() bool { return slices.ContainsFunc(p.topo.nodes, p.isUntried) }

// isExhausted reports whether the call should give up, although it may have time left.
func (p *nodePlan) isExhausted() bool {
	return p.rejections >= maxRejections && !slices.ContainsFunc(p.topo.nodes, p.isLastResort)
}

func (p *nodePlan) markTried(n *node) { p.tried = append(p.tried, n.nodeHealth) }

// startPass makes all nodes candidates again.
func (p *nodePlan) startPass() {
	p.passStart = len(p.tried)
	p.unreached = nil
}

// recordBusy makes a node a candidate again, because it only needs more time.
func (p *nodePlan) recordBusy(n *node) {
	pass := slices.DeleteFunc(p.tried[p.passStart:], func(h *nodeHealth) bool { return h == n.nodeHealth })
	p.tried = p.tried[:p.passStart+len(pass)]
}

// recordRejection records a retryable error from a node that has responded.
func (p *nodePlan) recordRejection(err error) {
	p.rejections++
	p.unreached = unreachedQuorum(err)
}

// mayReachReplica reports whether err shows that a node has reached none of a key's replicas, one of which the call has
// never tried.
func (p *nodePlan) mayReachReplica(err error, replicas []*node) bool {
	isNew := func(n *node) bool { return !slices.Contains(p.tried, n.nodeHealth) }
	return errors.Is(err, request.ErrNoReplica) && slices.ContainsFunc(replicas, isNew)
}

// recordUnreached records that a node could not serve a key with the given replicas. The call tries those next, even if
// they are listed as down, because they may be across a network partition.
func (p *nodePlan) recordUnreached(replicas []*node) {
	p.unreached = nil
	for _, n := range replicas {
		p.unreached = append(p.unreached, n.id)
	}
}

// canFailOver reports whether the next attempt needs no backoff, because an untried node remains that may not have the
// same error.
func (p *nodePlan) canFailOver(last error) bool {
	if errors.Is(last, request.ErrOverload) || errors.Is(last, request.ErrQuorum) {
		return slices.ContainsFunc(p.topo.nodes, p.isLastResort)
	}
	return p.hasUntried()
}

// nextBackoff returns the next delay, without jitter, of a call that takes the given number of slots. Even a rejection
// costs a node the reading of the body, so larger calls back off for longer.
func (p *nodePlan) nextBackoff(slots int) time.Duration {
	delay := time.Duration(max(slots, 1)) * initialBackoff << min(p.backoffs, 6)
	p.backoffs++
	return min(delay, maxBackoff)
}

// unreachedQuorum returns the primaries that a node could not reach, if they alone would be the quorum that err reports
// as missed. They may be on the other side of a network partition, which a layout from this side lists as down.
func unreachedQuorum(err error) (ids []ring.NodeID) {
	quorumErr, is := errors.AsType[*request.QuorumError](err)
	if !is {
		return nil
	}

	for _, r := range quorumErr.Replicas {
		if r.Role == request.Primary && (isUnreachable(r) || r.Result == request.ResultTimeout) {
			ids = append(ids, r.Node)
		}
	}
	if len(ids) < quorumErr.Need {
		return nil
	}
	return ids
}

package membership

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/ring"
)

// seedReporter is an optional extension of Members that reports its attempts to reach the seeds.
type seedReporter interface {
	// Seeds returns the seed addresses that have not been dialed yet, those that did not resolve or respond, and the ID
	// of a cluster that was found.
	Seeds() (untried, unreachable []string, cluster string)
}

// seedReport holds the results of seedReporter.Seeds.
type seedReport struct {
	untried, unreachable []string
	cluster              string
}

// reportSeeds returns the outcome of the attempts to reach the seeds. If Members does not report them, a seed has
// responded if it is among the peers.
func (n *Node) reportSeeds(peers []ring.Peer) (r seedReport) {
	if members, ok := n.parts.Members.(seedReporter); ok {
		r.untried, r.unreachable, r.cluster = members.Seeds()
		return r
	}

	r.unreachable = slices.DeleteFunc(slices.Clone(n.opts.Join), func(seed string) bool {
		return slices.ContainsFunc(peers, func(p ring.Peer) bool { return p.Gossip == seed })
	})
	return r
}

// waitReason returns why no node may bootstrap a cluster yet, whatever its options, or "". A node that has lost its disk
// has the same options as at its first start, so only its seeds can show that a cluster exists.
func (r seedReport) waitReason() string {
	switch {
	case r.cluster != "":
		return fmt.Sprintf("a seed belongs to cluster %s; waiting for its cluster state", r.cluster)
	case len(r.untried) > 0:
		return "looking for an existing cluster at " + humanize.List(r.untried)
	}
	return ""
}

// unanimityWaitReason returns "" if nodes with AutoManage and without Init may bootstrap a cluster, and otherwise text to
// append to WaitReason. They may if every address to which the seeds resolve has responded.
func (n *Node) unanimityWaitReason(r seedReport) string {
	// Without Expect, the seeds must cover all replicas, as the DNS name of a service does, but a fixed address need not.
	for _, seed := range n.opts.Join {
		if _, err := netip.ParseAddrPort(seed); err == nil && n.opts.Expect == 1 {
			return fmt.Sprintf("; waiting for a cluster, because with an IP address in %s, only %s or %s creates one",
				n.optionName("Join"), n.optionName("Init"), n.optionName("Expect"))
		}
	}

	// A list with more entries than Expect includes spares, which need not exist yet.
	spares := 0
	if n.opts.Expect > 1 {
		spares = max(0, len(n.opts.Join)-n.opts.Expect)
	}
	if len(r.unreachable) > spares {
		slices.Sort(r.unreachable) // name servers rotate their answers, and each new reason is logged
		return "; cannot resolve or reach " + humanize.List(r.unreachable) + ", which may belong to an existing cluster"
	}
	return ""
}

package diagnosis

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// maxReportedLinks keeps the verdict short when many links are broken.
const maxReportedLinks = 3

// blockedMember is a member that responds to gossip, and so is running, but did not supply its status over RPC.
type blockedMember struct {
	request.MemberStatus
	fault request.NetworkFault
}

// describe returns a clause that names the traffic that fails, as seen from the given node.
func (m blockedMember) describe(from string) string {
	if m.fault == request.FaultConnect {
		return fmt.Sprintf("%s answers gossip, but %s cannot connect to its RPC port at %s", m.Name, from, m.RPC)
	}
	return fmt.Sprintf("%s answers gossip and accepts connections at %s, but RPC messages between it and %s are lost or late", m.Name, m.RPC, from)
}

// brokenLink is a connectivity failure between two nodes that are both up.
type brokenLink struct {
	from, to string
	address  string // the RPC address of to
	via      string // a node that reaches both ends of the link, if known
	mutual   bool   // the link is broken in both directions
}

// findBrokenLinks finds partial network partitions: pairs of nodes in which one reports the other as down, although
// both responded to the status request.
func (vb *verdictBuilder) findBrokenLinks(a outages) (links []brokenLink) {
	at := make(map[ring.NodeID]request.NodeView)
	for _, n := range vb.Nodes {
		at[n.ID] = n
	}

	for _, from := range vb.Nodes {
		if from.Status == nil || a.isSlow(from.ID) {
			continue
		}
		for _, m := range from.Status.Members {
			to := at[m.ID]
			isCutOff := m.Health == request.HealthDown && to.Status != nil && m.ID != from.ID
			if !isCutOff || a.isSlow(m.ID) {
				continue
			}
			if i := slices.IndexFunc(links, func(l brokenLink) bool { return l.from == to.Name && l.to == from.Name }); i >= 0 {
				links[i].mutual = true
				continue
			}

			// The local node has reached both ends, which is news only if it is neither of them.
			link := brokenLink{from: from.Name, to: to.Name, address: m.RPC, via: cmp.Or(to.ReachedBy, from.ReachedBy)}
			if link.via == "" && from.ID != vb.local.Node && to.ID != vb.local.Node {
				link.via = vb.local.Name
			}
			links = append(links, link)
		}
	}
	return links
}

// String describes the link as a clause.
func (l brokenLink) String() string {
	switch {
	case l.via == "":
		return fmt.Sprintf("%s does not reach %s, which is running", l.from, l.to)
	case l.mutual:
		return fmt.Sprintf("%s and %s do not reach each other; %s reaches both", l.from, l.to, l.via)
	}
	return fmt.Sprintf("%s does not reach %s; %s does", l.from, l.to, l.via)
}

// adviseNetwork names the address and the traffic to check for each member that is running but not reached.
func (vb *verdictBuilder) adviseNetwork() {
	for _, m := range vb.outages.blocked {
		if m.fault == request.FaultConnect {
			vb.addTodo("", "Leave %s on: it is running. Allow TCP from %s to %s in the firewalls.", m.Name, vb.local.Name, m.RPC)
			continue
		}
		vb.addTodo("", "Leave %s on: it is running. Unless it is overloaded, check that the MTU is the same on the whole path between %s and %s.",
			m.Name, vb.local.Name, m.RPC)
	}

	for _, l := range vb.outages.links[:min(maxReportedLinks, len(vb.outages.links))] {
		vb.addTodo("", "Leave %s and %s on: both are running. Check the route, firewalls and MTU for RPC over TCP from %[1]s to %[3]s. "+
			"If that address is on the wrong network, restart %[2]s with the right one in --gossip (Options.Gossip).", l.from, l.to, l.address)
	}
}

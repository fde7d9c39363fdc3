package gossip

import (
	"cmp"
	"slices"
)

// seedProgress is what the rejoin loop has learned about the seeds. It is guarded by Gossip.mu.
type seedProgress struct {
	responded map[string]bool // the result of the latest dial of each seed address

	// The results of Seeds, as of the end of the latest round. In the middle of a round, a seed may have responded
	// although its cluster has not been adopted yet.
	untried, unreachable []string
	cluster              string
}

// Seeds reports the outcome of the attempts to reach the seeds, so that a new node can avoid bootstrapping a second
// cluster. untried lists the addresses that have not been dialed yet, and unreachable those that did not respond,
// including host names that did not resolve, but not a machine's further addresses. cluster is the ID of a cluster that
// this process has found, or "".
func (g *Gossip) Seeds() (untried, unreachable []string, cluster string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Clone(g.progress.untried), slices.Clone(g.progress.unreachable), cmp.Or(g.cluster, g.progress.cluster)
}

// findAliases returns the seed addresses that need not respond, because they belong to a machine that is also known by
// another address. resolved has the addresses of each seed, and self is this process's address.
//
// A dual-stack name lists each machine in both address families, although a node may listen in only one. If a name has
// more addresses in the other family than in ours, some of them must be further machines, so none counts as an alias.
func findAliases(resolved [][]string, self string) map[string]bool {
	aliases := make(map[string]bool)
	isOwnFamily := func(addr string) bool { return ipOf(addr).BitLen() == ipOf(self).BitLen() }
	for _, addrs := range resolved {
		otherFamily := slices.DeleteFunc(slices.Clone(addrs), isOwnFamily)
		isDualStack := 2*len(otherFamily) <= len(addrs)
		for _, addr := range addrs {
			aliases[addr] = isDualStack && !isOwnFamily(addr) || isLoopbackAlias(addr, self)
		}
	}
	return aliases
}

func (g *Gossip) recordSeedDial(addr string, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.progress.responded[addr] = err == nil
}

// publishSeedProgress updates the results of Seeds at the end of a round of the rejoin loop.
func (g *Gossip) publishSeedProgress() {
	g.mu.Lock()
	defer g.mu.Unlock()

	isMember := make(map[string]bool, len(g.members))
	for _, m := range g.members {
		isMember[m.addr] = true
	}

	// Keep results only for the current seeds, because their names may resolve to ever new addresses.
	next := seedProgress{responded: make(map[string]bool)}
	for _, addr := range g.seeds {
		responded, wasDialed := g.progress.responded[addr]
		if wasDialed {
			next.responded[addr] = responded
		}

		switch foreign, isForeign := g.foreign[addr]; {
		case isForeign:
			next.cluster = foreign.cluster
		case isMember[addr], responded:
		case wasDialed && g.seedAliases[addr]:
		case wasDialed:
			next.unreachable = append(next.unreachable, addr)
		default:
			next.untried = append(next.untried, addr)
		}
	}
	g.progress = next

	if g.cluster == "" {
		trySignal(g.changed) // a bootstrap may be waiting for this round
	}
}

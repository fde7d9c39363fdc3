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
// including host names that did not resolve. cluster is the ID of a cluster that this process has found, or "".
func (g *Gossip) Seeds() (untried, unreachable []string, cluster string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Clone(g.progress.untried), slices.Clone(g.progress.unreachable), cmp.Or(g.cluster, g.progress.cluster)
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

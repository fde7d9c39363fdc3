package gossip

import (
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxSeenAddrs limits the addresses that the rejoin loop remembers to the maximum cluster size.
	maxSeenAddrs = 4096
	// maxJoinsPerRound limits how many seeds, and separately how many other addresses, one round of the rejoin loop
	// dials. Most missing processes are dead and cost dialTimeout each, whereas one live process supplies all the
	// members that it knows.
	maxJoinsPerRound = 8
	// joinConcurrency is the number of parallel dials in the rejoin loop. It is low because after a partition each dial
	// may transfer the full membership state. A round of the loop takes eight seconds if no address responds.
	joinConcurrency = 4
	// fastRejoinDivisor shortens the interval between attempts to dial missing nodes, so that nodes that start together
	// find each other within a second. It applies while this process knows no peer, or while it belongs to no cluster
	// yet and has not reached all its seeds.
	fastRejoinDivisor = 10
)

// rejoinLoop periodically dials seeds, persisted peers and former members that are not in the member list. Memberlist
// alone never merges the two sides of a long partition.
func (g *Gossip) rejoinLoop() {
	warned := false
	for {
		seeds, others := g.missingAddrs()
		err := g.joinAll(seeds, others)
		if g.adoptSeedCluster() {
			// The first attempt rejects every cluster if this process has none yet, but it shows which one the seeds belong
			// to.
			err = g.joinAll(seeds, others)
		}
		g.publishSeedProgress()
		g.logRejection()

		// Warn once each time this process becomes isolated.
		missing := slices.Concat(seeds, others)
		alone, clusterless := g.joinState()
		if alone && len(missing) > 0 && !warned && err != nil {
			g.log.Warn("cannot reach any other node; retrying", slog.Any("seeds", missing),
				slog.String("advice", "check that those nodes are running, and that these are their gossip addresses, not their RPC or HTTP addresses"),
				slog.String("error", err.Error()))
		}
		warned = alone && len(missing) > 0

		pause := g.opts.Rejoin
		if alone || len(seeds) > 0 && clusterless {
			pause /= fastRejoinDivisor
		}
		jitter := time.Duration(g.opts.Rand() % uint64(max(1, pause/4)))
		if g.opts.Sleep(g.ctx, pause+jitter) != nil {
			return
		}

		if _, clusterless := g.joinState(); clusterless {
			g.syncWithMember()
		}
	}
}

// syncWithMember exchanges member lists with a random member. Gossip loses some announcements when many nodes start at
// once, and a bootstrap would wait half a minute or more for memberlist's own push/pull to supply them.
func (g *Gossip) syncWithMember() {
	var addrs []string
	g.mu.Lock()
	for _, m := range g.members {
		addrs = append(addrs, m.addr)
	}
	g.mu.Unlock()
	addrs = g.sampleAddrs(addrs, map[string]bool{g.addr: true})
	if len(addrs) == 0 {
		return
	}
	if _, err := g.list.Join(addrs[:1]); err != nil {
		g.log.Debug("cannot exchange member lists", slog.String("member", addrs[0]), slog.String("error", err.Error()))
	}
}

// joinAll dials the addresses concurrently, skipping those that have become members in the meantime. It returns one of
// the errors, if any.
func (g *Gossip) joinAll(seeds, others []string) error {
	addrs := slices.Concat(seeds, others)

	// Each worker claims the next address. A successful join adds members, so check again before each dial.
	var next atomic.Int64
	var failure atomic.Pointer[error]
	var wg sync.WaitGroup
	for range min(joinConcurrency, len(addrs)) {
		wg.Go(func() {
			for g.ctx.Err() == nil {
				i := int(next.Add(1)) - 1
				if i >= len(addrs) {
					return
				}
				if g.skippedAddrs()[addrs[i]] {
					continue
				}

				isSeed := i < len(seeds)
				err := g.joinAddr(addrs[i], isSeed)
				if isSeed {
					g.recordSeedDial(addrs[i], err)
				}
				if err != nil {
					failure.Store(&err)
				}
			}
		})
	}

	wg.Wait()
	if err := failure.Load(); err != nil {
		return *err
	}
	return nil
}

// missingAddrs picks the addresses for one round of the rejoin loop: a random sample of the seeds and previously known
// peers that are not in the member list.
func (g *Gossip) missingAddrs() (seeds, others []string) {
	resolved := g.resolveSeeds(g.ctx)
	seeds = slices.Concat(resolved...)
	known := g.opts.Known()
	g.mu.Lock()
	g.seeds = withoutAddr(seeds, g.addr)
	g.seedAliases = findAliases(resolved, g.addr)
	seen := slices.Collect(maps.Keys(g.seenAddrs))
	g.mu.Unlock()

	skip := g.skippedAddrs()
	seeds = g.sampleAddrs(seeds, skip)
	for _, addr := range seeds {
		skip[addr] = true // do not dial a seed twice if it is also among the previously known peers
	}
	return seeds, g.sampleAddrs(slices.Concat(known, seen), skip)
}

// sampleAddrs picks up to maxJoinsPerRound distinct addresses at random, excluding those in skip.
func (g *Gossip) sampleAddrs(addrs []string, skip map[string]bool) []string {
	addrs = slices.Compact(slices.Sorted(slices.Values(addrs)))
	addrs = slices.DeleteFunc(addrs, func(addr string) bool { return skip[addr] })
	picked := min(maxJoinsPerRound, len(addrs))
	for i := range picked {
		j := i + int(g.opts.Rand()%uint64(len(addrs)-i))
		addrs[i], addrs[j] = addrs[j], addrs[i]
	}
	return addrs[:picked]
}

// skippedAddrs returns the addresses that need no dial: our own, those of members, and those at which another cluster
// responded recently.
func (g *Gossip) skippedAddrs() map[string]bool {
	skip := map[string]bool{g.addr: true}
	g.mu.Lock()
	defer g.mu.Unlock()
	pause := foreignRetryDelay
	if g.cluster == "" {
		pause = conflictRetryDelay
	}
	maps.DeleteFunc(g.foreign, func(_ string, s foreignAddr) bool { return time.Since(s.at) > pause })
	for addr := range g.foreign {
		skip[addr] = true
	}
	for _, m := range g.members {
		skip[m.addr] = true
	}
	return skip
}

// joinState reports whether this process knows no other process, and whether it has no cluster ID yet.
func (g *Gossip) joinState() (alone, clusterless bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.members) <= 1, g.cluster == ""
}

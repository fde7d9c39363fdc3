package gossip

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// Seeds count as untried until they have been dialed, also if there are more than one round dials, and as unreachable
// until they respond.
func TestSeeds_Unreachable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		var seeds []string
		for i := range 2 * maxJoinsPerRound {
			seeds = append(seeds, testAddr(i+1))
		}
		g := w.start(1, func(o *Options) { o.Seeds = seeds })

		var untried, unreachable []string
		w.waitFor(5*time.Minute, "all seeds have been tried", func() bool {
			untried, unreachable, _ = g.Seeds()
			return len(untried) == 0
		})
		if !slices.Equal(unreachable, seeds[1:]) {
			t.Errorf("unreachable seeds are %v, want %v", unreachable, seeds[1:])
		}

		w.start(2)
		w.waitFor(time.Minute, "the second seed has responded", func() bool {
			_, unreachable, _ = g.Seeds()
			return slices.Equal(unreachable, seeds[2:])
		})
	})
}

// A new process never reports that its seeds have been tried without reporting their cluster, even if they disagree.
func TestSeeds_ExistingCluster(t *testing.T) {
	for name, clusters := range map[string][]string{"one cluster": {"a", "a"}, "two clusters": {"a", "b"}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newTestCluster(t)
				for i, digit := range clusters {
					w.start(i+1, func(o *Options) { o.Self.Cluster = strings.Repeat(digit, 2*clusterBytes) })
				}

				g := w.start(3)
				for began := time.Now(); time.Since(began) < 2*conflictRetryDelay; time.Sleep(50 * time.Millisecond) {
					if untried, _, cluster := g.Seeds(); len(untried) == 0 && cluster == "" {
						t.Fatalf("after %v, the seeds have been tried and no cluster was found", time.Since(began))
					}
				}
				if _, _, cluster := g.Seeds(); cluster == "" {
					t.Error("no cluster was found")
				}
			})
		})
	}
}

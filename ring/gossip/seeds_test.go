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

// A replica that responds at one of its addresses is not missing, but no other replica passes for such an address.
func TestSeeds_SeveralAddressesPerReplica(t *testing.T) {
	for name, tc := range map[string]struct{ records, wantUnreachable string }{
		"dual-stack":              {"10.0.0.1 10.0.0.2 fd00::1 fd00::2", ""},
		"dual-stack, one is down": {"10.0.0.1 10.0.0.3 fd00::1 fd00::3", "10.0.0.3:7422"},
		"one has only IPv6":       {"10.0.0.1 fd00::1 fd00::3", "[fd00::1]:7422 [fd00::3]:7422"},
		"all have only IPv6":      {"fd00::3", "[fd00::3]:7422"},
		"own name is loopback":    {"127.0.1.1", ""},
		"unknown name":            {"", "replicas:7422"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dns := &testDNS{}
				dns.set("replicas", strings.Fields(tc.records)...)
				w := newTestCluster(t)
				w.start(2)
				g := w.start(1, withSeeds("replicas:7422", testAddr(2)), withDNS(dns))

				time.Sleep(10 * time.Second)
				if untried, unreachable, _ := g.Seeds(); len(untried) > 0 || strings.Join(unreachable, " ") != tc.wantUnreachable {
					t.Errorf("untried: %v; unreachable: %v, want %q", untried, unreachable, tc.wantUnreachable)
				}
			})
		})
	}
}

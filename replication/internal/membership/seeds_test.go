package membership

import (
	"strings"
	"testing"

	"github.com/hengedb/henge/ring"
)

// fixedSeeds is a gossip layer that has found no peer, and gives a fixed report on its seeds.
type fixedSeeds struct {
	Members
	report seedReport
}

func (s fixedSeeds) Seeds() (untried, unreachable []string, cluster string) {
	return s.report.untried, s.report.unreachable, s.report.cluster
}

// A node that is alone bootstraps a cluster only if its options and its seeds allow that.
func TestBootstrap_DependsOnSeeds(t *testing.T) {
	const name, ip = "replicas:7422", "10.0.0.1:7422"
	for what, tc := range map[string]struct {
		seed     string
		isInit   bool // otherwise the node has AutoManage
		report   seedReport
		waitsFor string // "" if it bootstraps
	}{
		"Init, seed not tried":          {ip, true, seedReport{untried: []string{ip}}, "looking for an existing cluster"},
		"Init, seed has a cluster":      {ip, true, seedReport{cluster: "c1"}, "belongs to cluster c1"},
		"Init, seed is down":            {ip, true, seedReport{unreachable: []string{ip}}, ""},
		"name resolves to this node":    {name, false, seedReport{}, ""},
		"name not looked up":            {name, false, seedReport{untried: []string{name}}, "looking for an existing cluster"},
		"lookup fails":                  {name, false, seedReport{unreachable: []string{name}}, "cannot resolve or reach " + name},
		"name resolves to another node": {name, false, seedReport{unreachable: []string{ip}}, "cannot resolve or reach " + ip},
		"static seed":                   {ip, false, seedReport{}, "only --init or --expect"},
	} {
		t.Run(what, func(t *testing.T) {
			withBareNode(t, nil, func(t *testing.T, n *Node) {
				n.opts.Join = []string{tc.seed}
				n.opts.HasFlags = true
				n.opts.Init = tc.isInit
				n.opts.AutoManage = !tc.isInit
				n.parts.Members = fixedSeeds{report: tc.report}

				n.maybeBootstrap([]ring.Peer{{ID: n.opts.Store.NodeID(), Name: "n1", RPC: "n1:7421"}})
				if hasCluster := n.ClusterState() != nil; hasCluster != (tc.waitsFor == "") || !strings.Contains(n.WaitReason(), tc.waitsFor) {
					t.Errorf("has a cluster: %v; waits for %q, want %q", hasCluster, n.WaitReason(), tc.waitsFor)
				}
			})
		})
	}
}

// With AutoManage, Expect empty nodes do not bootstrap a cluster while a seed that is no spare may belong to another.
func TestBootstrap_ExpectKeepsGuard(t *testing.T) {
	const old = "10.0.0.4:7422 10.0.0.5:7422 10.0.0.6:7422"
	for what, tc := range map[string]struct {
		join, unreachable string
		isManual          bool
		waits             bool
	}{
		"one name, all respond":       {join: "replicas:7422"},
		"one name, old replicas down": {join: "replicas:7422", unreachable: old, waits: true},
		"a name for each zone":        {join: "a:7422 b:7422 c:7422", unreachable: old, waits: true},
		"list, all respond":           {join: "10.0.0.1:7422 10.0.0.2:7422 10.0.0.3:7422"},
		"list, old replicas down":     {join: "n1:7422 n2:7422 n3:7422", unreachable: "n2:7422 n3:7422", waits: true},
		"list, a spare is absent":     {join: "n1:7422 n2:7422 n3:7422 n4:7422", unreachable: "n4:7422"},
		"list, more than the spare":   {join: "n1:7422 n2:7422 n3:7422 n4:7422", unreachable: "n3:7422 n4:7422", waits: true},
		"without AutoManage":          {join: "replicas:7422", unreachable: old, isManual: true},
	} {
		t.Run(what, func(t *testing.T) {
			withBareNode(t, nil, func(t *testing.T, n *Node) {
				n.opts.Join = strings.Fields(tc.join)
				n.opts.Init = false
				n.opts.Expect = 3
				n.opts.AutoManage = !tc.isManual
				n.wait.isFirstSeed = true
				n.parts.Members = fixedSeeds{report: seedReport{unreachable: strings.Fields(tc.unreachable)}}

				// A node that proceeds stops at its own reservation, which another one holds.
				n.handleReservation(2, reserveRequest)
				want := "is already bootstrapping"
				if tc.waits {
					want = "may belong to an existing cluster"
				}

				n.maybeBootstrap([]ring.Peer{{ID: n.opts.Store.NodeID(), Name: "a", RPC: "a:1"}, {ID: 2, Name: "b", RPC: "b:1"}, {ID: 3, Name: "c", RPC: "c:1"}})
				if !strings.Contains(n.WaitReason(), want) {
					t.Errorf("waits for %q, want %q", n.WaitReason(), want)
				}
			})
		})
	}
}

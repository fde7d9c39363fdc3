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

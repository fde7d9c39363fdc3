package drill

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/hengedb/henge/internal/subprocess"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/jepsen/internal/nemesis"
	"github.com/hengedb/henge/jepsen/internal/nemesis/link"
	"github.com/hengedb/henge/ring/secret"
)

// incident is a fault that requires an operator, with its expected diagnosis and remedy.
type incident struct {
	name        string
	needs       nemesis.Ability // required host capability, if any
	drained     []int           // indexes of the nodes that are taken out of rotation
	inject      clusterAction
	wantStatus  map[int]string // by node index: a regexp that the node's "henge status" output must match
	wrongStatus string         // a regexp that this output must not match, if any
	wantCommand string         // regexp for the command that "henge status" must suggest as the remedy, if any
	manualFix   clusterAction  // the part of the remedy that is not a command, if any
}

// clusterAction injects or repairs a fault.
type clusterAction func(context.Context, *nightDrill) error

// nemesisSteps returns an action that executes steps in order.
func nemesisSteps(steps ...nemesis.Step) clusterAction {
	return func(ctx context.Context, v *nightDrill) error {
		for _, s := range steps {
			if err := v.field.Do(ctx, s); err != nil {
				return err
			}
		}
		return nil
	}
}

// cutLink returns a step that drops all traffic between a and b.
func cutLink(a, b string) nemesis.Step {
	return nemesis.Step{Do: nemesis.Links, Edges: []nemesis.Edge{{From: a, To: b}, {From: b, To: a}}, State: link.State{Cut: true}}
}

// adviceForDeadNode matches what the status must not say while all nodes are running but some traffic fails.
const adviceForDeadNode = "Start n|frozen or hung|--expel|layout force|may be switched off"

// faultAroundN3 returns a step that applies a fault to all traffic to and from n3.
func faultAroundN3(state link.State) nemesis.Step {
	edges := []nemesis.Edge{{From: "n1", To: "n3"}, {From: "n2", To: "n3"}, {From: "n3", To: "n1"}, {From: "n3", To: "n2"}}
	return nemesis.Step{Do: nemesis.Links, Edges: edges, State: state}
}

// blockRPCPort drops the TCP segments to the RPC port of n3.
func blockRPCPort(ctx context.Context, v *nightDrill) error {
	address, err := netip.ParseAddrPort(v.operator.network.Address(2, cluster.RPC))
	if err != nil {
		return err
	}
	inbound := []nemesis.Edge{{From: "n1", To: "n3"}, {From: "n2", To: "n3"}}
	return v.field.Do(ctx, nemesis.Step{Do: nemesis.Links, Edges: inbound, State: link.State{BlockedPort: int(address.Port())}})
}

func killStep(node string) nemesis.Step  { return nemesis.Step{Do: nemesis.Kill, Node: node} }
func startStep(node string) nemesis.Step { return nemesis.Step{Do: nemesis.Start, Node: node} }

// allIncidents returns the incidents in the order in which they must run, because later ones depend on the state that
// earlier ones leave. Most affect node n3, which an extra node, n4, temporarily replaces.
func allIncidents() []incident {
	third := []int{2}
	return []incident{
		{
			name: "A node crashes and is restarted", drained: third, inject: nemesisSteps(killStep("n3")),
			wantStatus: map[int]string{0: "n3 has been down since .* If one more fails, no key can be read or written"}, manualFix: nemesisSteps(startStep("n3")),
		},
		{
			name: "The clock of n3 is five minutes slow", drained: third, inject: nemesisSteps(nemesis.Step{Do: nemesis.Clock, Node: "n3", Offset: -5 * time.Minute}),
			wantStatus: map[int]string{0: "ALARM: .*clock of node n3"}, manualFix: nemesisSteps(nemesis.Step{Do: nemesis.Clock, Node: "n3"}),
		},
		{
			name: "n3 is started with an old secret", drained: third, inject: restartWithWrongSecret,
			wantStatus: map[int]string{0: "n3 has a different secret", 2: "n3 has a different secret than n1 and n2"},
			manualFix:  func(_ context.Context, v *nightDrill) error { return copySecret(v.opts.Dir, "n3") },
		},
		{
			name: "The link between n1 and n2 is cut", needs: nemesis.Network, inject: nemesisSteps(cutLink("n1", "n2")),
			wantStatus: map[int]string{
				0: "n1 and n2 do not reach each other; n3 reaches both", 1: "n[12] and n[12] do not reach each other; n3 reaches both", 2: "n[12] and n[12] do not reach each other; n3 reaches both",
			},
			manualFix: nemesisSteps(nemesis.Step{Do: nemesis.Heal}),
		},
		{
			name: "n3 is partitioned from the others", needs: nemesis.Network, drained: third, inject: nemesisSteps(cutLink("n1", "n3"), cutLink("n2", "n3")),
			wantStatus: map[int]string{0: "n3 has not answered since", 2: "No key can be read or written: n1 and n2 .*If they are running, n3 is cut off from the others"},
			manualFix:  nemesisSteps(nemesis.Step{Do: nemesis.Heal}),
		},
		{
			name: "A firewall blocks the RPC port of n3", needs: nemesis.Network, drained: third, inject: blockRPCPort,
			wantStatus: map[int]string{
				0: `n3 answers gossip, but n1 cannot connect to its RPC port at \S+:\d+`, 2: `n\d does not reach n3, which is running(?s).*TCP from n\d to \S+:\d+`,
			},
			wrongStatus: adviceForDeadNode, manualFix: nemesisSteps(nemesis.Step{Do: nemesis.Heal}),
		},
		{
			name: "The switch port of n3 drops large packets", needs: nemesis.Network, drained: third, inject: nemesisSteps(faultAroundN3(link.State{MTU: 1400})),
			wantStatus:  map[int]string{0: `n3 answers gossip and accepts connections at \S+:\d+(?s).*MTU`, 2: "n1 answers gossip(?s).*n2 answers gossip.*MTU"},
			wrongStatus: adviceForDeadNode, manualFix: nemesisSteps(nemesis.Step{Do: nemesis.Heal}),
		},
		{
			name: "The data volume of n3 is not mounted", drained: third, inject: restartWithoutVolume,
			wantStatus: map[int]string{0: "Check that the data volume of n3 is mounted(?s).*--expel"}, manualFix: restartWithVolume,
		},
		{
			name: "The disk of n3 is lost", drained: third, inject: addWipedNode,
			wantStatus: map[int]string{0: "n3 has lost its disk"}, wantCommand: "^henge layout stage replace .* --expel && henge layout apply$",
		},
		{
			name: "The host of n3 is lost, and a replacement is waiting", drained: third, inject: func(ctx context.Context, v *nightDrill) error {
				return errors.Join(v.cluster.Nodes()[2].Kill(), v.spare.Launch(ctx))
			},
			wantStatus: map[int]string{0: "n3 has (been down|not answered)"}, wantCommand: "^henge layout stage replace n3 n4 --expel && henge layout apply$",
		},
		{
			name: "The replaced host comes back online", drained: third, inject: func(ctx context.Context, v *nightDrill) error { return v.cluster.Nodes()[2].Launch(ctx) },
			wantStatus: map[int]string{0: "n3 was expelled but is still running: stop it", 2: "n3 is not serving"}, manualFix: nemesisSteps(killStep("n3")),
		},
		{
			name: "The replaced host restarts with an empty disk", drained: third, inject: restartWithEmptyDisk,
			wantStatus: map[int]string{0: "n3 waits to be added"}, wantCommand: "^henge layout stage add n3 && henge layout apply$",
		},
		{
			name: "n4 dies, and the operator forgets --expel", inject: removeWithoutExpel,
			wantStatus: map[int]string{0: "Layout steps are staged but not applied"}, wantCommand: "^henge layout apply$",
		},
		{
			name: "Two of three hosts are lost, and later come back", drained: []int{0, 1}, inject: killMajority,
			wantStatus: map[int]string{2: "No key can be read or written: n1 and n2"}, wantCommand: "^henge layout force --lost n1,n2$", manualFix: nemesisSteps(startStep("n1"), startStep("n2")),
		},
	}
}

// restartWithWrongSecret restarts n3 with a secret that the other nodes do not share.
func restartWithWrongSecret(ctx context.Context, v *nightDrill) error {
	n := v.cluster.Nodes()[2]
	return errors.Join(os.WriteFile(secretPath(v.opts.Dir, n.Name), []byte(secret.New()+"\n"), 0o600), n.Stop(ctx), n.Launch(ctx))
}

// restartWithEmptyDisk wipes and restarts n3.
func restartWithEmptyDisk(ctx context.Context, v *nightDrill) error {
	n := v.cluster.Nodes()[2]
	return errors.Join(n.Kill(), os.RemoveAll(n.Data), os.MkdirAll(n.Data, 0o700), n.Launch(ctx))
}

// restartWithoutVolume restarts n3 on an empty directory, and keeps its data aside.
func restartWithoutVolume(ctx context.Context, v *nightDrill) error {
	n := v.cluster.Nodes()[2]
	return errors.Join(n.Kill(), os.Rename(n.Data, n.Data+".volume"), os.Mkdir(n.Data, 0o700), n.Launch(ctx))
}

// restartWithVolume undoes restartWithoutVolume.
func restartWithVolume(ctx context.Context, v *nightDrill) error {
	n := v.cluster.Nodes()[2]
	return errors.Join(n.Stop(ctx), os.RemoveAll(n.Data), os.Rename(n.Data+".volume", n.Data), n.Launch(ctx))
}

// addWipedNode simulates an operator's mistake: it wipes n3 and tries to add it as a new node. The rejection, the node's
// readiness error and the logs must all print the command that the status prints.
func addWipedNode(ctx context.Context, v *nightDrill) error {
	if err := restartWithEmptyDisk(ctx, v); err != nil {
		return err
	}

	// Wait for the command in the node's own readiness error, which follows its log.
	wiped := v.cluster.Nodes()[2]
	replaceCommand := regexp.MustCompile(`henge layout stage replace \S+ \S+ --expel`)
	var command string
	a, advised, err := v.operator.waitForStatus(ctx, 0, func(a statusAdvice) bool {
		command = replaceCommand.FindString(a.String())
		status, err := wiped.Status(ctx)
		return command != "" && err == nil && strings.Contains(status.Waiting, command) && isLogged(wiped, command) && isLogged(v.cluster.Nodes()[0], command)
	})
	if err != nil || !advised {
		return errors.Join(fmt.Errorf("the logs or the readiness error lack the command of the status: %v", a), err)
	}
	v.recordCheck(!isLogged(wiped, "stage add"), "the log does not advise adding n3")

	_, err = v.operator.runLine(ctx, 0, "henge layout stage add n3", "")
	v.recordCheck(err != nil && strings.Contains(err.Error(), command), "adding n3 is rejected with the command of the status")
	return nil
}

func isLogged(n *cluster.Node, text string) bool {
	return strings.Contains(subprocess.LastLines(n.Log, 100), text)
}

// removeWithoutExpel simulates an operator's mistake: it kills node n4 and tries to remove it gracefully, which works
// only for a live node. It then runs the corrected command that the error message suggests.
func removeWithoutExpel(ctx context.Context, v *nightDrill) error {
	if err := v.spare.Kill(); err != nil {
		return err
	}
	expelCommand := regexp.MustCompile("^henge layout stage remove n4 --expel && henge layout apply$")
	if a, advised, err := v.operator.waitForStatus(ctx, 0, func(a statusAdvice) bool { return a.findCommand(expelCommand) != "" }); err != nil || !advised {
		return errors.Join(fmt.Errorf("n4 is dead, but the status does not suggest expelling it: %v", a), err)
	}
	_, err := v.operator.runLine(ctx, 0, "henge layout stage remove n4 && henge layout apply", "yes")
	correction := regexp.MustCompile(`henge layout stage remove \S+ --expel`)
	if err == nil || !correction.MatchString(err.Error()) {
		return errors.Join(errors.New("removing a dead node without --expel was not rejected with the corrected command"), err)
	}
	_, err = v.operator.runLine(ctx, 0, correction.FindString(err.Error()), "")
	return err
}

// killMajority stops the load, repairs all replicas and kills two of the three nodes. The repair is necessary because
// the remedy, forcing the survivor to continue alone, can lose writes that only the killed nodes had.
func killMajority(ctx context.Context, v *nightDrill) error {
	v.stopLoad()
	v.loadWG.Wait()
	if _, err := v.operator.runLine(ctx, 0, "henge verify --repair", ""); err != nil {
		return err
	}
	return errors.Join(v.cluster.Nodes()[0].Kill(), v.cluster.Nodes()[1].Kill())
}

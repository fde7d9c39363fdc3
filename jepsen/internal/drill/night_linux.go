package drill

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/jepsen/internal/nemesis"
	"github.com/hengedb/henge/jepsen/internal/nemesis/link"
	"github.com/hengedb/henge/jepsen/internal/nemesis/tap"
)

// nightDrill is the state of the drill that simulates a night of on-call incidents. Besides the three members, it has a
// standby node that can replace one of them.
type nightDrill struct {
	*scenario
	operator operatorShell
	field    *nemesis.Field
	spare    *cluster.Node
}

// Night causes a series of incidents under load, and resolves each as an operator would, by running "henge status" and
// the commands that it prints. It checks that the status diagnoses each incident, that the advice restores the cluster,
// and that no request fails and no write is lost. It returns an error only if the drill could not run.
func Night(ctx context.Context, o Options) (passed bool, err error) {
	if err := os.MkdirAll(o.Dir, 0o700); err != nil {
		return false, err
	}
	return runNight(ctx, o, nemesis.Look(ctx, o.Dir), allIncidents())
}

// runNight starts the cluster and runs those of the incidents that the host supports.
func runNight(ctx context.Context, o Options, host nemesis.Findings, incidents []incident) (passed bool, err error) {
	v := &nightDrill{}
	var links *link.Table
	// Without network namespaces, the nodes run on loopback and the incidents that cut links are skipped.
	if host.Find(nemesis.Network).Able {
		links = link.NewTable(1, clusterSize+1)
		network, tapErr := tap.New(links)
		if tapErr != nil {
			return false, tapErr
		}
		defer func() { err = errors.Join(err, network.Close()) }()
		v.operator.network = network
	} else {
		v.operator.network, err = cluster.Loopback(ctx, clusterSize+1)
		if err != nil {
			return false, err
		}
	}

	names := []string{"n1", "n2", "n3", "n4"}
	equip, err := nemesis.Equip(ctx, o.Dir, "night", names, nemesis.Plan{{Do: nemesis.Clock}})
	if err != nil {
		return false, err
	}

	// Each node gets its own copy of the secret, so that an incident can change one node's.
	var copyErr error
	o.requestTimeout = relaxedTimeout
	o.clusterOpts = cluster.Options{Network: v.operator.network, Secret: true, Each: func(node int) []string {
		copyErr = errors.Join(copyErr, copySecret(o.Dir, names[node]))
		return append(equip.Args(node), "--secret-file", secretPath(o.Dir, names[node]))
	}}
	v.scenario, err = startScenario(ctx, o)
	defer func() { err = errors.Join(err, v.close(), equip.Close()) }()
	if err := errors.Join(err, copyErr); err != nil {
		return false, err
	}
	v.spare, err = v.cluster.Another()
	if err := errors.Join(err, copyErr); err != nil {
		return false, err
	}

	v.operator.secret = func(at int) string { return secretPath(o.Dir, names[at]) }
	v.operator.cluster = v.cluster
	v.field = nemesis.NewField(v.cluster, links, equip, v.spare)
	if err := v.runIncidents(ctx, host, incidents); err != nil {
		return false, err
	}
	return v.printVerdict(), nil
}

// secretPath returns the path of a node's own copy of the secret.
func secretPath(dir, node string) string { return filepath.Join(dir, node+".secret") }

// copySecret overwrites a node's copy of the secret with the cluster's.
func copySecret(dir, node string) error {
	secret, err := os.ReadFile(filepath.Join(dir, "henge.secret"))
	if err != nil {
		return err
	}
	return os.WriteFile(secretPath(dir, node), secret, 0o600)
}

// runIncidents runs the incidents in order under load, then checks the history.
func (v *nightDrill) runIncidents(ctx context.Context, host nemesis.Findings, incidents []incident) error {
	if _, err := v.clients[0].CreateBucket(ctx, checkoutBucket, client.BucketChange{}); err != nil {
		return err
	}

	load := shopWorkload(checkoutBucket)
	v.startLoad(load, v.nodes...)
	for _, n := range incidents {
		if n.needs != "" && !host.Find(n.needs).Able {
			v.printf("\n%s: skipped. %s", n.name, host.Find(n.needs).Why)
			continue
		}
		if err := v.runIncident(ctx, n); err != nil {
			return fmt.Errorf("%s: %w", n.name, err)
		}
	}

	// Stop the load first, so that the final reads see every acknowledged write.
	v.stopLoad()
	v.loadWG.Wait()
	v.printf("\nChecks across all incidents:")
	all := v.phaseStats("", checkoutBucket)
	v.recordCheck(all.failed == 0 && all.ok > 0, "no request failed: %v", all)
	v.checkNoLostWrites(ctx, load)
	return nil
}

// runIncident injects one fault, waits for the expected diagnosis, applies the remedy and waits for the cluster to
// recover.
func (v *nightDrill) runIncident(ctx context.Context, n incident) error {
	v.printf("\n%s:", n.name)
	for _, i := range n.drained {
		v.nodes[i].setServing(false)
	}
	began := time.Now()
	if err := n.inject(ctx, v); err != nil {
		return err
	}

	// The status must name the fault on each of the given nodes. The command to follow is the last one's.
	commandPattern := regexp.MustCompile(n.wantCommand)
	command := ""
	for _, at := range slices.Sorted(maps.Keys(n.wantStatus)) {
		statusPattern := regexp.MustCompile(n.wantStatus[at])
		a, matched, err := v.operator.waitForStatus(ctx, at, func(a statusAdvice) bool {
			command = a.findCommand(commandPattern)
			return statusPattern.MatchString(a.String()) && (n.wantCommand == "" || command != "")
		})
		if err != nil {
			return err
		}
		v.recordCheck(matched, "the status on n%d diagnoses it after %s:\n%s", at+1, formatDuration(time.Since(began)), indent(a.String()))
		if n.wrongStatus != "" {
			v.recordCheck(!regexp.MustCompile(n.wrongStatus).MatchString(a.String()), "it gives no wrong advice")
		}
	}

	if n.wantCommand != "" && command != "" {
		if err := v.followAdvice(ctx, command); err != nil {
			return err
		}
	}
	if n.manualFix != nil {
		if err := n.manualFix(ctx, v); err != nil {
			return err
		}
	}

	a, healthy, err := v.operator.waitForStatus(ctx, 0, statusAdvice.isHealthy)
	if err != nil {
		return err
	}
	v.recordCheck(healthy, "the cluster is healthy again after %s:\n%s", formatDuration(time.Since(began)), indent(a.String()))
	for i, node := range v.cluster.Nodes() {
		v.nodes[i].setServing(node.Running())
	}
	return nil
}

// followAdvice runs a command that "henge status" suggested, and waits for any layout change that it starts.
func (v *nightDrill) followAdvice(ctx context.Context, command string) error {
	confirmation := "yes"
	if strings.Contains(command, "layout force") {
		s, err := v.clients[2].Status(ctx)
		if err != nil {
			return err
		}
		confirmation = s.Cluster
	}
	v.printf("  $ %s", command)
	_, err := v.operator.runLine(ctx, 0, command, confirmation)
	if err == nil {
		_, err = v.operator.runLine(ctx, 0, "henge layout wait", "")
	}
	v.recordCheck(err == nil, "the suggested command works as printed")
	if err != nil {
		v.printf("%s", indent(err.Error()))
	}
	return nil
}

// indent indents each line of text so that, in the drill's printed report, it aligns with the description of a check.
func indent(text string) string {
	return "        " + strings.ReplaceAll(text, "\n", "\n        ")
}

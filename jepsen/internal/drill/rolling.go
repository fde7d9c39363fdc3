//go:build unix

package drill

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/jepsen/internal/workload"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

const (
	// defaultRestarts applies to the rolling drill if Options.Restarts is zero.
	defaultRestarts = 20
	// rollingClients is the number of concurrent clients. Half of them use the cluster-aware Go client.
	rollingClients = 64
	// relaxedTimeout is the request timeout for both clients and nodes. It is long enough that a busy host delays
	// requests without failing them.
	relaxedTimeout = 10 * time.Second
)

// Rolling restarts the nodes in turn under load, waiting for /readyz after each restart. No request may fail and no
// acknowledged write may be lost. It reports whether all checks passed, and returns an error only if the drill could
// not run.
func Rolling(ctx context.Context, o Options) (passed bool, err error) {
	count := o.Restarts
	if count == 0 {
		count = defaultRestarts
	}
	steps := make([]restartStep, count)
	for i := range steps {
		steps[i].node = i % clusterSize
	}
	heading := fmt.Sprintf("The nodes are stopped (SIGTERM) and restarted in turn, %d times in total:", count)
	return runRestartDrill(ctx, o, heading, steps, func(*scenario, context.Context) error { return nil })
}

// restartStep is one node restart in a rolling restart or upgrade. If it specifies a binary, the node switches to that
// binary.
type restartStep struct {
	node   int
	binary string
	note   string // describes the node's new binary in the printed report
}

// runRestartDrill starts a cluster and calls restartUnderLoad.
func runRestartDrill(ctx context.Context, o Options, heading string, steps []restartStep, lastStep func(*scenario, context.Context) error) (passed bool, err error) {
	o.requestTimeout = relaxedTimeout
	return runScenario(ctx, o, func(s *scenario, ctx context.Context) error {
		return s.restartUnderLoad(ctx, heading, steps, lastStep)
	})
}

// restartUnderLoad performs the restarts and then lastStep under load, and checks the history.
func (s *scenario) restartUnderLoad(ctx context.Context, heading string, steps []restartStep, lastStep func(*scenario, context.Context) error) error {
	if _, err := s.clients[0].CreateBucket(ctx, checkoutBucket, client.BucketChange{}); err != nil {
		return err
	}
	all := shopWorkload(checkoutBucket)
	all.Clients = rollingClients
	all.Pause = 5 * defaultThinkTime
	if err := s.startMixedLoad(all); err != nil {
		return err
	}

	s.printf("%d clients run puts and gets. Half of them use the Go client; the others use\nindividual ready nodes, as behind a load balancer.", rollingClients)
	if err := s.runPhase(ctx, "well"); err != nil {
		return err
	}

	s.printf("\n%s", heading)
	s.startPhase("restarts")
	for _, t := range steps {
		if err := s.restartNode(ctx, t); err != nil {
			return err
		}
	}
	if err := lastStep(s, ctx); err != nil {
		return err
	}
	if err := s.runPhase(ctx, "after"); err != nil {
		return err
	}

	// The checks need a history without requests in flight.
	s.stopLoad()
	s.loadWG.Wait()
	s.checkRestarts(ctx, all)
	return nil
}

// goClient is the node name recorded for requests sent through the cluster-aware Go client.
const goClient = "Go client"

// startMixedLoad runs half of the clients through the cluster-aware Go client and the other half against individual
// nodes.
func (s *scenario) startMixedLoad(o workload.Options) error {
	var urls []string
	for _, n := range s.cluster.Nodes() {
		urls = append(urls, n.URL)
	}
	aware, err := client.New(client.Options{URLs: urls, Timeout: relaxedTimeout})
	if err != nil {
		return err
	}
	s.clients = append(s.clients, aware)
	o.Clients /= 2
	s.startLoad(o, &balancedNode{Client: aware, name: goClient})
	s.startLoad(o, s.nodes...)
	return nil
}

// restartNode takes a node out of rotation, restarts it gracefully and puts it back once it is ready.
func (s *scenario) restartNode(ctx context.Context, t restartStep) error {
	n := s.cluster.Nodes()[t.node]
	begun := time.Now()

	// An odd count takes the node out of rotation, until the second increment below.
	s.nodes[t.node].drains.Add(1)
	if err := n.Stop(ctx); err != nil {
		return err
	}
	ended := time.Now()

	if t.binary != "" {
		n.Use(t.binary)
	}
	if err := n.Start(ctx); err != nil {
		return err
	}
	s.nodes[t.node].drains.Add(1)
	s.printf("  %s stopped in %s and was ready %s later%s", n.Name, formatDuration(ended.Sub(begun)), formatDuration(time.Since(ended)), t.note)
	return nil
}

// checkRestarts checks that no request failed and no write was lost.
func (s *scenario) checkRestarts(ctx context.Context, load workload.Options) {
	s.printf("\nChecks:")
	for _, what := range []string{goClient, "plain client"} {
		by := func(p history.Pair) bool { return (p.Invoke.Node == goClient) == (what == goClient) }
		all := s.filteredStats("", checkoutBucket, by)
		during := s.filteredStats("restarts", checkoutBucket, by)
		s.recordCheck(all.failed == 0 && during.ok > 0, "no request of a %s failed: %d of %d; during the restarts p99 %s, max %s",
			what, all.failed, all.ok+all.failed, formatDuration(during.p99), formatDuration(during.longest))
		if all.failed > 0 {
			s.printf("    %v", all)
		}
	}
	s.checkNoLostWrites(ctx, load)
}

// checkNoLostWrites performs the final reads and runs checker.Lost.
func (s *scenario) checkNoLostWrites(ctx context.Context, load workload.Options) {
	load.First = s.clientCount
	var through []workload.Node
	for _, d := range s.nodes {
		through = append(through, d)
	}
	s.world.ReadAll(ctx, load, history.Final, through)
	lost := checker.Lost(s.world.History.History())
	s.recordCheck(lost.Valid == checker.Valid, "no acknowledged write is lost: %v, of %d", lost, lost.Stats["acknowledged"])
}

// formatLevelTimeout is how long a node may take to adopt the format level of a finalized upgrade.
const formatLevelTimeout = 30 * time.Second

// Upgrade upgrades three nodes from the previous release under load, rolls them all back, upgrades them again and finalizes
// the upgrade. No request may fail, no acknowledged write may be lost, and the format level must rise only at the end.
func Upgrade(ctx context.Context, o Options) (passed bool, err error) {
	if o.Old == "" {
		return false, errors.New("the upgrade drill needs the binary of the previous release: set --old")
	}

	this := o.Binary
	if this == "" {
		dir, err := os.MkdirTemp("", "jepsen-upgrade-")
		if err != nil {
			return false, err
		}
		defer os.RemoveAll(dir) //nolint:errcheck // best-effort cleanup
		if this, err = cluster.Build(ctx, dir); err != nil {
			return false, err
		}
	}

	// The cluster starts on the previous release, and each step names the binary to restart with.
	o.Binary = o.Old
	var forward, back []restartStep
	for node := range clusterSize {
		forward = append(forward, restartStep{node, this, ", running this version"})
		back = append(back, restartStep{node, o.Old, ", running the previous release"})
	}
	const heading = "The nodes are upgraded one at a time, rolled back, and upgraded again:"
	return runRestartDrill(ctx, o, heading, slices.Concat(forward, back, forward), (*scenario).finalizeUpgrade)
}

// finalizeUpgrade checks that the cluster reaches this version's format level on request, and not before.
func (s *scenario) finalizeUpgrade(ctx context.Context) error {
	status, err := s.clients[0].Status(ctx)
	if err != nil {
		return err
	}
	s.recordCheck(status.Level == ring.MinLevel, "the cluster waits at format level %d: it is at level %d", ring.MinLevel, status.Level)

	// The node may not have seen the last restart yet.
	for began := time.Now(); status.Level < ring.Level && time.Since(began) < formatLevelTimeout; sleep(ctx, 100*time.Millisecond) {
		if err := s.clients[0].FinalizeUpgrade(ctx); err != nil && !errors.Is(err, request.ErrLevel) {
			return err
		}
		status, err = s.clients[0].Status(ctx)
		if err != nil {
			return err
		}
	}
	s.recordCheck(status.Level == ring.Level, "finalizing the upgrade raises the format level to %d: it is at level %d", ring.Level, status.Level)
	return nil
}

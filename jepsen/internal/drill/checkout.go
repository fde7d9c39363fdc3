//go:build unix

package drill

import (
	"context"
	"time"

	"github.com/hengedb/henge/api/client"
)

// The buckets of the checkout drill.
const (
	checkoutBucket        = "checkout"
	recommendationsBucket = "recommendations"
)

// failFastLatency is the latency within which a failed request counts as failing fast. It is far below the one-second
// request timeout, but above the latency of a small response on a busy host.
const failFastLatency = 100 * time.Millisecond

// Checkout kills one node under load. The recommendations bucket requires all replicas and must fail fast, while the
// checkout bucket must be unaffected. It reports whether all checks passed, and returns an error only if the drill
// could not run.
func Checkout(ctx context.Context, o Options) (passed bool, err error) {
	return runScenario(ctx, o, func(s *scenario, ctx context.Context) error {
		return s.runCheckout(ctx, s.cluster.Nodes()[2])
	})
}

// restartable is a node that a drill can kill and restart: a real process, or a simulated one in tests.
type restartable interface {
	Kill() error
	Start(ctx context.Context) error
}

// runCheckout runs the drill. The node to kill must be the scenario's third.
func (s *scenario) runCheckout(ctx context.Context, dead restartable) error {
	all := "all"
	strict := true
	if _, err := s.clients[0].CreateBucket(ctx, checkoutBucket, client.BucketChange{}); err != nil {
		return err
	}
	if _, err := s.clients[0].CreateBucket(ctx, recommendationsBucket, client.BucketChange{R: &all, W: &all, Strict: &strict}); err != nil {
		return err
	}

	s.printf("A shop has two buckets. %q uses the default majority quorums. %q has\nstrict=true, r=all and w=all, so every replica must respond.", checkoutBucket, recommendationsBucket)
	for _, bucket := range []string{checkoutBucket, recommendationsBucket} {
		s.startLoad(shopWorkload(bucket), s.nodes[:2]...) // no client uses the node that will be killed
	}
	if err := s.runPhase(ctx, "warm up"); err != nil {
		return err
	}

	s.printf("\nBaseline:")
	if err := s.runPhase(ctx, "well", checkoutBucket, recommendationsBucket); err != nil {
		return err
	}

	s.printf("\n%s is killed (SIGKILL):", s.nodes[2].name)
	// The killed process may take a while to exit, so requests sent during that time are counted in a separate drill
	// phase, whose latency is not checked.
	s.startPhase("dying")
	if err := dead.Kill(); err != nil {
		return err
	}
	sleep(ctx, time.Second) // for the first second, requests wait for the killed node instead of failing fast
	if err := s.runPhase(ctx, "dead", checkoutBucket, recommendationsBucket); err != nil {
		return err
	}

	s.printf("\n%s is restarted:", s.nodes[2].name)
	s.startPhase("back")
	if err := dead.Start(ctx); err != nil {
		return err
	}
	if err := s.runPhase(ctx, "back"); err != nil { // give the peers time to mark the restarted node as up
		return err
	}
	if err := s.runPhase(ctx, "after", checkoutBucket, recommendationsBucket); err != nil {
		return err
	}

	s.checkCheckout()
	return nil
}

func (s *scenario) checkCheckout() {
	duringOutage := s.phaseStats("dead", recommendationsBucket)
	baseline := s.phaseStats("well", checkoutBucket)
	dead := s.phaseStats("dead", checkoutBucket)
	s.printf("\nChecks:")
	s.checkCheckoutAvailable("dead")
	s.recordTimingCheck(!s.isSlower(baseline, dead), "checkout did not slow down while a node was dead: p99 %s, baseline %s", formatDuration(dead.p99), formatDuration(baseline.p99))

	s.recordCheck(duringOutage.failed > 0 && duringOutage.ok == 0, "recommendations fail while a replica is down: %d failed, %d served", duringOutage.failed, duringOutage.ok)
	s.recordTimingCheck(duringOutage.failedP90 <= failFastLatency, "from one second after the kill they fail fast: p90 %s, max %s",
		formatDuration(duringOutage.failedP90), formatDuration(duringOutage.longestFailed))

	again := s.phaseStats("after", recommendationsBucket)
	s.recordCheck(again.ok > 0, "they recover once the node is back: %d served", again.ok)
	s.recordTimingCheck(again.failed == 0, "no replica appears unresponsive any longer: %d failed", again.failed)
}

// checkCheckoutAvailable checks that no checkout request failed during the drill, and that some succeeded during
// faultPhase.
func (s *scenario) checkCheckoutAvailable(faultPhase string) {
	all := s.phaseStats("", checkoutBucket)
	s.recordCheck(all.failed == 0 && s.phaseStats(faultPhase, checkoutBucket).ok > 0, "checkout had no failures: %d of %d requests failed", all.failed, all.failed+all.ok)
}

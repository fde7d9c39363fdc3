package drill

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/jepsen/internal/nemesis"
)

// throttledIOPS makes each fsync take about 100 ms.
const throttledIOPS = 20

// Disk throttles one node's disk. Quorum requests through the other nodes must neither fail nor slow down. It reports
// whether all checks passed, and returns an error only if the drill could not run, for example because the host has no
// loop devices.
func Disk(ctx context.Context, o Options) (passed bool, err error) {
	const slow = "n3"
	if err := os.MkdirAll(o.Dir, 0o700); err != nil {
		return false, err
	}
	throttle := nemesis.Step{Do: nemesis.Throttle, Node: slow, Ops: throttledIOPS}
	equip, err := nemesis.Equip(ctx, o.Dir, fmt.Sprint("drill-", os.Getpid()), []string{slow}, nemesis.Plan{throttle})
	if err != nil {
		return false, err
	}
	s, err := startScenario(ctx, o)
	defer func() { err = errors.Join(err, s.close(), equip.Close()) }()
	if err != nil {
		return false, err
	}

	all := "all"
	if _, err := s.clients[0].CreateBucket(ctx, checkoutBucket, client.BucketChange{}); err != nil {
		return false, err
	}
	if _, err := s.clients[0].CreateBucket(ctx, recommendationsBucket, client.BucketChange{W: &all}); err != nil {
		return false, err
	}

	s.printf("A shop has two buckets. %q uses the default majority quorums. Puts to %q\nwait for every replica.", checkoutBucket, recommendationsBucket)
	for _, bucket := range []string{checkoutBucket, recommendationsBucket} {
		s.startLoad(shopWorkload(bucket), s.nodes[:2]...) // no client uses the node whose disk will be throttled
	}
	if err := s.runPhase(ctx, "warm up"); err != nil {
		return false, err
	}

	s.printf("\nBaseline:")
	if err := s.runPhase(ctx, "well", checkoutBucket, recommendationsBucket); err != nil {
		return false, err
	}

	field := nemesis.NewField(s.cluster, nil, equip, nil)
	s.printf("\nThe disk of %s is limited to %d IOPS:", slow, throttledIOPS)
	if err := field.Do(ctx, throttle); err != nil {
		return false, err
	}
	if err := s.runPhase(ctx, "slow", checkoutBucket, recommendationsBucket); err != nil {
		return false, err
	}

	throttle.Ops = 0
	if err := field.Do(ctx, throttle); err != nil {
		return false, err
	}
	s.printf("\nThe limit is removed:")
	if err := s.runPhase(ctx, "after", checkoutBucket, recommendationsBucket); err != nil {
		return false, err
	}

	baseline := s.phaseStats("well", checkoutBucket)
	slowed := s.phaseStats("slow", checkoutBucket)
	s.printf("\nChecks:")
	s.checkCheckoutAvailable("slow")
	s.recordTimingCheck(!s.isSlower(baseline, slowed), "checkout did not slow down while a disk was throttled: p99 %s, baseline %s", formatDuration(slowed.p99), formatDuration(baseline.p99))

	// Without this check, a throttle that had no effect would pass the drill.
	usual := s.filteredStats("well", recommendationsBucket, isPut).median
	late := s.filteredStats("slow", recommendationsBucket, isPut).median
	s.recordTimingCheck(late > 2*usual, "the throttling took effect: puts with w=all had a median of %s, baseline %s", formatDuration(late), formatDuration(usual))
	return s.printVerdict(), nil
}

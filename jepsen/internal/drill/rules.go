//go:build unix

package drill

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/replication/request"
)

// The buckets of the rules drill.
const (
	pricingBucket = "pricing"
	ordersBucket  = "orders"
	cartsBucket   = "carts"
)

// maxPropagationDelay is how soon every node must enforce a changed bucket setting. A new cluster state is pushed to
// all nodes when it is committed, and a node that misses it fetches it within seconds.
const maxPropagationDelay = 3 * time.Second

// Rules turns one bucket's RequireContext setting on and off under load. Every node must enforce each change within
// seconds, and other buckets must be unaffected. It reports whether all checks passed, and returns an error only if the
// drill could not run.
func Rules(ctx context.Context, o Options) (passed bool, err error) {
	return runScenario(ctx, o, (*scenario).runRules)
}

func (s *scenario) runRules(ctx context.Context) error {
	for _, name := range []string{pricingBucket, ordersBucket, cartsBucket} {
		if _, err := s.clients[0].CreateBucket(ctx, name, client.BucketChange{}); err != nil {
			return err
		}
	}

	s.printf("Three teams have one bucket each: %s, %s and %s. Many writes carry no causal context.", pricingBucket, ordersBucket, cartsBucket)
	for _, bucket := range []string{pricingBucket, ordersBucket, cartsBucket} {
		o := shopWorkload(bucket)
		o.Careful = false
		s.startLoad(o, s.nodes...)
	}
	if err := s.runPhase(ctx, "warm up"); err != nil {
		return err
	}

	s.printf("\nBaseline, with blind writes allowed:")
	if err := s.runPhase(ctx, "without", pricingBucket, ordersBucket, cartsBucket); err != nil {
		return err
	}

	// Compare the other buckets' settings before and after the change, which must not affect them.
	before, err := s.otherBucketSettings(ctx)
	if err != nil {
		return err
	}
	on, err := s.setRequireContext(ctx, true)
	if err != nil {
		return err
	}
	if err := s.runPhase(ctx, "with", pricingBucket, ordersBucket, cartsBucket); err != nil {
		return err
	}
	after, err := s.otherBucketSettings(ctx)
	if err != nil {
		return err
	}

	off, err := s.setRequireContext(ctx, false)
	if err != nil {
		return err
	}
	if err := s.runPhase(ctx, "again without", pricingBucket, ordersBucket, cartsBucket); err != nil {
		return err
	}
	s.checkRules(on, off, slices.Equal(before, after))
	return nil
}

// setRequireContext changes the RequireContext setting of pricingBucket through one node, and returns how long it took
// until every node enforced the change.
func (s *scenario) setRequireContext(ctx context.Context, on bool) (time.Duration, error) {
	s.startPhase(fmt.Sprintf("rolling out %v", on))
	began := time.Now()
	if _, err := s.clients[1].SetBucket(ctx, pricingBucket, client.BucketChange{RequireContext: &on}); err != nil {
		return 0, err
	}
	decided := time.Since(began)

	// Probe one node after the other with a blind write, until it is rejected or accepted as the setting requires.
	ticker := time.NewTicker(2 * time.Millisecond)
	defer ticker.Stop()
	for i := 0; i < len(s.clients); {
		_, err := s.clients[i].Bucket(pricingBucket).Put(ctx, "probe", []byte("v"), request.WriteOptions{})
		if errors.Is(err, request.ErrContextRequired) == on && (on || err == nil) {
			i++
			continue
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return 0, context.Cause(ctx)
		}
		if time.Since(began) > time.Minute {
			return 0, fmt.Errorf("node %d does not enforce the new setting: %w", i+1, err)
		}
	}

	word := "no longer require a context"
	if on {
		word = "now require a context"
	}
	s.printf("\nWrites to %s %s. The change was committed after %s,\nand enforced by every node after %s:", pricingBucket, word, formatDuration(decided), formatDuration(time.Since(began)))
	return time.Since(began), nil
}

// otherBucketSettings returns the settings, as reported by each node, of the buckets that the Rules drill does not
// modify.
func (s *scenario) otherBucketSettings(ctx context.Context) (rules []client.BucketProperties, err error) {
	for _, c := range s.clients {
		for _, name := range []string{ordersBucket, cartsBucket} {
			p, err := c.BucketProperties(ctx, name)
			if err != nil {
				return nil, err
			}
			rules = append(rules, p)
		}
	}
	return rules, nil
}

func (s *scenario) checkRules(on, off time.Duration, same bool) {
	s.printf("\nChecks:")
	s.recordTimingCheck(on <= maxPropagationDelay && off <= maxPropagationDelay, "every node enforces a change promptly: %s to enable, %s to disable", formatDuration(on), formatDuration(off))

	puts := func(name string) requestStats {
		return s.filteredStats(name, pricingBucket, func(p history.Pair) bool { return isPut(p) && p.Invoke.Blind })
	}
	with := puts("with")
	s.recordCheck(with.ok == 0 && with.failed > 0 && with.codes["context_required"] == with.failed,
		"with the setting on, all blind writes to %s were rejected: %d rejected, %d accepted", pricingBucket, with.failed, with.ok)

	without := puts("without")
	again := puts("again without")
	s.recordCheck(without.failed+again.failed == 0 && again.ok > 0, "with the setting off, all were accepted: %d before and %d after", without.ok, again.ok)

	gets := s.filteredStats("", pricingBucket, func(p history.Pair) bool { return p.Invoke.F == history.Get })
	s.recordCheck(gets.failed == 0 && gets.ok > 0, "reads of %s had no failures: %d of %d failed", pricingBucket, gets.failed, gets.ok+gets.failed)

	for _, bucket := range []string{ordersBucket, cartsBucket} {
		all := s.phaseStats("", bucket)
		baseline := s.phaseStats("without", bucket)
		with := s.phaseStats("with", bucket)
		s.recordCheck(all.failed == 0 && all.ok > 0, "%s had no failures, even during the change: %d of %d requests failed", bucket, all.failed, all.ok+all.failed)
		s.recordTimingCheck(!s.isSlower(baseline, with), "%s did not slow down: p99 %s, baseline %s", bucket, formatDuration(with.p99), formatDuration(baseline.p99))
	}
	s.recordCheck(same, "the settings of the other buckets are unchanged on every node")
}

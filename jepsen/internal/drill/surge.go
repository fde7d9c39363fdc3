//go:build unix

package drill

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"time"

	"github.com/hengedb/henge/api/client"
)

// dealsBucket is the bucket that the surge overloads.
const dealsBucket = "deals"

const (
	// saturatingClients is enough to reach the peak throughput of a small host.
	saturatingClients = 32
	// surgeClients is far above the concurrency limit of nodes on a small host.
	surgeClients = 256
	// minThroughputRatio is the fraction of peak throughput that must be sustained during the surge. It is low because
	// clients and rejected requests compete with the nodes for the same CPUs.
	minThroughputRatio = 0.5
	// maxRejectLatency leaves a rejected client enough time to retry on another node.
	maxRejectLatency = 200 * time.Millisecond
)

// Surge overloads one bucket with eight times as many clients as saturate the cluster. Throughput must not collapse,
// excess requests must be shed quickly, and another bucket must be unaffected. Go clients then send more than the
// capacity in an open loop, and all nodes stall; the cluster must recover from both by itself.
//
// Surge reports whether all checks passed, and returns an error only if the drill could not run.
func Surge(ctx context.Context, o Options) (passed bool, err error) {
	return runScenario(ctx, o, func(s *scenario, ctx context.Context) error {
		if err := s.runSurge(ctx, s.runBenchPhase); err != nil {
			return err
		}

		s.stopLoad()
		s.loadWG.Wait()
		return s.runOverloads(ctx)
	})
}

// loadPhaseFunc runs one phase while the given number of clients send closed-loop puts to dealsBucket.
type loadPhaseFunc func(ctx context.Context, phase string, clients int) (benchResult, error)

func (s *scenario) runSurge(ctx context.Context, runLoadPhase loadPhaseFunc) error {
	for _, name := range []string{checkoutBucket, dealsBucket} {
		if _, err := s.clients[0].CreateBucket(ctx, name, client.BucketChange{}); err != nil {
			return err
		}
	}

	s.startLoad(shopWorkload(checkoutBucket), s.nodes...)
	s.printf("A shop has two buckets. A few clients use %q throughout.", checkoutBucket)
	if err := s.runPhase(ctx, "warm up"); err != nil {
		return err
	}

	s.printf("\n%q gets %d clients, which saturate the cluster:", dealsBucket, saturatingClients)
	best, err := runLoadPhase(ctx, "best", saturatingClients)
	if err != nil {
		return err
	}

	s.printf("\nA sale starts, and the number of clients rises to %d:", surgeClients)
	surge, err := runLoadPhase(ctx, "surge", surgeClients)
	if err != nil {
		return err
	}

	s.printf("\nThe sale is over:")
	if err := s.runPhase(ctx, "after", checkoutBucket); err != nil {
		return err
	}
	s.checkSurge(best, surge)
	return nil
}

// benchResult is the JSON output of "henge bench".
type benchResult struct {
	Rate  float64         `json:"per_second"`
	Verbs []benchOpResult `json:"verbs"`
}

// benchOpResult is the part of a benchResult for one type of operation.
type benchOpResult struct {
	P50    float64          `json:"p50_us"`
	P99    float64          `json:"p99_us"`
	Errors map[string]int64 `json:"errors"`
	Failed float64          `json:"failed_p99_us"`
}

// runBenchPhase is a loadPhaseFunc that runs "henge bench". The benchmark is a separate process, because in this one
// its goroutines would delay the checkout clients and distort their latency.
func (s *scenario) runBenchPhase(ctx context.Context, phase string, clients int) (benchResult, error) {
	cmd := s.cluster.Command(ctx, "bench", "--target", "http", "--mix", "put", "--bucket", dealsBucket, "--size", "16",
		"--keys", strconv.Itoa(keysPerBucket), "--clients", strconv.Itoa(clients), "--duration", s.opts.Phase.String(), "--output", "json")
	var out bytes.Buffer
	cmd.Stdout = &out
	if err := cmd.Start(); err != nil {
		return benchResult{}, err
	}

	err := s.runPhase(ctx, phase, checkoutBucket)
	ended := cmd.Wait()
	if failed := (*exec.ExitError)(nil); errors.As(ended, &failed) && out.Len() > 0 {
		ended = nil // bench exits with an error if any request failed, but still prints its result
	}

	var p benchResult
	if err = errors.Join(err, ended); err == nil {
		err = json.Unmarshal(out.Bytes(), &p)
	}
	if err == nil && len(p.Verbs) != 1 {
		err = fmt.Errorf("bench reported %d operation types, want 1", len(p.Verbs))
	}
	if err != nil {
		return benchResult{}, fmt.Errorf("bench with %d clients: %w", clients, err)
	}
	s.printf("  %-16s %5.0f served per second, median %s, p99 %s; failed: %v", dealsBucket+":", p.Rate, formatMicros(p.Verbs[0].P50), formatMicros(p.Verbs[0].P99), p.Verbs[0].Errors)
	return p, nil
}

func formatMicros(us float64) string {
	return formatDuration(time.Duration(us * float64(time.Microsecond)))
}

func (s *scenario) checkSurge(best, surge benchResult) {
	rejected := surge.Verbs[0].Errors["unavailable"]
	others := int64(0)
	for kind, n := range surge.Verbs[0].Errors {
		if kind != "unavailable" {
			others += n
		}
	}

	s.printf("\nChecks:")
	s.recordTimingCheck(surge.Rate >= minThroughputRatio*best.Rate, "throughput did not collapse: %.0f requests per second during the surge, peak %.0f", surge.Rate, best.Rate)
	s.recordTimingCheck(others == 0, "all failures were retryable overload rejections: %d, and %d other errors", rejected, others)
	longest := maxRejectLatency + latencySlack
	s.recordTimingCheck(surge.Verbs[0].Failed <= float64(longest/time.Microsecond), "excess requests were shed quickly: p99 %s", formatMicros(surge.Verbs[0].Failed))

	// With real processes this is only a timing check. TestSurge_Simulated asserts it in virtual time.
	checkout := s.phaseStats("", checkoutBucket) // on a host that is slow enough, checkout alone is an overload
	s.recordCheck(s.phaseStats("surge", checkoutBucket).ok > 0, "checkout was served during the surge")
	s.recordTimingCheck(checkout.failed == 0, "checkout had no failures: %d of %d requests failed", checkout.failed, checkout.failed+checkout.ok)

	baseline := s.phaseStats("best", checkoutBucket)
	during := s.phaseStats("surge", checkoutBucket)
	after := s.phaseStats("after", checkoutBucket)
	s.recordTimingCheck(!s.isSlower(baseline, during), "checkout did not slow down during the surge: p99 %s, %s at saturation", formatDuration(during.p99), formatDuration(baseline.p99))
	s.recordTimingCheck(after.p99 <= max(baseline.p99, latencySlack), "latency recovered without intervention: p99 %s", formatDuration(after.p99))
}

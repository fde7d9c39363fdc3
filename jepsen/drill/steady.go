//go:build unix

package drill

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/jepsen/workload"
	"github.com/hengedb/henge/replication/request"
)

// steadyLoad is the workload of the soak test. It has enough keys that a key is typically idle for longer than
// steadyGrace, so that garbage collection gets to run on it.
var steadyLoad = workload.Options{
	Bucket: checkoutBucket, Clients: 16, Keys: 24_000, Careful: true, Mortal: true, Size: 1 << 10, Pause: 2 * defaultThinkTime,
}

const (
	steadyGrace = time.Minute // tombstone GC grace period; the lowest allowed
	// steadyMemory is each node's memory budget in MiB. It is the lowest allowed, so that caches fill up early in the
	// run.
	steadyMemory = "192"
	// steadySamples is the number of times that each node is sampled.
	steadySamples = 200
	// sampledKeys is the number of keys read per sample to estimate the size of causal contexts.
	sampledKeys = 50
)

// resourceGauge describes a per-node resource whose usage must be bounded.
type resourceGauge struct {
	name, unit string
	metric     string  // Prometheus metric; empty for the mean size of causal contexts
	scale      float64 // divisor that converts the metric's value to the displayed unit
	slack      float64 // growth that does not count as a leak, in the displayed unit
}

// resourceGauges lists what the soak test measures. Each slack covers normal fluctuation; for example, a node keeps a
// few hundred idle goroutines after a burst.
var resourceGauges = []resourceGauge{
	{"memory", "MiB", "process_resident_memory_bytes", 1 << 20, 16},
	{"disk", "MiB", "henge_store_disk_bytes", 1 << 20, 32},
	{"open files", "", "process_open_fds", 1, 60},
	{"goroutines", "", "go_goroutines", 1, 200},
	{"contexts", "bytes", "", 1, 16},
}

// maxGrowth is the fraction by which a resource's usage in the last quarter of a soak test may exceed that in the
// second quarter, in addition to the fixed tolerance resourceGauge.slack.
const maxGrowth = 0.10

// usageSamples holds the samples of one gauge on one node, by quarter of the run.
type usageSamples struct {
	node string
	resourceGauge
	quarters [4][]float64
}

// quarterMedians returns the median resource usage in the second and last quarters of the soak test. The first quarter
// is warm-up.
func (u *usageSamples) quarterMedians() (second, last float64) {
	return median(u.quarters[1]), median(u.quarters[3])
}

// isFlat reports whether resource usage grew by no more than the tolerance between the second and last quarters of the
// soak test. It returns false if either quarter has no samples.
func (u *usageSamples) isFlat() bool {
	second, last := u.quarterMedians()
	return len(u.quarters[1]) > 0 && len(u.quarters[3]) > 0 && last <= second*(1+maxGrowth)+u.slack
}

func median(values []float64) float64 {
	if len(values) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(values))
	return sorted[len(sorted)/2]
}

// Steady runs a soak test for four times Options.Phase, restarting two of the three nodes in turn. It reports whether
// every node's resource usage stayed flat, and returns an error only if the test could not run.
func Steady(ctx context.Context, o Options) (passed bool, err error) {
	used, err := runSoak(ctx, o)
	return err == nil && !slices.ContainsFunc(used, func(u *usageSamples) bool { return !u.isFlat() }), err
}

func runSoak(ctx context.Context, o Options) (used []*usageSamples, err error) {
	o.requestTimeout = relaxedTimeout
	o.clusterOpts.Args = []string{"--memory-mib", steadyMemory}
	s, err := startScenario(ctx, o)
	defer func() { err = errors.Join(err, s.close()) }()
	if err != nil {
		return nil, err
	}

	// A short grace period lets tombstones be collected during the run, so that disk usage can level off.
	grace := steadyGrace.Milliseconds()
	if _, err := s.clients[0].SetSettings(ctx, client.SettingsChange{GraceMillis: &grace}); err != nil {
		return nil, err
	}
	if _, err := s.clients[0].CreateBucket(ctx, checkoutBucket, client.BucketChange{}); err != nil {
		return nil, err
	}

	if err := s.startMixedLoad(steadyLoad); err != nil {
		return nil, err
	}
	length := 4 * s.opts.Phase
	s.printf("%d clients run puts, gets and deletes for %v. Some values expire.\nn2 and n3 are restarted in turn. n1 keeps running, so that leaks accumulate there.", steadyLoad.Clients, length)
	return s.restartAndSample(ctx, length)
}

// restartAndSample restarts nodes and samples their resource usage until length has elapsed.
func (s *scenario) restartAndSample(ctx context.Context, length time.Duration) (used []*usageSamples, err error) {
	for _, n := range s.cluster.Nodes() {
		for _, g := range resourceGauges {
			used = append(used, &usageSamples{node: n.Name, resourceGauge: g})
		}
	}

	restarts := s.opts.Restarts
	if restarts == 0 {
		restarts = int(length / time.Minute)
	}
	var served, failed, done int
	quarter := -1 // the current quarter of the run; advances by at most one per sample, so that each quarter has samples

	for began := time.Now(); ; sleep(ctx, length/steadySamples) {
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		elapsed := time.Since(began)
		if elapsed >= length && quarter == 3 {
			break
		}

		// The restarts are spread evenly over the run.
		if done < restarts && elapsed > length*time.Duration(done+1)/time.Duration(restarts+1) {
			if err := s.restartNode(ctx, restartStep{node: 1 + done%2}); err != nil {
				return nil, err
			}
			done++
		}

		quarter = min(int(4*elapsed/length), quarter+1, 3)
		for i, n := range s.cluster.Nodes() {
			if err := s.sampleUsage(ctx, n, quarter, used[i*len(resourceGauges):(i+1)*len(resourceGauges)]); err != nil {
				return nil, fmt.Errorf("%s: %w", n.Name, err)
			}
		}

		// Count the requests and then drop them, because the history of a long run would not fit in memory.
		f := s.filteredStats("", "", anyOp)
		served += f.ok
		failed += f.failed
		if f.failed > 0 {
			s.printf("  failed: %v", f.codes)
		}
		s.world.History.Forget()
	}
	s.reportUsage(used, served, failed, done)
	return used, nil
}

// sampleUsage measures the resource usage of node n, and appends one sample to each of the given series.
func (s *scenario) sampleUsage(ctx context.Context, n *cluster.Node, quarter int, used []*usageSamples) error {
	values, err := n.Metrics(ctx)
	if err != nil {
		return err
	}

	// No metric reports the size of causal contexts, so measure it on a sample of the keys.
	bytes := 0
	keys := steadyLoad.AllKeys()
	for range sampledKeys {
		v, err := s.clients[n.Index()].Bucket(checkoutBucket).Get(ctx, keys[rand.IntN(len(keys))], request.ReadOptions{R: 1, Timeout: relaxedTimeout})
		if err != nil && !errors.Is(err, request.ErrNotFound) {
			return err
		}
		bytes += len(v.Context)
	}

	for _, u := range used {
		value, found := values[u.metric]
		switch {
		case u.metric == "":
			value = float64(bytes) / sampledKeys
		case !found:
			return fmt.Errorf("metric %s is not exported", u.metric)
		}
		u.quarters[quarter] = append(u.quarters[quarter], value/u.scale)
	}
	return nil
}

// reportUsage prints the totals and one check per node and gauge.
func (s *scenario) reportUsage(used []*usageSamples, served, failed, restarts int) {
	s.printf("\n%d requests were served, %d failed; %d restarts.", served, failed, restarts)
	s.printf("\nMedians of the second and last quarters. Usage counts as flat if it grew by at most\n%.0f%% plus the slack:", 100*maxGrowth)
	for _, u := range used {
		second, last := u.quarterMedians()
		s.recordCheck(u.isFlat(), "%s  %-10s  %7.1f → %7.1f %-5s  (slack %v)", u.node, u.name, second, last, u.unit, u.slack)
	}
	s.printVerdict()
}

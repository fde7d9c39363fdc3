//go:build unix

package drill

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/jepsen/internal/soak"
	"github.com/hengedb/henge/jepsen/internal/workload"
)

// steadyLoad runs beside the workload of package soak. It has enough keys that a key is typically idle for longer than
// steadyGrace, so that garbage collection gets to run on it.
var steadyLoad = workload.Options{
	Bucket: checkoutBucket, Clients: 16, Keys: 24_000, Careful: true, Mortal: true, Size: 1 << 10, Pause: 2 * defaultThinkTime,
}

const (
	steadyGrace      = time.Minute      // default tombstone GC grace period; the lowest allowed
	minFeedRetention = 10 * time.Minute // the lowest allowed
	// steadyMemory is each node's memory budget in MiB. It is the lowest allowed, so that caches fill up early in the
	// run.
	steadyMemory = "192"
	steadyKeys   = 400 // live keys in each bucket of package soak
)

// Steady runs a soak test for four times Options.Phase, restarting two of the three nodes in turn. It reports whether
// resource usage stayed flat and the data is intact, and returns an error only if the test could not run.
func Steady(ctx context.Context, o Options) (passed bool, err error) {
	result, err := runSoak(ctx, o)
	hasGrown := slices.ContainsFunc(result.Usage, func(u *soak.Series) bool { return !u.IsFlat() })
	return err == nil && !hasGrown && len(result.Failures) == 0, err
}

// soakScenario is the state of a running soak test.
type soakScenario struct {
	*scenario
	length         time.Duration
	restarts       int // completed so far
	served, failed int // requests of steadyLoad
}

func runSoak(ctx context.Context, o Options) (result soak.Result, err error) {
	o.requestTimeout = relaxedTimeout
	o.clusterOpts.Args = []string{"--memory-mib", steadyMemory}
	started, err := startScenario(ctx, o)
	defer func() { err = errors.Join(err, started.close()) }()
	if err != nil {
		return result, err
	}
	s := &soakScenario{scenario: started, length: 4 * started.opts.Phase}

	// Tombstones and change logs must be collected during the run, so that disk usage can level off.
	grace := cmp.Or(o.Grace, steadyGrace)
	retention := max(grace, minFeedRetention)
	settings := client.SettingsChange{GraceMillis: new(grace.Milliseconds()), FeedKeep: new(retention.Milliseconds())}
	if _, err := s.clients[0].SetSettings(ctx, settings); err != nil {
		return result, err
	}

	if !o.Light {
		if _, err := s.clients[0].CreateBucket(ctx, checkoutBucket, client.BucketChange{}); err != nil {
			return result, err
		}
		if err := s.startMixedLoad(steadyLoad); err != nil {
			return result, err
		}
	}

	// The client discovers the other nodes from the one that is never restarted.
	c, err := client.New(client.Options{URLs: []string{s.cluster.Nodes()[0].URL}, Timeout: time.Minute})
	if err != nil {
		return result, err
	}
	s.clients = append(s.clients, c)

	s.printf("The workload runs for %v, with a grace period of %v and a feed retention of %v.", s.length, grace, retention)
	s.printf("n2 and n3 are restarted in turn. n1 keeps running, so that leaks accumulate there.")
	result, err = soak.Run(ctx, soak.Options{
		Client: c, Length: s.length, Grace: grace, Keys: steadyKeys, BackupDir: filepath.Join(o.Dir, "backup"), Sample: s.restartAndSample,
	})
	if err == nil {
		s.report(result)
	}
	return result, err
}

// restartAndSample implements soak.Options.Sample.
func (s *soakScenario) restartAndSample(ctx context.Context, elapsed time.Duration) (soak.Metrics, error) {
	// The restarts are spread evenly over the run.
	planned := cmp.Or(s.opts.Restarts, int(s.length/time.Minute))
	if s.restarts < planned && elapsed > s.length*time.Duration(s.restarts+1)/time.Duration(planned+1) {
		if err := s.restartNode(ctx, restartStep{node: 1 + s.restarts%2}); err != nil {
			return nil, err
		}
		s.restarts++
	}

	// Count the requests and then drop them, because the history of a long run would not fit in memory.
	stats := s.filteredStats("", "", anyOp)
	s.served += stats.ok
	s.failed += stats.failed
	if stats.failed > 0 {
		s.printf("  failed: %v", stats.codes)
	}
	s.world.History.Forget()

	metrics := make(soak.Metrics)
	for _, n := range s.cluster.Nodes() {
		values, err := n.Metrics(ctx)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", n.Name, err)
		}
		metrics[n.Name] = values
	}
	return metrics, nil
}

// report prints the totals and the checks.
func (s *soakScenario) report(result soak.Result) {
	s.printf("\n%s; %d restarts.", result.Summary, s.restarts)
	if !s.opts.Light {
		s.printf("%d requests of other clients were served, and %d failed.", s.served, s.failed)
	}

	s.recordCheck(len(result.Failures) == 0, "every checked request succeeded, and the buckets, the feed and a restored backup match the writes")
	for _, err := range result.Failures {
		s.printf("        %v", err)
	}

	s.printf("\nMedians of each quarter. Usage counts as flat if, from the second to the last, it grew\nby at most %.0f%% plus the slack:", 100*soak.MaxGrowth)
	for _, u := range result.Usage {
		s.recordCheck(u.IsFlat(), "%v", u)
	}
	s.printVerdict()
}

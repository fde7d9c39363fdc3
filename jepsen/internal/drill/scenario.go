//go:build unix

package drill

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/jepsen/internal/workload"
	"github.com/hengedb/henge/storage/clock"
)

// Options configures a drill.
type Options struct {
	Binary string        // the henge binary; built from source if empty
	Dir    string        // for data and logs; must be empty or not exist
	Phase  time.Duration // duration of each phase; default 6 s
	Out    io.Writer     // receives the report; may be nil
	// Counted restricts the verdict to checks that a busy host cannot violate. The others are printed but cannot fail
	// the drill, and requests get a long timeout.
	Counted bool
	// Restarts is the number of restarts. The default is 20 for Rolling and one per minute for Steady.
	Restarts int
	// Old is the binary of the previous release, from which Upgrade starts.
	Old string
	// Grace is the grace period for Steady; the default is one minute.
	Grace time.Duration
	// Light makes Steady run only its checked workload, without the clients that add load.
	Light bool

	requestTimeout time.Duration   // for clients and nodes; zero means their defaults
	clusterOpts    cluster.Options // Binary, Nodes and Dir are overwritten
}

// clusterSize equals the replication factor, so every node stores every key.
const clusterSize = 3

// scenario is the state of a running drill.
type scenario struct {
	opts         Options
	cluster      *cluster.Cluster
	clients      []*client.Client // one per node
	otherClients []*client.Client // closed with the scenario
	nodes        []*balancedNode  // one per node, for the workloads
	world        *workload.World
	phases       []drillPhase
	failedChecks int
	clientCount  int // clients started so far, which is also the next client's process number in the history

	loadCtx  context.Context // cancelled to stop all workloads
	stopLoad context.CancelFunc
	loadWG   sync.WaitGroup
}

// drillPhase is a named period of a drill. It lasts until the next one starts.
type drillPhase struct {
	name string
	from time.Duration
}

// runScenario starts a cluster, calls body and shuts the cluster down. It reports whether all checks passed, and
// returns an error if the drill could not be completed.
func runScenario(ctx context.Context, o Options, body func(*scenario, context.Context) error) (passed bool, err error) {
	s, err := startScenario(ctx, o)
	if err == nil {
		err = body(s, ctx)
	}
	if err := errors.Join(err, s.close()); err != nil {
		return false, err
	}
	return s.printVerdict(), nil
}

// newScenario returns a scenario that has no nodes yet.
func newScenario(ctx context.Context, o Options) *scenario {
	if o.Phase == 0 {
		o.Phase = 6 * time.Second
	}
	if o.Out == nil {
		o.Out = io.Discard
	}
	if o.Counted {
		o.requestTimeout = relaxedTimeout
	}

	s := &scenario{opts: o, world: &workload.World{
		History: &history.Recorder{}, Began: time.Now(), Limit: client.DefaultTimeout, Logger: slog.New(slog.DiscardHandler),
		Rand: func(process int) *rand.Rand { return rand.New(rand.NewPCG(1, uint64(process))) },
		Saw:  func(string, int) {},
	}}
	s.loadCtx, s.stopLoad = context.WithCancel(ctx)
	return s
}

// startScenario starts the cluster. The caller must close the scenario even if there is an error.
func startScenario(ctx context.Context, o Options) (*scenario, error) {
	s := newScenario(ctx, o)
	if err := os.MkdirAll(o.Dir, 0o700); err != nil {
		return s, err
	}

	s.printf("Starting three nodes on this host.")
	var err error
	o.clusterOpts.Binary = o.Binary
	o.clusterOpts.Nodes = clusterSize
	o.clusterOpts.Dir = o.Dir
	s.cluster, err = cluster.Start(ctx, o.clusterOpts)
	if err != nil {
		return s, err
	}

	timeout := s.opts.requestTimeout
	for _, n := range s.cluster.Nodes() {
		transport := n.Transport()
		transport.MaxIdleConnsPerHost = 32
		c, err := n.Client(client.Options{Attempts: 1, Timeout: timeout, HTTP: &http.Client{Transport: transport}})
		if err != nil {
			return s, err
		}
		s.addNode(n.Name, c)
	}

	if timeout != 0 {
		_, err = s.clients[0].SetSettings(ctx, client.SettingsChange{TimeoutMillis: new(timeout.Milliseconds())})
	}
	return s, err
}

// addNode adds a node and its client to the load balancer's rotation.
func (s *scenario) addNode(name string, c *client.Client) {
	s.clients = append(s.clients, c)
	s.nodes = append(s.nodes, &balancedNode{Client: c, name: name})
	for i, n := range s.nodes {
		n.next = s.nodes[(i+1)%len(s.nodes)]
	}
}

// close stops the workloads and kills the cluster.
func (s *scenario) close() error {
	s.stopLoad()
	s.loadWG.Wait()
	var errs []error
	for _, c := range slices.Concat(s.clients, s.otherClients) {
		errs = append(errs, c.Close())
	}
	if s.cluster != nil {
		errs = append(errs, s.cluster.Close())
	}
	return errors.Join(errs...)
}

// printf writes one line to the report.
func (s *scenario) printf(format string, args ...any) {
	_, _ = fmt.Fprintf(s.opts.Out, format+"\n", args...) // a closed output does not affect the verdict
}

// recordCheck prints the result of a check and counts it if it failed.
func (s *scenario) recordCheck(passed bool, format string, args ...any) {
	word := "PASS"
	if !passed {
		word = "FAIL"
		s.failedChecks++
	}
	if s.opts.Out != nil {
		s.printf("  "+word+"  "+format, args...)
	}
}

// recordTimingCheck is recordCheck for conditions that a busy host can violate. With Options.Counted, a violation is
// printed but not counted.
func (s *scenario) recordTimingCheck(passed bool, format string, args ...any) {
	if !passed && s.opts.Counted {
		s.printf("  SLOW  "+format, args...)
		return
	}
	s.recordCheck(passed, format, args...)
}

func (s *scenario) allPassed() bool { return s.failedChecks == 0 }

func (s *scenario) startPhase(name string) {
	s.phases = append(s.phases, drillPhase{name, s.world.Now()})
}

// On a slow host, a phase is extended until each bucket has had minPhaseRequests, for at most maxPhaseExtension.
const (
	minPhaseRequests  = 50
	maxPhaseExtension = 30 * time.Second
)

// runPhase starts a named period of the drill, waits for the duration Options.Phase, and prints the request statistics
// of the given buckets for that period. Their requests from that period have completed when it returns, so that the
// drill's next step cannot affect them.
func (s *scenario) runPhase(ctx context.Context, name string, buckets ...string) error {
	s.startPhase(name)
	sleep(ctx, s.opts.Phase)

	await := func(isDone func(requestStats) bool) {
		isWaiting := func(b string) bool { return !isDone(s.phaseStats(name, b)) }
		for began := time.Now(); slices.ContainsFunc(buckets, isWaiting) && time.Since(began) < maxPhaseExtension && ctx.Err() == nil; {
			sleep(ctx, defaultThinkTime)
		}
	}

	// End the phase only once it has enough requests, and then wait for those that began within it.
	await(func(r requestStats) bool { return r.ok+r.failed >= minPhaseRequests })
	s.startPhase("after " + name)
	await(func(r requestStats) bool { return r.inFlight == 0 })

	for _, b := range buckets {
		s.printf("  %-16s %v", b+":", s.phaseStats(name, b))
	}
	return context.Cause(ctx)
}

// filteredStats summarizes the requests to the given bucket that were invoked in the named phase and satisfy the
// predicate. An empty phase name or bucket matches all.
func (s *scenario) filteredStats(name, bucket string, keep func(history.Pair) bool) requestStats {
	return computeStats(s.world.History.History(), func(p history.Pair) bool {
		began := ""
		for _, phase := range s.phases {
			if phase.from <= p.Invoke.T {
				began = phase.name
			}
		}
		return (name == "" || name == began) && (bucket == "" || bucket == p.Invoke.Bucket) && keep(p)
	})
}

// phaseStats summarizes all requests to bucket in the named phase.
func (s *scenario) phaseStats(name, bucket string) requestStats {
	return s.filteredStats(name, bucket, anyOp)
}

func anyOp(history.Pair) bool { return true }

func isPut(p history.Pair) bool { return p.Invoke.F == history.Put }

const keysPerBucket = 100

// defaultThinkTime keeps the load light enough for a small host, because drills measure latency and not capacity.
const defaultThinkTime = 20 * time.Millisecond

// startLoad runs a workload against the given nodes until the scenario stops.
func (s *scenario) startLoad(o workload.Options, through ...*balancedNode) {
	w := *s.world
	w.Nodes = nil
	for _, d := range through {
		w.Nodes = append(w.Nodes, d)
	}
	o.First = s.clientCount
	o.Usual = true
	o.EnsureDefaults()
	s.clientCount += o.Clients
	s.loadWG.Go(func() {
		if err := w.Serve(context.WithoutCancel(s.loadCtx), s.loadCtx, o); err != nil && s.loadCtx.Err() == nil {
			s.recordCheck(false, "the workload started: %v", err)
		}
	})
}

// shopWorkload returns the default workload for a bucket, in which every write has a causal context or a precondition.
func shopWorkload(bucket string) workload.Options {
	return workload.Options{Bucket: bucket, Clients: 3, Keys: keysPerBucket, Careful: true, Pause: defaultThinkTime}
}

// sleep waits for d or until ctx is done.
func sleep(ctx context.Context, d time.Duration) {
	_ = clock.Sleep(ctx, clock.System{}, d) // its only error is that ctx is done, which the caller's next step notices
}

// latencySlack is how much p99 latency may rise during a fault without failing a check, because a busy host can cause
// that much.
const latencySlack = 50 * time.Millisecond

// isSlower reports whether p99 latency rose by more than a busy host explains: it more than doubled, and grew by more
// than latencySlack.
func (s *scenario) isSlower(before, during requestStats) bool {
	return during.p99 > 2*before.p99 && during.p99 > before.p99+latencySlack
}

// printVerdict prints the overall result and reports whether all checks passed.
func (s *scenario) printVerdict() bool {
	if s.allPassed() {
		s.printf("\nAll checks passed.")
	} else {
		s.printf("\nFailed checks: %d.", s.failedChecks)
	}
	return s.allPassed()
}

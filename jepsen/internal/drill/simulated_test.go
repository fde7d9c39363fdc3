//go:build unix && long

package drill

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
	"github.com/hengedb/henge/jepsen/internal/sim"
	"github.com/hengedb/henge/replication/request"
)

// In virtual time the host's load has no effect, so every check of the checkout drill must pass, with the default
// request timeout. In particular, no request fails once the node is back.
func TestCheckout_Simulated(t *testing.T) {
	simulate(t, func(t *testing.T, s *scenario, l *sim.Lab) error {
		return s.runCheckout(t.Context(), simulatedProcess{l.Nodes()[2]})
	})
}

// No checkout request fails while the surge overloads the cluster.
func TestSurge_Simulated(t *testing.T) {
	simulate(t, func(t *testing.T, s *scenario, l *sim.Lab) error {
		for _, n := range l.Nodes() {
			n.SetCPUCost(sim.CPUCost{PerMessage: simulatedMessageCost})
		}

		// Latencies under overload depend on the simulated CPU more than on the nodes, so only the counts are checked.
		s.opts.Counted = true
		defer func() {
			if checkout := s.phaseStats("", checkoutBucket); checkout.failed > 0 {
				t.Errorf("checkout had failures: %v", checkout)
			}
		}()

		return s.runSurge(t.Context(), func(ctx context.Context, phase string, clients int) (benchResult, error) {
			isSurge := clients == surgeClients
			if isSurge {
				clients *= simulatedClientFactor

				// With more checkout clients, the phase has enough requests sooner, which saves real time.
				more := shopWorkload(checkoutBucket)
				more.Clients = 12
				s.startLoad(more, s.nodes...)
			}

			result, err := runSimulatedLoad(ctx, s, phase, clients)
			if err == nil && isSurge && result.Verbs[0].Errors["unavailable"] == 0 {
				err = errors.New("the surge did not overload the cluster")
			}
			return result, err
		})
	})
}

const (
	// simulatedMessageCost allows about 5,000 puts per second, which is what two cores serve.
	simulatedMessageCost = 100 * time.Microsecond
	// simulatedClientFactor multiplies the surge's clients, so that one put from each would need most of a second.
	simulatedClientFactor = 14
)

// simulate runs a drill on a simulated cluster, and fails the test unless all of its checks pass.
func simulate(t *testing.T, drill func(*testing.T, *scenario, *sim.Lab) error) {
	must.SkipUnlessLong(t)
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // simulations replay best, and cost least, on one CPU
	seed, _ := seeds.Single()

	sim.Test(t, sim.Options{Nodes: clusterSize, Seed: cmp.Or(seed, 1)}, func(t *testing.T, l *sim.Lab) {
		var output strings.Builder
		s := newScenario(t.Context(), Options{Phase: time.Second, Out: &output})
		defer func() {
			must.Do(t, s.close())
			t.Logf("output:\n%s", &output)
		}()

		host := l.Net.Host("shop")
		dial := func(ctx context.Context, _, address string) (net.Conn, error) { return host.Dial(ctx, address) }
		for _, n := range l.Nodes() {
			transport := &http.Transport{DialContext: dial, MaxIdleConnsPerHost: surgeClients * simulatedClientFactor}
			o := client.Options{URLs: []string{"http://" + n.Process().Addrs().HTTP}, Pinned: true, Attempts: 1, HTTP: &http.Client{Transport: transport}}
			s.addNode(n.Name(), must.Get(client.New(o))(t))
		}

		must.Do(t, drill(t, s, l))
		if !s.allPassed() {
			t.Errorf("%d checks failed", s.failedChecks)
		}
	})
}

// simulatedProcess adapts a node of the lab to restartable.
type simulatedProcess struct{ *sim.Node }

func (p simulatedProcess) Kill() error {
	p.Node.Kill()
	return nil
}

// runSimulatedLoad does for a simulated cluster what runBenchPhase does for real processes.
func runSimulatedLoad(ctx context.Context, s *scenario, phase string, clients int) (benchResult, error) {
	var (
		served       atomic.Int64
		mu           sync.Mutex // guards the next two
		failedAfter  []time.Duration
		errorsByCode = make(map[string]int64)
	)
	put := func(i int) error {
		began := time.Now()
		_, err := s.clients[i%clusterSize].Bucket(dealsBucket).Put(ctx, fmt.Sprint(i), make([]byte, 16), request.WriteOptions{})
		if err == nil {
			served.Add(1)
			return nil
		}

		code := request.CodeOf(err)
		if errors.Is(err, request.ErrOverload) {
			code = "unavailable" // as henge bench calls it
		}
		mu.Lock()
		defer mu.Unlock()
		failedAfter = append(failedAfter, time.Since(began))
		errorsByCode[code]++
		return err
	}

	load, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	for i := range clients {
		wg.Go(func() {
			for load.Err() == nil {
				if put(i) != nil {
					sleep(load, time.Second) // a rejection takes almost no virtual time, but real CPU time
				}
			}
		})
	}

	began := time.Now()
	err := s.runPhase(ctx, phase, checkoutBucket)
	stop()
	wg.Wait()

	puts := benchOpResult{Errors: errorsByCode, Failed: float64(percentile(failedAfter, 99).Microseconds())}
	s.printf("  %-16s %5d served; failed: %v", dealsBucket+":", served.Load(), errorsByCode)
	return benchResult{Rate: float64(served.Load()) / time.Since(began).Seconds(), Verbs: []benchOpResult{puts}}, err
}

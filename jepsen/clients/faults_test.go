//go:build linux && long

package clients

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/jepsen/internal/model"
	"github.com/hengedb/henge/jepsen/internal/nemesis"
	"github.com/hengedb/henge/jepsen/internal/nemesis/link"
	"github.com/hengedb/henge/jepsen/internal/nemesis/tap"
)

const (
	nodeCount = 3
	// concurrency is the number of calls that a client has in flight.
	concurrency = 8
	increments  = 1000
)

// fault affects one node. Its kind is one that the model knows.
type fault struct {
	kind   string
	node   *cluster.Node
	inject func() (heal func())
}

func killFault(t testing.TB, n *cluster.Node) fault {
	return fault{"kill", n, func() func() {
		must.Do(t, n.Kill())
		return func() { must.Do(t, n.Launch(t.Context())) }
	}}
}

func stopFault(t testing.TB, n *cluster.Node) fault {
	return fault{"stall", n, func() func() {
		must.Do(t, n.Pause())
		return func() { must.Do(t, n.Resume()) }
	}}
}

// runFaults calls step with the numbers below steps, while it injects one fault after another. The progress of the
// steps paces the faults, so that each begins with calls in flight, and ends only after its calls have returned.
func runFaults(t testing.TB, recorder *model.Recorder, faults []fault, steps int, step func(int)) (injected []evidence.Fault) {
	var inFlight sync.WaitGroup
	defer inFlight.Wait()
	slots := make(chan struct{}, concurrency)
	started := 0
	startSteps := func(count int) {
		for range count {
			slots <- struct{}{}
			number := started
			started++
			inFlight.Go(func() {
				step(number)
				<-slots
			})
		}
	}

	perPhase := steps / (3 * len(faults))
	for _, f := range faults {
		startSteps(perPhase)
		from := recorder.Now()
		heal := f.inject()
		startSteps(perPhase)
		inFlight.Wait()

		heal()
		startSteps(perPhase)
		must.Do(t, f.node.Ready(t.Context()))
		injected = append(injected, evidence.Fault{Kind: f.kind, Nodes: []string{f.node.Name}, From: from, To: recorder.Now()})
	}
	startSteps(steps - started)
	return injected
}

func checkHistory(t testing.TB, recorder *model.Recorder, options model.Options) {
	t.Helper()
	options.Nodes = nodeCount
	options.Replicas = nodeCount
	options.MayFailOver = true
	if _, report := model.New(recorder, options).Check(nil); report.Valid() != checker.Valid {
		t.Errorf("the history is not valid:\n%v", report)
	}
}

func skipUnlessLong(t *testing.T) {
	t.Helper()
	must.SkipUnlessLong(t)
}

// Concurrent increments of a linearizable key count exactly, while each node in turn is killed and stopped.
func TestClientFaults_IncrementsCountExactly(t *testing.T) {
	skipUnlessLong(t)
	forEachLanguage(t, func(t *testing.T, language string) {
		latencies := runIncrements(t, language)
		t.Logf("%d calls; the longest took %v", len(latencies), slices.Max(latencies))
	})
}

// BenchmarkIncrements reports the latencies in TestClientFaults_IncrementsCountExactly. Run it with -benchtime=1x.
func BenchmarkIncrements(b *testing.B) {
	for _, language := range allLanguages {
		b.Run(language, func(b *testing.B) {
			var latencies []time.Duration
			for b.Loop() {
				latencies = append(latencies, runIncrements(b, language)...)
			}

			slices.Sort(latencies)
			b.ReportMetric(1000*latencies[len(latencies)/2].Seconds(), "median-ms")
			b.ReportMetric(1000*slices.Max(latencies).Seconds(), "max-ms")
			b.ReportMetric(float64(len(latencies)-b.N*increments), "failed-calls")
		})
	}
}

// runIncrements returns the duration of each call.
func runIncrements(t testing.TB, language string) (latencies []time.Duration) {
	c, _ := startCluster(t, cluster.Options{Nodes: nodeCount})
	var urls []string
	var faults []fault
	for _, n := range c.Nodes() {
		urls = append(urls, n.URL)
		faults = append(faults, stopFault(t, n))
	}
	// Consecutive faults affect different nodes, because a client would still avoid the node of the previous one.
	for _, n := range c.Nodes() {
		faults = append(faults, killFault(t, n))
	}

	w := newWorkload(t, startDriver(t, language, config{URLs: urls}))
	w.driver.get(model.CounterBucket, "stock").wantValues(t)

	// On a busy machine a call may fail, but it must then be safe to repeat.
	const maxCalls = 3
	injected := runFaults(t, w.recorder, faults, increments, func(int) {
		for range maxCalls {
			o := w.run(newCommand("increment", model.CounterBucket, "stock", ""), model.Operation{})
			if o.Outcome == history.Info {
				t.Errorf("an increment has an unknown outcome: %s", o.Detail)
			}
			if o.MayHaveEffect() {
				return
			}
		}
	})

	for _, o := range w.recorder.Operations() {
		latencies = append(latencies, o.Ended-o.Began)
	}
	w.driver.get(model.CounterBucket, "stock").wantCount(t, increments)
	checkHistory(t, w.recorder, model.Options{Linearizable: true, Faults: injected})
	return latencies
}

// A mixed workload satisfies the model through kills, pauses and cut links, and a feed misses none of its keys.
func TestClientFaults_HistoryIsValid(t *testing.T) {
	skipUnlessLong(t)
	forEachLanguage(t, func(t *testing.T, language string) {
		network, links := newNetwork(t)
		c, proxies := startCluster(t, cluster.Options{Nodes: nodeCount, Network: network})
		nodes := c.Nodes()
		faults := []fault{
			{model.ClientLinkFault, nodes[0], func() func() { return proxies[0].cutLink(t) }},
			stopFault(t, nodes[1]),
		}
		if links != nil {
			faults = append(faults, fault{"split", nodes[2], func() func() {
				for _, pair := range link.Split([]int{0, 1}, []int{2}) {
					must.Do(t, links.Set(pair, link.State{Cut: true}))
				}
				return links.Heal
			}})
		}
		// Every node is killed, so the feed must move to another.
		for _, n := range nodes {
			faults = append(faults, killFault(t, n))
		}

		const steps = 540
		w := newWorkload(t, startDriver(t, language, proxiedConfig(proxies)))
		waitForFeed := w.watchMarkers(steps)
		injected := runFaults(t, w.recorder, faults, steps, w.step)
		waitForFeed()

		w.readFinalState(nodes[0])
		checkHistory(t, w.recorder, model.Options{Faults: injected})
		w.checkAvailability()
	})
}

// newNetwork returns a network and its links, or nil for loopback if this host cannot cut links between nodes.
func newNetwork(t *testing.T) (cluster.Network, *link.Table) {
	if !nemesis.Look(t.Context(), t.TempDir()).Find(nemesis.Network).Able {
		t.Log("skipped: network partitions between nodes need root and /dev/net/tun")
		return nil, nil
	}

	links := link.NewTable(1, nodeCount+1)
	network := must.Get(tap.New(links))(t)
	t.Cleanup(func() { must.Do(t, network.Close()) })
	return network, links
}

//go:build linux && long

package clients

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/jepsen/internal/model"
	"github.com/hengedb/henge/jepsen/internal/nemesis"
	"github.com/hengedb/henge/jepsen/internal/nemesis/link"
	"github.com/hengedb/henge/replication/request"
)

// A client that only lists keys stops using a node that fails its health checks, for longer than any backoff, and uses it
// again once it has recovered.
func TestSingleFault_NodeIsAvoided(t *testing.T) {
	c, _ := startCluster(t, cluster.Options{Nodes: 1})

	// The cases mostly wait, so they run together whatever -parallel is.
	var cases sync.WaitGroup
	for _, language := range allLanguages {
		for name, fault := range map[string]interceptor{"silent": staySilent, "cut off": respondAsCutOff} {
			cases.Go(func() {
				t.Run(language+"/"+name, func(t *testing.T) { testNodeIsAvoided(t, c.Nodes()[0], language, fault) })
			})
		}
	}
	cases.Wait()
}

func staySilent(r *http.Request, _ http.RoundTripper) (*http.Response, error) {
	<-r.Context().Done()
	return nil, errDisconnect
}

func respondAsCutOff(r *http.Request, node http.RoundTripper) (*http.Response, error) {
	w := httptest.NewRecorder()
	if r.URL.Path != wire.Layout {
		problem.Write(w, problem.Of(&request.QuorumError{Outcome: request.None, Need: 2, Got: 1}))
		return w.Result(), nil
	}

	response, err := node.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	w.Header()[wire.ClusterID] = response.Header[wire.ClusterID]
	_, err = io.WriteString(w, `{"nodes":[{"up":true},{"up":false},{"up":false}]}`)
	return w.Result(), cmp.Or(err, response.Body.Close())
}

func testNodeIsAvoided(t *testing.T, n *cluster.Node, language string, fault interceptor) {
	proxies := []*proxy{startProxy(t, n), startProxy(t, n), startProxy(t, n)}
	d := startDriver(t, language, proxiedConfig(proxies))

	// Count only first attempts, because a busy machine can make a call try every node.
	var prefixes sync.Map
	var checks, firstAttempts atomic.Int64
	var hasRecovered atomic.Bool
	intercept(t, proxies[1:], func(r *http.Request, node http.RoundTripper) (*http.Response, error) {
		prefixes.Store(r.URL.Query().Get("prefix"), true)
		return node.RoundTrip(r)
	})
	intercept(t, proxies[:1], func(r *http.Request, node http.RoundTripper) (*http.Response, error) {
		prefix := r.URL.Query().Get("prefix")
		_, isRetry := prefixes.Swap(prefix, true)
		if r.URL.Path == wire.Layout {
			checks.Add(1)
		} else if prefix != "" && !isRetry {
			firstAttempts.Add(1)
		}

		if hasRecovered.Load() {
			return node.RoundTrip(r)
		}
		return fault(r, node)
	})

	scans := 0
	scanUntil := func(what string, isDone func() bool) {
		for began := time.Now(); !isDone(); scans++ {
			if time.Since(began) > hangTimeout/4 {
				t.Fatalf("timed out waiting for %s", what)
			}
			d.ok(t, newCommand("scan", model.LWWBucket, fmt.Sprint(scans), ""))
			time.Sleep(100 * time.Millisecond)
		}
	}

	// The second check shows that the first has ended.
	scanUntil("two health checks", func() bool { return checks.Load() >= 2 })
	firstAttempts.Store(0)
	detected := time.Now()
	scanUntil("the end of the backoff", func() bool { return time.Since(detected) > 6*time.Second })
	if n := firstAttempts.Swap(0); n > 0 {
		t.Errorf("%d scans began at the faulty node after it had failed a health check", n)
	}

	hasRecovered.Store(true)
	scanUntil("a scan at the recovered node", func() bool { return firstAttempts.Load() > 0 })
}

// The schedule of one fault in the drill.
const (
	drillInterval  = 40 * time.Millisecond // between the calls of one client
	drillLeadIn    = time.Second
	drillFaultTime = 10 * time.Second
	drillLeadOut   = 2 * time.Second
	// steadyDelay is the time after which calls should hardly notice a fault.
	steadyDelay = 5 * time.Second
)

// No call of any client fails while one node of three is paused, has a throttled disk or is cut off from its peers. The
// test logs a table of the slowest calls, but does not judge its times.
//
// For a mixed cluster, set HENGE_BINARY to the previous release, and HENGE_UPGRADED to the names of the nodes to upgrade.
func TestSingleFault_Drill(t *testing.T) {
	must.SkipUnlessLong(t)
	host := nemesis.Look(t.Context(), t.TempDir())
	for _, ability := range []nemesis.Ability{nemesis.Network, nemesis.DiskQuota} {
		if found := host.Find(ability); !found.Able {
			t.Skipf("skipped: the drill needs the ability %q: %s", ability, found.Why)
		}
	}

	dir := t.TempDir()
	throttle := nemesis.Step{Do: nemesis.Throttle, Node: "n2", Ops: 4}
	disks := must.Get(nemesis.Equip(t.Context(), dir, fmt.Sprint("clients-", os.Getpid()), []string{throttle.Node}, nemesis.Plan{throttle}))(t)
	t.Cleanup(func() { must.Do(t, disks.Close()) })
	network, links := newNetwork(t)
	c, proxies := startCluster(t, cluster.Options{Nodes: nodeCount, Dir: dir, Network: network, Args: []string{"--local-gossip=false"}})
	field := nemesis.NewField(c, nil, disks, nil)

	for _, n := range c.Nodes() {
		if strings.Contains(os.Getenv("HENGE_UPGRADED"), n.Name) {
			must.Do(t, n.Stop(t.Context()))
			n.Use(cluster.Built(t))
			must.Do(t, n.Start(t.Context()))
		}
	}
	drivers := startDrillDrivers(t, c, proxies)

	table := "\n| Fault | Client | Calls | Failed | Slowest | p99 after 5 s |\n"
	for _, f := range []fault{
		{kind: "none", inject: func() func() { return func() {} }},
		{kind: "pause", inject: stopFault(t, c.Nodes()[0]).inject},
		{kind: "throttled disk", inject: func() func() {
			must.Do(t, field.Do(t.Context(), throttle))
			return func() { must.Do(t, field.Do(t.Context(), nemesis.Step{Do: nemesis.Throttle, Node: throttle.Node})) }
		}},
		{kind: "cut", inject: func() func() {
			for _, pair := range link.Split([]int{0, 1}, []int{2}) {
				must.Do(t, links.Set(pair, link.State{Cut: true}))
			}
			return links.Heal
		}},
	} {
		awaitAllUp(t, c)
		table += runDrillFault(t, f, drivers)
	}
	t.Log(table)
}

// startDrillDrivers returns a driver for each of allLanguages, and stores the value that their reads find.
func startDrillDrivers(t *testing.T, c *cluster.Cluster, proxies []*proxy) (drivers []driver) {
	output(t, c.Command(t.Context(), "index", "create", "by-status", "status", "--bucket", model.LWWBucket, "--url", proxies[0].url))

	transport := &http.Transport{DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
		for _, n := range c.Nodes() {
			if n.URL == "http://"+addr {
				return n.Dial(ctx, network, addr)
			}
		}
		return nil, fmt.Errorf("no node has the address %s", addr)
	}}
	t.Cleanup(transport.CloseIdleConnections)

	for _, language := range allLanguages {
		// The scripts need proxies to reach the nodes' network namespaces.
		options := proxiedConfig(proxies)
		if language == "go" {
			options = config{URLs: []string{c.Nodes()[0].URL}, http: &http.Client{Transport: transport}}
		}

		d := startDriver(t, language, options)
		d.ok(t, newCommand("put", model.LWWBucket, "stored", `{"status":"open"}`))
		drivers = append(drivers, d)
	}
	return drivers
}

// awaitAllUp keeps a fault from overlapping with the recovery from the previous one.
func awaitAllUp(t *testing.T, c *cluster.Cluster) {
	for _, n := range c.Nodes() {
		cluster.Eventually(t, hangTimeout, n.Name+" reaches all members", func() (bool, string) {
			status, err := n.Status(t.Context())
			isDown := func(m request.MemberStatus) bool { return m.Health != request.HealthUp }
			return err == nil && !slices.ContainsFunc(status.Members, isDown), fmt.Sprint(status.Members, err)
		})
	}
}

// drillCall is one call of the drill, and its result.
type drillCall struct {
	began   time.Duration // since the start of the fault; negative before it
	latency time.Duration
	op, err string
}

// runDrillFault makes calls in an open loop before, during and after a fault, and returns their rows of the table.
func runDrillFault(t *testing.T, f fault, drivers []driver) (rows string) {
	var callers sync.WaitGroup
	defer callers.Wait()

	faultStart := time.Now().Add(drillLeadIn)
	calls := make([][]drillCall, len(drivers))
	for i, d := range drivers {
		calls[i] = make([]drillCall, (drillLeadIn+drillFaultTime+drillLeadOut)/drillInterval)
		for n := range calls[i] {
			call := &calls[i][n]
			call.began = time.Duration(n)*drillInterval + time.Duration(i)*drillInterval/time.Duration(len(drivers)) - drillLeadIn
			callers.Go(func() {
				time.Sleep(time.Until(faultStart.Add(call.began)))
				call.run(d, n, fmt.Sprint(f.kind, "/", i, "/", n))
				call.latency = time.Since(faultStart) - call.began
			})
		}
	}

	time.Sleep(time.Until(faultStart))
	heal := f.inject()
	time.Sleep(drillFaultTime)
	heal()
	callers.Wait()

	for i, language := range allLanguages {
		rows += checkDrillCalls(t, f.kind+" | "+language, calls[i])
	}
	return rows
}

// run makes the nth call of a client, with a key that no other call uses.
func (c *drillCall) run(d driver, n int, key string) {
	put := newCommand("put", model.SiblingsBucket, key, "v")
	commands := []command{
		put,
		newCommand("get", model.SiblingsBucket, key, ""),
		newCommand("delete", model.LWWBucket, key, ""),
		newCommand("patch", model.DocumentBucket, key, `{"inc":{"count":1}}`),
		newCommand("increment", model.CounterBucket, key, ""),
		newCommand("increment", model.CounterBucket, "shared", ""),
		newCommand("try-lock", model.SiblingsBucket, key, "").with(writeOptions{TTL: "30s"}),
		{Op: "batch", Bucket: put.Bucket, Items: []command{put, newCommand("put", put.Bucket, key+"/other", "v")}},
		newCommand("scan", model.LWWBucket, "stored", ""),
		newCommand("query", model.LWWBucket, "by-status", "open"),
	}
	command := commands[n%len(commands)]
	c.op = command.Op

	r := d(command)
	if r.Token != 0 {
		command.Op = "unlock"
		command.Token = r.Token
		r = d(command)
	}

	c.err = r.Error
	for _, item := range r.Items {
		c.err = cmp.Or(c.err, item.Error)
	}
	if isListing := c.op == "scan" || c.op == "query"; isListing && len(r.Items) != 1 {
		c.err = cmp.Or(c.err, fmt.Sprintf("%d keys are listed, want 1", len(r.Items)))
	}
}

// checkDrillCalls reports the calls that have failed, and returns their row of the table.
func checkDrillCalls(t *testing.T, label string, calls []drillCall) string {
	failed := 0
	var steady []time.Duration
	for _, c := range calls {
		if c.err != "" {
			failed++
			t.Errorf("%s: %s began at %v, and failed after %v: %s", label, c.op, c.began, c.latency, c.err)
		}
		if steadyDelay <= c.began && c.began < drillFaultTime {
			steady = append(steady, c.latency)
		}
	}

	slices.Sort(steady)
	slowest := slices.MaxFunc(calls, func(a, b drillCall) int { return cmp.Compare(a.latency, b.latency) })
	return fmt.Sprintf("| %s | %d | %d | %d ms (%s at %v) | %d ms |\n",
		label, len(calls), failed, slowest.latency.Milliseconds(), slowest.op, slowest.began, steady[len(steady)*99/100].Milliseconds())
}

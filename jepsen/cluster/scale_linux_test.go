//go:build long

package cluster

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

const (
	joiningNodes = 10
	scaleTimeout = 5 * time.Minute
)

// TestScale measures a cluster of HENGE_NODES processes in three zones, started with the command line of the manual.
// It counts traffic on the loopback interface, and therefore needs a network namespace of its own:
//
//	HENGE_LONG=1 HENGE_NODES=60 go test -tags long -exec 'unshare -rn' ./jepsen/cluster -run TestScale -v
//
// With HENGE_PLAIN=1 the cluster has no secret, and therefore no TLS.
func TestScale(t *testing.T) {
	if os.Getenv("HENGE_NODES") == "" {
		t.Skip("set HENGE_NODES to measure a cluster")
	}
	count := must.Get(strconv.Atoi(os.Getenv("HENGE_NODES")))(t)
	if lo := must.Get(net.InterfaceByName("lo"))(t); count < 3 || lo.Flags&net.FlagUp != 0 {
		t.Fatal("want at least 3 nodes, and a new network namespace: go test -exec 'unshare -rn'")
	}
	must.Do(t, exec.CommandContext(t.Context(), "ip", "link", "set", "lo", "up").Run())
	m := newScaleMeter(t, count)
	m.form()
	m.measureIdle()
	m.measureBuckets()
	m.measureResponses()
	m.measureJoin()
}

// scaleMeter measures the costs of a cluster, less those of the idle cluster over the same time.
type scaleMeter struct {
	t       *testing.T
	nodes   []*Node // the initial members, and then the joining nodes
	members int
	client  *client.Client
	idle    usage
}

// usage is the CPU time and the traffic, including packet headers, of all nodes together.
type usage struct {
	at                  time.Time
	seconds, cpu, bytes float64
}

func newScaleMeter(t *testing.T, count int) *scaleMeter {
	partitions := 256
	for partitions < 8*count {
		partitions *= 2
	}
	c := must.Get(newCluster(t.Context(), Options{Binary: Built(t), Dir: t.TempDir(), Room: count + joiningNodes, Secret: os.Getenv("HENGE_PLAIN") == ""}))(t)
	m := &scaleMeter{t: t, members: count}
	for i := range count + joiningNodes {
		n := must.Get(c.newNode(i))(t)
		n.args = append(n.args, "--local-gossip=false", "--zone", fmt.Sprint("z", i%3), "--memory-mib", "192",
			"--expect", strconv.Itoa(count), "--partitions", strconv.Itoa(partitions))
		for _, seed := range c.nodes {
			n.args = append(n.args, "--join", seed.gossip)
		}
		m.nodes = append(m.nodes, n)
		t.Cleanup(func() { must.Do(t, n.Kill()) })
	}
	m.client = must.Get(m.nodes[0].Client(client.Options{HTTP: &http.Client{Transport: m.nodes[0].Transport()}}))(t)
	t.Cleanup(func() { must.Do(t, m.client.Close()) })
	t.Logf("%d nodes, %d partitions", count, partitions)
	return m
}

func (m *scaleMeter) read() usage {
	const ticksPerSecond = 100 // USER_HZ
	field := func(path, after string, index int) float64 {
		_, rest, _ := strings.Cut(string(must.Get(os.ReadFile(path))(m.t)), after)
		return must.Get(strconv.ParseFloat(strings.Fields(rest)[index], 64))(m.t)
	}
	u := usage{at: time.Now(), bytes: field("/proc/net/dev", "lo:", 0)}
	for _, n := range m.nodes {
		if stat := fmt.Sprintf("/proc/%d/stat", n.PID()); n.Running() {
			u.cpu += (field(stat, ") ", 11) + field(stat, ") ", 12)) / ticksPerSecond // user and system time
		}
	}
	return u
}

func (m *scaleMeter) cost(f func()) usage {
	before := m.read()
	f()
	after := m.read()
	u := usage{seconds: after.at.Sub(before.at).Seconds(), cpu: after.cpu - before.cpu, bytes: after.bytes - before.bytes}
	if m.idle.seconds > 0 {
		u.cpu -= m.idle.cpu * u.seconds / m.idle.seconds
		u.bytes -= m.idle.bytes * u.seconds / m.idle.seconds
	}
	return u
}

func (m *scaleMeter) waitFor(what string, try func(ctx context.Context) error) {
	Eventually(m.t, scaleTimeout, what, func() (bool, string) {
		err := try(m.t.Context())
		return err == nil, fmt.Sprint(err)
	})
}

func (m *scaleMeter) form() {
	u := m.cost(func() {
		for _, n := range m.nodes[:m.members] {
			must.Do(m.t, n.Launch(m.t.Context()))
		}
		for _, n := range m.nodes[:m.members] {
			m.waitFor(n.Name+" is ready", n.probeReady)
		}
	})
	m.t.Logf("forming: %.1f CPU seconds, in %.0f s", u.cpu, u.seconds)
}

func (m *scaleMeter) measureIdle() {
	time.Sleep(10*time.Second + time.Duration(m.members)*time.Second/3) // until every node has connected to every other
	m.idle = m.cost(func() { time.Sleep(10 * time.Second) })
	nodeSeconds := float64(m.members) * m.idle.seconds
	m.t.Logf("idle, per node: %.1f%% of a core, %.1f kB/s", 100*m.idle.cpu/nodeSeconds, m.idle.bytes/nodeSeconds/1e3)
}

func (m *scaleMeter) measureBuckets() {
	const buckets = 10
	u := m.cost(func() {
		for i := range buckets {
			must.Get(m.client.CreateBucket(m.t.Context(), fmt.Sprint("b", i), client.BucketChange{Changes: new(true)}))(m.t)
			time.Sleep(500 * time.Millisecond)
		}
	})
	m.t.Logf("a new bucket: %.1f kB per member, %.2f CPU seconds in all", u.bytes/buckets/float64(m.members)/1e3, u.cpu/buckets)
}

func (m *scaleMeter) get(path string) io.ReadCloser {
	n := m.nodes[0]
	r := must.Get(http.NewRequestWithContext(m.t.Context(), http.MethodGet, n.URL+path, nil))(m.t)
	if n.secret != nil {
		r.Header.Set("Authorization", "Bearer "+n.secret.adminToken())
	}
	response := must.Get(n.http.Do(r))(m.t) //nolint:bodyclose // the caller closes it
	if response.StatusCode != http.StatusOK {
		m.t.Fatalf("GET %s: %s", path, response.Status)
	}
	return response.Body
}

func (m *scaleMeter) measureResponses() {
	view := m.get("/v1/cluster/view")
	m.t.Logf("status response: %d kB", must.Get(io.Copy(io.Discard, view))(m.t)/1000)
	must.Do(m.t, view.Close())
	feed := m.get("/v1/buckets/b0/changes")
	defer func() { must.Do(m.t, feed.Close()) }()
	time.Sleep(2 * time.Second) // past the initial scan
	must.Get(m.client.Bucket("b0").Put(m.t.Context(), "measured", []byte("x"), request.WriteOptions{}))(m.t)
	for lines := bufio.NewScanner(feed); lines.Scan(); {
		if strings.Contains(lines.Text(), `"measured"`) {
			m.t.Logf("change feed event: %d bytes", len(lines.Bytes()))
			return
		}
	}
	m.t.Error("the change feed ended without the event")
}

func (m *scaleMeter) measureJoin() {
	var steps []request.LayoutStep
	u := m.cost(func() {
		for _, n := range m.nodes[m.members:] {
			must.Do(m.t, n.Launch(m.t.Context()))
			steps = append(steps, request.LayoutStep{Verb: ring.VerbAdd, Node: n.Name})
		}
		m.waitFor("the new nodes are staged", func(ctx context.Context) error { return m.client.Stage(ctx, steps) })
		must.Do(m.t, m.client.Apply(m.t.Context(), must.Get(m.client.Plan(m.t.Context()))(m.t).Hash))
		Eventually(m.t, scaleTimeout, "the layout change is complete", func() (bool, string) {
			status, err := m.client.Status(m.t.Context())
			time.Sleep(time.Second)
			return err == nil && !status.Changing, fmt.Sprint(err)
		})
	})
	m.t.Logf("%d empty nodes start and join: %.1f MB, %.1f CPU seconds, in %.0f s", joiningNodes, u.bytes/1e6, u.cpu, u.seconds)
}

//go:build long

package aging

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/node/inspect"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/sim"
	"github.com/hengedb/henge/jepsen/internal/slowpoll"
	"github.com/hengedb/henge/replication"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/ring/roster"
)

// TestMain uses one CPU, because a simulation's goroutines mostly wait for each other.
func TestMain(m *testing.M) {
	runtime.GOMAXPROCS(1)
	must.RaiseGOGC()
	os.Exit(m.Run())
}

// controller is the Kubernetes object whose way of replacing pods a cluster follows.
type controller string

const (
	statefulSet controller = "StatefulSet" // a pod stops, and restarts on its disk
	deployment  controller = "Deployment"  // a new pod joins with an empty disk, and the old one leaves
)

const (
	// partitions is the minimum, because the cost of a layout change grows with its square.
	partitions   = 8
	restartDelay = 2 * time.Second
	joinTimeout  = 5 * time.Minute
	// scheduleDelay is the time until a new pod of a Deployment starts. A quiet feed gets a new cursor in that time, so
	// that its consumer never resumes from before two replacements, after which a GC round can have reset it.
	scheduleDelay = 15 * time.Second
)

// clusterOptions configures a cluster. The nodes otherwise have the options of docs/embedded-service.md.
type clusterOptions struct {
	podCount                  int
	controller                controller
	cacheBytes, memTableBytes int64
	newDisk                   func() (fs vfs.FS, dir string)
}

// pod is a name and a disk, with the latest process that has run on them.
type pod struct {
	name   string
	fs     vfs.FS
	dir    string
	host   *sim.Host
	node   *henge.Node
	inside inspect.Node
}

// cluster is a service whose pods each embed a node.
type cluster struct {
	clusterOptions
	t       *testing.T
	network *sim.Network
	roster  roster.Roster
	clock   slowpoll.Clock
	created int
	starts  uint64
	pods    []*pod // oldest first

	mu      sync.Mutex // guards the fields below
	serving []*pod     // the pods to which a load balancer sends requests
	rand    *rand.Rand
}

// simulate runs a test on a new cluster, in virtual time.
func simulate(t *testing.T, o clusterOptions, test func(*testing.T, *cluster)) {
	synctest.Test(t, func(t *testing.T) {
		defer time.Sleep(time.Minute) // lets outstanding timers fire
		c := &cluster{clusterOptions: o, t: t, network: sim.NewNetwork(1), rand: rand.New(rand.NewPCG(1, 1))}
		defer func() {
			for _, p := range c.pods {
				c.stop(p)
			}
		}()

		for range o.podCount {
			c.awaitJoined(c.addPod())
		}
		test(t, c)
	})
}

func (c *cluster) addPod() *pod {
	c.created++
	p := &pod{name: fmt.Sprint("pod", c.created)}
	p.fs, p.dir = c.newDisk()
	c.start(p)
	c.pods = append(c.pods, p)
	return p
}

func (c *cluster) start(p *pod) {
	c.starts++
	p.host = c.network.Host(p.name)
	ctx := inspect.WithObserver(c.t.Context(), func(n inspect.Node) { p.inside = n })
	p.node = must.Get(henge.Open(ctx, p.dir, henge.Options{
		Name: p.name, RPC: p.name + ":7421", Gossip: p.name + ":7422", Redis: p.name + ":7424",
		Join: []string{"pods:7422"}, Init: c.created == 1, AutoManage: true, LeaveOnShutdown: c.controller == deployment,
		Partitions: partitions, CacheBytes: c.cacheBytes, MemTableBytes: c.memTableBytes, Logger: slog.New(slog.DiscardHandler),
		Seams: henge.Seams{
			FS: p.fs, Network: p.host, Clock: &c.clock, Seed: c.starts,
			Membership: func(self ring.Peer) (replication.Membership, error) { return c.roster.Join(self), nil },
		},
	}))(c.t)
}

func (c *cluster) stop(p *pod) {
	if p.node == nil {
		return
	}

	err := p.node.Close()
	p.host.Kill()
	p.node = nil
	must.Do(c.t, err)
}

// awaitJoined polls a pod's readiness probe, and then sends it requests.
func (c *cluster) awaitJoined(p *pod) {
	for began := time.Now(); p.node.CheckJoined() != nil; time.Sleep(time.Second) {
		if time.Since(began) > joinTimeout {
			c.t.Fatalf("%s has not joined after %v: %v", p.name, joinTimeout, p.node.CheckJoined())
		}
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.serving = append(c.serving, p)
}

func (c *cluster) stopServing(p *pod) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.serving = slices.DeleteFunc(c.serving, func(other *pod) bool { return other == p })
}

// anyPod returns a random pod that is serving.
func (c *cluster) anyPod() *pod {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.serving[c.rand.IntN(len(c.serving))]
}

func (c *cluster) bucket(name string) *henge.Bucket { return c.anyPod().node.Bucket(name) }

func (c *cluster) createBucket(name string, s henge.BucketSettings) {
	must.Get(c.anyPod().node.OpenBucket(c.t.Context(), name, s))(c.t)
}

// rollOut replaces every pod's process, and calls write during each replacement.
func (c *cluster) rollOut(write func()) {
	for _, p := range slices.Clone(c.pods) {
		if c.controller == deployment {
			c.replace(p, write)
		} else {
			c.restart(p, write)
		}
	}
}

func (c *cluster) restart(p *pod, write func()) {
	c.stopServing(p)
	must.Do(c.t, p.node.AwaitSafeToStop(c.t.Context()))
	must.Do(c.t, p.node.Drain(c.t.Context()))
	c.stop(p)

	write()
	time.Sleep(restartDelay)
	c.start(p)
	c.awaitJoined(p)
}

func (c *cluster) replace(p *pod, write func()) {
	time.Sleep(scheduleDelay)
	c.awaitJoined(c.addPod())
	c.stopServing(p)
	must.Do(c.t, p.node.AwaitSafeToStop(c.t.Context()))

	// The writes overlap with the layout change by which the pod leaves.
	var writer sync.WaitGroup
	writer.Go(write)
	err := p.node.Drain(c.t.Context())
	writer.Wait()
	must.Do(c.t, err)

	c.stop(p)
	c.pods = slices.DeleteFunc(c.pods, func(other *pod) bool { return other == p })
}

// crash kills a random pod's process while write runs, and restarts it on its disk, which even an emptyDir survives.
func (c *cluster) crash(write func()) {
	p := c.anyPod()
	c.stopServing(p)

	// A message takes about a millisecond, so the pod has received most writes by then, and responded to few.
	var writer sync.WaitGroup
	writer.Go(write)
	time.Sleep(2 * time.Millisecond)
	p.host.Kill()
	c.stop(p)
	writer.Wait()

	time.Sleep(restartDelay)
	c.start(p)
	c.awaitJoined(p)
}

// metric returns the sum of a metric over all pods.
func (c *cluster) metric(name string) (sum float64) {
	for _, p := range c.pods {
		for _, family := range must.Get(p.node.Metrics().Gather())(c.t) {
			if family.GetName() != name {
				continue
			}
			for _, m := range family.GetMetric() {
				sum += m.GetCounter().GetValue() + m.GetGauge().GetValue()
			}
		}
	}
	return sum
}

// allocations is a number of heap objects and their size. Unlike CPU time, it measures work on a busy machine too.
type allocations struct{ objects, bytes int }

// measureAllocations returns what the whole process allocates while f runs.
func measureAllocations(f func()) allocations {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return allocations{int(after.Mallocs - before.Mallocs), int(after.TotalAlloc - before.TotalAlloc)}
}

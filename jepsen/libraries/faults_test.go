//go:build linux

package libraries

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/jepsen/internal/nemesis"
	"github.com/hengedb/henge/jepsen/internal/nemesis/link"
	"github.com/hengedb/henge/jepsen/internal/nemesis/tap"
	"github.com/ulule/limiter/v3"
)

// runClients calls step repeatedly on each of count goroutines, until the returned function is called or the test ends.
func runClients(t *testing.T, count int, step func(client int)) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for i := range count {
		wg.Go(func() {
			for ctx.Err() == nil {
				step(i)
			}
		})
	}

	stop = func() {
		cancel()
		wg.Wait()
	}
	t.Cleanup(stop)
	return stop
}

// awaitMore waits until the counter has grown by n.
func awaitMore(t *testing.T, what string, counter *atomic.Int64, n int64) {
	t.Helper()
	target := counter.Load() + n
	cluster.Eventually(t, progressTimeout, what, func() (bool, string) {
		return counter.Load() >= target, fmt.Sprint(counter.Load(), " of ", target)
	})
}

const (
	limit          = 1000
	limiterClients = 32
)

// limiterLoad sends requests to one limiter through all nodes, and counts the results.
type limiterLoad struct {
	limiters                        []*limiter.Limiter // one for each node
	sent, admitted, limited, failed atomic.Int64
}

func newLimiterLoad(t *testing.T, c *testCluster) *limiterLoad {
	load := &limiterLoad{}
	for _, client := range c.clients {
		load.limiters = append(load.limiters, newUluleLimiter(t, client, limit))
	}
	return load
}

// send sends one request to the next node, as a load balancer would. It returns the request's number if it was admitted.
func (l *limiterLoad) send(ctx context.Context) (admitted int64) {
	result, err := l.limiters[l.sent.Add(1)%nodeCount].Get(ctx, "visitor")
	switch {
	case err != nil:
		l.failed.Add(1)
	case result.Reached:
		l.limited.Add(1)
	default:
		return l.admitted.Add(1)
	}
	return 0
}

func TestLimiter_AdmitsExactlyItsLimit(t *testing.T) {
	load := newLimiterLoad(t, startOnLoopback(t))

	stop := runClients(t, limiterClients, func(int) { load.send(t.Context()) })
	awaitMore(t, "limited requests", &load.limited, 200)
	stop()

	if load.admitted.Load() != limit || load.failed.Load() != 0 {
		t.Errorf("%d requests were admitted and %d failed, want %d and 0", load.admitted.Load(), load.failed.Load(), limit)
	}
}

// The limiter forgets no request when its coordinator is killed, nor when that node returns with an old count.
func TestLimiter_CoordinatorKilled(t *testing.T) {
	c := startCluster(t, must.Get(cluster.Loopback(t.Context(), nodeCount+1))(t), time.Second)
	coordinator := c.nodes[c.coordinatorOf(t, "limiter:visitor")]
	load := newLimiterLoad(t, c)

	// A client kills the node, because polling could miss the moment on a fast machine.
	const killAt = 300
	var isKilled atomic.Bool
	stop := runClients(t, limiterClients, func(int) {
		if load.send(t.Context()) != killAt {
			return
		}
		if err := coordinator.Kill(); err != nil {
			t.Error(err)
		}
		isKilled.Store(true)
	})
	cluster.Eventually(t, progressTimeout, "kill the coordinator", func() (bool, string) {
		return isKilled.Load(), fmt.Sprint(load.admitted.Load(), " admitted")
	})
	awaitMore(t, "limited requests after the kill", &load.limited, 100)

	must.Do(t, coordinator.Start(t.Context()))
	awaitMore(t, "limited requests after the restart", &load.limited, 500)
	stop()

	t.Logf("%d requests were admitted, and %d failed", load.admitted.Load(), load.failed.Load())
	if load.admitted.Load() > limit {
		t.Errorf("more than %d requests were admitted", limit)
	}
}

// lockHistory records when clients were entitled to believe that they held the lock.
type lockHistory struct {
	acquired, refused atomic.Int64

	mu    sync.Mutex
	holds []hold
}

type hold struct{ from, until time.Time }

// tryHold tries to acquire the lock once. If it succeeds, it calls work, and then extends and releases the lock.
func (h *lockHistory) tryHold(m *redsync.Mutex, work func()) bool {
	if err := m.TryLock(); err != nil {
		if isTaken(err) {
			h.refused.Add(1)
		}
		return false
	}
	from := time.Now()
	h.acquired.Add(1)

	work()
	_, _ = m.Extend() // a failure leaves Until as it was
	until := time.Now()
	if m.Until().Before(until) {
		until = m.Until()
	}
	_, _ = m.Unlock() // after a failure, the lock expires

	h.mu.Lock()
	defer h.mu.Unlock()
	h.holds = append(h.holds, hold{from, until})
	return true
}

// newFaultyNetwork returns a network with its links, which are nil if this host cannot cut them.
func newFaultyNetwork(t *testing.T) (cluster.Network, *link.Table) {
	if !nemesis.Look(t.Context(), t.TempDir()).Find(nemesis.Network).Able {
		t.Log("skipped: network partitions need root and /dev/net/tun")
		return must.Get(cluster.Loopback(t.Context(), nodeCount+1))(t), nil
	}

	links := link.NewTable(1, nodeCount+1)
	network := must.Get(tap.New(links))(t)
	t.Cleanup(func() { must.Do(t, network.Close()) })
	return network, links
}

// Two clients on each node compete for a lock. Every fault begins while the lock is held, so a failover that forgot the
// lock would grant it again.
func TestRedsync_OneHolderThroughFaults(t *testing.T) {
	network, links := newFaultyNetwork(t)
	c := startCluster(t, network, time.Second)
	coordinator := c.coordinatorOf(t, "lock")
	second, third := (coordinator+1)%nodeCount, (coordinator+2)%nodeCount

	type fault struct {
		name       string
		begin, end func()
	}
	kill := func(name string, n *cluster.Node) fault {
		return fault{name, func() { must.Do(t, n.Kill()) }, func() { must.Do(t, n.Start(t.Context())) }}
	}
	cut := func(name string, shape link.Shape) fault {
		begin := func() {
			for _, pair := range shape {
				must.Do(t, links.Set(pair, link.State{Cut: true}))
			}
		}
		return fault{name, begin, links.Heal}
	}
	faults := []fault{kill("coordinator killed", c.nodes[coordinator]), kill("replica killed", c.nodes[second])}
	if links != nil {
		faults = append(faults,
			cut("coordinator isolated", link.Split([]int{coordinator}, []int{second, third})),
			cut("one link cut", link.Split([]int{coordinator}, []int{second})))
	}

	// The drift factor leaves a margin for the nodes' estimates of the cluster time on a busy machine.
	newMutex := func(node int) *redsync.Mutex {
		pool := goredis.NewPool(c.clients[node%nodeCount])
		return redsync.New(pool).NewMutex("lock", redsync.WithExpiry(4*time.Second), redsync.WithTimeoutFactor(0.5), redsync.WithDriftFactor(0.1))
	}
	var history lockHistory
	var isYielding atomic.Bool // the clients let the test's own attempt succeed
	stop := runClients(t, 2*nodeCount, func(client int) {
		time.Sleep(20 * time.Millisecond)
		if !isYielding.Load() {
			history.tryHold(newMutex(client), func() { time.Sleep(20 * time.Millisecond) })
		}
	})

	for _, f := range faults {
		isYielding.Store(true)
		cluster.Eventually(t, progressTimeout, "acquire the lock", func() (bool, string) {
			return history.tryHold(newMutex(third), func() {
				isYielding.Store(false)
				f.begin()
				awaitMore(t, "refusals with "+f.name, &history.refused, 20)
			}), f.name
		})
		awaitMore(t, "acquisitions with "+f.name, &history.acquired, 10)

		f.end()
		awaitMore(t, "acquisitions after "+f.name, &history.acquired, 10)
	}
	stop()

	t.Logf("%d acquisitions and %d refusals through %d faults", history.acquired.Load(), history.refused.Load(), len(faults))
	holds := slices.DeleteFunc(history.holds, func(h hold) bool { return h.until.Before(h.from) }) // expired on arrival
	slices.SortFunc(holds, func(a, b hold) int { return a.from.Compare(b.from) })
	for i := 1; i < len(holds); i++ {
		if overlap := holds[i-1].until.Sub(holds[i].from); overlap > 0 {
			t.Errorf("a client acquired the lock at %s, while another held it for %s more", holds[i].from.Format(time.StampMilli), overlap)
		}
	}
}

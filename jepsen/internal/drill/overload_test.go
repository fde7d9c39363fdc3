//go:build unix && long

package drill

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/sim"
	"github.com/hengedb/henge/replication/request"
)

// slowCPU allows about 500 puts of 1 KiB per second, so that a few thousand requests are an overload.
var slowCPU = sim.CPUCost{PerMessage: 800 * time.Microsecond, PerKiB: 50 * time.Microsecond}

// Delay must not multiply work.
const (
	maxAttemptsPerSuccess = 2
	maxWriteAmplification = 1.5 // relative to the store writes of a call in a healthy cluster
)

const batchSize = 10

// During a surge the cluster keeps most of its capacity, and after a surge or a stall it recovers by itself. Neither
// multiplies the work per call, or fails a call to another bucket.
func TestOverload_Simulated(t *testing.T) {
	must.SkipUnlessLong(t)

	// Zeros take the same virtual time as random bytes, but spare the stores most of their real compactions.
	large := largePuts()
	large.call = putValue(make([]byte, 128<<10), keysPerBucket)

	batches := overloadWorkload{call: putBatch, callers: 8, minGoodput: 0.6}
	registers := overloadWorkload{call: smallPuts().call, callers: 32, minGoodput: 0.6}
	hotWrites := overloadWorkload{call: putValue(randomValue(1<<10), 1), callers: 32, minGoodput: 0.6}
	hotReads := overloadWorkload{call: getHotKey, callers: 32, minGoodput: 0.6}

	for _, tc := range []struct {
		name           string
		load           overloadCase
		writes         float64 // on each replica, for one call in a healthy cluster
		isLinearizable bool
		surgeLength    time.Duration // 0 is the default
	}{
		{name: "small/2x_1_client", load: overloadCase{smallPuts(), 1, 2}, writes: 1},
		{name: "small/2x_30_clients", load: overloadCase{smallPuts(), 30, 2}, writes: 1},
		{name: "small/5x_30_clients", load: overloadCase{smallPuts(), 30, 5}, writes: 1},
		{name: "small/2x_30s", load: overloadCase{smallPuts(), 30, 2}, writes: 1, surgeLength: 30 * time.Second},
		{name: "small/stall", load: overloadCase{smallPuts(), 30, 0}, writes: 1},
		{name: "large/5x_1_client", load: overloadCase{large, 1, 5}, writes: 1},
		{name: "large/2x_30_clients", load: overloadCase{large, 30, 2}, writes: 1},
		{name: "batches/2x", load: overloadCase{batches, 30, 2}, writes: batchSize},
		{name: "batches/stall", load: overloadCase{batches, 30, 0}, writes: batchSize},
		{name: "linearizable/2x", load: overloadCase{registers, 30, 2}, writes: 1, isLinearizable: true},
		{name: "linearizable/stall", load: overloadCase{registers, 30, 0}, writes: 1, isLinearizable: true},
		{name: "hot_key/2x_writes", load: overloadCase{hotWrites, 30, 2}, writes: 1},
		{name: "hot_key/2x_reads", load: overloadCase{hotReads, 30, 2}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *scenario, l *sim.Lab) error {
				s.opts.Phase = maxSurgeLength
				must.Get(s.clients[0].CreateBucket(t.Context(), checkoutBucket, client.BucketChange{}))(t)
				must.Get(s.clients[0].CreateBucket(t.Context(), dealsBucket, client.BucketChange{Linearizable: &tc.isLinearizable}))(t)
				must.Do(t, hotWrites.call(t.Context(), s.clients[0].Bucket(dealsBucket), 0))

				target := newLabTarget(t, l)
				for _, n := range l.Nodes() {
					n.SetCPUCost(slowCPU)
				}
				run := must.Get(s.prepareOverload(t.Context(), target, tc.load))(t)
				run.surgeLength = cmp.Or(tc.surgeLength, run.surgeLength)

				target.attempts.Store(0)
				writesBefore := sumCounter(t, l, "henge_store_writes_total")
				must.Do(t, s.runOverload(t.Context(), run))

				successes := float64(run.busy.succeeded.Load())
				attempts := float64(target.attempts.Load()) / successes
				if tc.writes == batchSize {
					attempts /= clusterSize // the client splits a batch into one request for each node
				}
				s.recordCheck(attempts <= maxAttemptsPerSuccess, "attempts per success: %.2f", attempts)

				writes := sumCounter(t, l, "henge_store_writes_total") - writesBefore
				needed := clusterSize * (tc.writes*successes + float64(run.quiet.succeeded.Load()))
				s.recordCheck(writes <= maxWriteAmplification*needed, "store writes per necessary write: %.2f", writes/needed)
				for _, name := range []string{"overloads", "forwards", "hints_delivered"} {
					s.printf("  %s: %.0f", name, sumCounter(t, l, "henge_"+name+"_total"))
				}
				return nil
			})
		})
	}
}

// putBatch returns an error if any item fails, and prefers one with an unknown outcome.
func putBatch(ctx context.Context, b *client.Bucket, i int) (err error) {
	items := make([]request.Item, batchSize)
	for j := range items {
		items[j] = request.Item{Put: strconv.Itoa(i*batchSize + j), Value: make([]byte, 1<<10)}
	}

	for _, result := range b.Batch(ctx, items, request.BatchOptions{}) {
		if result.Err != nil && (err == nil || request.OutcomeOf(result.Err) == request.Unknown) {
			err = result.Err
		}
	}
	return err
}

func getHotKey(ctx context.Context, b *client.Bucket, _ int) error {
	_, err := b.Get(ctx, "0", request.ReadOptions{})
	return err
}

// A value that takes seconds to upload is stored, and crosses the link once, even as a client's first request.
func TestSlowLink_UploadsOnce(t *testing.T) {
	simulate(t, func(t *testing.T, s *scenario, l *sim.Lab) error {
		target := newLabTarget(t, l)
		for _, name := range l.Names() {
			l.Net.SetBandwidth(applicationHost, name, 10e6)
		}
		c := must.Get(target.newClient(0))(t)

		value := bytes.Repeat([]byte("v"), 4e6)
		for _, key := range []string{"first", "second"} {
			_, err := c.Bucket("default").Put(t.Context(), key, value, request.WriteOptions{})
			uploads := float64(target.sentBytes.Swap(0)) / float64(len(value))
			s.recordCheck(err == nil && uploads < 1.01, "the %s put took %.2f uploads; error: %v", key, uploads, err)

			got, err := s.clients[0].Bucket("default").Get(t.Context(), key, request.ReadOptions{})
			s.recordCheck(err == nil && len(got.Siblings) == 1 && bytes.Equal(got.Siblings[0].Data, value), "its value is stored; error: %v", err)
		}
		return c.Close()
	})
}

// A put that needs more than half of its timeout is acknowledged. The client does not discard the success in favor of
// a hedged attempt that has no time to finish.
func TestSlowDisk_AcknowledgedWithinTimeout(t *testing.T) {
	must.SkipUnlessLong(t)
	for _, tc := range []struct {
		name     string
		fsync    time.Duration
		pause    time.Duration // lets the previous put's last fsync finish
		callers  int
		minRatio float64
	}{
		// These ratios are what release 0.5.0 acknowledged with real processes. A put can wait for another's fsync.
		{"400ms", 400 * time.Millisecond, 400 * time.Millisecond, 4, 32.0 / 42},
		{"550ms", 550 * time.Millisecond, 550 * time.Millisecond, 1, 5.0 / 6},
		// The hybrid clocks stop in each pause, and two of these fsyncs exceed the timeout.
		{"550ms_idle", 550 * time.Millisecond, 3 * time.Second, 1, 1},
	} {
		t.Run(tc.name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *scenario, l *sim.Lab) error {
				c := must.Get(newLabTarget(t, l).newClient(0))(t)
				for _, n := range l.Nodes() {
					n.SlowDisk(tc.fsync)
					defer n.SlowDisk(0)
				}

				load := loadGenerator{call: func(ctx context.Context, i int) error {
					time.Sleep(tc.pause + time.Duration(i%7)*37*time.Millisecond) // keeps the callers out of step
					_, err := c.Bucket("default").Put(ctx, strconv.Itoa(i), []byte("v"), request.WriteOptions{Timeout: time.Second})
					return err
				}}
				load.runClosedLoop(t.Context(), tc.callers, time.Minute)
				s.awaitCalls("default", &load)

				ratio := float64(load.succeeded.Load()) / float64(load.started.Load())
				s.recordCheck(ratio >= tc.minRatio, "at least %.2f of the puts were acknowledged: %.2f", tc.minRatio, ratio)
				return c.Close()
			})
		})
	}
}

// The recovery ends with the last call that is slow or fails, and one that never ends exceeds any limit.
func TestLoadGenerator_MeasuresRecovery(t *testing.T) {
	const rate, limit = 10, 8 * time.Second
	for _, tc := range []struct {
		name     string
		badCalls int
		latency  time.Duration
		err      error
		want     time.Duration
	}{
		{name: "healthy"},
		{name: "failures", badCalls: 51, err: errors.New("failed"), want: 5 * time.Second},
		{name: "calls that are still pending", badCalls: 51, latency: time.Hour, want: 5 * time.Second},
		{name: "no recovery", badCalls: 1000, err: errors.New("failed"), want: 8900 * time.Millisecond},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := loadGenerator{call: func(_ context.Context, i int) error {
				if i > tc.badCalls {
					return nil
				}
				time.Sleep(tc.latency)
				return tc.err
			}}
			got := g.measureRecovery(t.Context(), rate, limit)
			if err := g.wait(); got != tc.want || !errors.Is(err, tc.err) {
				t.Errorf("%s: recovery %v and error %v, want %v and %v", tc.name, got, err, tc.want, tc.err)
			}
		})
	}
}

// applicationHost is the network endpoint of a labTarget's clients.
const applicationHost = "application"

// labTarget is an overloadTarget in virtual time. Its clients send all requests with net/http, because they multiplex
// only over real sockets.
type labTarget struct {
	t       *testing.T
	lab     *sim.Lab
	host    *sim.Host
	clients uint64

	attempts  atomic.Int64 // requests to dealsBucket
	sentBytes atomic.Int64
}

func newLabTarget(t *testing.T, l *sim.Lab) *labTarget {
	time.Sleep(15 * time.Second) // just after their start, nodes retry failed requests themselves
	return &labTarget{t: t, lab: l, host: l.Net.Host(applicationHost)}
}

func (lt *labTarget) newClient(timeout time.Duration) (*client.Client, error) {
	transport := &http.Transport{
		MaxConnsPerHost: client.DefaultMaxConns, MaxIdleConnsPerHost: client.DefaultMaxConns, ExpectContinueTimeout: time.Second,
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			conn, err := lt.host.Dial(ctx, address)
			if err != nil {
				return nil, err
			}
			return countingConn{conn, lt}, nil
		},
	}
	lt.t.Cleanup(transport.CloseIdleConnections)

	lt.clients++
	source := rand.NewPCG(lt.clients, 1)
	var mu sync.Mutex // guards source
	o := client.Options{Timeout: timeout, HTTP: &http.Client{Transport: transport}, Rand: func() uint64 {
		mu.Lock()
		defer mu.Unlock()
		return source.Uint64()
	}}
	for _, n := range lt.lab.Nodes() {
		o.URLs = append(o.URLs, n.URL())
	}
	return client.New(o)
}

func (lt *labTarget) stall(length time.Duration, during func()) error {
	for _, n := range lt.lab.Nodes() {
		n.Stall(length)
	}
	during()
	return nil
}

// countingConn counts the requests and bytes that a client sends.
type countingConn struct {
	net.Conn
	target *labTarget
}

func (c countingConn) Write(p []byte) (int, error) {
	if strings.Contains(string(p[:min(len(p), 32)]), " /v1/buckets/"+dealsBucket+"/") {
		c.target.attempts.Add(1)
	}
	n, err := c.Conn.Write(p)
	c.target.sentBytes.Add(int64(n))
	return n, err
}

// sumCounter returns the sum of a counter over all nodes.
func sumCounter(t *testing.T, l *sim.Lab, name string) (sum float64) {
	found := 0
	for _, n := range l.Nodes() {
		for _, family := range must.Get(n.Process().Metrics().Gather())(t) {
			if family.GetName() == name {
				sum += family.GetMetric()[0].GetCounter().GetValue()
				found++
			}
		}
	}
	if found != clusterSize {
		t.Fatalf("%d nodes export %s, want %d", found, name, clusterSize)
	}
	return sum
}

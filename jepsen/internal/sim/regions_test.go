//go:build long

package sim_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/sim"
)

// These tests run in virtual time, in which disks and CPUs take no time. With -v they print the figures of
// docs/regions.md.

const (
	ms = time.Millisecond
	// regionKeys is the number of keys that each region uses.
	regionKeys = 40
	// linkJitter is the longest round trip of a link to which no delay was added.
	linkJitter = 2600 * time.Microsecond
)

var (
	regionNames = []string{"a", "b", "c"}
	// threeRegions has the round-trip times between regions, by index into regionNames.
	threeRegions = [3][3]time.Duration{{0, 30 * ms, 80 * ms}, {30 * ms, 0, 60 * ms}, {80 * ms, 60 * ms, 0}}
	farRegions   = [3][3]time.Duration{{0, 80 * ms, 80 * ms}, {80 * ms, 0, 80 * ms}, {80 * ms, 80 * ms, 0}}
)

// regions is a cluster in which node i is in region i%3, and every node is a replica of every key.
type regions struct {
	*sim.Lab
	t         *testing.T
	roundTrip [3][3]time.Duration
}

// inRegions calls f once the nodes have measured their distances.
func inRegions(t *testing.T, nodes int, roundTrip [3][3]time.Duration, f func(t *testing.T, r regions)) {
	t.Helper()
	sim.Test(t, sim.Options{Nodes: nodes, Replicas: nodes, Seed: 1}, func(t *testing.T, l *sim.Lab) {
		r, first := regions{l, t, roundTrip}, l.Nodes()[0].Process()
		for i, name := range l.Names() {
			must.Do(t, first.Stage(t.Context(), henge.LayoutStep{Verb: "set", Node: name, Zone: &regionNames[i%3]}))
		}
		must.Do(t, first.Apply(t.Context(), must.Get(first.Plan(t.Context()))(t).Hash))
		for first.Layout().Change != nil {
			time.Sleep(time.Second)
		}
		for i, name := range l.Names() {
			r.place(name, i%3)
		}
		time.Sleep(40 * time.Second)
		f(t, r)
	})
}

// place delays the links between a host and the nodes as if the host were in the given region.
func (r regions) place(host string, region int) {
	for i, node := range r.Names() {
		r.Net.Slow(host, node, r.roundTrip[region][i%3]/2, 0)
		r.Net.Slow(node, host, r.roundTrip[region][i%3]/2, 0)
	}
}

// createBucket creates an lww bucket with the given coordinator setting and quorum, and fills it.
func (r regions) createBucket(name, coordinator, quorum string) {
	change := henge.BucketChange{Policy: new("lww"), Coordinator: &coordinator, R: &quorum, W: &quorum}
	must.Get(r.Nodes()[0].Process().CreateBucket(r.t.Context(), name, change))(r.t)
	var wg sync.WaitGroup
	for i := range 3 * regionKeys {
		wg.Go(func() {
			if _, err := r.bucket(0, name).Put(r.t.Context(), strconv.Itoa(i), []byte("v"), henge.WriteOptions{W: henge.All}); err != nil {
				r.t.Error(err)
			}
		})
	}
	wg.Wait()
}

func (r regions) bucket(node int, name string) *henge.Bucket {
	return r.Nodes()[node].Process().Bucket(name)
}

// newClient returns a Go client on the given host of the simulated network.
func newClient(t *testing.T, l *sim.Lab, name string) *client.Client {
	host := l.Net.Host(name)
	transport := &http.Transport{MaxIdleConnsPerHost: 64, DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return host.Dial(ctx, address) }}
	return must.Get(client.New(client.Options{URLs: []string{"http://" + l.Nodes()[0].Process().Addrs().HTTP}, HTTP: &http.Client{Transport: transport}}))(t)
}

// latencies is a sorted list of request latencies.
type latencies []time.Duration

func (l latencies) p99() time.Duration { return l[len(l)*99/100] }

// String returns the median and the 99th percentile in milliseconds.
func (l latencies) String() string {
	return fmt.Sprintf("%.1f / %.1f", l[len(l)/2].Seconds()*1000, l.p99().Seconds()*1000)
}

// openLoop starts count requests at the given mean rate per second, and returns their latencies. None may fail.
func openLoop(t *testing.T, count int, rate float64, request func(i int) error) latencies {
	took, random := make(latencies, count), rand.New(rand.NewPCG(1, 2))
	var wg sync.WaitGroup
	var report sync.Once
	for i := range count {
		time.Sleep(time.Duration(random.ExpFloat64() / rate * float64(time.Second)))
		wg.Go(func() {
			began := time.Now()
			if err := request(i); err != nil {
				report.Do(func() { t.Errorf("request %d of %d: %v", i, count, err) })
			}
			took[i] = time.Since(began)
		})
	}
	wg.Wait()
	slices.Sort(took)
	return took
}

// measure runs 150 requests of one kind in each region at once, on keys that no other region uses.
func (r regions) measure(what string, bucket func(region int) kv.Bucket, request func(b kv.Bucket, key string) error) (byRegion [3]latencies) {
	var wg sync.WaitGroup
	for region := range byRegion {
		wg.Go(func() {
			byRegion[region] = openLoop(r.t, 150, 50, func(i int) error { return request(bucket(region), strconv.Itoa(i%regionKeys*3+region)) })
		})
	}
	wg.Wait()
	r.t.Logf("%-45s | %v | %v | %v |", what, byRegion[0], byRegion[1], byRegion[2])
	return byRegion
}

func (r regions) onNodes(name string) func(int) kv.Bucket {
	return func(region int) kv.Bucket { return r.bucket(region, name) }
}

func (r regions) get(b kv.Bucket, key string) error {
	_, err := b.Get(r.t.Context(), key, henge.ReadOptions{})
	return err
}

func (r regions) put(b kv.Bucket, key string) error {
	_, err := b.Put(r.t.Context(), key, []byte(time.Now().String()), henge.WriteOptions{})
	return err
}

// create is a conditional put of a new key.
func (r regions) create(b kv.Bucket, key string) error {
	_, err := b.Put(r.t.Context(), fmt.Sprint(key, "-", time.Now().UnixNano()), []byte("v"), henge.WriteOptions{IfNoneMatch: "*"})
	return err
}

func (r regions) expectP99(what string, byRegion [3]latencies, limits ...time.Duration) {
	r.t.Helper()
	for region, limit := range limits {
		if got := byRegion[region].p99(); got > limit {
			r.t.Errorf("%s in region %s: p99 is %v, want at most %v", what, regionNames[region], got, limit)
		}
	}
}

// With one replica in each region, a quorum takes one round trip to the nearest other region, unless a write must first
// travel to its coordinator.
func TestRegions_ThreeReplicas(t *testing.T) {
	must.SkipUnlessLong(t)
	inRegions(t, 3, threeRegions, func(_ *testing.T, r regions) {
		nearestQuorum := []time.Duration{36 * ms, 36 * ms, 72 * ms} // 1.2 times the round trip
		for _, coordinator := range []string{"default", "zone:a", "nearest"} {
			name := coordinator[:4]
			r.createBucket(name, coordinator, "quorum")
			r.expectP99("get", r.measure("get, "+coordinator, r.onNodes(name), r.get), nearestQuorum...)
			puts := r.measure("put, "+coordinator, r.onNodes(name), r.put)
			r.expectP99("put, "+coordinator, puts, nearestQuorum[:map[string]int{"zone:a": 1, "nearest": 3}[coordinator]]...)
			r.measure("conditional put, "+coordinator, r.onNodes(name), r.create)
		}
	})
}

// With two replicas in each region and quorums of two, requests stay in their region. That holds even while read
// leases for another bucket cover the same partitions.
func TestRegions_LocalQuorum(t *testing.T) {
	must.SkipUnlessLong(t)
	inRegions(t, 6, threeRegions, func(t *testing.T, r regions) {
		for _, coordinator := range []string{"default", "zone:a", "nearest"} {
			r.createBucket(coordinator[:4], coordinator, "2")
		}
		r.expectP99("get", r.measure("get, nearest", r.onNodes("near"), r.get), 5*ms, 5*ms, 5*ms)
		r.measure("put, default", r.onNodes("defa"), r.put)
		r.expectP99("put, nearest", r.measure("put, nearest", r.onNodes("near"), r.put), 5*ms, 5*ms, 5*ms)
		// In its zone, a put may be forwarded to the other replica, which is a second local round trip.
		r.expectP99("put, zone:a", r.measure("put, zone:a", r.onNodes("zone"), r.put), 2*linkJitter)
		r.measure("conditional put, zone:a", r.onNodes("zone"), r.create)

		var reader sync.WaitGroup
		reader.Go(func() {
			openLoop(t, 1000, 1000, func(i int) error { return r.get(r.bucket(3, "defa"), strconv.Itoa(i%regionKeys)) })
		})
		time.Sleep(200 * ms)
		puts := openLoop(t, 20, 25, func(i int) error { return r.put(r.bucket(0, "near"), strconv.Itoa(i)) })
		reader.Wait()
		if slowest := puts[len(puts)-1]; slowest > 5*ms {
			t.Errorf("a put took %v while another bucket was read under leases", slowest)
		}
	})
}

// Reads that wait for another region do not count against the concurrency limit, even after fast local reads.
func TestRegions_Admission(t *testing.T) {
	inRegions(t, 3, farRegions, func(t *testing.T, r regions) {
		r.createBucket("b", "default", "quorum")
		get := func(o henge.ReadOptions, keys int) func(int) error {
			return func(i int) error {
				_, err := r.bucket(0, "b").Get(t.Context(), strconv.Itoa(i%keys), o)
				return err
			}
		}
		openLoop(t, 200, 200, get(henge.ReadOptions{R: 1}, regionKeys))
		for keys, count := range map[int]int{3 * regionKeys: 7500, 1: 2500} {
			took := openLoop(t, count, 5000, get(henge.ReadOptions{Strict: henge.On}, keys)) // strict reads use no leases
			if t.Logf("5,000 quorum gets per second of %d keys at 80 ms: %v", keys, took); took.p99() > 96*ms {
				t.Errorf("%d keys: p99 is %v, want at most 1.2 times the round trip", keys, took.p99())
			}
		}
	})
}

// A node that has served fast reads admits a surge of slow ones, even before it has measured that its peers are distant.
func TestRegions_AdmissionBeforeDistanceIsKnown(t *testing.T) {
	inRegions(t, 3, [3][3]time.Duration{}, func(t *testing.T, r regions) {
		r.createBucket("b", "default", "quorum")
		get := func(o henge.ReadOptions) func(int) error {
			return func(i int) error {
				_, err := r.bucket(0, "b").Get(t.Context(), strconv.Itoa(i%(3*regionKeys)), o)
				return err
			}
		}
		openLoop(t, 200, 200, get(henge.ReadOptions{R: 1}))

		r.roundTrip[0] = [3]time.Duration{0, 40 * ms, 40 * ms}
		r.place(r.Names()[0], 0)
		openLoop(t, 4500, 1500, get(henge.ReadOptions{Strict: henge.On})) // fails the test if a get is rejected
	})
}

// The Go client sends reads, and the writes of a nearest bucket, to the replica in its region, and other writes
// directly to their coordinator.
func TestRegions_GoClient(t *testing.T) {
	inRegions(t, 3, threeRegions, func(t *testing.T, r regions) {
		r.createBucket("near", "nearest", "1")
		r.createBucket("zone", "zone:a", "1")
		var clients [3]*client.Client
		for region, name := range regionNames {
			r.place(name, region)
			clients[region] = newClient(t, r.Lab, name)
			defer func() { must.Do(t, clients[region].Close()) }()
		}
		in := func(name string) func(int) kv.Bucket {
			return func(region int) kv.Bucket { return clients[region].Bucket(name) }
		}
		r.measure("warm-up", in("near"), r.get)
		const local = 2 * linkJitter // a request may have to open a connection
		r.expectP99("get", r.measure("Go client, get, r=1", in("zone"), r.get), local, local, local)
		r.expectP99("put", r.measure("Go client, put, w=1, nearest", in("near"), r.put), local, local, local)
		forwards := r.sumMetric("henge_forwards_total")
		r.measure("Go client, put, w=1, zone:a", in("zone"), r.put)
		if forwarded := r.sumMetric("henge_forwards_total") - forwards; forwarded > 0 {
			t.Errorf("%v puts were not sent to their coordinator", forwarded)
		}
	})
}

// sumMetric adds up a counter of all nodes.
func (r regions) sumMetric(name string) (sum float64) {
	for _, n := range r.Nodes() {
		for _, family := range must.Get(n.Process().Metrics().Gather())(r.t) {
			if family.GetName() == name {
				sum += family.GetMetric()[0].GetCounter().GetValue()
			}
		}
	}
	return sum
}

// Of three regions that create a key at once, exactly one succeeds. While the coordinator setting changes, a race may
// also have no known winner, but never two.
func TestRegions_ConditionsStayAtomic(t *testing.T) {
	inRegions(t, 3, threeRegions, func(t *testing.T, r regions) {
		r.createBucket("b", "default", "quorum")
		race := func(key string) (winners int32) {
			var won atomic.Int32
			var wg sync.WaitGroup
			for region := range regionNames {
				wg.Go(func() {
					if _, err := r.bucket(region, "b").Put(t.Context(), key, []byte(regionNames[region]), henge.WriteOptions{IfNoneMatch: "*"}); err == nil {
						won.Add(1)
					}
				})
			}
			wg.Wait()
			return won.Load()
		}
		for _, coordinator := range []string{"zone:c", "nearest", "zone:a", "default"} {
			var change sync.WaitGroup
			change.Go(func() {
				time.Sleep(100 * ms)
				if _, err := r.Nodes()[2].Process().SetBucket(t.Context(), "b", henge.BucketChange{Coordinator: &coordinator}); err != nil {
					t.Error(err)
				}
			})
			for _, phase := range []string{"changing to", "set to"} {
				openLoop(t, 60, 100, func(i int) error {
					if winners := race(fmt.Sprint(phase, coordinator, i)); winners > 1 || winners == 0 && phase == "set to" {
						return fmt.Errorf("%d winners while the coordinator is %s %s", winners, phase, coordinator)
					}
					return nil
				})
				change.Wait()
			}
		}
	})
}

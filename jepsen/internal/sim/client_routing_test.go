//go:build long

package sim_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/sim"
	"github.com/hengedb/henge/replication/request"
)

var strictWrite = henge.WriteOptions{Strict: henge.On}

// newRoutingClient returns a Go client that has the layout of the first node, and also knows the given URLs.
func newRoutingClient(t *testing.T, l *sim.Lab, otherURLs ...string) (c *client.Client, closeClient func()) {
	host := l.Net.Host("shop")
	transport := &http.Transport{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return host.Dial(ctx, address) }}
	urls := append([]string{l.Node("n1").URL()}, otherURLs...)
	c = must.Get(client.New(client.Options{URLs: urls, HTTP: &http.Client{Transport: transport}}))(t)

	// The first response makes the client fetch the layout.
	must.Get(c.Buckets(t.Context()))(t)
	time.Sleep(time.Second)
	return c, func() {
		must.Do(t, c.Close())
		transport.CloseIdleConnections()
	}
}

// forKeysWithoutQuorum lets fault separate the last three of seven nodes from the others, which are enough to use up a
// call's retries. It calls f for some keys that need those three, with a client whose layout lists them as down.
func forKeysWithoutQuorum(t *testing.T, fault func(*sim.Lab), f func(t *testing.T, bucket *client.Bucket, key string)) {
	sim.Test(t, sim.Options{Nodes: 7, Seed: 1}, func(t *testing.T, l *sim.Lab) {
		fault(l)
		time.Sleep(15 * time.Second)

		seed := l.Node("n1")
		c, closeClient := newRoutingClient(t, l)
		defer closeClient()

		keys := 0
		for i := range 12 {
			key := fmt.Sprint("key-", i)
			if _, err := seed.Process().Bucket("default").Put(t.Context(), key, nil, strictWrite); err != nil {
				keys++
				f(t, c.Bucket("default"), key)
			}
		}
		if keys == 0 {
			t.Error("every key has its quorum")
		}
	})
}

// The Go client finds the side of a network partition that has a key's quorum.
func TestClient_FindsSideWithQuorum(t *testing.T) {
	split := func(l *sim.Lab) { l.Net.Split(l.Names()[:4], l.Names()[4:]) }
	forKeysWithoutQuorum(t, split, func(t *testing.T, bucket *client.Bucket, key string) {
		must.Get(bucket.Put(t.Context(), key, nil, strictWrite))(t)
		must.Get(bucket.Get(t.Context(), key, henge.ReadOptions{Strict: henge.On}))(t)

		// Each node that a batch tries in vain costs it half a second.
		for _, item := range []henge.Item{{Put: key}, {Get: key}} {
			began := time.Now()
			must.Do(t, bucket.Batch(t.Context(), []henge.Item{item}, henge.BatchOptions{Strict: henge.On})[0].Err)
			if took := time.Since(began); took > 1500*time.Millisecond {
				t.Errorf("the batch for %s took %v of virtual time", key, took)
			}
		}
	})
}

// A node that is cut off from a key's replicas finds no value. The client then reads from those, if it can reach them.
func TestClient_FindsUnreachedReplica(t *testing.T) {
	sim.Test(t, sim.Options{Nodes: 7, Seed: 1}, func(t *testing.T, l *sim.Lab) {
		seed := l.Node("n1").Process()
		var key string
		replicas := []string{"n1"}
		for i := 0; slices.Contains(replicas, "n1"); i++ {
			key = fmt.Sprint("key-", i)
			list := must.Get(seed.Explain(t.Context(), "default", key))(t).Preference
			replicas = []string{list[0].Name, list[1].Name, list[2].Name}
		}
		must.Get(seed.Bucket("default").Put(t.Context(), key, nil, henge.WriteOptions{W: henge.All}))(t)

		l.Net.Split(replicas, slices.DeleteFunc(l.Names(), func(name string) bool { return slices.Contains(replicas, name) }))
		time.Sleep(15 * time.Second)

		expectReads := func(want error) {
			t.Helper()
			c, closeClient := newRoutingClient(t, l)
			defer closeClient()
			bucket := c.Bucket("default")

			began := time.Now()
			_, err := bucket.Get(t.Context(), key, henge.ReadOptions{})
			batchErr := bucket.Batch(t.Context(), []henge.Item{{Get: key}}, henge.BatchOptions{})[0].Err
			if took := time.Since(began); !errors.Is(err, want) || !errors.Is(batchErr, want) || took > 1500*time.Millisecond {
				t.Errorf("after %v of virtual time, the get returned %v and the batch %v, want %v", took, err, batchErr, want)
			}
		}
		expectReads(nil)

		for _, name := range replicas {
			l.Node(name).PowerOff(100)
		}
		expectReads(henge.ErrNoReplica)
	})
}

// If the nodes with the quorum are dead, a write still fails promptly, and with a known outcome.
func TestClient_QuorumIsDead(t *testing.T) {
	powerOff := func(l *sim.Lab) {
		for _, n := range l.Nodes()[4:] {
			n.PowerOff(100)
		}
	}
	forKeysWithoutQuorum(t, powerOff, func(t *testing.T, bucket *client.Bucket, key string) {
		began := time.Now()
		_, err := bucket.Put(t.Context(), key, nil, strictWrite)
		if !errors.Is(err, henge.ErrQuorum) || request.OutcomeOf(err) != request.None || time.Since(began) > time.Second {
			t.Errorf("after %v of virtual time: %v", time.Since(began), err)
		}
	})
}

// Calls that keep timing out because their key has no quorum do not delay those for other keys of the same coordinator.
func TestClient_OutageDoesNotSpread(t *testing.T) {
	for name, settings := range map[string]henge.BucketChange{"ordinary": {}, "linearizable": linearizable} {
		t.Run(name, func(t *testing.T) {
			sim.Test(t, sim.Options{Nodes: 5, Seed: 1}, func(t *testing.T, l *sim.Lab) {
				must.Get(l.Node("n1").Process().CreateBucket(t.Context(), name, settings))(t)
				expectOutageOfOneKey(t, l, name)
			})
		})
	}
}

// expectOutageOfOneKey stalls the disks of n4 and n5, and writes two keys that n1 coordinates, of which one needs those nodes.
func expectOutageOfOneKey(t *testing.T, l *sim.Lab, name string) {
	c, closeClient := newRoutingClient(t, l)
	defer closeClient()
	bucket := c.Bucket(name)

	keyWithFaultyReplicas := func(want int) string {
		for i := range 1000 {
			key := fmt.Sprint("key-", i)
			replicas := must.Get(l.Node("n1").Process().Explain(t.Context(), name, key))(t).Preference[:3]
			faulty := 0
			for _, r := range replicas {
				if r.Name == "n4" || r.Name == "n5" {
					faulty++
				}
			}
			if replicas[0].Name == "n1" && faulty == want {
				return key
			}
		}
		t.Fatalf("n1 coordinates no key with %d faulty replicas", want)
		return ""
	}
	unavailable, available := keyWithFaultyReplicas(2), keyWithFaultyReplicas(1)
	for _, n := range l.Nodes()[3:] {
		n.SlowDisk(5 * time.Second)
		defer n.SlowDisk(0)
	}

	var puts sync.WaitGroup
	for range 100 {
		puts.Go(func() {
			if _, err := bucket.Put(t.Context(), unavailable, nil, strictWrite); err == nil {
				t.Error("a put has succeeded without a quorum")
			}
		})
		puts.Go(func() {
			began := time.Now()
			if _, err := bucket.Put(t.Context(), available, nil, strictWrite); err != nil || time.Since(began) > 2*time.Second {
				t.Errorf("a put with a quorum returned %v after %v of virtual time", err, time.Since(began))
			}
		})
		time.Sleep(125 * time.Millisecond)
	}
	puts.Wait()
}

// The keys of one batch have their quorums on different sides of a network partition.
func TestClient_BatchFindsBothSides(t *testing.T) {
	sim.Test(t, sim.Options{Nodes: 5, Seed: 1}, func(t *testing.T, l *sim.Lab) {
		l.Net.Split(l.Names()[:3], l.Names()[3:])
		time.Sleep(15 * time.Second)
		c, closeClient := newRoutingClient(t, l)
		defer closeClient()

		for batch := range 20 {
			var items []henge.Item
			for i := range 20 {
				items = append(items, henge.Item{Put: fmt.Sprint("key-", batch, "-", i)})
			}

			began := time.Now()
			for _, result := range c.Bucket("default").Batch(t.Context(), items, henge.BatchOptions{Strict: henge.On}) {
				must.Do(t, result.Err)
			}
			if took := time.Since(began); took > 2*time.Second {
				t.Errorf("batch %d took %v of virtual time", batch, took)
			}
		}
	})
}

// A batch with a long deadline outlasts an outage of its quorum, and succeeds soon afterwards however long that has lasted.
func TestClient_BatchResumesAfterOutage(t *testing.T) {
	for _, outage := range []time.Duration{17 * time.Second, 40 * time.Second} {
		t.Run(outage.String(), func(t *testing.T) {
			sim.Test(t, sim.Options{Nodes: 3, Seed: 1}, func(t *testing.T, l *sim.Lab) {
				c, closeClient := newRoutingClient(t, l)
				defer closeClient()
				l.Net.Split([]string{"n1"}, []string{"n2"}, []string{"n3"})

				var batch sync.WaitGroup
				batch.Go(func() {
					ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
					defer cancel()
					items := []henge.Item{{Put: "a"}, {Put: "b"}, {Delete: "a"}, {Put: "c"}}
					for i, result := range c.Bucket("default").Batch(ctx, items, henge.BatchOptions{}) {
						if result.Err != nil {
							t.Errorf("item %d: %v", i, result.Err)
						}
					}
				})

				// The nodes have reconnected once a put reaches all of them.
				time.Sleep(outage)
				l.Net.Heal()
				must.Get(kv.Put(t.Context(), c.Bucket("default"), "probe", nil, henge.WriteOptions{W: henge.All}))(t)

				reconnected := time.Now()
				batch.Wait()
				if took := time.Since(reconnected); took > 3*time.Second {
					t.Errorf("the batch ended %v of virtual time after the nodes had reconnected", took)
				}
			})
		})
	}
}

// A slow batch reports the time at which its response begins. Clients would derive expired deadlines from an earlier one.
func TestBatch_ReportsCurrentTime(t *testing.T) {
	sim.Test(t, sim.Options{Nodes: 1, Seed: 1}, func(t *testing.T, l *sim.Lab) {
		n := l.Node("n1")
		n.SlowDisk(300 * time.Millisecond)
		batch := httptest.NewRequestWithContext(t.Context(), http.MethodPost, n.URL()+"/v1/buckets/default/batch", strings.NewReader(`{"put":"k","value":"v"}`))
		batch.Header.Set(wire.AttemptDeadline, fmt.Sprint(time.Now().Add(time.Second).UnixMilli()))

		response := httptest.NewRecorder()
		n.Process().Handler().ServeHTTP(response, batch)
		got, want := response.Header().Get(wire.Time), fmt.Sprint(time.Now().UnixMilli())
		if response.Code != http.StatusOK || got != want {
			t.Errorf("got status %d and the time %q, want %s: %s", response.Code, got, want, response.Body)
		}
	})
}

// The Go client of release 0.9.0 resends no gets, so a node retries those itself, even beyond the attempt's deadline.
func TestBatch_GetWaitsForQuorum(t *testing.T) {
	sim.Test(t, sim.Options{Nodes: 3, Seed: 1}, func(t *testing.T, l *sim.Lab) {
		n := l.Node("n1").Process()
		must.Get(n.Bucket("default").Put(t.Context(), "k", []byte("tea"), henge.WriteOptions{}))(t)
		l.Net.Split(l.Names()[:1], l.Names()[1:])
		time.AfterFunc(1500*time.Millisecond, func() { l.Net.Heal() })

		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "http://localhost/v1/buckets/default/batch?strict=true", strings.NewReader(`{"get":"k"}`))
		r.Header.Set("Attempt-Deadline", fmt.Sprint(time.Now().Add(time.Second).UnixMilli()))
		w := httptest.NewRecorder()
		n.Handler().ServeHTTP(w, r)
		if !strings.Contains(w.Body.String(), `"tea"`) {
			t.Errorf("the response is %d %s, want the value", w.Code, w.Body)
		}
	})
}

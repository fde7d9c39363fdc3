//go:build long

package sim_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/sim"
	"github.com/hengedb/henge/replication/request"
)

// These tests check that what the Go client has learned in the past does not keep it from the nodes that can serve a call.

// clientCall is one call for a key.
type clientCall func(ctx context.Context, b *client.Bucket, key string) error

func putOfSize(size int) clientCall {
	return func(ctx context.Context, b *client.Bucket, key string) error {
		_, err := b.Put(ctx, key, make([]byte, size), henge.WriteOptions{})
		return err
	}
}

func batchPutOfSize(size int) clientCall {
	return func(ctx context.Context, b *client.Bucket, key string) error {
		return b.Batch(ctx, []henge.Item{{Put: key, Value: make([]byte, size)}}, henge.BatchOptions{})[0].Err
	}
}

func batchGet(ctx context.Context, b *client.Bucket, key string) error {
	return b.Batch(ctx, []henge.Item{{Get: key}}, henge.BatchOptions{})[0].Err
}

// withStrictKey runs f on three members and a spare. Its function call makes a call with a long deadline, through a client
// that has written the key before.
func withStrictKey(t *testing.T, send clientCall, f func(t *testing.T, l *sim.Lab, call func() error)) {
	sim.Test(t, sim.Options{Nodes: 3, Spares: 1, Seed: 1}, func(t *testing.T, l *sim.Lab) {
		must.Get(l.Node("n1").Process().CreateBucket(t.Context(), "strict", henge.BucketChange{Strict: new(true)}))(t)
		c, closeClient := newRoutingClient(t, l, l.Node("n4").URL())
		defer closeClient()
		must.Do(t, putOfSize(1)(t.Context(), c.Bucket("strict"), "key"))

		f(t, l, func() error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			return send(ctx, c.Bucket("strict"), "key")
		})
	})
}

// reachOnlySpare starts the spare, and separates it and the client from the members. It therefore never becomes ready.
func reachOnlySpare(t *testing.T, l *sim.Lab) {
	l.Net.Split(l.Names()[:3], []string{"n4", "shop"})
	must.Do(t, l.Node("n4").Start(t.Context()))
}

const outageLength = 20 * time.Second

// outages keep the client from getting any result for outageLength.
var outages = map[string]func(t *testing.T, l *sim.Lab){
	"delayed responses": func(_ *testing.T, l *sim.Lab) {
		for _, n := range l.Members() {
			l.Net.Cut(n.Name(), "shop")
		}
		time.AfterFunc(outageLength, l.Net.Heal)
	},
	"stalled disks": func(_ *testing.T, l *sim.Lab) {
		for _, n := range l.Members() {
			n.SlowDisk(outageLength)
			time.AfterFunc(outageLength, func() { n.SlowDisk(0) })
		}
	},
	"node is not ready": func(t *testing.T, l *sim.Lab) {
		reachOnlySpare(t, l)
		time.AfterFunc(outageLength, func() {
			l.Node("n4").Kill()
			l.Net.Heal()
		})
	},
}

// Calls that have waited for an outage to end do not postpone the failover of a later call from a dead node.
func TestClient_FailsOverAfterOutage(t *testing.T) {
	calls := map[string]clientCall{
		"put": putOfSize(1), "large put": putOfSize(20 << 10),
		"batch": batchPutOfSize(1), "large batch": batchPutOfSize(20 << 10), "batch of gets": batchGet,
	}
	for callName, send := range calls {
		for outageName, beginOutage := range outages {
			t.Run(callName+"/"+outageName, func(t *testing.T) {
				withStrictKey(t, send, func(t *testing.T, l *sim.Lab, call func() error) {
					beginOutage(t, l)

					// These calls may fail. No others follow them, because prompt responses would lower the client's estimates.
					var waiting sync.WaitGroup
					for range 2 {
						waiting.Go(func() { t.Logf("during the outage: %v", call()) })
						time.Sleep(outageLength / 4)
					}
					waiting.Wait()
					time.Sleep(outageLength)

					coordinator := must.Get(l.Node("n1").Process().Explain(t.Context(), "strict", "key"))(t).Preference[0]
					l.Node(coordinator.Name).PowerOff(100)
					began := time.Now()
					if err := call(); err != nil || time.Since(began) > 2*time.Second {
						t.Errorf("with one dead node, the call returned %v after %v of virtual time", err, time.Since(began))
					}
				})
			})
		}
	}
}

// However often a batch has been resent to a node that is not ready, it finds the other nodes soon after they have returned.
func TestClient_BatchLeavesUnreadyNode(t *testing.T) {
	// Each of these lets the outage continue for a while.
	spares := map[string]func(*sim.Node){
		"stays": func(*sim.Node) { time.Sleep(outageLength) },
		"dies": func(n *sim.Node) {
			time.Sleep(4 * time.Second)
			n.PowerOff(100)
			time.Sleep(2 * time.Second)
		},
	}

	for callName, send := range map[string]clientCall{"put": batchPutOfSize(1), "large put": batchPutOfSize(20 << 10), "get": batchGet} {
		for spareName, awaitEnd := range spares {
			t.Run(callName+"/"+spareName, func(t *testing.T) {
				withStrictKey(t, send, func(t *testing.T, l *sim.Lab, call func() error) {
					reachOnlySpare(t, l)
					result := make(chan error)
					go func() { result <- call() }()

					awaitEnd(l.Node("n4"))
					l.Net.Heal()
					l.Net.Split(l.Names()[:3], []string{"n4"})
					healed := time.Now()

					err := <-result
					if request.Retryable(err) { // it has given up during the outage
						err = call()
					}
					if err != nil || time.Since(healed) > 5*time.Second {
						t.Errorf("the batch returned %v, %v of virtual time after the outage", err, time.Since(healed))
					}
				})
			})
		}
	}
}

// The client finds a key that has moved since it fetched the layout, although the other nodes cannot reach the new replica.
func TestClient_FindsMovedReplica(t *testing.T) {
	calls := map[string]clientCall{
		"get": func(ctx context.Context, b *client.Bucket, key string) error {
			_, err := b.Get(ctx, key, henge.ReadOptions{})
			return err
		},
		"delete": func(ctx context.Context, b *client.Bucket, key string) error {
			_, err := b.Delete(ctx, key, henge.WriteOptions{})
			return err
		},
		"batch of gets": batchGet,
	}

	for name, call := range calls {
		t.Run(name, func(t *testing.T) {
			sim.Test(t, sim.Options{Nodes: 5, Spares: 1, Replicas: 1, Seed: 1}, func(t *testing.T, l *sim.Lab) {
				c, closeClient := newRoutingClient(t, l)
				defer closeClient()

				must.Do(t, l.Do(t.Context(), sim.Step{Do: sim.ChangeMembers, Joining: []string{"n6"}}))
				time.Sleep(time.Millisecond) // until the lab's operator has begun
				must.Do(t, l.AwaitStableLayout(t.Context()))

				seed := l.Node("n1").Process()
				var key string
				for i := 0; key == "" || must.Get(seed.Explain(t.Context(), "default", key))(t).Preference[0].Name != "n6"; i++ {
					key = fmt.Sprint("key-", i)
				}
				must.Get(seed.Bucket("default").Put(t.Context(), key, nil, strictWrite))(t)
				l.Net.Split(l.Names()[:5], l.Names()[5:])
				time.Sleep(5 * time.Second)

				// The first call may fail, but makes the client fetch the layout.
				err := call(t.Context(), c.Bucket("default"), key)
				if errors.Is(err, henge.ErrNoReplica) {
					time.Sleep(50 * time.Millisecond) // the first backoff of kv.Retry
					err = call(t.Context(), c.Bucket("default"), key)
				}
				must.Do(t, err)
			})
		})
	}
}

// A client whose link becomes slow soon needs one attempt for a call again, although all its attempts expire at first.
func TestClient_AdaptsToSlowLink(t *testing.T) {
	const callsToAdapt = 5
	for name, tc := range map[string]struct {
		send          clientCall
		bitsPerSecond int64
		want          time.Duration // a little more than one transfer
	}{
		"put":         {putOfSize(10 << 10), 50e3, 2 * time.Second},
		"large batch": {batchPutOfSize(500 << 10), 2e6, 3 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Test(t, sim.Options{Nodes: 3, Seed: 1}, func(t *testing.T, l *sim.Lab) {
				c, closeClient := newRoutingClient(t, l)
				defer closeClient()
				call := func() error { return tc.send(t.Context(), c.Bucket("default"), "key") }
				for range 10 {
					must.Do(t, call())
				}

				for _, node := range l.Names() {
					l.Net.SetBandwidth("shop", node, tc.bitsPerSecond)
				}
				for range callsToAdapt {
					t.Logf("while adapting: %v", call())
				}

				began := time.Now()
				if err := call(); err != nil || time.Since(began) > tc.want {
					t.Errorf("on the slow link, the call returned %v after %v of virtual time", err, time.Since(began))
				}
			})
		})
	}
}

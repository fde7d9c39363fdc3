//go:build long

package sim_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/model"
	"github.com/hengedb/henge/jepsen/internal/sim"
)

// bulkValueSize makes a put use the bulk connections between nodes.
const bulkValueSize = 128 << 10

// One node is silent, and another has crashed. A call with a long deadline does not keep waiting for the first once the
// second has returned, whether or not it has tried that node in vain.
func TestLongDeadline_UsesReturningReplica(t *testing.T) {
	must.SkipUnlessLong(t)
	calls := map[string]func(context.Context, *henge.Bucket, string, henge.WriteOptions) (henge.Receipt, error){
		"put": func(ctx context.Context, b *henge.Bucket, key string, o henge.WriteOptions) (henge.Receipt, error) {
			return b.Put(ctx, key, make([]byte, bulkValueSize), o)
		},
		"get": func(ctx context.Context, b *henge.Bucket, key string, _ henge.WriteOptions) (henge.Receipt, error) {
			_, err := b.Get(ctx, key, henge.ReadOptions{})
			return henge.Receipt{}, err
		},
		"scan": func(ctx context.Context, b *henge.Bucket, key string, _ henge.WriteOptions) (henge.Receipt, error) {
			for _, err := range b.Scan(ctx, henge.ScanOptions{Prefix: key, Values: true}) {
				if err != nil {
					return henge.Receipt{}, err
				}
			}
			return henge.Receipt{}, nil
		},
	}

	var keys []string // enough for most orders of replicas
	for i := range 24 {
		keys = append(keys, fmt.Sprint(i))
	}

	for name, call := range calls {
		for _, isLinearizable := range []bool{false, true} {
			for _, crashAge := range []time.Duration{0, 10 * time.Second} {
				t.Run(fmt.Sprintf("%s/linearizable=%v/crashed %v ago", name, isLinearizable, crashAge), func(t *testing.T) {
					sim.Test(t, sim.Options{Nodes: 4, Seed: 1}, func(t *testing.T, l *sim.Lab) {
						b := must.Get(l.Node("n1").Process().OpenBucket(t.Context(), "stock", henge.BucketSettings{Strict: true, Linearizable: isLinearizable}))(t)
						callAcrossRestart(t, l, b, keys, crashAge, func(ctx context.Context, key string) error {
							_, err := kv.Retry(ctx, henge.WriteOptions{}, func(o henge.WriteOptions) (henge.Receipt, error) { return call(ctx, b, key, o) })
							return err
						})
					})
				})
			}
		}
	}
}

// As above for a put on its coordinator, which has no other calls whose cancellation would close the silent connection.
func TestLongDeadline_CoordinatorUsesReturningReplica(t *testing.T) {
	sim.Test(t, sim.Options{Nodes: 3, Seed: 1}, func(t *testing.T, l *sim.Lab) {
		n := l.Node("n1").Process()
		key := "k"
		for must.Get(n.Explain(t.Context(), "default", key))(t).Preference[0].Name != "n1" {
			key += "k"
		}

		b := n.Bucket("default")
		callAcrossRestart(t, l, b, []string{key}, 0, func(ctx context.Context, key string) error {
			_, err := b.Put(ctx, key, make([]byte, bulkValueSize), henge.WriteOptions{})
			return err
		})
	})
}

// callAcrossRestart starts a call for each key while n2 is silent and n3 is dead, and then starts n3.
func callAcrossRestart(t *testing.T, l *sim.Lab, b *henge.Bucket, keys []string, crashAge time.Duration, call func(ctx context.Context, key string) error) {
	const outage = 3 * time.Second
	for _, key := range keys {
		must.Get(b.Put(t.Context(), key, nil, henge.WriteOptions{W: henge.All}))(t)
		must.Do(t, call(t.Context(), key)) // opens the connections
	}

	l.Node("n3").Kill()
	time.Sleep(crashAge)
	l.Net.Split(slices.Delete(l.Names(), 1, 2), []string{"n2"})

	ctx, cancel := context.WithTimeout(t.Context(), 25*time.Second)
	defer cancel()
	began := time.Now()
	var running sync.WaitGroup
	for _, key := range keys {
		running.Go(func() {
			err := call(ctx, key)
			if took := time.Since(began); err != nil || took > outage+model.CallBound {
				t.Errorf("the call for key %s returned %v after %v of virtual time", key, err, took)
			}
		})
	}

	time.Sleep(outage)
	must.Do(t, l.Node("n3").Start(t.Context()))
	running.Wait()
}

package lab_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/jepsen/internal/model"
	"github.com/hengedb/henge/jepsen/lab"
)

// One node is silent, and another has crashed. A call with a long deadline does not keep waiting for the first once the
// second has returned, whether or not it has tried that node in vain.
func TestLongDeadline_UsesReturningReplica(t *testing.T) {
	must.SkipUnlessLong(t)
	calls := map[string]func(context.Context, *henge.Bucket, string, henge.WriteOptions) (henge.Receipt, error){
		"put": func(ctx context.Context, b *henge.Bucket, key string, o henge.WriteOptions) (henge.Receipt, error) {
			return b.Put(ctx, key, make([]byte, 128<<10), o) // needs a bulk connection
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

	for name, call := range calls {
		for _, isLinearizable := range []bool{false, true} {
			for _, crashAge := range []time.Duration{0, 10 * time.Second} {
				t.Run(fmt.Sprintf("%s/linearizable=%v/crashed %v ago", name, isLinearizable, crashAge), func(t *testing.T) {
					lab.Test(t, lab.Options{Nodes: 4, Seed: 1}, func(t *testing.T, l *lab.Lab) {
						b := must.Get(l.Node("n1").Process().OpenBucket(t.Context(), "stock", henge.BucketSettings{Strict: true, Linearizable: isLinearizable}))(t)
						callAcrossRestart(t, l, b, crashAge, func(ctx context.Context, key string) error {
							_, err := kv.Retry(ctx, henge.WriteOptions{}, func(o henge.WriteOptions) (henge.Receipt, error) { return call(ctx, b, key, o) })
							return err
						})
					})
				})
			}
		}
	}
}

// callAcrossRestart starts calls for keys with different coordinators while n2 is silent and n3 is dead, and then starts n3.
func callAcrossRestart(t *testing.T, l *lab.Lab, b *henge.Bucket, crashAge time.Duration, call func(ctx context.Context, key string) error) {
	const keys, outage = 24, 3 * time.Second
	for i := range keys {
		must.Get(b.Put(t.Context(), fmt.Sprint(i), nil, henge.WriteOptions{W: henge.All}))(t)
		must.Do(t, call(t.Context(), fmt.Sprint(i))) // opens the connections
	}

	l.Node("n3").Kill()
	time.Sleep(crashAge)
	l.Net.Split([]string{"n1", "n3", "n4"}, []string{"n2"})

	ctx, cancel := context.WithTimeout(t.Context(), 25*time.Second)
	defer cancel()
	began := time.Now()
	var running sync.WaitGroup
	for i := range keys {
		running.Go(func() {
			err := call(ctx, fmt.Sprint(i))
			if took := time.Since(began); err != nil || took > outage+model.CallBound {
				t.Errorf("the call for key %d returned %v after %v of virtual time", i, err, took)
			}
		})
	}

	time.Sleep(outage)
	must.Do(t, l.Node("n3").Start(t.Context()))
	running.Wait()
}

//go:build long

package sim_test

import (
	"context"
	"fmt"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/sim"
)

// twoKeyProgram is a deliberately wrong application, which keeps records and entries that refer to them in two buckets.
type twoKeyProgram struct {
	serve    func(ctx context.Context, records, entries kv.JSON[string], request int) error
	isBroken func(key string, records, entries map[string]string) bool
}

var wrongPrograms = map[string]twoKeyProgram{
	// A crash leaves an address that belongs to no user.
	"address before user": {
		serve: func(ctx context.Context, users, addresses kv.JSON[string], request int) error {
			id := strconv.Itoa(request)
			if _, err := addresses.Create(ctx, id, id); err != nil {
				return err
			}
			_, err := users.Create(ctx, id, id)
			return err
		},
		isBroken: func(id string, users, addresses map[string]string) bool { return users[id] != addresses[id] },
	},

	// A late delete removes the index entry of a price that another caller has restored.
	"delete old index entry": {
		serve: func(ctx context.Context, prices, index kv.JSON[string], request int) error {
			product := strconv.Itoa(request / 3)
			price := strconv.Itoa(request % 2)
			if _, err := index.Put(ctx, price+"/"+product, product); err != nil {
				return err
			}

			var oldPrice string
			_, err := prices.Update(ctx, product, func(stored string) (string, error) {
				oldPrice = stored
				return price, nil
			})
			if err != nil || oldPrice == "" || oldPrice == price {
				return err
			}
			_, err = index.Delete(ctx, oldPrice+"/"+product)
			return err
		},
		isBroken: func(product string, prices, index map[string]string) bool {
			return prices[product] != "" && index[prices[product]+"/"+product] == ""
		},
	},

	// An order that has passed its check is stored after the erasure.
	"erase at once": {
		serve: func(ctx context.Context, customers, orders kv.JSON[string], request int) error {
			customer := strconv.Itoa(request / 2)
			if request%2 == 0 {
				if _, err := customers.Read(ctx, customer); !henge.IsAbsent(err) {
					return err
				}
				_, err := orders.Create(ctx, customer, "order")
				return err
			}

			if _, err := customers.Create(ctx, customer, "blocked"); err != nil {
				return err
			}
			if _, err := orders.Delete(ctx, customer); err != nil {
				return err
			}
			_, err := customers.Put(ctx, customer, "erased")
			return err
		},
		isBroken: func(customer string, customers, orders map[string]string) bool {
			return customers[customer] == "erased" && orders[customer] != ""
		},
	},
}

// countBroken runs the program under faults, and returns the number of keys that violate its invariant afterwards.
func (p twoKeyProgram) countBroken(t *testing.T, l *sim.Lab) (broken int) {
	const duration = 20 * time.Second
	for _, n := range l.Nodes() {
		for _, name := range []string{"records", "entries"} {
			must.Get(n.Process().OpenBucket(t.Context(), name, henge.BucketSettings{Linearizable: true}))(t)
		}
	}

	// The callers start at different times, so that their requests do not overlap before the first fault.
	var requests, starts atomic.Int64
	end := time.Now().Add(duration)
	l.StartApp(func(ctx context.Context, node *henge.Node) {
		records := kv.JSON[string]{Bucket: node.Bucket("records")}
		entries := kv.JSON[string]{Bucket: node.Bucket("entries")}
		time.Sleep(time.Duration(starts.Add(1)%3) * 100 * time.Millisecond)
		for ctx.Err() == nil && time.Now().Before(end) {
			_ = p.serve(ctx, records, entries, int(requests.Add(1))) // a failed request must keep the invariant too
			time.Sleep(300 * time.Millisecond)
		}
	})
	must.Do(t, l.InjectFaults(t.Context(), duration))
	time.Sleep(10 * time.Second) // let the last retries end

	records, entries := readStrings(t, l, "records"), readStrings(t, l, "entries")
	for key := range int(requests.Load()) {
		if p.isBroken(strconv.Itoa(key), records, entries) {
			broken++
		}
	}
	return broken
}

func readStrings(t *testing.T, l *sim.Lab, bucket string) map[string]string {
	values := make(map[string]string)
	for entry, err := range (kv.JSON[string]{Bucket: l.Node("n1").Process().Bucket(bucket)}).Scan(t.Context(), henge.ScanOptions{}) {
		must.Do(t, err)
		values[entry.Key] = entry.Value
	}
	return values
}

// Each wrong program fails within 20 seeds. Their correct versions are tested in docs/examples/recipes.
func TestInterruptWrites_FindsWrongPrograms(t *testing.T) {
	must.SkipUnlessLong(t)
	for name, program := range wrongPrograms {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(20) {
				var broken int
				sim.Test(t, sim.Options{Nodes: 3, Seed: seed, InterruptWrites: true}, func(t *testing.T, l *sim.Lab) {
					broken = program.countBroken(t, l)
				})
				if broken > 0 {
					t.Logf("seed %d broke %d keys", seed, broken)
					return
				}
			}
			t.Error("the program passed 20 seeds")
		})
	}
}

// On a single node writes take no virtual time, so only the option can interrupt one. It loses no acknowledged write.
func TestInterruptWrites_SingleNode(t *testing.T) {
	for _, isOn := range []bool{false, true} {
		sim.Test(t, sim.Options{Nodes: 1, Seed: 1, InterruptWrites: isOn}, func(t *testing.T, l *sim.Lab) {
			must.Get(l.Node("n1").Process().OpenBucket(t.Context(), "b", henge.BucketSettings{}))(t)
			var attempts, acked, pauses, crashes atomic.Int64
			end := time.Now().Add(30 * time.Second)
			l.StartApp(func(ctx context.Context, node *henge.Node) {
				for ; ctx.Err() == nil && time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
					began := time.Now()
					key := fmt.Sprint(attempts.Add(1))
					if _, err := node.Bucket("b").Put(context.WithoutCancel(ctx), key, []byte(`""`), henge.WriteOptions{}); err == nil {
						acked.Add(1)
					}
					if time.Since(began) > 500*time.Millisecond {
						pauses.Add(1)
					} else if ctx.Err() != nil {
						crashes.Add(1)
					}
				}
			})
			must.Do(t, l.InjectFaults(t.Context(), time.Until(end)))

			if (pauses.Load() > 0) != isOn || (crashes.Load() > 0) != isOn {
				t.Errorf("InterruptWrites is %t, with %d pauses and %d crashes", isOn, pauses.Load(), crashes.Load())
			}
			if stored := len(readStrings(t, l, "b")); stored != int(acked.Load()) {
				t.Errorf("%d writes were acknowledged, and %d are stored", acked.Load(), stored)
			}
		})
	}
}

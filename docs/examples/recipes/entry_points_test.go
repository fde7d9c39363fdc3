package recipes

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
)

// Write calls its function until the customer is erased.
func TestEraser_BlocksWrites(t *testing.T) {
	withBuckets(t, henge.BucketSettings{Linearizable: true}, func(t *testing.T, erasures, orders *henge.Bucket) {
		eraser := Eraser{kv.JSON[ErasureState]{Bucket: erasures}, []kv.Bucket{orders}, time.Second}
		calls := 0
		write := func(context.Context) error {
			calls++
			return nil
		}

		must.Do(t, eraser.Write(t.Context(), "c17", write))
		must.Do(t, eraser.Erase(t.Context(), "c17"))
		if err := eraser.Write(t.Context(), "c17", write); !errors.Is(err, ErrErased) || calls != 1 {
			t.Errorf("got the error %v after %d writes, want ErrErased after 1", err, calls)
		}
	})
}

// DeliverAll finds a transfer that was sent and not delivered.
func TestInventory_DeliverAll(t *testing.T) {
	withShop(t, func(t *testing.T, node *henge.Node) {
		must.Do(t, kv.EnsureIndex[Stock](t.Context(), node, "stock", OutgoingIndex, OutgoingField))
		inventory := Inventory{kv.JSON[Stock]{Bucket: node.Bucket("stock")}}
		must.Get(inventory.Stocks.Put(t.Context(), "north", Stock{Count: 5}))(t)
		must.Get(inventory.Stocks.Put(t.Context(), "south", Stock{}))(t)

		must.Do(t, inventory.Send(t.Context(), "north", "south", 2))
		must.Do(t, inventory.DeliverAll(t.Context()))

		north := must.Get(inventory.Stocks.Read(t.Context(), "north"))(t).Value
		south := must.Get(inventory.Stocks.Read(t.Context(), "south"))(t).Value
		if north.Count != 3 || len(north.Outgoing) > 0 || south.Count != 2 {
			t.Errorf("the stocks are %+v and %+v, want 3 and 2 units and no transfer", north, south)
		}
	})
}

// Run reports a cart once its timer has expired.
func TestCartReminder_ReportsIdleCart(t *testing.T) {
	withShop(t, func(t *testing.T, node *henge.Node) {
		timers := must.Get(node.OpenBucket(t.Context(), "timers", henge.BucketSettings{Policy: henge.PolicyLWW, Changes: true, Expiries: true}))(t)
		errReminded := errors.New("reminded")
		r := CartReminder[Cart]{Carts: node.Bucket("carts"), Timers: timers, IdleTime: 10 * time.Second}
		r.Remind = func(context.Context, kv.Entry[Cart]) error { return errReminded }

		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		began := time.Now()
		must.Do(t, r.Edit(ctx, "alice", henge.Set("lines/1", Line{Item: "tea"})))
		if err := r.Run(ctx); !errors.Is(err, errReminded) || time.Since(began) < r.IdleTime {
			t.Errorf("Run ended after %v with the error %v, want a reminder after %v", time.Since(began), err, r.IdleTime)
		}
	})
}

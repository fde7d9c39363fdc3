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

// A backup is not a snapshot. These tests restore the keys of a recipe from different moments, and follow the section
// "After a restore" of docs/recipes.md.

// keyRange is the keys that a backup reads at one moment.
type keyRange struct {
	bucket kv.Bucket
	prefix string
}

type savedValues map[string][]byte

func (r keyRange) save(t *testing.T) savedValues {
	values := make(savedValues)
	for entry, err := range r.bucket.Scan(t.Context(), henge.ScanOptions{Prefix: r.prefix, Values: true}) {
		must.Do(t, err)
		values[entry.Key] = entry.Value.Latest()
	}
	return values
}

func (r keyRange) restore(t *testing.T, values savedValues) {
	for key := range r.save(t) {
		must.Get(r.bucket.Delete(t.Context(), key, henge.WriteOptions{}))(t)
	}
	for key, data := range values {
		must.Get(r.bucket.Put(t.Context(), key, data, henge.WriteOptions{ContentType: "application/json"}))(t)
	}
}

// forEachRestore saves two ranges before and after each step, and calls check for every combination of their states.
func forEachRestore(t *testing.T, a, b keyRange, steps []func() error, check func(stepsInA, stepsInB int)) {
	statesOfA := []savedValues{a.save(t)}
	statesOfB := []savedValues{b.save(t)}
	for _, step := range steps {
		must.Do(t, step())
		statesOfA = append(statesOfA, a.save(t))
		statesOfB = append(statesOfB, b.save(t))
	}

	for i := range statesOfA {
		for j := range statesOfB {
			a.restore(t, statesOfA[i])
			b.restore(t, statesOfB[j])
			check(i, j)
		}
	}
}

// After a recount, transfers keep all units again.
func TestRestore_Transfers(t *testing.T) {
	withBuckets(t, henge.BucketSettings{Linearizable: true}, func(t *testing.T, b, _ *henge.Bucket) {
		ctx := t.Context()
		inv := Inventory{kv.JSON[Stock]{Bucket: b}}
		send := func() error { return inv.Send(ctx, "berlin", "paris", 40) }
		deliver := func() error { return inv.Deliver(ctx, "berlin") }
		recount := func() {
			for _, key := range []string{"berlin", "paris"} {
				must.Get(inv.Stocks.Update(ctx, key, func(s Stock) (Stock, error) {
					s.Count = 100
					return s, nil
				}))(t)
			}
		}

		recount()
		forEachRestore(t, keyRange{b, "berlin"}, keyRange{b, "paris"}, []func() error{send, deliver, send, deliver}, func(i, j int) {
			must.Do(t, deliver())
			recount()
			must.Do(t, send())
			must.Do(t, deliver())

			source := must.Get(inv.Stocks.Read(ctx, "berlin"))(t).Value
			destination := must.Get(inv.Stocks.Read(ctx, "paris"))(t).Value
			if source.Count != 60 || destination.Count != 140 || len(source.Outgoing) > 0 {
				t.Errorf("from steps %d and %d: got %+v and %+v, want 60 and 140 units", i, j, source, destination)
			}
		})
	})
}

// After ExpireAll, no order can be paid without its stock, and no hold waits for a timer that the backup has missed.
func TestRestore_Reservations(t *testing.T) {
	withBuckets(t, henge.BucketSettings{Linearizable: true}, func(t *testing.T, items, orders *henge.Bucket) {
		ctx := t.Context()
		w := Warehouse{kv.JSON[Item]{Bucket: items}, kv.JSON[OrderState]{Bucket: orders}, discardedTimers{}}
		must.Get(w.Items.Create(ctx, "tea", Item{Available: 10}))(t)
		reserve := func() error { return w.Reserve(ctx, "17", map[string]int{"tea": 2}, time.Now().Add(time.Hour)) }
		pay := func() error { return w.Pay(ctx, "17") }

		steps := []func() error{reserve, pay}
		forEachRestore(t, keyRange{bucket: items}, keyRange{bucket: orders}, steps, func(i, j int) {
			must.Do(t, w.ExpireAll(ctx))

			want := ErrNotReserved
			if j == len(steps) {
				want = nil // the backup has the payment
			}
			holds := must.Get(w.Items.Read(ctx, "tea"))(t).Value.Holds
			if err := pay(); !errors.Is(err, want) || len(holds) > 0 {
				t.Errorf("from steps %d and %d: Pay returned %v, and the holds are %v", i, j, err, holds)
			}
		})
	})
}

// An order without its lines is reported, and can be replaced.
func TestRestore_LargeOrders(t *testing.T) {
	withBuckets(t, henge.BucketSettings{Linearizable: true}, func(t *testing.T, headers, lines *henge.Bucket) {
		orders := LargeOrders[int]{kv.JSON[OrderHeader]{Bucket: headers}, kv.JSON[int]{Bucket: lines}}
		must.Do(t, orders.Save(t.Context(), "17", "", []int{1, 2}))
		keyRange{bucket: lines}.restore(t, nil)

		_, etag, err := orders.Read(t.Context(), "17")
		if !errors.Is(err, ErrIncomplete) {
			t.Errorf("Read returned %v", err)
		}
		must.Do(t, orders.Save(t.Context(), "17", etag, []int{1, 2}))
	})
}

// A user without an index entry is found once it has been saved again.
func TestRestore_Directory(t *testing.T) {
	withBuckets(t, henge.BucketSettings{Policy: henge.PolicyLWW, Strict: true}, func(t *testing.T, users, index *henge.Bucket) {
		d := Directory{kv.JSON[User]{Bucket: users}, kv.JSON[string]{Bucket: index}}
		must.Do(t, d.Save(t.Context(), User{"u17", "old"}))
		move := func() error { return d.Save(t.Context(), User{"u17", "new"}) }

		forEachRestore(t, keyRange{bucket: users}, keyRange{bucket: index}, []func() error{move}, func(i, j int) {
			user := must.Get(d.Users.Read(t.Context(), "u17"))(t).Value
			must.Do(t, d.Save(t.Context(), user))
			for _, email := range []string{"old", "new"} {
				if found := must.Get(d.Find(t.Context(), email))(t); (len(found) == 1) != (email == user.Email) {
					t.Errorf("from steps %d and %d: %q finds %v, but the record is %v", i, j, email, found, user)
				}
			}
		})
	})
}

// A repeated erasure deletes restored data, even if the customer is marked as erased.
func TestRestore_Erasure(t *testing.T) {
	withBuckets(t, henge.BucketSettings{Linearizable: true}, func(t *testing.T, erasures, orders *henge.Bucket) {
		eraser := Eraser{kv.JSON[ErasureState]{Bucket: erasures}, []kv.Bucket{orders}, time.Second}
		must.Get(kv.Create(t.Context(), orders, kv.KeyString("c17")+"1", []byte("{}")))(t)
		erase := func() error { return eraser.Erase(t.Context(), "c17") }

		data := keyRange{bucket: orders}
		forEachRestore(t, keyRange{bucket: erasures}, data, []func() error{erase}, func(i, j int) {
			must.Do(t, erase())
			if left := data.save(t); len(left) > 0 {
				t.Errorf("from steps %d and %d: %q remains", i, j, left)
			}
		})
	})
}

// A line is sold once, unless the backup has its cart from after the checkout and the sales from before.
func TestRestore_Checkout(t *testing.T) {
	withShop(t, func(t *testing.T, node *henge.Node) {
		carts, sales := node.Bucket("carts"), node.Bucket("sales")
		must.Do(t, addToCart(t.Context(), carts, "alice", "1", Line{Item: "tea", Quantity: 1}))
		buy := func() error { return checkOut(t.Context(), carts, sales, "alice", "17") }

		forEachRestore(t, keyRange{bucket: carts}, keyRange{bucket: sales}, []func() error{buy}, func(i, j int) {
			must.Do(t, buy())
			sold := keyRange{bucket: sales}.save(t)
			if (len(sold) == 1) != (i <= j) {
				t.Errorf("from steps %d and %d: sold %q", i, j, sold)
			}
		})
	})
}

// A cart without its timer is reported at the next start.
func TestRestore_AbandonedCarts(t *testing.T) {
	withShop(t, func(t *testing.T, node *henge.Node) {
		reminders := 0
		r := CartReminder[Cart]{Carts: node.Bucket("carts"), Timers: node.Bucket("sessions"), IdleTime: time.Hour}
		r.Remind = func(context.Context, kv.Entry[Cart]) error {
			reminders++
			return nil
		}
		must.Do(t, r.Edit(t.Context(), "alice", henge.Set("lines/1", Line{Item: "tea"})))
		keyRange{bucket: r.Timers}.restore(t, nil)

		must.Do(t, r.sweep(t.Context()))
		if reminders != 1 {
			t.Errorf("sent %d reminders, want 1", reminders)
		}
	})
}

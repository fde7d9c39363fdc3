//go:build long

package sim_test

import (
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
	"github.com/hengedb/henge/jepsen/internal/sim"
)

type cart struct{ Items []string }

func mergeCarts(carts []cart) (merged cart, err error) {
	for _, c := range carts {
		merged.Items = append(merged.Items, c.Items...)
	}
	slices.Sort(merged.Items)
	merged.Items = slices.Compact(merged.Items)
	return merged, nil
}

func addToCart(t *testing.T, b kv.Bucket, item string) {
	t.Helper()
	carts := kv.JSON[cart]{Bucket: b, Merge: mergeCarts}
	if _, err := carts.Update(t.Context(), "alice", func(c cart) (cart, error) {
		c.Items = append(c.Items, item)
		return c, nil
	}); err != nil {
		t.Errorf("%s: %v", item, err)
	}
}

// This is a complete version of the example in the package comment.
func TestCart_SurvivesPartitionAndPowerLoss(t *testing.T) {
	sim.Test(t, sim.Options{Nodes: 5, Seed: 1}, func(t *testing.T, l *sim.Lab) {
		bucket := func(node string) kv.Bucket { return l.Node(node).Process().Bucket("carts") }
		addToCart(t, bucket("n1"), "milk")
		l.Net.Split([]string{"n1", "n2", "n3"}, []string{"n4", "n5"})
		time.Sleep(30 * time.Second) // virtual time, for the failure detector
		addToCart(t, bucket("n1"), "bread")
		addToCart(t, bucket("n5"), "honey")
		l.Net.Heal()
		for _, n := range l.Nodes() {
			n.PowerOff(0) // loses all unsynced data
		}
		for _, n := range l.Nodes() {
			if err := n.Start(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		for _, n := range l.Nodes() {
			if err := n.AwaitReady(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Minute) // wait for hinted handoff
		got, _, err := kv.JSON[cart]{Bucket: bucket("n2"), Merge: mergeCarts}.Get(t.Context(), "alice")
		if want := []string{"bread", "honey", "milk"}; err != nil || !slices.Equal(got.Items, want) {
			t.Errorf("%v, %v; want %v", got.Items, err, want)
		}
	})
}

// cashRegister sells apples through one node, at a price that it caches from a change feed.
type cashRegister struct {
	*henge.Node
	mu    sync.Mutex // guards price
	price int64
}

// followPrices keeps the cached price up to date until ctx is done.
func (r *cashRegister) followPrices(ctx context.Context, t *testing.T) {
	for change, err := range r.Bucket("prices").Changes(ctx, henge.ChangeOptions{Since: henge.SinceStart, Values: true}) {
		if ctx.Err() != nil || change.Reset || change.Current {
			continue
		}
		text, _ := change.Value.Bytes()
		price, parseErr := strconv.ParseInt(string(text), 10, 64)
		if err != nil || parseErr != nil {
			t.Errorf("change %+v: %v, %v", change, err, parseErr)
			return
		}
		r.mu.Lock()
		r.price = price
		r.mu.Unlock()
	}
}

func (r *cashRegister) cachedPrice() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.price
}

func (r *cashRegister) awaitPrice(t *testing.T, price int64) {
	t.Helper()
	for began := time.Now(); r.cachedPrice() != price; time.Sleep(100 * time.Millisecond) {
		if time.Since(began) > 5*time.Minute {
			t.Fatalf("cached price on %s is %d, want %d", r.Status(t.Context()).Name, r.cachedPrice(), price)
		}
	}
}

// setPrice writes a new price through the register's node.
func (r *cashRegister) setPrice(t *testing.T, price int64) {
	t.Helper()
	must.Get(r.Bucket("prices").Put(t.Context(), "apple", strconv.AppendInt(nil, price, 10), henge.WriteOptions{}))(t)
}

// sellApple adds an apple to Alice's cart and returns the price charged.
func (r *cashRegister) sellApple(t *testing.T) int64 {
	t.Helper()
	price := r.cachedPrice()
	must.Get(r.Bucket("carts").Merge(t.Context(), "alice", henge.Inc("items/apple", 1), henge.Inc("cents", price)))(t)
	return price
}

type cartTotals struct {
	Cents int64
	Items struct{ Apple int64 }
}

// readCart returns Alice's cart.
func (r *cashRegister) readCart(t *testing.T) (cart cartTotals) {
	t.Helper()
	value, err := r.Bucket("carts").Get(t.Context(), "alice", henge.ReadOptions{})
	text, _ := value.Bytes()
	if err == nil {
		err = json.Unmarshal(text, &cart)
	}
	if err != nil {
		t.Fatal(err)
	}
	return cart
}

// During a partition, both sides add to the same cart, each at its own price. After the partition heals, the cart
// contains all purchases, and both price caches have the latest price.
func TestShop_SellsOnBothSidesOfPartition(t *testing.T) {
	t.Parallel()
	seeds.Over(t, time.Second, 2, func(t *testing.T, seed uint64) {
		sim.Test(t, sim.Options{Nodes: 5, Seed: seed}, sellOnBothSides)
	})
}

func sellOnBothSides(t *testing.T, l *sim.Lab) {
	registers := []*cashRegister{{Node: l.Node("n1").Process()}, {Node: l.Node("n5").Process()}}
	for name, rules := range map[string]henge.BucketChange{"carts": {Policy: new("merge")}, "prices": {Policy: new("lww"), Changes: new(true)}} {
		must.Get(registers[0].CreateBucket(t.Context(), name, rules))(t)
	}
	var following sync.WaitGroup
	defer following.Wait()
	feedCtx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for _, r := range registers {
		following.Go(func() { r.followPrices(feedCtx, t) })
	}
	registers[0].setPrice(t, 50)
	registers[0].awaitPrice(t, 50)
	registers[1].awaitPrice(t, 50)

	l.Net.Split([]string{"n1", "n2", "n3"}, []string{"n4", "n5"})
	time.Sleep(30 * time.Second) // wait for the failure detector
	var all cartTotals
	var last int64
	for range 10 {
		for side, r := range registers {
			last = int64(100*(side+1)) + all.Items.Apple
			r.setPrice(t, last)
			r.awaitPrice(t, last)
			all.Cents += r.sellApple(t)
			all.Items.Apple++
		}
	}
	if a, b := registers[0].readCart(t), registers[1].readCart(t); a.Items.Apple != 10 || b.Items.Apple != 10 {
		t.Fatalf("each side should see only its own 10 apples, but the carts are %+v and %+v", a, b)
	}

	l.Net.Heal()
	for _, r := range registers {
		r.awaitPrice(t, last)
	}
	time.Sleep(time.Minute) // wait for hinted handoff
	for _, r := range registers {
		if cart := r.readCart(t); cart != all {
			t.Errorf("cart is %+v, want %+v", cart, all)
		}
		if r.cachedPrice() != last {
			t.Errorf("an older price overwrote the latest: got %d, want %d", r.cachedPrice(), last)
		}
	}
}

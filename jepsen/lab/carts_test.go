package lab

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/jepsen/seeds"
)

// shop changes carts, which are documents that merge, and knows what they must hold in the end.
type shop struct {
	l    *Lab
	seed uint64

	mu    sync.Mutex // guards what follows
	sums  map[string]int64
	items map[string][]string // that were added, and that nobody has tried to remove
	gone  map[string][]string // that a read had shown, and a removal has removed
	open  []errand            // that no node has confirmed
	done  int
	tries int
}

// errand is one change of a cart, until a node confirms it.
type errand struct {
	cart, op string
	by       int64
	add      string
	remove   string
}

// cartsKept is how many carts there are: few, so that their writers meet.
const cartsKept = 3

// customer changes carts until stop ends, each time through some node.
func (s *shop) customer(ctx, stop context.Context, id int) {
	r := rand.New(rand.NewPCG(s.seed, uint64(id))) //nolint:gosec // a simulation
	var mine []errand                              // items that this customer may remove
	for i := 0; sleep(stop, time.Duration(200+r.IntN(800))*time.Millisecond+time.Duration(id)); i++ {
		e := errand{cart: fmt.Sprintf("cart-%d", r.IntN(cartsKept)), op: fmt.Sprintf("%d-%d", id, i)}
		switch x := r.IntN(10); {
		case x < 5:
			e.by = int64(r.IntN(9)) - 3
		case x < 8 || len(mine) == 0:
			e.add = e.op
		default:
			last := mine[len(mine)-1]
			mine = mine[:len(mine)-1]
			e.cart, e.remove = last.cart, last.add
			s.forget(e)
			if s.removeShown(ctx, r, e) {
				continue
			}
		}
		confirmed := s.send(ctx, r, e, 1+r.IntN(4))
		if confirmed && e.add != "" {
			mine = append(mine, e)
		}
		if confirmed && r.IntN(3) == 0 { // as if the answer had been lost: another node may not know the change yet
			s.ask(ctx, r, e)
		}
	}
}

// forget makes no promise about an item any more: it is about to be removed.
func (s *shop) forget(e errand) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.items[e.cart] = slices.DeleteFunc(s.items[e.cart], func(item string) bool { return item == e.remove })
}

// removeShown removes an item through a node that shows it, and reports whether that is done. Then the
// item must not come back.
func (s *shop) removeShown(ctx context.Context, r *rand.Rand, e errand) bool {
	nodes := s.l.Members()
	p := nodes[r.IntN(len(nodes))].Process()
	if p == nil {
		return false
	}
	carts := p.Bucket("carts")
	value, err := carts.Get(ctx, e.cart, henge.ReadOptions{})
	if data, _ := value.Bytes(); err != nil || !bytes.Contains(data, strconv.AppendQuote(nil, e.remove)) {
		return false
	}
	if _, err := carts.MergeWith(ctx, e.cart, henge.WriteOptions{OpID: e.op, Context: value.Context}, henge.Remove("items", e.remove)); err != nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.gone[e.cart] = append(s.gone[e.cart], e.remove)
	return true
}

// send has nodes make a change until one confirms it, at most so often.
func (s *shop) send(ctx context.Context, r *rand.Rand, e errand, tries int) bool {
	for range tries {
		if s.ask(ctx, r, e) {
			s.confirmed(e)
			return true
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open = append(s.open, e)
	return false
}

// ask has some node make a change, and reports whether it confirms it. Each time names the same
// operation.
func (s *shop) ask(ctx context.Context, r *rand.Rand, e errand) bool {
	change := henge.Inc("total", e.by)
	switch {
	case e.add != "":
		change = henge.Add("items", e.add)
	case e.remove != "":
		change = henge.Remove("items", e.remove)
	}
	nodes := s.l.Members()
	p := nodes[r.IntN(len(nodes))].Process()
	if p == nil {
		return false
	}
	s.count(&s.tries)
	_, err := p.Bucket("carts").MergeWith(ctx, e.cart, henge.WriteOptions{OpID: e.op}, change)
	return err == nil
}

func (s *shop) count(n *int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	*n++
}

func (s *shop) confirmed(e errand) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.done++
	s.sums[e.cart] += e.by
	if e.add != "" {
		s.items[e.cart] = append(s.items[e.cart], e.add)
	}
}

// run has customers change carts while the plan breaks nodes and links, and compares in the end.
func (s *shop) run(t *testing.T, plan Plan, length time.Duration) {
	t.Helper()
	ctx, l := t.Context(), s.l
	create := func() error {
		_, err := l.nodes[0].Process().CreateBucket(ctx, "carts", henge.BucketChange{Policy: new("merge")})
		return err
	}
	for create() != nil { // until the nodes have agreed on the level of the cluster
		sleep(ctx, 100*time.Millisecond)
	}
	sleep(ctx, beginAfter-l.Now())
	stop, cancel := context.WithTimeout(ctx, length)
	defer cancel()
	var busy sync.WaitGroup
	for id := range 4 {
		busy.Go(func() { s.customer(ctx, stop, id) })
	}
	if err := l.Apply(ctx, plan); err != nil {
		t.Fatalf("seed %d: faults: %v", s.seed, err)
	}
	busy.Wait()
	if err := l.Recover(ctx); err != nil {
		t.Fatalf("seed %d: recover: %v", s.seed, err)
	}
	r := rand.New(rand.NewPCG(s.seed, 99)) //nolint:gosec // a simulation
	for _, e := range s.open {
		if !s.send(ctx, r, e, 20) {
			t.Errorf("seed %d: no node takes %+v once all faults are over", s.seed, e)
		}
	}
	l.Drain(ctx)
	for _, n := range l.Members() {
		s.compare(ctx, t, n)
	}
}

// compare reads each cart through one node.
func (s *shop) compare(ctx context.Context, t *testing.T, n *Node) {
	t.Helper()
	for _, key := range slices.Sorted(maps.Keys(s.sums)) {
		value, err := n.Process().Bucket("carts").Get(ctx, key, henge.ReadOptions{R: henge.All})
		if err != nil || len(value.Siblings) != 1 {
			t.Errorf("seed %d: %s at %s: %d values, %v", s.seed, key, n.name, len(value.Siblings), err)
			continue
		}
		var cart struct {
			Total int64
			Items []string
		}
		must.Do(t, json.Unmarshal(value.Siblings[0].Data, &cart))
		if cart.Total != s.sums[key] {
			t.Errorf("seed %d: %s at %s: the total is %d, want %d", s.seed, key, n.name, cart.Total, s.sums[key])
		}
		for _, item := range s.items[key] {
			if !slices.Contains(cart.Items, item) {
				t.Errorf("seed %d: %s at %s: %q was added, and nobody removed it: %q", s.seed, key, n.name, item, cart.Items)
			}
		}
		for _, item := range s.gone[key] {
			if slices.Contains(cart.Items, item) {
				t.Errorf("seed %d: %s at %s: %q was shown and removed, and is back", s.seed, key, n.name, item)
			}
		}
	}
}

// Customers change carts through all nodes, and send again what nobody confirms, while nodes and links
// fail, nodes join and go, and deleted keys are reaped. Nothing that was added and not removed is
// missing, nothing that was shown and removed is back, and the sums are exact.
func TestCarts(t *testing.T) {
	must.HaveTime(t)
	t.Parallel()
	const length = 2 * time.Minute
	members, spares := []string{"n1", "n2", "n3", "n4"}, []string{"n5", "n6", "n7"}
	done, tries := 0, 0
	seeds.Over(t, 3*time.Second, 2, func(t *testing.T, seed uint64) {
		plan := Draw(seed, members, length, AllFaults())
		if seed%3 == 0 {
			plan = plan.With(DrawChanges(seed, members, spares, length))
		}
		o := Options{Nodes: len(members), Spares: len(spares), Seed: seed, Logger: logger()}
		if seed%2 == 0 {
			o.Forget = ForgetSoon()
		}
		synctest.Test(t, func(t *testing.T) {
			l := must.Get(Open(t.Context(), o))(t)
			s := &shop{l: l, seed: seed, sums: map[string]int64{}, items: map[string][]string{}, gone: map[string][]string{}}
			s.run(t, planned(t, plan), length)
			done, tries = done+s.done, tries+s.tries
			if err := l.Close(); err != nil {
				t.Error(err)
			}
			sleep(t.Context(), time.Minute)
		})
	})
	if tries == done {
		t.Error("nothing was sent twice")
	}
	t.Logf("%d changes in %d tries", done, tries)
}

package lab

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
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
	"github.com/hengedb/henge/jepsen/internal/capture"
	"github.com/hengedb/henge/jepsen/seeds"
)

// cartModel updates shopping carts, which are JSON CRDTs, and tracks their expected final contents.
type cartModel struct {
	lab  *Lab
	seed uint64

	mu       sync.Mutex // guards the fields below
	sums     map[string]int64
	items    map[string][]string // added, with no removal attempted
	removed  map[string][]string // observed by a read and then removed
	unacked  []cartUpdate
	acked    int
	attempts int
}

// cartUpdate is one update of a cart. All its retries use the same operation ID.
type cartUpdate struct {
	cart, opID string
	delta      int64
	add        string
	remove     string
}

// numCarts is small, so that clients update the same cart concurrently.
const numCarts = 3

// runClient updates carts through random nodes until stop is done.
func (m *cartModel) runClient(ctx, stop context.Context, id int) {
	r := rand.New(rand.NewPCG(m.seed, uint64(id)))
	var mine []cartUpdate // additions that this client may later remove
	for i := 0; sleep(stop, time.Duration(200+r.IntN(800))*time.Millisecond+time.Duration(id)); i++ {
		u := cartUpdate{cart: fmt.Sprintf("cart-%d", r.IntN(numCarts)), opID: fmt.Sprintf("%d-%d", id, i)}
		switch x := r.IntN(10); {
		case x < 5:
			u.delta = int64(r.IntN(9)) - 3
		case x < 8 || len(mine) == 0:
			u.add = u.opID
		default:
			last := mine[len(mine)-1]
			mine = mine[:len(mine)-1]
			u.cart, u.remove = last.cart, last.add
			m.stopExpecting(u)
			if m.removeObserved(ctx, r, u) {
				continue
			}
		}
		confirmed := m.sendWithRetry(ctx, r, u, 1+r.IntN(4))
		if confirmed && u.add != "" {
			mine = append(mine, u)
		}
		if confirmed && r.IntN(3) == 0 { // retry as if the response was lost, possibly on a node that lacks the update
			m.sendOnce(ctx, r, u)
		}
	}
}

// stopExpecting removes an item from the expected contents, because its removal is about to be attempted.
func (m *cartModel) stopExpecting(u cartUpdate) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.items[u.cart] = slices.DeleteFunc(m.items[u.cart], func(item string) bool { return item == u.remove })
}

// removeObserved reads a cart and, if it contains the item, removes the item with the context of that read. It reports
// whether the removal was acknowledged, in which case the item must never reappear.
func (m *cartModel) removeObserved(ctx context.Context, r *rand.Rand, u cartUpdate) bool {
	nodes := m.lab.Members()
	p := nodes[r.IntN(len(nodes))].Process()
	if p == nil {
		return false
	}
	carts := p.Bucket("carts")
	value, err := carts.Get(ctx, u.cart, henge.ReadOptions{})
	if data, _ := value.Bytes(); err != nil || !bytes.Contains(data, strconv.AppendQuote(nil, u.remove)) {
		return false
	}
	if _, err := carts.MergeWith(ctx, u.cart, henge.WriteOptions{OpID: u.opID, Context: value.Context}, henge.Remove("items", u.remove)); err != nil {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.removed[u.cart] = append(m.removed[u.cart], u.remove)
	return true
}

// sendWithRetry makes up to tries attempts to get u acknowledged. If all fail, it saves u for a retry after recovery.
func (m *cartModel) sendWithRetry(ctx context.Context, r *rand.Rand, u cartUpdate, tries int) bool {
	for range tries {
		if m.sendOnce(ctx, r, u) {
			m.recordAck(u)
			return true
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.unacked = append(m.unacked, u)
	return false
}

// sendOnce sends u to a random node and reports whether it was acknowledged.
func (m *cartModel) sendOnce(ctx context.Context, r *rand.Rand, u cartUpdate) bool {
	change := henge.Inc("total", u.delta)
	switch {
	case u.add != "":
		change = henge.Add("items", u.add)
	case u.remove != "":
		change = henge.Remove("items", u.remove)
	}
	nodes := m.lab.Members()
	p := nodes[r.IntN(len(nodes))].Process()
	if p == nil {
		return false
	}
	m.incrementCounter(&m.attempts)
	_, err := p.Bucket("carts").MergeWith(ctx, u.cart, henge.WriteOptions{OpID: u.opID}, change)
	return err == nil
}

func (m *cartModel) incrementCounter(n *int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	*n++
}

func (m *cartModel) recordAck(u cartUpdate) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.acked++
	m.sums[u.cart] += u.delta
	if u.add != "" {
		m.items[u.cart] = append(m.items[u.cart], u.add)
	}
}

// run runs the clients during the fault plan, retries unacknowledged updates after recovery, and checks the final
// carts.
func (m *cartModel) run(t *testing.T, plan Plan, length time.Duration) {
	t.Helper()
	ctx, l := t.Context(), m.lab
	create := func() error {
		_, err := l.nodes[0].Process().CreateBucket(ctx, "carts", henge.BucketChange{Policy: new("merge")})
		return err
	}
	for create() != nil { // fails until the cluster has raised its format level
		sleep(ctx, 100*time.Millisecond)
	}
	sleep(ctx, workloadStart-l.Now())
	stop, cancel := context.WithTimeout(ctx, length)
	defer cancel()
	var busy sync.WaitGroup
	for id := range 4 {
		busy.Go(func() { m.runClient(ctx, stop, id) })
	}
	if err := l.Apply(ctx, plan); err != nil {
		t.Fatalf("seed %d: apply fault plan: %v", m.seed, err)
	}
	busy.Wait()
	if err := l.Recover(ctx); err != nil {
		t.Fatalf("seed %d: recover: %v", m.seed, err)
	}
	r := rand.New(rand.NewPCG(m.seed, 99))
	for _, u := range m.unacked {
		if !m.sendWithRetry(ctx, r, u, 20) {
			t.Errorf("seed %d: no node accepts %+v after all faults have ended", m.seed, u)
		}
	}
	l.Drain(ctx)
	for _, n := range l.Members() {
		m.checkCarts(ctx, t, n)
	}
}

// checkCarts reads every cart through n and compares it with the model.
func (m *cartModel) checkCarts(ctx context.Context, t *testing.T, n *Node) {
	t.Helper()
	for _, key := range slices.Sorted(maps.Keys(m.sums)) {
		value, err := n.Process().Bucket("carts").Get(ctx, key, henge.ReadOptions{R: henge.All})
		if err != nil || len(value.Siblings) != 1 {
			t.Errorf("seed %d: %s at %s: %d values, %v", m.seed, key, n.name, len(value.Siblings), err)
			continue
		}
		var cart struct {
			Total int64
			Items []string
		}
		must.Do(t, json.Unmarshal(value.Siblings[0].Data, &cart))
		if cart.Total != m.sums[key] {
			t.Errorf("seed %d: %s at %s: total is %d, want %d", m.seed, key, n.name, cart.Total, m.sums[key])
		}
		for _, item := range m.items[key] {
			if !slices.Contains(cart.Items, item) {
				t.Errorf("seed %d: %s at %s: %q was added and never removed, but is missing from %q", m.seed, key, n.name, item, cart.Items)
			}
		}
		for _, item := range m.removed[key] {
			if slices.Contains(cart.Items, item) {
				t.Errorf("seed %d: %s at %s: %q reappeared after it was observed and removed", m.seed, key, n.name, item)
			}
		}
	}
}

// Clients update carts through all nodes and retry unacknowledged updates, during crashes, network faults, layout
// changes and garbage collection. No added item is lost, no removed item reappears, and counters are exact.
func TestMerge_CartsUnderFaults(t *testing.T) {
	must.SkipIfShort(t)
	t.Parallel()
	const length = 2 * time.Minute
	members, spares := []string{"n1", "n2", "n3", "n4"}, []string{"n5", "n6", "n7"}
	done, tries := 0, 0
	seeds.Over(t, 3*time.Second, 2, func(t *testing.T, seed uint64) {
		plan := Draw(seed, members, length, AllFaults())
		if seed%3 == 0 {
			plan = plan.With(DrawChanges(seed, members, spares, length))
		}
		o := Options{Nodes: len(members), Spares: len(spares), Seed: seed, Logger: debugLogger()}
		if seed%2 == 0 {
			o.Forget = ForgetSoon()
		}
		synctest.Test(t, func(t *testing.T) {
			l := must.Get(Open(t.Context(), o))(t)
			m := &cartModel{lab: l, seed: seed, sums: map[string]int64{}, items: map[string][]string{}, removed: map[string][]string{}}
			m.run(t, capture.PlanOrOverride(t, plan), length)
			done, tries = done+m.acked, tries+m.attempts
			if err := l.Close(); err != nil {
				t.Error(err)
			}
			sleep(t.Context(), time.Minute)
		})
	})
	if tries == done {
		t.Error("no update was retried")
	}
	t.Logf("%d updates in %d attempts", done, tries)
}

// Each restart of a coordinator adds an entry to a counter. Once the replicas agree, the entries of past incarnations
// are compacted into one, and a context from before the compaction can still delete the key.
func TestMerge_CounterCompactedAfterRestarts(t *testing.T) {
	withLab(t, Options{Nodes: 3, Seed: 11, Forget: ForgetSoon()}, func(t *testing.T, l *Lab) {
		ctx := t.Context()
		carts := func(i int) *henge.Bucket { return l.Nodes()[i%3].Process().Bucket("carts") }
		must.Get(l.Nodes()[0].Process().CreateBucket(ctx, "carts", henge.BucketChange{Policy: new("merge")}))(t)
		const starts = 8
		for i := range starts {
			must.Get(carts(i).Merge(ctx, "k", henge.Inc("n", 1)))(t)
			for _, n := range l.Nodes() { // one of them is the key's coordinator
				n.Kill()
				must.Do(t, errors.Join(n.Start(ctx), n.AwaitReady(ctx)))
			}
		}
		entries := func() int {
			e := must.Get(l.Nodes()[0].Process().Explain(ctx, "carts", "k"))(t)
			return len(e.Replicas[0].Siblings)
		}
		before, err := carts(0).Get(ctx, "k", henge.ReadOptions{})
		if err != nil || entries() != starts {
			t.Fatalf("%d entries, %v", entries(), err)
		}
		sleep(ctx, 5*time.Minute)
		for i := range 3 {
			value, err := carts(i).Get(ctx, "k", henge.ReadOptions{R: 1})
			if data, _ := value.Bytes(); string(data) != `{"n":8}` || err != nil || entries() != 1 {
				t.Errorf("got %s in %d entries, %v; want 8 in one entry", data, entries(), err)
			}
		}
		must.Get(carts(1).Delete(ctx, "k", henge.WriteOptions{Context: before.Context}))(t)
		if value, err := carts(2).Get(ctx, "k", henge.ReadOptions{}); !errors.Is(err, henge.ErrNotFound) {
			t.Errorf("get after delete: %+v, %v; want ErrNotFound", value, err)
		}
	})
}

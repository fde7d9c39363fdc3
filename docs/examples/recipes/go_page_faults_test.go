//go:build long

package recipes

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/lab"
)

// The cart, stock and session recipes of docs/recipes.md keep the invariants that the page states, through a rolling restart,
// a network partition and a burst of callers.
func TestGoPage_RecipesUnderFaults(t *testing.T) {
	must.SkipUnlessLong(t)
	recipes := map[string]func(*testing.T, *shopRun){"cart": testCart, "stock": testStock, "session": testSessions}
	for _, s := range []scenario{
		{name: "rolling restart", nodes: 3, inject: restartInTurn},
		{name: "network partition", nodes: 5, inject: partitionNetwork, splits: true},
		{name: "burst", nodes: 3},
	} {
		for name, test := range recipes {
			t.Run(s.name+"/"+name, func(t *testing.T) {
				lab.Test(t, lab.Options{Nodes: s.nodes, Seed: 1}, func(t *testing.T, l *lab.Lab) {
					for _, n := range l.Nodes() {
						must.Do(t, createBuckets(t.Context(), n.Process()))
					}
					test(t, &shopRun{scenario: s, t: t, lab: l})
				})
			})
		}
	}
}

const (
	burstCallers = 500
	callInterval = 400 * time.Millisecond // of each node's caller during a fault
)

// scenario is what happens to a cluster while a recipe is in use.
type scenario struct {
	name   string
	nodes  int
	inject func(*shopRun) // if nil, there is no fault, and all callers arrive at once
	splits bool           // the fault may keep a node from reaching a key's primaries
}

// restartInTurn kills each node, and starts it again. It stops the next one as soon as the last is ready, while that
// still lacks the writes that it has missed.
func restartInTurn(run *shopRun) {
	for _, n := range run.lab.Nodes() {
		n.Kill()
		time.Sleep(8 * time.Second)
		must.Do(run.t, n.Start(run.t.Context()))
		must.Do(run.t, n.AwaitReady(run.t.Context()))
	}
}

func partitionNetwork(run *shopRun) {
	run.lab.Net.Split([]string{"n1", "n2", "n3"}, []string{"n4", "n5"})
	run.isSplit.Store(true)
	time.Sleep(20 * time.Second)
	run.isSplit.Store(false)
	run.lab.Net.Heal()
}

// shopRun is one recipe in one scenario.
type shopRun struct {
	scenario
	t       *testing.T
	lab     *lab.Lab
	isSplit atomic.Bool

	mu    sync.Mutex
	calls []call
}

// call is the result of one use of a recipe.
type call struct {
	id           int
	began, ended time.Time
	err          error
	side         string // of the network partition, if the whole call ran during it
}

// errKilled replaces the result of a call whose node was killed meanwhile. Its outcome is unknown.
var errKilled = fmt.Errorf("%w: the node was killed", henge.ErrTimeout)

// node returns a running node. It must not be called during the faults.
func (run *shopRun) node() *henge.Node { return run.lab.Nodes()[0].Process() }

// drive calls use throughout the scenario, each time with a new ID. It returns once the cluster has recovered.
func (run *shopRun) drive(use func(node *henge.Node, id int) error) []call {
	var callers sync.WaitGroup
	if run.inject == nil {
		for id := range burstCallers {
			callers.Go(func() { run.record(run.lab.Nodes()[id%run.nodes], id, use) })
		}
	} else {
		// Calls do not wait for each other, so that a slow one does not lower the load.
		var isOver atomic.Bool
		callers.Go(func() {
			for id := 0; !isOver.Load(); id++ {
				callers.Go(func() { run.record(run.lab.Nodes()[id%run.nodes], id, use) })
				time.Sleep(callInterval / time.Duration(run.nodes))
			}
		})
		time.Sleep(2 * time.Second)
		run.inject(run)
		time.Sleep(5 * time.Second)
		isOver.Store(true)
	}
	callers.Wait()

	must.Do(run.t, run.lab.Recover(run.t.Context()))
	run.lab.Drain(run.t.Context())
	return run.calls
}

// record makes one call, unless the node is out of service.
func (run *shopRun) record(n *lab.Node, id int, use func(*henge.Node, int) error) {
	process := n.Process()
	if process == nil || !n.Serving() {
		return
	}

	c := call{id: id, began: time.Now()}
	wasSplit := run.isSplit.Load()
	c.err = use(process, id)
	c.ended = time.Now()
	if !n.Alive(process) {
		c.err = errKilled
	}
	if wasSplit && run.isSplit.Load() {
		c.side = "majority"
		if n.Name() == "n4" || n.Name() == "n5" {
			c.side = "minority"
		}
	}

	run.mu.Lock()
	defer run.mu.Unlock()
	run.calls = append(run.calls, c)
}

// successfulSides returns the number of sides of the network partition on which a call has succeeded.
func successfulSides(calls []call) int {
	sides := make(map[string]bool)
	for _, c := range calls {
		if c.err == nil && c.side != "" {
			sides[c.side] = true
		}
	}
	return len(sides)
}

// Every addition succeeds, also on both sides of a network partition. Its line is then in the cart or sold, no line is
// sold twice, and none returns to the cart after its checkout.
func testCart(t *testing.T, run *shopRun) {
	ctx := t.Context()
	var completed, orderOfLine sync.Map
	checkouts := make(chan struct{}, 2) // the most that run at once, because each writes a key per line

	// tryCheckout checks the cart out, and then looks up the orders of the lines that it had.
	tryCheckout := func(node *henge.Node, order string) {
		before, _ := readCart(ctx, node.Bucket("carts"), "alice") // after an error, there is nothing to look up
		if err := checkOut(ctx, node.Bucket("carts"), node.Bucket("sales"), "alice", order); err != nil {
			if run.inject == nil {
				t.Errorf("checkout %s: %v", order, err)
			}
			return
		}
		completed.Store(order, true)

		for id := range before.Lines {
			if sale, _, err := (kv.JSON[Line]{Bucket: node.Bucket("sales")}).Get(ctx, "alice/"+id); err == nil {
				if first, _ := orderOfLine.LoadOrStore(id, sale.Order); first != sale.Order {
					t.Errorf("line %s was sold to %s and to %s", id, first, sale.Order)
				}
			}
		}
	}

	// Two callers in a row check out, so that they read the same lines.
	calls := run.drive(func(node *henge.Node, id int) error {
		err := addToCart(ctx, node.Bucket("carts"), "alice", fmt.Sprint(id), Line{Item: "eggs", Quantity: 1 + id})
		if id%7 < 2 {
			select {
			case checkouts <- struct{}{}:
				tryCheckout(node, fmt.Sprint("order-", id))
				<-checkouts
			default:
			}
		}
		return err
	})

	carts, sales := run.node().Bucket("carts"), run.node().Bucket("sales")
	inCart, sold := cartLines(t, carts, "alice"), soldLines(t, sales)
	if len(sold) == 0 || run.splits && successfulSides(calls) != 2 {
		t.Errorf("%d lines were sold, and %d sides of a network partition accepted additions", len(sold), successfulSides(calls))
	}
	for _, c := range calls {
		line, isInCart := inCart[fmt.Sprint(c.id)]
		sale, isSold := sold[fmt.Sprint("alice/", c.id)]
		_, isCheckedOut := completed.Load(sale.Order)
		switch {
		case errors.Is(c.err, errKilled):
		case c.err != nil:
			t.Errorf("addition %d: %v", c.id, c.err)
		case cmp.Or(line, sale).Quantity != 1+c.id:
			t.Errorf("line %d is %+v in the cart and %+v in the sales", c.id, line, sale)
		case isInCart && isSold && isCheckedOut:
			t.Errorf("line %d is back in the cart after %s", c.id, sale.Order)
		}
	}

	// A last checkout empties the cart, and changes no earlier sale.
	must.Do(t, checkOut(ctx, carts, sales, "alice", "last"))
	want := make(map[string]Line)
	for id, line := range inCart {
		line.Order = "last"
		want["alice/"+id] = line
	}
	maps.Copy(want, sold)
	if got, left := soldLines(t, sales), cartLines(t, carts, "alice"); !maps.Equal(got, want) || len(left) > 0 {
		t.Errorf("the last checkout left %v in the cart, and the sales %v; want %v", left, got, want)
	}
}

// The count is exact and never negative, nobody is turned away while there is stock, and only one side of a network
// partition sells.
func testStock(t *testing.T, run *shopRun) {
	const initial = 150 // so that every scenario sells out
	ctx := t.Context()
	must.Get(kv.JSON[int]{Bucket: run.node().Bucket("stock")}.Create(ctx, "tea", initial))(t)
	calls := run.drive(func(node *henge.Node, _ int) error { return takeStock(ctx, node.Bucket("stock"), "tea", 1) })

	var sold, unknown, rejected int
	for _, c := range calls {
		switch {
		case c.err == nil:
			sold++
		case errors.Is(c.err, ErrSoldOut):
			rejected++
		case !run.splits && !errors.Is(c.err, errKilled):
			t.Errorf("call %d: %v", c.id, c.err)
		case henge.OutcomeOf(c.err) == henge.Unknown:
			unknown++
		}
	}

	left, _, err := kv.JSON[int]{Bucket: run.node().Bucket("stock")}.Get(ctx, "tea")
	must.Do(t, err)
	if left != 0 || rejected == 0 || sold > initial || sold+unknown < initial {
		t.Errorf("of %d units, %d are left after %d sales, %d unknown outcomes and %d rejections", initial, left, sold, unknown, rejected)
	}
	if sides := successfulSides(calls); run.splits && sides != 1 {
		t.Errorf("%d sides of the network partition have sold, want 1", sides)
	}
}

// No session is reported as expired while it is in use, and each expires 30 minutes after its last extension.
func testSessions(t *testing.T, run *shopRun) {
	const ttl, clockError = 30 * time.Minute, 50 * time.Millisecond
	ctx := t.Context()

	// Every other call starts a session of its own, and the rest extend a shared one.
	sessionOf := func(id int) string {
		if id%2 == 0 {
			return "shared"
		}
		return fmt.Sprint(id)
	}
	must.Do(t, startSession(ctx, run.node().Bucket("sessions"), "shared", "alice"))
	time.Sleep(time.Second)
	calls := run.drive(func(node *henge.Node, id int) error {
		if sessionOf(id) == "shared" {
			return extendSession(ctx, node.Bucket("sessions"), "shared")
		}
		return startSession(ctx, node.Bucket("sessions"), sessionOf(id), "alice")
	})

	for _, c := range calls {
		// A side without one of the session's primaries cannot find it.
		if errors.Is(c.err, errKilled) || run.splits && errors.Is(c.err, henge.ErrNoReplica) {
			continue
		}
		if c.err != nil {
			t.Errorf("call %d: %v", c.id, c.err)
			continue
		}

		session := must.Get(run.node().Bucket("sessions").Get(ctx, sessionOf(c.id), henge.ReadOptions{}))(t).Siblings[0]
		lastUse := session.Expires.Add(-ttl)
		isTooLate := sessionOf(c.id) != "shared" && lastUse.After(c.ended.Add(clockError))
		if string(session.Data) != "alice" || lastUse.Before(c.began.Add(-clockError)) || isTooLate {
			t.Errorf("call %d began at %v, but its session has %q until %v", c.id, c.began, session.Data, session.Expires)
		}
	}
	if sides := successfulSides(calls); run.splits && sides != 2 {
		t.Errorf("%d sides of the network partition have accepted sessions, want 2", sides)
	}
}

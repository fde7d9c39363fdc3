//go:build long

package recipes

import (
	"context"
	"crypto/rand"
	"iter"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/lab"
)

type Customer struct {
	Email string `json:"email"`
}

func emailOf(c Customer) string { return c.Email }

// logIn returns the ID of the customer with a verified address, and creates one at the first login.
func logIn(ctx context.Context, customers kv.Unique[Customer], email string) (string, error) {
	customer, err := customers.Find(ctx, email)
	if !client.IsAbsent(err) {
		return customer.Key, err
	}
	id := rand.Text()
	return id, customers.Create(ctx, id, Customer{email}) // kv.ErrTaken if a concurrent login was first
}

type Order struct {
	Status  string    `json:"status"`
	Created time.Time `json:"created"`
}

// openOrders lists the orders that have not been shipped, oldest first.
func openOrders(ctx context.Context, orders kv.JSON[Order]) iter.Seq2[kv.Entry[Order], error] {
	open := &client.Query{Index: "by-status", Equal: []any{"open"}}
	return orders.Scan(ctx, client.ScanOptions{Query: open})
}

// docs/shop.md has the declarations above.
func TestShopPage_QuotesCode(t *testing.T) {
	page := must.Get(os.ReadFile("../../shop.md"))(t)
	source := string(must.Get(os.ReadFile("shop_page_test.go"))(t))
	quoted := regexp.MustCompile(`(?s)(type Customer .*?)func main`).FindSubmatch(page)
	if quoted == nil || !strings.Contains(source, string(quoted[1])) {
		t.Error("the logins and open orders of shop.md differ from the tested ones")
	}
}

// While customers log in, change their addresses, and are deleted and recreated, no two get the same address, and no
// address is blocked.
func TestShopPage_LogIn(t *testing.T) {
	// Only a few addresses are in use at a time, so that later requests do not repair a duplicate.
	addressOf := func(request int) string { return strconv.Itoa(request/12 + request%2) }
	overSeeds(t, func(t *testing.T, l *lab.Lab) (checked int) {
		requests := serveUnderFaults(t, l, func(ctx context.Context, node *henge.Node, request int) error {
			customers, err := kv.OpenUnique(ctx, node, "customers", "emails", emailOf)
			if err != nil {
				return err
			}
			id, err := logIn(ctx, customers, addressOf(request))
			switch {
			case err != nil, request%3 == 0:
				return err
			case request%3 == 1:
				return customers.Update(ctx, id, func(Customer, bool) (Customer, error) { return Customer{addressOf(request + 1)}, nil })
			}
			if err := customers.Delete(ctx, id); err != nil {
				return err
			}
			return customers.Create(ctx, id, Customer{addressOf(request)})
		})

		customers := must.Get(kv.OpenUnique(t.Context(), firstNode(l), "customers", "emails", emailOf))(t)
		for customer, err := range customers.Scan(t.Context(), henge.ScanOptions{R: henge.All}) {
			must.Do(t, err)
			checked++
			if id := must.Get(logIn(t.Context(), customers, customer.Value.Email))(t); id != customer.Key {
				t.Errorf("address %s of customer %s logs in as %s", customer.Value.Email, customer.Key, id)
			}
		}
		for request := 0; request < requests+2; request += 3 {
			must.Get(logIn(t.Context(), customers, addressOf(request)))(t)
		}
		return checked
	})
}

// orderLog records when a test's orders were placed and shipped.
type orderLog struct {
	placed, shipping, shipped sync.Map // times by key
	checked                   atomic.Int64
}

func happenedBefore(times *sync.Map, key any, limit time.Time) bool {
	value, _ := times.Load(key)
	at, ok := value.(time.Time)
	return ok && at.Before(limit)
}

// listOpen calls openOrders, and checks its result.
func (log *orderLog) listOpen(ctx context.Context, t *testing.T, orders kv.JSON[Order]) (open []kv.Entry[Order], _ error) {
	began := time.Now()
	isListed := make(map[any]bool)
	for order, err := range openOrders(ctx, orders) {
		if err != nil {
			return nil, err
		}
		isMisplaced := isListed[order.Key] || len(open) > 0 && order.Value.Created.Before(open[len(open)-1].Value.Created)
		if isMisplaced || order.Value.Status != "open" || happenedBefore(&log.shipped, order.Key, began) {
			t.Errorf("order %s is listed as %+v, but is out of order or shipped", order.Key, order.Value)
		}
		isListed[order.Key] = true
		open = append(open, order)
	}

	for key := range log.placed.Range {
		if _, mayBeShipped := log.shipping.Load(key); mayBeShipped || !happenedBefore(&log.placed, key, began) {
			continue
		}
		log.checked.Add(1)
		if !isListed[key] {
			t.Errorf("the open order %s is not listed", key)
		}
	}
	return open, nil
}

// During the faults and after them, a listing has every open order, oldest first, and none that was shipped.
func TestShopPage_OpenOrders(t *testing.T) {
	overSeeds(t, func(t *testing.T, l *lab.Lab) int {
		createOnAllNodes(t, l, linearizable, "orders")
		must.Do(t, kv.EnsureIndex[Order](t.Context(), firstNode(l), "orders", "by-status", "status", "created:time"))

		var log orderLog
		serveUnderFaults(t, l, func(ctx context.Context, node *henge.Node, request int) error {
			orders := kv.JSON[Order]{Bucket: node.Bucket("orders")}
			if request%5 < 3 {
				_, err := orders.Create(ctx, strconv.Itoa(request), Order{"open", time.Now()})
				if err == nil {
					log.placed.Store(strconv.Itoa(request), time.Now())
				}
				return err
			}

			open, err := log.listOpen(ctx, t, orders)
			if len(open) == 0 {
				return err
			}
			order := open[request%len(open)]
			log.shipping.Store(order.Key, time.Now())
			_, err = orders.CompareAndSwap(ctx, order.Key, order.ETag, Order{"shipped", order.Value.Created})
			if err == nil {
				log.shipped.Store(order.Key, time.Now())
			}
			return err
		})

		must.Get(log.listOpen(t.Context(), t, kv.JSON[Order]{Bucket: firstNode(l).Bucket("orders")}))(t)
		return int(log.checked.Load())
	})
}

package recipes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/kv"
)

// Errors of a Warehouse.
var (
	ErrSoldOut     = errors.New("sold out")
	ErrNotReserved = errors.New("the order has expired, or its reservation is incomplete")
)

// Item is the stock of one article. Its holds are in the same value, so that one write moves units between the two.
type Item struct {
	Available int
	Holds     []Hold
}

// Hold is the part of an item's stock that is set aside for an order.
type Hold struct {
	Order    string
	Quantity int
	Deadline time.Time
}

// OrderState decides whether the holds of an order are sold or returned.
type OrderState string

// An order goes from Pending through Reserved to Paid. Until it is paid, it can become Expired instead.
const (
	Pending  OrderState = "pending"
	Reserved OrderState = "reserved"
	Paid     OrderState = "paid"
	Expired  OrderState = "expired"
)

// Warehouse reserves stock for orders. Both buckets must be linearizable, and have no TTL.
type Warehouse struct {
	Items  kv.JSON[Item]
	Orders kv.JSON[OrderState]
}

// Reserve sets stock aside until the deadline. After an error, start over with a new order ID; Sweep returns whatever
// the failed order holds.
func (w Warehouse) Reserve(ctx context.Context, order string, quantities map[string]int, deadline time.Time) error {
	// Creating the order ensures that no ID takes stock twice.
	if _, err := w.Orders.Create(ctx, order, Pending); err != nil {
		return err
	}

	for name, quantity := range quantities {
		if quantity <= 0 {
			return fmt.Errorf("invalid quantity %d of %q: want a positive number", quantity, name)
		}
		_, err := w.Items.Update(ctx, name, func(item Item) (Item, error) {
			if item.Available < quantity {
				return item, ErrSoldOut
			}
			item.Available -= quantity
			item.Holds = append(item.Holds, Hold{order, quantity, deadline})
			return item, nil
		})
		if err != nil {
			return err
		}
	}
	return w.advance(ctx, order, Pending, Reserved)
}

// Pay makes a reservation permanent, unless Sweep has expired it. It can be repeated after any error.
func (w Warehouse) Pay(ctx context.Context, order string) error {
	return w.advance(ctx, order, Reserved, Paid)
}

func (w Warehouse) advance(ctx context.Context, order string, from, to OrderState) error {
	_, err := w.Orders.Update(ctx, order, func(state OrderState) (OrderState, error) {
		if state != from && state != to {
			return state, ErrNotReserved
		}
		return to, nil
	})
	return err
}

// Sweep removes the holds whose deadline has passed, and returns their stock unless the order is paid. Call it
// periodically. It needs no lock, because each step can be repeated.
func (w Warehouse) Sweep(ctx context.Context, now time.Time) error {
	for item, err := range w.Items.Scan(ctx, client.ScanOptions{}) {
		if err != nil {
			return err
		}
		for _, hold := range item.Value.Holds {
			if now.Before(hold.Deadline) {
				continue
			}
			if err := w.removeHold(ctx, item.Key, hold.Order); err != nil {
				return err
			}
		}
	}
	return nil
}

func (w Warehouse) removeHold(ctx context.Context, name, order string) error {
	// Payment and expiry race on the order's key, so all its items get the same result.
	var isPaid bool
	_, err := w.Orders.Update(ctx, order, func(state OrderState) (OrderState, error) {
		isPaid = state == Paid
		if isPaid || state == Expired {
			return state, client.ErrUnchanged
		}
		return Expired, nil
	})
	if err != nil {
		return err
	}

	_, err = w.Items.Update(ctx, name, func(item Item) (Item, error) {
		i := slices.IndexFunc(item.Holds, func(h Hold) bool { return h.Order == order })
		if i < 0 {
			return item, client.ErrUnchanged // another sweep has removed it
		}
		if !isPaid {
			item.Available += item.Holds[i].Quantity
		}
		item.Holds = slices.Delete(item.Holds, i, i+1)
		return item, nil
	})
	return err
}

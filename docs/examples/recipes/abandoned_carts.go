package recipes

import (
	"context"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/kv"
)

// CartReminder reports the carts, of type C, that have not been edited for a while.
type CartReminder[C any] struct {
	Carts    kv.ExtendedBucket // a strict merge bucket, without a TTL or with one far beyond IdleTime
	Timers   kv.ExtendedBucket // a strict lww bucket with expiry events, which has an empty key for each active cart
	IdleTime time.Duration
	// Remind is called at least once for each abandoned cart, and again at every sweep until the cart is deleted. The
	// ETag identifies the version, so that Remind can recognize a repeat.
	Remind func(ctx context.Context, cart kv.Entry[C]) error
}

// Edit changes a cart. It restarts the timer first, so that a crash leaves no change without one.
func (r CartReminder[C]) Edit(ctx context.Context, user string, edits ...client.Edit) error {
	// A change must not appear after its timer has expired.
	ctx, cancel := context.WithTimeout(ctx, r.IdleTime/2)
	defer cancel()

	if _, err := kv.Put(ctx, r.Timers, user, nil, client.WriteOptions{TTL: r.IdleTime}); err != nil {
		return err
	}
	_, err := kv.Retry(ctx, client.WriteOptions{}, func(o client.WriteOptions) (client.Receipt, error) {
		return r.Carts.MergeWith(ctx, user, o, edits...)
	})
	return err
}

// Run follows the timers, on any number of instances. Call it again after an error.
func (r CartReminder[C]) Run(ctx context.Context) error {
	began := time.Now()
	if err := r.sweep(ctx); err != nil {
		return err
	}

	for change, err := range r.Timers.Changes(ctx, client.ChangeOptions{Since: began.Format(time.RFC3339), Expiries: true}) {
		switch {
		case change.Reset:
			err = r.sweep(ctx)
		case change.Expired:
			err = r.remindIfIdle(ctx, change.Key)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// sweep finds the carts whose events Run has missed.
func (r CartReminder[C]) sweep(ctx context.Context) error {
	for cart, err := range r.Carts.Scan(ctx, client.ScanOptions{}) {
		if err != nil {
			return err
		}
		if err := r.remindIfIdle(ctx, cart.Key); err != nil {
			return err
		}
	}
	return nil
}

// remindIfIdle reads the cart before the timer, because otherwise it could report a change made between the two reads.
func (r CartReminder[C]) remindIfIdle(ctx context.Context, user string) error {
	cart, err := kv.JSON[C]{Bucket: r.Carts}.Read(ctx, user)
	if client.IsAbsent(err) {
		return nil
	}
	if err != nil {
		return err
	}

	if _, err := r.Timers.Get(ctx, user, client.ReadOptions{}); !client.IsAbsent(err) {
		return err
	}
	return r.Remind(ctx, cart)
}

package recipes

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/kv"
)

// ErrErased means that a customer's data has been erased, or is being erased.
var ErrErased = errors.New("the customer has been erased")

// ErasureState is the progress of an erasure.
type ErasureState string

// An erasure that stays Blocked was interrupted, and must be repeated.
const (
	Blocked ErasureState = "blocked"
	Erased  ErasureState = "erased"
)

// Eraser deletes all data of a customer. All its buckets must be linearizable.
type Eraser struct {
	Erasures kv.JSON[ErasureState] // by customer ID, which must reveal nothing about the person
	Buckets  []kv.Bucket           // their keys begin with kv.KeyString of the customer ID
	// WriteTimeout limits each call of Write. It must also exceed the longest pause of a node and the error of its clock.
	WriteTimeout time.Duration
}

// Write calls write unless the customer is blocked. Every write of a customer's data must go through it, and use the
// context that it passes.
func (e Eraser) Write(ctx context.Context, customer string, write func(context.Context) error) error {
	// The timeout starts before the check, so that it also covers a pause after it.
	ctx, cancel := context.WithTimeout(ctx, e.WriteTimeout)
	defer cancel()

	if _, err := e.Erasures.Read(ctx, customer); !client.IsAbsent(err) {
		return cmp.Or(err, ErrErased)
	}
	return write(ctx)
}

// Erase blocks a customer and deletes the data. It needs all replicas, and can be repeated after any error.
func (e Eraser) Erase(ctx context.Context, customer string) error {
	if _, err := e.Erasures.Create(ctx, customer, Blocked); err != nil && !errors.Is(err, client.ErrPrecondition) {
		return err
	}

	// Wait for the calls that have passed their check, and as long again for their requests in flight.
	select {
	case <-time.After(2 * e.WriteTimeout):
	case <-ctx.Done():
		return ctx.Err()
	}

	// A write that has failed may be on one replica, from which it could still take effect, so the scan reads all.
	for _, bucket := range e.Buckets {
		for entry, err := range bucket.Scan(ctx, client.ScanOptions{Prefix: kv.KeyString(customer), R: client.All}) {
			if err != nil {
				return err
			}
			if _, err := kv.Delete(ctx, bucket, entry.Key, client.WriteOptions{}); err != nil {
				return err
			}
		}
	}

	_, err := e.Erasures.Put(ctx, customer, Erased)
	return err
}

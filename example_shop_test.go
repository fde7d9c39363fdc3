package henge_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
)

var errSoldOut = errors.New("sold out")

// shop works with the buckets of an embedded node and with those of a client.
type shop struct {
	carts kv.ExtendedBucket
	stock kv.JSON[int]
	locks kv.Bucket
}

func openShop(ctx context.Context, node *henge.Node) (*shop, error) {
	carts, err := node.OpenBucket(ctx, "carts", henge.BucketSettings{Policy: henge.PolicyMerge, TTL: 30 * 24 * time.Hour})
	if err != nil {
		return nil, err
	}
	stock, err := node.OpenBucket(ctx, "stock", henge.BucketSettings{Linearizable: true})
	if err != nil {
		return nil, err
	}
	locks, err := node.OpenBucket(ctx, "locks", henge.BucketSettings{Policy: henge.PolicySiblings})
	if err != nil {
		return nil, err
	}
	return &shop{carts, kv.JSON[int]{Bucket: stock}, locks}, nil
}

// addToCart gives each addition a line of its own, so that a checkout can drop exactly the lines that it has read.
func (s *shop) addToCart(ctx context.Context, user, item string, quantity int) error {
	line := henge.Set("lines/"+rand.Text(), map[string]any{"item": item, "quantity": quantity})
	_, err := kv.Retry(ctx, henge.WriteOptions{}, func(o henge.WriteOptions) (henge.Receipt, error) {
		return s.carts.MergeWith(ctx, user, o, line)
	})
	return err
}

func (s *shop) sell(ctx context.Context, item string) error {
	_, err := s.stock.Update(ctx, item, func(count int) (int, error) {
		if count == 0 {
			return 0, errSoldOut
		}
		return count - 1, nil
	})
	return err
}

// report runs on one instance at a time.
func (s *shop) report(ctx context.Context) (err error) {
	lease, err := kv.Lock(ctx, s.locks, "report", kv.LockOptions{})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lease.Unlock(context.WithoutCancel(ctx))) }()

	for item, err := range s.stock.Scan(lease.Context(), henge.ScanOptions{Sorted: true}) {
		if err != nil {
			return err
		}
		fmt.Println(item.Key, item.Value)
	}
	return nil
}

// A shop with carts that stay writable during failures, an exact stock count, and a job under a lock.
func Example_shop() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	check := func(err error) {
		if err != nil {
			log.Fatal(err)
		}
	}

	node, err := henge.OpenInMemory(ctx, henge.Options{})
	check(err)
	defer func() { _ = node.Close() }()
	check(node.Ready(ctx))
	s, err := openShop(ctx, node)
	check(err)

	_, err = s.stock.Create(ctx, "tea", 1)
	check(err)
	check(s.addToCart(ctx, "alice", "tea", 1))
	check(s.sell(ctx, "tea"))
	fmt.Println("sold out:", errors.Is(s.sell(ctx, "tea"), errSoldOut))
	check(s.report(ctx))
	// Output:
	// sold out: true
	// tea 0
}

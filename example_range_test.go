package henge_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
)

// Keys of the form customer/date sort by time within each customer, so a reverse scan finds the latest orders, and a
// range delete removes the old ones.
func ExampleBucket_Scan_latest() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	node, err := henge.OpenInMemory(ctx, henge.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = node.Close() }()
	orders := node.Bucket("orders")
	for key, item := range map[string]string{"alice/2025-03-09": "tea", "alice/2026-11-02": "milk", "alice/2026-12-20": "pears", "bob/2026-12-21": "rice"} {
		if _, err := orders.Put(ctx, key, []byte(item), henge.WriteOptions{}); err != nil {
			log.Fatal(err)
		}
	}
	for order, err := range orders.Scan(ctx, henge.ScanOptions{Prefix: "alice/", Reverse: true, Limit: 2, Values: true}) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%s: %s\n", order.Key, order.Value.Latest())
	}
	deleted, err := kv.DeleteRange(ctx, orders, henge.ScanOptions{Prefix: "alice/", Before: "alice/2026"})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("deleted", deleted)
	// Output:
	// alice/2026-12-20: pears
	// alice/2026-11-02: milk
	// deleted 1
}

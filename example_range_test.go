package henge_test

import (
	"context"
	"errors"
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
	if err := node.Ready(ctx); err != nil {
		log.Fatal(err)
	}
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

// This example maintains a secondary index from email addresses to users by following the change feed. A lookup checks
// each index entry against the record, because the index lags and keeps the entries of earlier addresses.
func ExampleBucket_Changes_secondaryIndex() {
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
	_, err = node.CreateBucket(ctx, "users", henge.BucketChange{Policy: new("lww"), Changes: new(true)})
	check(err)
	users, byEmail := node.Bucket("users"), node.Bucket("users-by-email")
	_, err = users.Put(ctx, "u17", []byte("alice@example.com"), henge.WriteOptions{})
	check(err)

	// A service would run this loop forever, and persist change.Cursor to resume it after a restart.
	for change, err := range users.Changes(ctx, henge.ChangeOptions{Since: henge.SinceStart, Values: true}) {
		if check(err); change.Current {
			break
		}
		if email := change.Value.Latest(); email != nil {
			_, err = byEmail.Put(ctx, string(email)+"/"+change.Key, nil, henge.WriteOptions{})
			check(err)
		}
	}

	const email = "alice@example.com"
	for entry, err := range byEmail.Scan(ctx, henge.ScanOptions{Prefix: email + "/"}) {
		check(err)
		id := entry.Key[len(email+"/"):]
		user, err := users.Get(ctx, id, henge.ReadOptions{})
		if !errors.Is(err, henge.ErrNotFound) {
			check(err)
		}
		if string(user.Latest()) == email {
			fmt.Println(id)
		}
	}
	// Output: u17
}

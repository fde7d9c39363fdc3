package kv_test

import (
	"context"
	"fmt"
	"log"
	"maps"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
)

// Likes is the set of people who like a page.
type Likes map[string]bool

func mergeLikes(all []Likes) (Likes, error) {
	merged := Likes{}
	for _, likes := range all {
		maps.Copy(merged, likes)
	}
	return merged, nil
}

// This example stores a Go type and merges concurrent writes with a custom function.
func ExampleJSON() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	node, err := henge.OpenInMemory(ctx, henge.Options{}) // use henge.Open in production
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = node.Close() }()
	if err := node.Ready(ctx); err != nil {
		log.Fatal(err)
	}
	pages := kv.JSON[Likes]{Bucket: node.Bucket("likes"), Merge: mergeLikes}
	for _, person := range []string{"alice", "bob", "alice"} {
		_, err := pages.Update(ctx, "home", func(likes Likes) (Likes, error) {
			if likes == nil { // the key has no value yet
				likes = Likes{}
			}
			likes[person] = true
			return likes, nil
		})
		if err != nil {
			log.Fatal(err)
		}
	}
	likes, _, err := pages.Get(ctx, "home")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(len(likes), "like it")
	// Output: 2 like it
}

// In a bucket with the default policy, a put with a causal context replaces exactly the versions that Get returned.
func ExampleJSON_PutWith() {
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
	names := kv.JSON[string]{Bucket: node.Bucket("names")}
	if _, err := names.Put(ctx, "user-7", "Ada"); err != nil {
		log.Fatal(err)
	}
	name, read, err := names.Get(ctx, "user-7")
	if err != nil {
		log.Fatal(err)
	}
	if _, err := names.PutWith(ctx, "user-7", name+" Lovelace", henge.WriteOptions{Context: read}); err != nil {
		log.Fatal(err)
	}
	name, _, err = names.Get(ctx, "user-7")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(name)
	// Output: Ada Lovelace
}

// This handle reads from one replica, which is fast but may be stale, and writes to all of them.
func ExampleHandle() {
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
	prices := kv.Handle{Bucket: node.Bucket("prices"), R: 1, W: henge.All, Timeout: 5 * time.Second}
	if _, err := prices.Put(ctx, "apple", []byte("30 cents"), henge.WriteOptions{}); err != nil {
		log.Fatal(err)
	}
	value, err := prices.Get(ctx, "apple", henge.ReadOptions{})
	if err != nil {
		log.Fatal(err)
	}
	price, err := value.One()
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s\n", price)
	// Output: 30 cents
}

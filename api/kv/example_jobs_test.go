package kv_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
)

// openBucket returns a bucket of a new node in memory, and a function that closes the node.
func openBucket(ctx context.Context, settings henge.BucketSettings) (*henge.Bucket, func()) {
	node, err := henge.OpenInMemory(ctx, henge.Options{Partitions: 8})
	if err != nil {
		log.Fatal(err)
	}
	if _, err := node.CreateBucket(ctx, "example", settings.Change()); err != nil {
		log.Fatal(err)
	}
	return node.Bucket("example"), func() { _ = node.Close() }
}

// A rate limiter allows two requests in the minute that begins with the first.
func ExampleJSON_UpdateWith() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	bucket, closeNode := openBucket(ctx, henge.BucketSettings{Linearizable: true})
	defer closeNode()

	errLimited := errors.New("too many requests")
	hits := kv.JSON[int]{Bucket: bucket}
	for range 3 {
		isFirst := false
		_, err := hits.UpdateWith(ctx, "alice", kv.UpdateOptions{InitialTTL: time.Minute}, func(n int, exists bool) (int, error) {
			isFirst = !exists
			if n >= 2 {
				return 0, errLimited
			}
			return n + 1, nil
		})
		fmt.Printf("first: %v, limited: %v\n", isFirst, errors.Is(err, errLimited))
	}
	// Output:
	// first: true, limited: false
	// first: false, limited: false
	// first: false, limited: true
}

// A service follows a setting that does not exist yet.
func ExampleJSON_Watch() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	bucket, closeNode := openBucket(ctx, henge.BucketSettings{Changes: true})
	defer closeNode()

	config := kv.JSON[string]{Bucket: bucket}
	for entry, err := range config.Watch(ctx, "theme") {
		if err != nil {
			log.Fatal(err)
		}
		if entry.Exists() {
			fmt.Println("the theme is", entry.Value)
			break
		}

		fmt.Println("no theme is set")
		if _, err := config.Put(ctx, "theme", "dark"); err != nil {
			log.Fatal(err)
		}
	}
	// Output:
	// no theme is set
	// the theme is dark
}

// A message's ID is recorded for a day, so that a second delivery is recognized.
func ExampleCreateWith() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	seen, closeNode := openBucket(ctx, henge.BucketSettings{Linearizable: true})
	defer closeNode()

	for range 2 {
		_, err := kv.CreateWith(ctx, seen, "message-17", nil, henge.WriteOptions{TTL: 24 * time.Hour})
		switch {
		case errors.Is(err, henge.ErrPrecondition):
			fmt.Println("duplicate")
		case err != nil:
			log.Fatal(err)
		default:
			fmt.Println("new")
		}
	}
	// Output:
	// new
	// duplicate
}

// A reservation is confirmed, and gets a longer TTL, unless it has changed or expired.
func ExampleJSON_CompareAndSwapWith() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	bucket, closeNode := openBucket(ctx, henge.BucketSettings{Linearizable: true})
	defer closeNode()

	seats := kv.JSON[string]{Bucket: bucket}
	reserved, err := seats.CreateWith(ctx, "12A", "reserved", henge.WriteOptions{TTL: 10 * time.Minute})
	if err != nil {
		log.Fatal(err)
	}
	for range 2 {
		_, err = seats.CompareAndSwapWith(ctx, "12A", reserved.ETag, "sold", henge.WriteOptions{TTL: 48 * time.Hour})
		fmt.Println("confirmed:", err == nil)
	}
	// Output:
	// confirmed: true
	// confirmed: false
}

func ExampleHolder() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	jobs, closeNode := openBucket(ctx, henge.BucketSettings{})
	defer closeNode()

	lease, err := kv.Lock(ctx, jobs, "leader", kv.LockOptions{TTL: time.Minute, Holder: "10.0.0.2:8080"})
	if err != nil {
		log.Fatal(err)
	}
	leader, isHeld, err := kv.Holder(ctx, jobs, "leader")
	if err := errors.Join(err, lease.Unlock(ctx)); err != nil {
		log.Fatal(err)
	}
	fmt.Println(isHeld, leader.Name)
	// Output: true 10.0.0.2:8080
}

func ExampleList() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	files, closeNode := openBucket(ctx, henge.BucketSettings{})
	defer closeNode()

	for _, key := range []string{"site/css/main.css", "site/css/print.css", "site/index.html", "site/old.html"} {
		if _, err := kv.Put(ctx, files, key, []byte("..."), henge.WriteOptions{}); err != nil {
			log.Fatal(err)
		}
	}
	if _, err := kv.Delete(ctx, files, "site/old.html", henge.WriteOptions{}); err != nil {
		log.Fatal(err)
	}

	for name, err := range kv.List(ctx, files, "site/", "/") {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(name)
	}
	// Output:
	// site/css/
	// site/index.html
}

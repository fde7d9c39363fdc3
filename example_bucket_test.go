package henge_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/hengedb/henge"
)

// CreateBucket is idempotent, so a service can call it at every startup.
func ExampleNode_CreateBucket() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	node, err := henge.OpenInMemory(ctx, henge.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = node.Close() }()
	props := henge.BucketChange{Owner: new("login"), TTL: new("30m")}
	for range 2 {
		b, err := node.CreateBucket(ctx, "sessions", props)
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%s of %s: a session ends after %s\n", b.Name, b.Owner, b.TTL)
	}
	// Output:
	// sessions of login: a session ends after 30m0s
	// sessions of login: a session ends after 30m0s
}

// All properties except the policy can be changed at any time.
func ExampleNode_SetBucket() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	node, err := henge.OpenInMemory(ctx, henge.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = node.Close() }()
	b, err := node.SetBucket(ctx, "default", henge.BucketChange{W: new("all"), RequireContext: new(true)})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("w:", b.W)
	_, err = node.Bucket("default").Put(ctx, "k", []byte("v"), henge.WriteOptions{})
	fmt.Println("put without a context is rejected:", errors.Is(err, henge.ErrContextRequired))
	// Output:
	// w: all
	// put without a context is rejected: true
}

func ExampleNode_DropBucket() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	node, err := henge.OpenInMemory(ctx, henge.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = node.Close() }()
	if _, err := node.CreateBucket(ctx, "drafts", henge.BucketChange{}); err != nil {
		log.Fatal(err)
	}
	if err := node.DropBucket(ctx, "drafts"); err != nil {
		log.Fatal(err)
	}
	buckets, err := node.Buckets(ctx)
	if err != nil {
		log.Fatal(err)
	}
	for _, b := range buckets {
		fmt.Println(b.Name)
	}
	_, err = node.BucketProperties(ctx, "drafts")
	fmt.Println("drafts are gone:", errors.Is(err, henge.ErrNoBucket))
	// Output:
	// default
	// drafts are gone: true
}

// This example keeps a local cache in sync with a bucket.
func ExampleBucket_Changes() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	node, err := henge.OpenInMemory(ctx, henge.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = node.Close() }()
	if _, err := node.CreateBucket(ctx, "carts", henge.BucketChange{Changes: new(true)}); err != nil {
		log.Fatal(err)
	}
	carts := node.Bucket("carts")
	if _, err := carts.Put(ctx, "alice", []byte("two apples"), henge.WriteOptions{}); err != nil {
		log.Fatal(err)
	}
	cache := make(map[string]string)
	for change, err := range carts.Changes(ctx, henge.ChangeOptions{Since: henge.SinceStart, Values: true}) {
		switch {
		case err != nil:
			log.Fatal(err)
		case change.Reset: // the feed lost its position; all keys follow
			clear(cache)
		case change.Current: // the feed has caught up
			fmt.Println(cache["alice"])
			return
		case change.Deleted:
			delete(cache, change.Key)
		default:
			cart, err := change.Value.One()
			if err != nil {
				log.Fatal(err)
			}
			cache[change.Key] = string(cart)
		}
	}
	// Output: two apples
}

// Each use extends a session by an hour, until the user logs out.
func ExampleBucket_UpdateWith() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "henge")
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = os.RemoveAll(dir) }()
	node, err := henge.Open(ctx, dir, henge.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = node.Close() }()
	sessions := node.Bucket("sessions")
	if _, err := sessions.Put(ctx, "alice", []byte("logged in"), henge.WriteOptions{TTL: time.Minute, Timeout: 20 * time.Second}); err != nil {
		log.Fatal(err)
	}

	use := func(logOut bool) func([]henge.Sibling) (henge.Merged, error) {
		return func(siblings []henge.Sibling) (henge.Merged, error) {
			switch {
			case len(siblings) == 0:
				return henge.Merged{}, henge.ErrUnchanged // the session has expired
			case logOut:
				return henge.Merged{}, henge.ErrDelete
			}
			return henge.Merged{Data: siblings[0].Data, TTL: time.Hour}, nil
		}
	}
	if _, err := sessions.UpdateWith(ctx, "alice", use(false)); err != nil {
		log.Fatal(err)
	}
	value, err := sessions.Get(ctx, "alice", henge.ReadOptions{})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("ends in an hour:", time.Until(value.Siblings[0].Expires) > 50*time.Minute)
	if _, err := sessions.UpdateWith(ctx, "alice", use(true)); err != nil {
		log.Fatal(err)
	}
	_, err = sessions.Get(ctx, "alice", henge.ReadOptions{})
	fmt.Println("is gone:", henge.IsAbsent(err))
	// Output:
	// ends in an hour: true
	// is gone: true
}

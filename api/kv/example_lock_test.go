package kv_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"sync"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
)

// Of the instances that start a job at the same time, only one runs it.
func ExampleTryLock() {
	ctx := context.Background()
	node, err := henge.OpenInMemory(ctx, henge.Options{}) // use henge.Open or the client in production
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = node.Close() }()
	if err := node.Ready(ctx); err != nil {
		log.Fatal(err)
	}
	jobs := kv.Handle{Bucket: node.Bucket("jobs"), Timeout: 20 * time.Second}

	lease, err := kv.TryLock(ctx, jobs, "nightly", kv.LockOptions{TTL: time.Minute})
	if err != nil {
		log.Fatal(err)
	}
	if _, err := kv.TryLock(ctx, jobs, "nightly", kv.LockOptions{}); errors.Is(err, kv.ErrHeld) {
		fmt.Println("another instance is running the job")
	}
	if err := lease.Unlock(ctx); err != nil {
		log.Fatal(err)
	}
	// Output: another instance is running the job
}

// Three instances compete for leadership. Each leads until it resigns, and the next one gets a higher fencing token.
func ExampleLock_leaderElection() {
	ctx := context.Background()
	node, err := henge.OpenInMemory(ctx, henge.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = node.Close() }()
	if err := node.Ready(ctx); err != nil {
		log.Fatal(err)
	}

	// The resource that the leader writes to rejects former leaders.
	var mu sync.Mutex
	var highest int64
	write := func(ctx context.Context, token int64) error {
		mu.Lock()
		defer mu.Unlock()
		if ctx.Err() != nil || token < highest {
			return errors.New("no longer the leader")
		}
		highest = token
		fmt.Println("the leader writes")
		return nil
	}

	var instances sync.WaitGroup
	for _, name := range []string{"web-1", "web-2", "web-3"} {
		instances.Go(func() {
			lease, err := kv.Lock(ctx, node.Bucket("jobs"), "leader", kv.LockOptions{TTL: time.Minute, Holder: name})
			if err != nil {
				log.Fatal(err)
			}
			if err := errors.Join(write(lease.Context(), lease.Token()), lease.Unlock(ctx)); err != nil {
				log.Print(err)
			}
		})
	}
	instances.Wait()
	// Output:
	// the leader writes
	// the leader writes
	// the leader writes
}

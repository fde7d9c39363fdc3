package recipes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
)

// docs/data-modelling.md quotes appendEvents and redeemCode.

func appendEvents(ctx context.Context, commits kv.JSON[[]string], aggregate string, firstVersion int64, events []string) error {
	_, err := commits.Create(ctx, kv.KeyString(aggregate)+kv.KeyInt(firstVersion), events)
	return err // henge.ErrPrecondition if another writer has appended first
}

func redeemCode(ctx context.Context, codes kv.JSON[string], code string) (user string, err error) {
	_, err = codes.UpdateWith(ctx, code, kv.UpdateOptions{}, func(owner string, exists bool) (string, error) {
		if !exists {
			return "", henge.ErrNotFound
		}
		user = owner
		return "", henge.ErrDelete
	})
	if err != nil {
		return "", err
	}
	return user, nil
}

// withSixCallers runs f in virtual time with six handles of one linearizable bucket, two on each of three nodes.
func withSixCallers(t *testing.T, f func(t *testing.T, buckets []*henge.Bucket)) {
	synctest.Test(t, func(t *testing.T) {
		memory := henge.NewMemory(3)
		var nodes []*henge.Node
		for _, name := range []string{"a", "b", "c"} {
			node := must.Get(memory.Open(t.Context(), name, henge.Options{Partitions: 32}))(t)
			t.Cleanup(func() { must.Do(t, node.Close()) })
			nodes = append(nodes, node)
		}

		var buckets []*henge.Bucket
		for _, node := range nodes {
			must.Do(t, node.Ready(t.Context()))
			bucket := must.Get(node.OpenBucket(t.Context(), "patterns", henge.BucketSettings{Linearizable: true}))(t)
			buckets = append(buckets, bucket, bucket)
		}
		f(t, buckets)
	})
}

// Of the writers that append at one version, exactly one succeeds, and a scan lists the winners' events whole and in order.
func TestPatterns_AppendEvents(t *testing.T) {
	withSixCallers(t, func(t *testing.T, buckets []*henge.Bucket) {
		var appended []string
		for range 10 {
			firstVersion := int64(len(appended) + 1)
			winners := make(chan []string, len(buckets))
			var writers sync.WaitGroup
			for i, bucket := range buckets {
				writers.Go(func() {
					events := slices.Repeat([]string{fmt.Sprintf("writer %d at %d", i, firstVersion)}, 2+i)
					err := appendEvents(t.Context(), kv.JSON[[]string]{Bucket: bucket}, "account", firstVersion, events)
					if err == nil {
						winners <- events
					} else if !errors.Is(err, henge.ErrPrecondition) {
						t.Error(err)
					}
				})
			}
			writers.Wait()

			if len(winners) != 1 {
				t.Fatalf("%d writers appended at version %d, want 1", len(winners), firstVersion)
			}
			appended = append(appended, <-winners...)
		}

		var stored []string
		commits := kv.JSON[[]string]{Bucket: buckets[0]}
		for commit, err := range commits.Scan(t.Context(), henge.ScanOptions{Prefix: kv.KeyString("account")}) {
			must.Do(t, err)
			stored = append(stored, commit.Value...)
		}
		if !slices.Equal(stored, appended) {
			t.Errorf("the stored events are %q, want %q", stored, appended)
		}
	})
}

// Of the callers that redeem a code at once, exactly one gets its user, even if they share an update on one node.
func TestPatterns_RedeemCodeOnce(t *testing.T) {
	withSixCallers(t, func(t *testing.T, buckets []*henge.Bucket) {
		for i := range 10 {
			code := strconv.Itoa(i)
			must.Get(kv.JSON[string]{Bucket: buckets[0]}.Create(t.Context(), code, "alice"))(t)

			var winners atomic.Int32
			var callers sync.WaitGroup
			for _, bucket := range buckets {
				callers.Go(func() {
					user, err := redeemCode(t.Context(), kv.JSON[string]{Bucket: bucket}, code)
					if err == nil && user == "alice" {
						winners.Add(1)
					} else if user != "" || !henge.IsAbsent(err) {
						t.Errorf("redeeming code %s returned %q and %v", code, user, err)
					}
				})
			}
			callers.Wait()

			if n := winners.Load(); n != 1 {
				t.Errorf("%d callers redeemed code %s, want 1", n, code)
			}
		}
	})
}

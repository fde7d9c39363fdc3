package recipes

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
)

// delayedBucket times out each put, which stays in flight until the test calls deliver.
type delayedBucket struct {
	kv.Bucket
	deliver func() error
}

func (b *delayedBucket) Put(ctx context.Context, key string, value []byte, o henge.WriteOptions) (henge.Receipt, error) {
	b.deliver = func() error {
		_, err := b.Bucket.Put(ctx, key, value, o)
		if errors.Is(err, henge.ErrPrecondition) {
			return nil
		}
		return err
	}
	return henge.Receipt{}, henge.ErrTimeout
}

// Twenty requests take twenty units, whether the first attempt of each arrives before, during or after its retry.
func TestTakeOnce_DelayedWrite(t *testing.T) {
	withBuckets(t, henge.BucketSettings{Linearizable: true}, func(t *testing.T, b, _ *henge.Bucket) {
		ctx := t.Context()
		retryPut := &interrupter{putsLeft: -1}
		shelves := kv.JSON[Shelf]{Bucket: interruptedBucket{b, retryPut}}
		must.Get(shelves.Create(ctx, "tea", Shelf{Count: 100}))(t)

		for i := range 20 {
			r := Request{ID: strconv.Itoa(i), Units: 1, RetryUntil: time.Now().Add(time.Minute)}
			first := &delayedBucket{Bucket: b}
			if err := TakeOnce(ctx, kv.JSON[Shelf]{Bucket: first}, "tea", r); henge.OutcomeOf(err) != henge.Unknown {
				t.Fatalf("the first attempt returned %v", err)
			}

			switch i % 3 {
			case 0:
				must.Do(t, first.deliver())
			case 1:
				*retryPut = interrupter{interrupt: first.deliver}
			}
			must.Do(t, TakeOnce(ctx, shelves, "tea", r))
			must.Do(t, first.deliver())
		}
		if count := must.Get(shelves.Read(ctx, "tea"))(t).Value.Count; count != 80 {
			t.Errorf("%d units are left, want 80", count)
		}
	})
}

// A request keeps its result for as long as its caller may retry, and is rejected once that result has been dropped.
func TestTakeOnce_Retention(t *testing.T) {
	withBuckets(t, henge.BucketSettings{Linearizable: true}, func(t *testing.T, b, _ *henge.Bucket) {
		shelves := kv.JSON[Shelf]{Bucket: b}
		began := time.Now()
		take := func(id string, retryFor time.Duration, want error) {
			t.Helper()
			if err := TakeOnce(t.Context(), shelves, "tea", Request{id, 1, began.Add(retryFor)}); !errors.Is(err, want) {
				t.Errorf("request %s returned %v, want %v", id, err, want)
			}
		}

		take("refused", time.Hour, ErrSoldOut)
		must.Get(shelves.Update(t.Context(), "tea", func(s Shelf) (Shelf, error) {
			s.Count = 10
			return s, nil
		}))(t)
		take("long", time.Hour, nil)
		take("short", time.Second, nil)
		time.Sleep(2 * time.Second)
		take("later", time.Hour, nil)

		take("refused", time.Hour, ErrSoldOut)
		take("long", time.Hour, nil)
		take("short", time.Second, ErrTooLate)
		if shelf := must.Get(shelves.Read(t.Context(), "tea"))(t).Value; shelf.Count != 7 || len(shelf.Results) != 3 {
			t.Errorf("got %+v, want 7 units and 3 results", shelf)
		}
	})
}

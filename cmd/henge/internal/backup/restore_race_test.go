package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// racingKeys runs a function concurrently with each batch.
type racingKeys struct {
	Keys
	race func(items []request.Item)
}

func (k racingKeys) Batch(ctx context.Context, items []request.Item, o request.BatchOptions) []request.BatchResult {
	var racer sync.WaitGroup
	defer racer.Wait()
	racer.Go(func() { k.race(items) })
	return k.Keys.Batch(ctx, items, o)
}

// An application writes keys of the batches that are in flight, and a node stops halfway. The restore keeps every put and
// every successful put-if-absent, fills in the other keys, and changes nothing if it is run again.
func TestRestore_RacesWithApplication(t *testing.T) {
	must.SkipUnlessLong(t)
	const keys = 120
	for name, settings := range map[string]wire.BucketChange{
		"siblings":     {},
		"lww":          {Policy: new("lww"), TTL: new("1h")},
		"linearizable": {Linearizable: new(true)},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, dir := startCluster(t, 0, 0, 0), t.TempDir()
				c.create(t, "source", settings)
				c.create(t, "target", settings)
				want := map[string]string{}
				for i := range keys {
					key := fmt.Sprint("key-", i)
					c.put(t, "source", key, "backup")
					want[key] = "backup"
				}
				mustBackup(t, c, dir)

				// Batches are sent one at a time, so the races need no lock.
				application := c.members[1].Bucket("target")
				stopNode := sync.OnceValue(c.members[2].Close)
				var batched, created int64
				race := func(items []request.Item) {
					batched += int64(len(items))
					_, err := application.Put(t.Context(), items[0].Put, []byte("created"), henge.WriteOptions{IfNoneMatch: "*"})
					if err == nil {
						want[items[0].Put] = "created"
						created++
					} else if !errors.Is(err, request.ErrPrecondition) {
						t.Errorf("put-if-absent: %v", err)
					}

					last := items[len(items)-1].Put
					want[last] = "put"
					_, err = application.Put(t.Context(), last, []byte("put"), henge.WriteOptions{})
					if err == nil && batched > keys/2 {
						err = stopNode()
					}
					if err != nil {
						t.Error(err)
					}
				}
				c.wrap = func(_ string, keys Keys) Keys { return racingKeys{keys, race} }

				var result RestoreResult
				o := RestoreOptions{Buckets: []string{"source"}, As: "target", InFlight: 2}
				o.Report = func(r RestoreResult) error {
					result = r
					return nil
				}
				must.Do(t, Restore(t.Context(), c, localStore(dir), o))
				if result.Acked+result.Kept != keys || result.Kept < created || batched <= keys/2 {
					t.Errorf("%+v, after %d puts in batches and %d keys that the application created", result.Counts, batched, created)
				}

				c.wrap = nil
				must.Do(t, Restore(t.Context(), c, localStore(dir), o))
				if got := c.contents(t, "target"); result.Kept != keys || !maps.Equal(got, want) {
					t.Errorf("the second restore kept %d keys:\n got %v\nwant %v", result.Kept, got, want)
				}
			})
		})
	}
}

// lateWriterKeys puts a key just after the restore has read it.
type lateWriterKeys struct{ Keys }

func (k lateWriterKeys) Get(ctx context.Context, key string, o request.ReadOptions) (request.Value, error) {
	value, err := k.Keys.Get(ctx, key, o)
	if _, putErr := k.Put(ctx, key, []byte("put"), request.WriteOptions{}); putErr != nil {
		return value, putErr
	}
	return value, err
}

// A restore reads a key before it writes a record with siblings. In an lww bucket, it still keeps a put that follows the read.
func TestRestore_SiblingsIntoLWWKeepPut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := startCluster(t, 0), t.TempDir()
		c.create(t, "source", wire.BucketChange{})
		c.create(t, "target", wire.BucketChange{Policy: new("lww")})
		absent, _ := c.Bucket("source").Get(t.Context(), "k", henge.ReadOptions{})
		for _, value := range []string{"left", "right"} {
			must.Get(c.Bucket("source").Put(t.Context(), "k", []byte(value), henge.WriteOptions{Context: absent.Context}))(t)
		}
		mustBackup(t, c, dir)

		c.wrap = func(_ string, keys Keys) Keys { return lateWriterKeys{keys} }
		must.Do(t, Restore(t.Context(), c, localStore(dir), RestoreOptions{Buckets: []string{"source"}, As: "target", IgnorePolicy: true}))
		if got := c.contents(t, "target")["k"]; got != "put" {
			t.Errorf("the key has %q, want the later put", got)
		}
	})
}

//go:build long

package singlefault

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
)

const (
	lockTTL  = 5 * time.Second
	pageSize = 5
)

// call is a row of the table.
type call struct {
	name    string
	run     func(ctx context.Context, a arguments) error
	buckets []string // a bucket that is listed twice gets twice as many calls

	isListing     bool
	isConditional bool
	isBatch       bool
	isCompound    bool // it makes several writes, one after the other
	isContended   bool // a lock for which callers wait
}

// arguments are those of one call.
type arguments struct {
	n              int // numbers the calls of a seed
	bucket, claims kv.ExtendedBucket
	busyKey        string
	retriesItself  bool // see route
}

// write makes a write that the caller retries only if the route does not.
func (a arguments) write(ctx context.Context, o henge.WriteOptions, send func(henge.WriteOptions) (henge.Receipt, error)) (err error) {
	if a.retriesItself {
		_, err = send(o)
	} else {
		_, err = kv.Retry(ctx, o, send)
	}
	return err
}

// quietKey returns one of enough keys that calls rarely overlap on it.
func (a arguments) quietKey(prefix string) string { return fmt.Sprint(prefix, a.n%61) }

func (a arguments) newKey() string { return fmt.Sprint("new", a.n) }

var (
	allKinds = []string{"siblings", "strict", "lww", "merge", "linearizable", "linearizable~user"}
	// The linearizable busy key gets about 20 updates per second.
	busyKinds = slices.Concat(allKinds, allKinds[:4], slices.Repeat([]string{"linearizable"}, 9))
)

const busyUpdate = "busy update"

var calls = []call{
	{name: "get", run: get, buckets: allKinds},
	{name: "put", run: put, buckets: allKinds},
	{name: "delete", run: remove, buckets: allKinds},
	{name: "merge", run: merge, buckets: []string{"merge", "merge"}},
	{name: "create", run: create, buckets: allKinds, isConditional: true},
	{name: "quiet update", run: updateQuietKey, buckets: allKinds, isConditional: true},
	{name: busyUpdate, run: updateBusyKey, buckets: busyKinds, isConditional: true},
	{name: "unique", run: createUnique, buckets: []string{"linearizable", "linearizable~user"}, isCompound: true},
	{name: "free lock", run: holdFreeLock, buckets: []string{"siblings", "strict"}, isCompound: true},
	{name: "contended lock", run: holdContendedLock, buckets: []string{"siblings"}, isCompound: true, isContended: true},
	{name: "batch", run: batch, buckets: allKinds, isBatch: true},
	{name: "scan", run: scan, buckets: allKinds, isListing: true},
	{name: "query", run: query, buckets: allKinds, isListing: true},
}

// get reads a key that never changes, or the busy key, whose replicas often differ.
func get(ctx context.Context, a arguments) error {
	if a.n%3 == 0 {
		_, err := a.bucket.Get(ctx, a.busyKey, henge.ReadOptions{})
		return err
	}

	value, err := a.bucket.Get(ctx, storedKey(a.n/3), henge.ReadOptions{})
	if err != nil {
		return err
	}
	return checkStored(value)
}

var errWrongResult = errors.New("wrong result")

func checkStored(value henge.Value) error {
	if len(value.Siblings) != 1 || string(value.Siblings[0].Data) != storedValue {
		return fmt.Errorf("%w: %+v", errWrongResult, value.Siblings)
	}
	return nil
}

func put(ctx context.Context, a arguments) error {
	return a.write(ctx, henge.WriteOptions{}, func(o henge.WriteOptions) (henge.Receipt, error) {
		return a.bucket.Put(ctx, a.quietKey("plain"), fmt.Appendf(nil, `{"status":"paid","n":%d}`, a.n), o)
	})
}

func remove(ctx context.Context, a arguments) error {
	return a.write(ctx, henge.WriteOptions{}, func(o henge.WriteOptions) (henge.Receipt, error) {
		return a.bucket.Delete(ctx, a.quietKey("plain"), o)
	})
}

func merge(ctx context.Context, a arguments) error {
	return a.write(ctx, henge.WriteOptions{}, func(o henge.WriteOptions) (henge.Receipt, error) {
		return a.bucket.MergeWith(ctx, a.quietKey("views"), o, henge.Inc("n", 1))
	})
}

func create(ctx context.Context, a arguments) error {
	return a.write(ctx, henge.WriteOptions{IfNoneMatch: "*"}, func(o henge.WriteOptions) (henge.Receipt, error) {
		return a.bucket.Put(ctx, a.newKey(), []byte(`{"n":0}`), o)
	})
}

type counter struct {
	N int `json:"n"`
}

func counters(b kv.Bucket) kv.JSON[counter] {
	return kv.JSON[counter]{Bucket: b, Merge: func(values []counter) (counter, error) { return values[len(values)-1], nil }}
}

func increment(ctx context.Context, b kv.Bucket, key string) error {
	_, err := counters(b).Update(ctx, key, func(c counter) (counter, error) { return counter{c.N + 1}, nil })
	return err
}

func updateQuietKey(ctx context.Context, a arguments) error {
	return increment(ctx, a.bucket, a.quietKey("quiet"))
}

func updateBusyKey(ctx context.Context, a arguments) error {
	return increment(ctx, a.bucket, a.busyKey)
}

func createUnique(ctx context.Context, a arguments) error {
	type user struct{ Login string } // the bucket's other values have none, so they get no claims
	records := kv.Unique[user]{Records: a.bucket, Claims: a.claims, Value: func(u user) string { return u.Login }}
	return records.Create(ctx, a.newKey(), user{fmt.Sprint(a.n)})
}

func holdFreeLock(ctx context.Context, a arguments) error {
	if plain, ok := a.bucket.(*plainBucket); ok {
		return plain.holdLock(ctx, a.newKey())
	}
	return holdLock(ctx, a.bucket, a.newKey())
}

func holdContendedLock(ctx context.Context, a arguments) error {
	return holdLock(ctx, a.bucket, "lock")
}

func holdLock(ctx context.Context, b kv.Bucket, name string) error {
	lease, err := kv.Lock(ctx, b, name, kv.LockOptions{TTL: lockTTL, Holder: clientHost})
	if err != nil {
		return err
	}
	return lease.Unlock(ctx)
}

func batch(ctx context.Context, a arguments) error {
	items := []henge.Item{{Get: storedKey(a.n)}, {Get: storedKey(a.n + 1)}, {Delete: a.quietKey("batch0-")}}
	for i := range 3 {
		items = append(items, henge.Item{Put: a.quietKey(fmt.Sprintf("batch%d-", i)), Value: []byte(`{"n":0}`)})
	}

	var errs []error
	for i, result := range a.bucket.Batch(ctx, items, henge.BatchOptions{}) {
		if result.Err == nil && items[i].Get != "" {
			result.Err = checkStored(result.Value)
		}

		// An unknown outcome must not hide another item's failure.
		if result.Err != nil && !errors.Is(result.Err, henge.ErrWriteConflict) {
			return fmt.Errorf("item %d: %w", i, result.Err)
		}
		errs = append(errs, result.Err)
	}
	return errors.Join(errs...)
}

// Half of the listings select keys that never change, and the others keys that are being written.
func scan(ctx context.Context, a arguments) error {
	if a.n/4%2 == 0 {
		_, err := readPage(ctx, a, henge.ScanOptions{From: "busy"})
		return err
	}
	return checkStoredPage(readPage(ctx, a, henge.ScanOptions{Prefix: "stored/"}))
}

func query(ctx context.Context, a arguments) error {
	if a.n/4%2 == 0 {
		_, err := readPage(ctx, a, henge.ScanOptions{Query: &henge.Query{Index: "by-status", Equal: []any{"paid"}}})
		return err
	}
	return checkStoredPage(readPage(ctx, a, henge.ScanOptions{Query: &henge.Query{Index: "by-status", Equal: []any{"open"}}}))
}

func readPage(ctx context.Context, a arguments, o henge.ScanOptions) (page []henge.Entry, _ error) {
	o.Limit = pageSize
	o.Values = true
	for entry, err := range a.bucket.Scan(ctx, o) {
		if err != nil {
			return nil, err
		}
		page = append(page, entry)
	}
	return page, nil
}

func checkStoredPage(page []henge.Entry, err error) error {
	if err != nil {
		return err
	}
	for i := range pageSize {
		if len(page) != pageSize || page[i].Key != storedKey(i) || checkStored(page[i].Value) != nil {
			return fmt.Errorf("%w: %+v", errWrongResult, page)
		}
	}
	return nil
}

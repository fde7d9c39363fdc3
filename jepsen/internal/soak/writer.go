package soak

import (
	"context"
	crand "crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/replication/request"
)

const (
	// writesPerGrace is how often the average key is written in a grace period.
	writesPerGrace = 2
	// paddingBytes is large enough for a light load to cause flushes and compactions.
	paddingBytes = 6 << 10

	livePrefix     = "live/"
	expiringPrefix = "expiring/" // followed by the time of the write
	documentBucket = "documents"
)

// record is the value of a key.
type record struct {
	Count   int    `json:"count"` // the number of writes to the key
	Padding []byte `json:"padding"`
}

// writer is the only client that writes to its bucket, so it knows what every read must return.
//
// Each live key occupies a slot. A key in an even slot is never deleted, so that it accumulates pins and actors. One in
// an odd slot is eventually replaced by a key with a new name, so that only garbage collection removes its tombstone.
type writer struct {
	run         *run
	name        string
	bucket      *client.Bucket
	generations []int          // by slot: the number of keys that it has had before
	counts      map[string]int // by live key: the expected record.Count
}

func keyName(slot, generation int) string {
	return fmt.Sprintf("%s%d-%d", livePrefix, slot, generation)
}

// createBuckets creates and fills one bucket of each kind.
func (r *run) createBuckets(ctx context.Context) error {
	for _, kind := range []struct {
		name     string
		settings client.BucketChange
	}{
		{"siblings", client.BucketChange{Changes: new(true)}},
		{"lww", client.BucketChange{Policy: new("lww"), Changes: new(true)}},
		{documentBucket, client.BucketChange{Policy: new("merge"), Changes: new(true)}},
		{"linearizable", client.BucketChange{Linearizable: new(true)}},
	} {
		if _, err := r.Client.CreateBucket(ctx, kind.name, kind.settings); err != nil {
			return err
		}

		w := &writer{run: r, name: kind.name, bucket: r.Client.Bucket(kind.name), generations: make([]int, r.Keys), counts: make(map[string]int)}
		for slot := range r.Keys {
			if err := w.increment(ctx, keyName(slot, 0), ""); err != nil {
				return err
			}
		}
		r.writers = append(r.writers, w)
	}
	return nil
}

// step checks a random key, and then overwrites or replaces it.
func (w *writer) step(ctx context.Context) error {
	slot := rand.IntN(len(w.generations))
	key := keyName(slot, w.generations[slot])
	value, err := w.bucket.Get(ctx, key, request.ReadOptions{})
	if err != nil {
		return fmt.Errorf("get %s in %s: %w", key, w.name, err)
	}
	if got := countOf(value); got != w.counts[key] {
		return fmt.Errorf("%s in %s has %d siblings and the count %d, want the count %d", key, w.name, len(value.Siblings), got, w.counts[key])
	}

	if slot%2 == 0 || rand.IntN(2) == 0 {
		return w.increment(ctx, key, value.Context)
	}

	err = w.send(key, request.WriteOptions{Context: value.Context}, func(o request.WriteOptions) (request.Receipt, error) {
		return w.bucket.Delete(ctx, key, o)
	})
	delete(w.counts, key)
	w.generations[slot]++
	return errors.Join(err, w.increment(ctx, keyName(slot, w.generations[slot]), ""), w.putExpiring(ctx))
}

// increment raises a key's count, and replaces its padding.
func (w *writer) increment(ctx context.Context, key string, seen request.Context) error {
	w.counts[key]++
	next := record{Count: w.counts[key], Padding: make([]byte, paddingBytes)}
	crand.Read(next.Padding)
	data, err := json.Marshal(next)
	if err != nil {
		return err
	}

	return w.send(key, request.WriteOptions{Context: seen}, func(o request.WriteOptions) (request.Receipt, error) {
		if w.name == documentBucket {
			return w.bucket.MergeWith(ctx, key, o, request.Inc("count", 1), request.Set("padding", next.Padding))
		}
		return w.bucket.Put(ctx, key, data, o)
	})
}

func (w *writer) ttl() time.Duration { return w.run.Grace / 4 }

// putExpiring writes a key that is never written again.
func (w *writer) putExpiring(ctx context.Context) error {
	key := expiringPrefix + time.Now().UTC().Format(time.RFC3339Nano)
	return w.send(key, request.WriteOptions{TTL: w.ttl(), ContentType: "application/json"}, func(o request.WriteOptions) (request.Receipt, error) {
		return w.bucket.Put(ctx, key, []byte(`{"count":1}`), o)
	})
}

// send sends a write. It repeats one in four as if the response had been lost, which pins the operation.
func (w *writer) send(key string, o request.WriteOptions, attempt func(request.WriteOptions) (request.Receipt, error)) error {
	began := time.Now()
	w.run.writes.Add(1)
	receipt, err := attempt(o)

	if err == nil && rand.IntN(4) == 0 {
		w.run.retries.Add(1)
		o.OpID = receipt.OpID
		o.RetryAge = time.Since(began) + time.Millisecond
		_, err = attempt(o)
	}
	if err != nil {
		return fmt.Errorf("write %s in %s (retry age %v): %w", key, w.name, o.RetryAge, err)
	}
	return nil
}

// countOf returns a value's record.Count, or -1 unless the value is a single record.
func countOf(value request.Value) int {
	var r record
	if len(value.Siblings) != 1 || json.Unmarshal(value.Siblings[0].Data, &r) != nil {
		return -1
	}
	return r.Count
}

// checkBucket checks that the named bucket has exactly the writer's live keys, and none that should have expired.
func (w *writer) checkBucket(ctx context.Context, name string) error {
	oldestUnexpired := expiringPrefix + time.Now().Add(-w.ttl()-request.MaxTimeout).UTC().Format(time.RFC3339Nano)

	counts := make(map[string]int)
	for entry, err := range w.run.Client.Bucket(name).Scan(ctx, request.ScanOptions{Values: true}) {
		if err != nil {
			return fmt.Errorf("scan %s: %w", name, err)
		}
		if strings.HasPrefix(entry.Key, livePrefix) || entry.Key < oldestUnexpired {
			counts[entry.Key] = countOf(entry.Value)
		}
	}
	return w.compare("bucket "+name, counts)
}

// compare returns an error that names a key whose count differs from the expected one. A missing key counts as 0.
func (w *writer) compare(source string, counts map[string]int) error {
	union := maps.Clone(w.counts)
	maps.Copy(union, counts)
	for key := range union {
		if counts[key] != w.counts[key] {
			return fmt.Errorf("%s has the count %d for %s, want %d", source, counts[key], key, w.counts[key])
		}
	}
	return nil
}

package main

import (
	"context"
	cryptorand "crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
)

// This file runs the loads of conditional writes. Every value begins with a counter that each write increments, and after a
// turn each key's counter must equal its acknowledged writes. A write that is lost or applied twice therefore ends the
// run. So does one that fails, because the key's counter is then unknown.

const (
	counterBytes  = 8
	swapsPerBatch = 10
)

// conditionalStore is a client with conditional writes.
type conditionalStore interface {
	target
	// Read returns the value of a key, and stores its version in r.
	Read(ctx context.Context, r *record) ([]byte, error)
	// Swap writes each key if it still has the version in its record, and stores the new version there. A record without a
	// version requires that the key is absent.
	Swap(ctx context.Context, records []*record, values [][]byte) error
	// Update replaces the value of a key with what modify makes of it, and retries after a conflict.
	Update(ctx context.Context, key string, modify func(old []byte) []byte) error
}

// hasConditionalWrites is false for NATS, whose reads may be stale and so cannot verify a write.
func (s system) hasConditionalWrites() bool { return s.isHenge() || s.name == etcdName }

// record is a key and what its writers know about it.
type record struct {
	key      string
	etag     string        // its version in Henge
	revision int64         // its version in etcd
	writes   atomic.Uint64 // acknowledged
}

// newRecord returns a key that does not exist yet. Its name is random, because ascending ones would favour a B-tree.
func newRecord() *record { return &record{key: cryptorand.Text()} }

// conditionalWrite is one request of a load. It returns the keys that it has written.
type conditionalWrite func(ctx context.Context, t *conditionalTurn, size int) ([]*record, error)

// conditionalTurn is a target whose put is a conditional write of keys that it chooses itself.
type conditionalTurn struct {
	conditionalStore
	write   conditionalWrite
	records []*record
	idle    chan *record // the keys that no swap is writing

	mu      sync.Mutex
	written map[*record]bool
	failure error // the first one, also of the warm-up
}

// run runs one turn from this process, because the "henge bench" of another version has no conditional writes.
func (write conditionalWrite) run(ctx context.Context, c *cluster, l load) (p measurement, err error) {
	client, err := c.open(ctx)
	if err != nil {
		return p, err
	}
	defer func() { err = errors.Join(err, client.Close()) }()
	store, ok := client.(conditionalStore)
	if !ok {
		return p, fmt.Errorf("%s has no conditional writes", c.sys.name)
	}

	if c.records == nil {
		if err := c.createRecords(ctx, store, l); err != nil {
			return p, fmt.Errorf("create the keys: %w", err)
		}
	}

	t := newConditionalTurn(store, write, c.records)
	r, err := c.runLoad(ctx, t, l.Load)
	if err != nil {
		return p, err
	}
	return newMeasurement(r), t.verify(ctx)
}

// createRecords stores enough keys for every client to swap a batch at the same time.
func (c *cluster) createRecords(ctx context.Context, store conditionalStore, l load) error {
	for range max(l.Keys, l.Clients*swapsPerBatch) {
		c.records = append(c.records, newRecord())
	}

	t := &conditionalTurn{conditionalStore: store}
	err := forEachRecord(ctx, c.records, func(ctx context.Context, r *record) error {
		return t.swap(ctx, []*record{r}, l.Size)
	})
	if err != nil {
		return err
	}

	_, err = waitIdle(ctx, c.nodePIDs(), turnIdleInterval)
	return err
}

func newConditionalTurn(store conditionalStore, write conditionalWrite, records []*record) *conditionalTurn {
	t := &conditionalTurn{conditionalStore: store, write: write, records: records, idle: make(chan *record, len(records)), written: map[*record]bool{}}
	for _, i := range rand.Perm(len(records)) {
		t.idle <- records[i]
	}
	return t
}

// Put implements loadgen.Target.
func (t *conditionalTurn) Put(ctx context.Context, _ string, value []byte) error {
	ctx, cancel := context.WithTimeout(ctx, opTimeout)
	defer cancel()
	written, err := t.write(ctx, t, len(value))

	t.mu.Lock()
	defer t.mu.Unlock()
	for _, r := range written {
		t.written[r] = true
	}
	if t.failure == nil {
		t.failure = err
	}
	return err
}

func createKey(ctx context.Context, t *conditionalTurn, size int) ([]*record, error) {
	records := []*record{newRecord()}
	return records, t.swap(ctx, records, size)
}

func swapKey(ctx context.Context, t *conditionalTurn, size int) ([]*record, error) {
	return t.swapIdle(ctx, 1, size)
}

func swapBatch(ctx context.Context, t *conditionalTurn, size int) ([]*record, error) {
	return t.swapIdle(ctx, swapsPerBatch, size)
}

// swapIdle swaps n keys that no other client is writing, so that it needs no read and every swap must succeed.
func (t *conditionalTurn) swapIdle(ctx context.Context, n, size int) ([]*record, error) {
	records := make([]*record, n)
	for i := range records {
		records[i] = <-t.idle
	}

	err := t.swap(ctx, records, size)
	for _, r := range records {
		t.idle <- r
	}
	return records, err
}

// swap increments the counters of keys that the caller owns.
func (t *conditionalTurn) swap(ctx context.Context, records []*record, size int) error {
	values := make([][]byte, len(records))
	for i, r := range records {
		values[i] = newValue(size, r.writes.Load()+1)
	}
	if err := t.Swap(ctx, records, values); err != nil {
		return err
	}

	for _, r := range records {
		r.writes.Add(1)
	}
	return nil
}

// updateKey increments the counter of a random key, which other clients may be updating too.
func updateKey(ctx context.Context, t *conditionalTurn, size int) ([]*record, error) {
	r := t.records[rand.IntN(len(t.records))]
	err := t.Update(ctx, r.key, func(old []byte) []byte { return newValue(size, counterOf(old)+1) })
	if err == nil {
		r.writes.Add(1)
	}
	return []*record{r}, err
}

// verify checks the counter of each key that the turn has written. It also gives the records the versions that updates
// have left.
func (t *conditionalTurn) verify(ctx context.Context) error {
	if t.failure != nil {
		return fmt.Errorf("a conditional write failed: %w", t.failure)
	}

	return forEachRecord(ctx, slices.Collect(maps.Keys(t.written)), func(ctx context.Context, r *record) error {
		value, err := t.Read(ctx, r)
		if err != nil {
			return fmt.Errorf("verify key %s: %w", r.key, err)
		}
		if stored, acknowledged := counterOf(value), r.writes.Load(); stored != acknowledged {
			return fmt.Errorf("verify key %s: its value has %d writes, but %d were acknowledged", r.key, stored, acknowledged)
		}
		return nil
	})
}

// forEachRecord calls do concurrently, and returns the first error.
func forEachRecord(ctx context.Context, records []*record, do func(context.Context, *record) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(fillClients)
	for _, r := range records {
		group.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, opTimeout)
			defer cancel()
			return do(ctx, r)
		})
	}
	return group.Wait()
}

// newValue returns a value that begins with the counter. The rest is random, because a store could compress a batch whose
// keys shared the load generator's value.
func newValue(size int, counter uint64) []byte {
	value := binary.BigEndian.AppendUint64(make([]byte, 0, size+counterBytes), counter)
	for len(value) < size {
		value = binary.BigEndian.AppendUint64(value, rand.Uint64())
	}
	return value[:max(size, counterBytes)]
}

// counterOf returns 0 for a value without a counter, which no acknowledged write leaves.
func counterOf(value []byte) uint64 {
	if len(value) < counterBytes {
		return 0
	}
	return binary.BigEndian.Uint64(value)
}

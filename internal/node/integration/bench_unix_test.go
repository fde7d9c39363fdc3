//go:build unix

package integration

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
)

// BenchmarkEmbeddedPut compares the CPU time of a durable put to a single embedded node with that of a Set in bare
// Pebble, which has memtables of the same size.
func BenchmarkEmbeddedPut(b *testing.B) {
	b.Run("henge", func(b *testing.B) {
		node := must.Get(henge.Open(b.Context(), b.TempDir(), henge.Options{}))(b)
		defer func() { must.Do(b, node.Close()) }()
		must.Do(b, node.Ready(b.Context()))

		bucket := node.Bucket("default")
		measurePuts(b, func(key string, value []byte) error {
			_, err := bucket.Put(b.Context(), key, value, henge.WriteOptions{})
			return err
		})
	})

	b.Run("pebble", func(b *testing.B) {
		db := must.Get(pebble.Open(b.TempDir(), &pebble.Options{MemTableSize: 16 << 20}))(b)
		defer func() { must.Do(b, db.Close()) }()

		measurePuts(b, func(key string, value []byte) error { return db.Set([]byte(key), value, pebble.Sync) })
	})
}

// BenchmarkEmbeddedBatch reports the CPU time per key of a batch of 1,000 puts to a single embedded node, as a ratio to
// that of the same puts by 32 writers. The result is the median of the iterations.
func BenchmarkEmbeddedBatch(b *testing.B) {
	for _, size := range []int{100, 1 << 10} {
		b.Run(fmt.Sprintf("bytes=%d", size), func(b *testing.B) {
			node := must.Get(henge.Open(b.Context(), b.TempDir(), henge.Options{}))(b)
			defer func() { must.Do(b, node.Close()) }()
			must.Do(b, node.Ready(b.Context()))

			items := make([]henge.Item, 1000)
			for i := range items {
				items[i] = henge.Item{Put: benchKey(i), Value: make([]byte, size)}
			}
			var ratios []float64
			for b.Loop() {
				ratios = append(ratios, compareBatchWithPuts(b, node.Bucket("default"), items))
			}
			slices.Sort(ratios)
			b.ReportMetric(ratios[len(ratios)/2], "batch/put")
		})
	}
}

func compareBatchWithPuts(b *testing.B, bucket *henge.Bucket, items []henge.Item) float64 {
	b.Helper()
	start := processCPU(b)
	var writers sync.WaitGroup
	for part := range slices.Chunk(items, len(items)/32+1) {
		writers.Go(func() {
			for i := range part {
				if _, err := bucket.Put(b.Context(), part[i].Put, part[i].Value, henge.WriteOptions{}); err != nil {
					b.Error(err)
				}
			}
		})
	}
	writers.Wait()

	middle := processCPU(b)
	for _, result := range bucket.Batch(b.Context(), items, henge.BatchOptions{}) {
		must.Do(b, result.Err)
	}
	return float64(processCPU(b)-middle) / float64(middle-start)
}

// measurePuts writes 10,000 keys of 1 KiB, and reports the process's CPU time for b.N overwrites by 64 writers.
func measurePuts(b *testing.B, put func(key string, value []byte) error) {
	b.Helper()
	const writers, keys, valueBytes = 64, 10_000, 1 << 10
	values := make([]byte, keys*valueBytes)
	must.Get(rand.Read(values))(b)

	putAll := func(puts int) {
		var started atomic.Int64
		var all sync.WaitGroup
		for range writers {
			all.Go(func() {
				for n := started.Add(1); n <= int64(puts); n = started.Add(1) {
					key := n * 7919 % keys // a prime, so that the keys are not written in order
					value := bytes.Clone(values[key*valueBytes:][:valueBytes])
					if err := put(fmt.Sprintf("key-%d", key), value); err != nil {
						b.Error(err)
						return
					}
				}
			})
		}
		all.Wait()
	}

	putAll(keys)
	before := processCPU(b)
	b.ResetTimer()
	putAll(b.N)
	b.StopTimer()
	b.ReportMetric(float64((processCPU(b)-before).Microseconds())/float64(b.N), "cpu-µs/op")
}

func processCPU(b *testing.B) time.Duration {
	b.Helper()
	var usage syscall.Rusage
	must.Do(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// BenchmarkPartitionKey_Query reads the last ten keys of a partition key beside more and more other keys.
func BenchmarkPartitionKey_Query(b *testing.B) {
	for _, others := range []int{10_000, 1_000_000} {
		b.Run(fmt.Sprint(others), func(b *testing.B) {
			node := must.Get(henge.Open(b.Context(), b.TempDir(), henge.Options{}))(b)
			defer func() { must.Do(b, node.Close()) }()
			must.Do(b, node.Ready(b.Context()))
			orders := node.Bucket(ordersBucket)

			const ordersPerCustomer = 500
			for customer := range others / ordersPerCustomer {
				items := make([]henge.Item, ordersPerCustomer)
				for order := range items {
					items[order] = henge.Item{Put: fmt.Sprintf("c%d/%03d", customer, order), Value: make([]byte, 100)}
				}
				for _, result := range orders.Batch(b.Context(), items, henge.BatchOptions{Timeout: time.Minute}) {
					must.Do(b, result.Err)
				}
			}

			before := processCPU(b)
			for i := 0; b.Loop(); i++ {
				for _, err := range orders.Scan(b.Context(), lastTenOrders(i%customers)) {
					must.Do(b, err)
				}
			}
			b.ReportMetric(float64(processCPU(b)-before)/float64(b.N), "cpu-ns/op")
		})
	}
}

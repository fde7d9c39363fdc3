//go:build unix

package integration

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/must"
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

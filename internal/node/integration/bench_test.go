package integration

import (
	"fmt"
	"testing"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
)

// benchKeys is the number of keys written before the measurement starts.
const benchKeys = 1000

// benchCluster opens three nodes on an in-memory network and file system, in real time. Benchmarks therefore measure
// CPU cost, and their allocations include all three nodes and the in-memory files.
func benchCluster(b *testing.B) *henge.Bucket {
	b.Helper()
	memory := henge.NewMemory(3)
	var nodes []*henge.Node
	for i := range 3 {
		n := must.Get(memory.Open(b.Context(), fmt.Sprintf("n%d", i+1), henge.Options{Partitions: 256, AntiEntropyInterval: -1}))(b)
		b.Cleanup(func() {
			if err := n.Close(); err != nil {
				b.Error(err)
			}
		})
		nodes = append(nodes, n)
	}
	for _, n := range nodes {
		must.Do(b, n.Ready(b.Context()))
	}
	bucket := nodes[0].Bucket("default")
	for i := range benchKeys {
		must.Get(bucket.Put(b.Context(), benchKey(i), make([]byte, 1<<10), henge.WriteOptions{W: henge.All}))(b)
	}
	return bucket
}

func benchKey(i int) string { return fmt.Sprintf("key-%d", i%benchKeys) }

// BenchmarkPut measures 1 KiB puts by one client, with N=3 and W=2.
func BenchmarkPut(b *testing.B) {
	bucket, value := benchCluster(b), make([]byte, 1<<10)
	b.ReportAllocs()
	i := 0
	for b.Loop() {
		must.Get(bucket.Put(b.Context(), benchKey(i), value, henge.WriteOptions{}))(b)
		i++
	}
}

// BenchmarkGet measures 1 KiB gets by one client, with N=3.
func BenchmarkGet(b *testing.B) {
	bucket := benchCluster(b)
	for _, r := range []henge.Count{1, 2} {
		b.Run(fmt.Sprintf("r=%d", r), func(b *testing.B) {
			b.ReportAllocs()
			i := 0
			for b.Loop() {
				must.Get(bucket.Get(b.Context(), benchKey(i), henge.ReadOptions{R: r}))(b)
				i++
			}
		})
	}
}

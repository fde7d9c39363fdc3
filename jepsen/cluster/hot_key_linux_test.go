//go:build long

package cluster

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

const hotBucket = "hot"

// BenchmarkHotKey compares writes to one key with uncontended ones. The results are medians of the iterations, so use
// -benchtime=5x or more. HENGE_BINARY selects another build.
func BenchmarkHotKey(b *testing.B) {
	for _, isLinearizable := range []bool{false, true} {
		b.Run(fmt.Sprintf("linearizable=%t", isLinearizable), func(b *testing.B) {
			c := Run(b, Options{Nodes: 3, Binary: os.Getenv("HENGE_BINARY")})
			clients := openHotBucket(b, c, client.BucketChange{Linearizable: &isLinearizable})

			// A linearizable key is paced at about 1,000 writes per second, and rejects what waits for half a second.
			writers := 512
			if isLinearizable {
				writers = 128
			}

			samples := map[string][]float64{}
			add := func(name string, value float64) { samples[name] = append(samples[name], value) }
			for round := 0; b.Loop(); round++ {
				alone, _ := measureUpdates(b, clients[:1], fmt.Sprint("alone", round))
				contended, merges := measureUpdates(b, clients, fmt.Sprint("contended", round))
				add("rate16/rate1", contended/alone)
				add("merges/update", merges)

				// The concurrent puts also fill the history of a linearizable key.
				hotKey := fmt.Sprint("hot", round)
				sameKey := func(int) string { return hotKey }
				hotRate, failed := measureConcurrentPuts(b, clients, writers, sameKey)
				coldRate, _ := measureConcurrentPuts(b, clients, writers, strconv.Itoa)
				add("hot-rate/cold-rate", hotRate/coldRate)
				add("failed-puts", float64(failed))

				hot := sequentialPutCPU(b, c, clients[0], sameKey)
				add("hot-cpu/cold-cpu", hot/sequentialPutCPU(b, c, clients[0], strconv.Itoa))
			}

			for name, values := range samples {
				slices.Sort(values)
				b.ReportMetric(values[len(values)/2], name)
			}
			b.ReportMetric(slices.Max(samples["failed-puts"]), "failed-puts") // a median would hide them
		})
	}
}

// openHotBucket creates the bucket, and opens it through 16 separate clients.
func openHotBucket(b *testing.B, c *Cluster, settings client.BucketChange) (clients []*client.Bucket) {
	b.Helper()
	for i := range 16 {
		opened := must.Get(client.New(client.Options{URLs: []string{c.Nodes()[0].URL}}))(b)
		b.Cleanup(func() { must.Do(b, opened.Close()) })
		if i == 0 {
			must.Get(opened.CreateBucket(b.Context(), hotBucket, settings))(b)
		}
		clients = append(clients, opened.Bucket(hotBucket))
	}
	return clients
}

// measureUpdates lets the clients share the increments of a new counter, and checks its final value.
func measureUpdates(b *testing.B, clients []*client.Bucket, key string) (perSecond, mergesPerUpdate float64) {
	b.Helper()
	const updates = 480
	var merges atomic.Int64
	increment := func(siblings []request.Sibling) ([]byte, error) {
		merges.Add(1)
		n, err := strconv.Atoi(cmp.Or(string(request.Value{Siblings: siblings}.Latest()), "0"))
		return []byte(strconv.Itoa(n + 1)), err
	}

	began := time.Now()
	var group errgroup.Group
	for _, bucket := range clients {
		group.Go(func() (err error) {
			for i := 0; i < updates/len(clients) && err == nil; i++ {
				_, err = bucket.Update(b.Context(), key, increment)
			}
			return err
		})
	}
	must.Do(b, group.Wait())
	elapsed := time.Since(began)

	if got := string(must.Get(clients[0].Get(b.Context(), key, request.ReadOptions{}))(b).Latest()); got != strconv.Itoa(updates) {
		b.Fatalf("the counter is %s after %d increments", got, updates)
	}
	return updates / elapsed.Seconds(), float64(merges.Load()) / updates
}

// measureConcurrentPuts lets each writer send eight puts. With 128 writers, they fill the history of a linearizable key.
func measureConcurrentPuts(b *testing.B, clients []*client.Bucket, writers int, keyOf func(int) string) (perSecond float64, failures int64) {
	b.Helper()
	puts := 8 * writers
	began := time.Now()

	var failed atomic.Int64
	var group errgroup.Group
	group.SetLimit(writers)
	for i := range puts {
		group.Go(func() error {
			_, err := clients[i%len(clients)].Put(b.Context(), keyOf(i), []byte(bulkValue), request.WriteOptions{})
			if err != nil {
				failed.Add(1)
			}
			return err
		})
	}

	if err := group.Wait(); err != nil {
		b.Logf("first failed put: %v", err)
	}
	return float64(int64(puts)-failed.Load()) / time.Since(began).Seconds(), failed.Load()
}

// sequentialPutCPU returns the seconds of CPU that the nodes spend on a fixed number of puts by one client.
func sequentialPutCPU(b *testing.B, c *Cluster, bucket *client.Bucket, keyOf func(int) string) float64 {
	b.Helper()
	before := clusterCPU(b, c)
	for i := range 300 {
		must.Get(bucket.Put(b.Context(), keyOf(i), []byte(bulkValue), request.WriteOptions{}))(b)
	}
	return (clusterCPU(b, c) - before).Seconds()
}

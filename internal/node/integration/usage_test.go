package integration

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// recordBytes is the size of a key from usageKey with a value from usageValue.
const recordBytes = 1000

var usageValue = make([]byte, recordBytes-len(usageKey(0)))

func usageKey(i int) string { return fmt.Sprintf("k%05d", i) }

func usageOf(t *testing.T, n *henge.Node, bucket string) (b request.BucketUsage, estimated bool) {
	t.Helper()
	usage := must.Get(n.Usage(t.Context()))(t)
	for _, b := range usage.Buckets {
		if b.Name == bucket {
			return b, usage.Estimated
		}
	}
	t.Fatalf("bucket %s is not in %+v", bucket, usage)
	return b, false
}

// Sizes are exact after overwrites, deletes, a crash and a rebalance, and are labelled as estimates while a node is down.
func TestUsage_FollowsData(t *testing.T) {
	must.SkipUnlessLong(t)
	withCluster(t, 5, func(t *testing.T, c *testCluster) {
		ctx, n := t.Context(), c.nodes[0]
		for i := range 500 {
			must.Get(c.nodes[i%5].Bucket("carts").Put(ctx, usageKey(i%400), usageValue, henge.WriteOptions{}))(t)
		}
		for i := range 100 {
			must.Get(n.Bucket("carts").Delete(ctx, usageKey(i), henge.WriteOptions{}))(t)
		}
		_, _ = n.Bucket("carts").Get(ctx, "missing", henge.ReadOptions{}) // not an error of the bucket
		_, _ = n.Bucket("carts").Get(ctx, "", henge.ReadOptions{})        // an invalid key is one
		time.Sleep(time.Minute)
		want := request.BucketUsage{Name: "carts", Keys: 300, Bytes: 300 * recordBytes, Requests: 602, Errors: 1}
		if got, estimated := usageOf(t, n, "carts"); got != want || estimated {
			t.Errorf("usage is %+v, estimated: %t; want %+v", got, estimated, want)
		}

		c.close(4)
		if got, estimated := usageOf(t, n, "carts"); !estimated || math.Abs(float64(got.Bytes)/float64(want.Bytes)-1) > 0.1 {
			t.Errorf("with a node down, usage is %+v, estimated: %t", got, estimated)
		}
		must.Do(t, c.disks[4].Remove("node/TREES")) // as after a crash
		c.open(4)
		c.waitReady()
		must.Do(t, n.Stage(ctx, henge.LayoutStep{Verb: ring.VerbRemove, Node: "n4"}))
		must.Do(t, n.Apply(ctx, must.Get(n.Plan(ctx))(t).Hash))
		for n.Status(ctx).Changing {
			time.Sleep(time.Second)
		}
		time.Sleep(10 * time.Second)
		if got, estimated := usageOf(t, n, "carts"); got.Keys != want.Keys || got.Bytes != want.Bytes || estimated {
			t.Errorf("after a rebalance, usage is %+v, estimated: %t", got, estimated)
		}

		must.Do(t, n.DropBucket(ctx, "carts"))
		must.Get(n.CreateBucket(ctx, "carts", henge.BucketChange{}))(t)
		if got, _ := usageOf(t, n, "carts"); got != (request.BucketUsage{Name: "carts"}) {
			t.Errorf("a recreated bucket has %+v", got)
		}
	})
}

// One bucket is written through every node until all of them reject it, while another bucket has no errors.
func TestQuota_IsolatesBuckets(t *testing.T) {
	must.SkipUnlessLong(t)
	const quotaKeys = 400
	for nodes, maxKeys := range map[int]int64{3: quotaKeys + 6, 6: quotaKeys * 13 / 10} {
		withCluster(t, nodes, func(t *testing.T, c *testCluster) {
			ctx, n := t.Context(), c.nodes[0]
			time.Sleep(time.Minute) // the cluster reaches the format level for quotas
			must.Get(n.CreateBucket(ctx, "logs", henge.BucketChange{QuotaBytes: new(int64(quotaKeys * recordBytes))}))(t)
			var writers sync.WaitGroup
			var next atomic.Int64
			for _, node := range c.nodes {
				writers.Go(func() {
					for i := int(next.Add(1)); i < 2*quotaKeys; i = int(next.Add(1)) {
						if _, err := node.Bucket("logs").Put(ctx, usageKey(i), usageValue, henge.WriteOptions{}); err != nil && (!errors.Is(err, henge.ErrQuotaExceeded) || henge.OutcomeOf(err) != request.None) {
							t.Errorf("put in the limited bucket: %v", err)
						}
						if _, err := node.Bucket("default").Put(ctx, usageKey(i%20), nil, henge.WriteOptions{}); err != nil {
							t.Errorf("put in the other bucket: %v", err)
						}
						time.Sleep(time.Millisecond) // so that no replica falls behind
					}
				})
			}
			writers.Wait()
			if got, _ := usageOf(t, n, "logs"); got.Keys < quotaKeys || got.Keys > maxKeys || got.Errors != got.Requests-got.Keys {
				t.Errorf("%d nodes: usage is %+v, want %d to %d keys", nodes, got, quotaKeys, maxKeys)
			}
			for i := range quotaKeys / 2 {
				must.Get(n.Bucket("logs").Delete(ctx, usageKey(i), henge.WriteOptions{}))(t)
			}
			must.Get(n.Bucket("logs").Put(ctx, "again", usageValue, henge.WriteOptions{}))(t)
		})
	}
}

// A full bucket rejects merges too, but a replica that missed writes still receives them.
func TestQuota_AllowsRepair(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		ctx, n := t.Context(), c.nodes[0]
		time.Sleep(time.Minute)
		must.Get(n.CreateBucket(ctx, "docs", henge.BucketChange{Policy: new("merge")}))(t)
		c.close(2)
		for i := range 10 {
			must.Get(n.Bucket("docs").Merge(ctx, usageKey(i), henge.Inc("n", 1)))(t)
		}
		must.Get(n.SetBucket(ctx, "docs", henge.BucketChange{QuotaBytes: new(int64(1))}))(t)
		if _, err := n.Bucket("docs").Merge(ctx, usageKey(0), henge.Inc("m", 1)); !errors.Is(err, henge.ErrQuotaExceeded) {
			t.Errorf("merge returned %v", err)
		}
		c.open(2)
		time.Sleep(time.Minute)
		if largest := c.nodes[2].Status(ctx).LargestBuckets; len(largest) != 1 || largest[0].Keys != 10 {
			t.Errorf("the replica that was down has %+v", largest)
		}
	})
}

// Equal replicas report the same data size, although a restart has changed the size of one's files.
func TestUsage_EqualReplicas(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		ctx, n := t.Context(), c.nodes[0]
		for _, bucket := range []string{"a", "b"} {
			must.Get(n.Bucket(bucket).Put(ctx, "k", make([]byte, 100), henge.WriteOptions{W: henge.All}))(t)
		}
		c.close(2)
		c.open(2)
		time.Sleep(time.Minute)

		var want int64
		for _, b := range n.Status(ctx).LargestBuckets {
			want += b.Bytes
		}
		for i, node := range must.Get(n.View(ctx))(t).Nodes {
			if got := node.Figures.DataBytes; got == nil || *got != want || want < 200 {
				t.Errorf("node %d reports %+v, want %d bytes of data", i, node.Figures, want)
			}
		}
	})
}

// Metrics and status name only the largest buckets, however many there are.
func TestUsage_BoundedReports(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, c *testCluster) {
		n := c.nodes[0]
		for i := range 110 {
			must.Get(n.Bucket(usageKey(i)).Put(t.Context(), "k", make([]byte, i), henge.WriteOptions{}))(t)
		}
		_, _ = n.Bucket("unknown").Get(t.Context(), "k", henge.ReadOptions{})
		series := 0
		for _, family := range must.Get(n.Metrics().Gather())(t) {
			if strings.HasPrefix(family.GetName(), "henge_bucket_") {
				series += len(family.GetMetric())
			}
		}
		if bytes := gatherMetrics(t, n)["henge_bucket_bytes"]; series != 400 || bytes != (11+110)*50 {
			t.Errorf("%d series for %v bytes, want 100 per metric for the largest buckets", series, bytes)
		}
		if largest := n.Status(t.Context()).LargestBuckets; len(largest) != 3 || largest[0].Name != usageKey(109) || largest[2].Bytes != 108 {
			t.Errorf("the largest buckets are %+v", largest)
		}
	})
}

// fillBucket puts small values until the bucket rejects one, and returns the number of keys.
func fillBucket(t *testing.T, b *henge.Bucket, o henge.WriteOptions) int {
	t.Helper()
	for i := range 1000 {
		_, err := b.Put(t.Context(), usageKey(i), []byte(`{"a":"some text","b":1}`), o)
		if errors.Is(err, henge.ErrQuotaExceeded) {
			return i
		}
		must.Do(t, err)
		time.Sleep(time.Millisecond) // so that no replica falls behind
	}
	t.Fatal("the bucket accepted values far beyond its quota")
	return 0
}

// Expired values stop counting even if their space cannot be reclaimed: they are small, documents, or on a lone replica.
func TestQuota_ExpiredValuesDoNotCount(t *testing.T) {
	must.SkipUnlessLong(t)
	for _, nodes := range []int{1, 3} {
		withCluster(t, nodes, func(t *testing.T, c *testCluster) {
			time.Sleep(time.Minute) // the cluster reaches the format level for quotas
			for _, policy := range []string{"lww", "siblings", "merge"} {
				must.Get(c.nodes[0].CreateBucket(t.Context(), policy, henge.BucketChange{Policy: &policy, QuotaBytes: new(int64(1000))}))(t)
				fill := func() int { return fillBucket(t, c.nodes[0].Bucket(policy), henge.WriteOptions{TTL: 30 * time.Second}) }
				capacity := fill()

				time.Sleep(25 * time.Second)
				if _, err := c.nodes[0].Bucket(policy).Put(t.Context(), "new", []byte(`{"a":1}`), henge.WriteOptions{}); !errors.Is(err, henge.ErrQuotaExceeded) {
					t.Errorf("%d nodes, %s: before the expiry, a put returned %v", nodes, policy, err)
				}

				for _, restart := range []bool{false, true} {
					if restart {
						c.close(0)
						c.open(0)
						c.waitReady()
						time.Sleep(25 * time.Second)
					}
					time.Sleep(7 * time.Second)
					if got, _ := usageOf(t, c.nodes[0], policy); got.Keys != 0 || got.Bytes != 0 {
						t.Errorf("%d nodes, %s: after the expiry, usage is %+v", nodes, policy, got)
					}
					if got := fill(); got != capacity {
						t.Errorf("%d nodes, %s: after the expiry, the bucket took %d keys, want %d", nodes, policy, got, capacity)
					}
				}
			}
		})
	}
}

// A full bucket accepts the writes that do not grow it, through any node, and the status and the log name it.
func TestQuota_FullBucket(t *testing.T) {
	var log strings.Builder
	logger := slog.New(slog.NewTextHandler(&log, nil))
	withClusterOptions(t, 3, func(o *henge.Options) { o.Logger = logger }, func(t *testing.T, c *testCluster) {
		ctx := t.Context()
		time.Sleep(time.Minute)
		for _, policy := range []string{"lww", "siblings", "merge"} {
			must.Get(c.nodes[0].CreateBucket(ctx, policy, henge.BucketChange{Policy: &policy, QuotaBytes: new(int64(1000))}))(t)
			fillBucket(t, c.nodes[0].Bucket(policy), henge.WriteOptions{})
			must.Get(c.nodes[0].SetBucket(ctx, policy, henge.BucketChange{QuotaBytes: new(int64(100))}))(t)

			for i, n := range c.nodes {
				b := n.Bucket(policy)
				if _, err := b.Put(ctx, usageKey(i), []byte(`{"a":"a longer text","b":1}`), henge.WriteOptions{}); !errors.Is(err, henge.ErrQuotaExceeded) {
					t.Errorf("%s: a larger value returned %v", policy, err)
				}
				must.Get(b.Put(ctx, usageKey(i), []byte(`{"a":"same size","b":2}`), henge.WriteOptions{}))(t)
				must.Get(b.Update(ctx, usageKey(i), func([]henge.Sibling) ([]byte, error) { return []byte(`{"a":"less","b":3}`), nil }))(t)
				if policy == "merge" {
					must.Get(b.Merge(ctx, usageKey(i), henge.Drop("a")))(t)
				}
			}

			time.Sleep(5 * time.Second)
			want := fmt.Sprintf("bucket %q has reached its quota", policy)
			if todo := fmt.Sprint(must.Get(c.nodes[0].View(ctx))(t).Verdict.Todo); !strings.Contains(todo, want) {
				t.Errorf("the advice lacks %q: %s", want, todo)
			}
			synctest.Wait()
			if n := len(regexp.MustCompile(`bucket is full.* bucket=`+policy).FindAllString(log.String(), -1)); n != len(c.nodes) {
				t.Errorf("%d warnings name the bucket %s, want one from each node", n, policy)
			}

			must.Get(c.nodes[0].SetBucket(ctx, policy, henge.BucketChange{QuotaBytes: new(int64(0))}))(t)
			if alarms := c.nodes[0].Status(ctx).Alarms; len(alarms) > 0 {
				t.Errorf("alarms without a quota: %q", alarms)
			}
		}
	})
}

package write_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/datapath/read"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// nodeBucket is the request.Keys of one bucket at one node.
type nodeBucket struct {
	node *nodetest.Node
	name string
}

func (b nodeBucket) Get(ctx context.Context, key string, o request.ReadOptions) (request.Value, error) {
	return b.node.Get(ctx, b.name, key, o)
}

func (b nodeBucket) Put(ctx context.Context, key string, value []byte, o request.WriteOptions) (request.Receipt, error) {
	return b.node.Put(ctx, b.name, key, value, o)
}

func putEverywhere(t *testing.T, n *nodetest.Node, key storage.Key, value string, ttl time.Duration) {
	t.Helper()
	must.Get(n.Put(t.Context(), key.Bucket, key.Key, []byte(value), request.WriteOptions{TTL: ttl, W: request.All}))(t)
}

// appendAround appends "+" to a value with Update, and calls between after the first read.
func appendAround(t *testing.T, n *nodetest.Node, key storage.Key, between func()) {
	t.Helper()
	must.Get(request.Update(t.Context(), nodeBucket{n, key.Bucket}, key.Key, func(old []request.Sibling) ([]byte, error) {
		between()
		between = func() {}
		return []byte(string(request.Value{Siblings: old}.Latest()) + "+"), nil
	}))(t)
}

func expectValue(t *testing.T, n *nodetest.Node, key storage.Key, value string, ttl time.Duration) {
	t.Helper()
	if got, left := n.ValueAndTTL(t, key.Bucket, key.Key); got != value || left != max(ttl, 0) {
		t.Errorf("got %q with the TTL %v, want %q with %v (0s is none)", got, left, value, max(ttl, 0))
	}
}

// storeAt joins an object into the stores of nodes, as if no other replica had received that write yet.
func storeAt(t *testing.T, key storage.Key, o *causal.Object, nodes ...*nodetest.Node) {
	t.Helper()
	for _, n := range nodes {
		must.Get(n.Replica.JoinLocal(t.Context(), key, o, storage.KindJoin))(t)
	}
}

// renewAt stores a renewal at some replicas only.
func renewAt(t *testing.T, key storage.Key, ttl time.Duration, nodes ...*nodetest.Node) {
	t.Helper()
	expiry := int64(0)
	if ttl > 0 {
		expiry = time.Now().Add(ttl).UnixMilli()
	}
	storeAt(t, key, must.Get(nodes[0].Store.Read(t.Context(), key))(t).Renew(expiry), nodes...)
}

var renewalCases = map[string]struct{ before, renewed time.Duration }{
	"first expiry": {request.NoTTL, time.Hour},
	"longer":       {5 * time.Minute, time.Hour},
	"shorter":      {2 * time.Hour, time.Hour},
	"persist":      {5 * time.Minute, request.NoTTL},
}

// A renewal between the read and the write of an update stands, as in both serial orders, and anti-entropy
// does not change that.
func TestUpdate_ConcurrentRenewal(t *testing.T) {
	must.SkipUnlessLong(t)
	type race func(t *testing.T, key storage.Key, p []*nodetest.Node, ttl time.Duration)
	races := map[string]race{
		"same coordinator": func(t *testing.T, key storage.Key, p []*nodetest.Node, ttl time.Duration) {
			appendAround(t, p[0], key, func() { p[0].MustRenew(t, key, ttl) })
		},
		"forwarded": func(t *testing.T, key storage.Key, p []*nodetest.Node, ttl time.Duration) {
			appendAround(t, p[1], key, func() { p[2].MustRenew(t, key, ttl) })
		},
		"coordinator missed it": func(t *testing.T, key storage.Key, p []*nodetest.Node, ttl time.Duration) {
			appendAround(t, p[0], key, func() { renewAt(t, key, ttl, p[1], p[2]) })
		},
	}
	for raceName, run := range races {
		for name, tc := range renewalCases {
			t.Run(raceName+"/"+name, func(t *testing.T) {
				nodetest.RunWithBucket(t, ring.PolicyLWW, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
					putEverywhere(t, p[0], key, "1", tc.before)
					run(t, key, p, tc.renewed)
					expectValue(t, p[0], key, "1+", tc.renewed)
					time.Sleep(10 * time.Minute)
					expectValue(t, p[2], key, "1+", tc.renewed-10*time.Minute)
				})
			})
		}
	}
}

// Another coordinator's renewal reaches the replicas after an update has been prepared. The update's coordinator learns
// of it only from their acks, and applies it to the new value.
func TestUpdate_RenewalBetweenPhases(t *testing.T) {
	nodetest.RunWithLatency(t, 3, ring.PolicyLWW, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		putEverywhere(t, p[0], key, "1", 5*time.Minute)
		old := must.Get(p[0].Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{}))(t)
		expires := old.Siblings[0].Expires

		update := request.WriteOptions{IfMatch: old.ETag, IfExpires: &expires, ExpiresAt: expires}
		prepared := p[0].PrepareWrite(t, datapath.OpPut, key, "2", update)
		renewAt(t, key, time.Hour, p[1], p[2])
		must.Get(prepared.Commit(t))(t)

		if value, left := p[2].ValueAndTTL(t, key.Bucket, key.Key); value != "2" || left < 59*time.Minute {
			t.Errorf("got %q with the TTL %v, want the new value with the renewed hour", value, left)
		}
	})
}

// A primary and a fallback acknowledge a renewal, while the other primaries accept an update. The new value has the renewed
// expiry once the network has healed, whichever of the two reaches a replica first, and keeps its bytes.
func TestUpdate_RenewalAcrossPartition(t *testing.T) {
	must.SkipUnlessLong(t)
	for name, tc := range renewalCases {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, 5, func(t *testing.T, c *nodetest.Cluster) {
				key, nodes := c.CreateBucketAndKey(t, ring.PolicyLWW)
				p, fallbacks := nodes[:3], nodes[3:]
				minority, majority := []*nodetest.Node{p[0], fallbacks[0]}, []*nodetest.Node{p[1], p[2], fallbacks[1]}
				value := strings.Repeat("v", 64<<10) // too large to be cached with the metadata
				putEverywhere(t, p[0], key, value, tc.before)

				c.SplitNetwork(minority, majority)
				p[0].MustRenew(t, key, tc.renewed)
				renewedAt := time.Now()
				appendAround(t, p[1], key, func() {})
				appendAround(t, p[2], key, func() {})

				// This replica meets the renewal without the help of a read, which would bring the value along.
				storeAt(t, key, must.Get(p[0].Store.Read(t.Context(), key))(t), p[2])
				for _, n := range minority {
					c.HealAround(n, majority...)
				}
				time.Sleep(10*time.Minute - time.Since(renewedAt))

				for _, n := range p {
					stored := must.Get(n.Store.Read(t.Context(), key))(t)
					if live := stored.Live(time.Now().UnixMilli()); len(live) != 1 || string(live[0].Value) != value+"++" {
						t.Fatalf("%s has %d live values, want the updated one", n.Host, len(live))
					}
				}
				if _, left := p[0].ValueAndTTL(t, key.Bucket, key.Key); left != max(tc.renewed-10*time.Minute, 0) {
					t.Errorf("the TTL is %v, want ten minutes less than %v", left, tc.renewed)
				}
			})
		})
	}
}

// A network partition outlasts the old expiry, so the updated value expires on its side. The renewal revives it afterwards,
// because its bytes have not been freed.
func TestUpdate_RenewalAfterLongPartition(t *testing.T) {
	nodetest.Run(t, 5, func(t *testing.T, c *nodetest.Cluster) {
		key, nodes := c.CreateBucketAndKey(t, ring.PolicyLWW)
		p, fallbacks := nodes[:3], nodes[3:]
		minority, majority := []*nodetest.Node{p[0], fallbacks[0]}, []*nodetest.Node{p[1], p[2], fallbacks[1]}
		value := strings.Repeat("v", storage.MinReclaimBytes)
		putEverywhere(t, p[0], key, value, time.Minute)

		c.SplitNetwork(minority, majority)
		p[0].MustRenew(t, key, time.Hour)
		renewedAt := time.Now()
		appendAround(t, p[1], key, func() {})
		time.Sleep(2 * time.Minute)

		for _, n := range minority {
			c.HealAround(n, majority...)
		}
		time.Sleep(10*time.Minute - time.Since(renewedAt))
		for _, n := range p {
			if got, left := n.ValueAndTTL(t, key.Bucket, key.Key); got != value+"+" || left != 50*time.Minute {
				t.Errorf("%s returns %d bytes with the TTL %v, want the updated value with 50 minutes", n.Host, len(got), left)
			}
		}
	})
}

// The value's old expiry passes between the read and the write. The update starts from nothing, unless a renewal
// has kept the value alive; and it does not revive a value that a renewal has let expire.
func TestUpdate_ValueExpiresMeanwhile(t *testing.T) {
	for name, tc := range map[string]struct {
		before, renewed time.Duration
		want            string
		wantTTL         time.Duration
	}{
		"not renewed": {before: time.Minute, want: "+"},
		"extended":    {before: time.Minute, renewed: time.Hour, want: "1+", wantTTL: 58 * time.Minute},
		"shortened":   {before: request.NoTTL, renewed: time.Minute, want: "+"},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.RunWithBucket(t, ring.PolicyLWW, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
				putEverywhere(t, p[0], key, "1", tc.before)
				appendAround(t, p[1], key, func() {
					if tc.renewed != 0 {
						p[2].MustRenew(t, key, tc.renewed)
					}
					time.Sleep(2 * time.Minute)
				})
				expectValue(t, p[0], key, tc.want, tc.wantTTL)
			})
		})
	}
}

// In a merge bucket an empty update sets the expiry. It creates new dots, so the ETag alone protects it.
func TestUpdate_ConcurrentDocumentRenewal(t *testing.T) {
	nodetest.RunWithBucket(t, ring.PolicyMerge, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		putEverywhere(t, p[0], key, `{"a":1}`, time.Minute)
		first := true
		must.Get(request.Update(t.Context(), nodeBucket{p[0], key.Bucket}, key.Key, func([]request.Sibling) ([]byte, error) {
			if first {
				first = false
				must.Do(t, p[1].MergeUpdate(t, key, `{}`, request.WriteOptions{TTL: time.Hour}))
			}
			return []byte(`{"a":2}`), nil
		}))(t)
		expectValue(t, p[0], key, `{"a":2}`, time.Hour)
	})
}

// IfExpires holds for the expiry that a quorum has, even if the coordinator has missed that renewal.
func TestIfExpires_StaleCoordinator(t *testing.T) {
	nodetest.RunWithBucket(t, ring.PolicyLWW, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		putEverywhere(t, p[0], key, "1", time.Minute)
		renewAt(t, key, request.NoTTL, p[1], p[2])
		put := func(o request.WriteOptions) error {
			_, err := p[0].Put(t.Context(), key.Bucket, key.Key, []byte("2"), o)
			return err
		}
		must.Do(t, put(request.WriteOptions{IfMatch: "*", IfExpires: &time.Time{}}))
		if err := put(request.WriteOptions{IfMatch: "*", IfExpires: new(time.Now())}); !errors.Is(err, request.ErrPrecondition) {
			t.Errorf("with another expiry: got %v, want ErrPrecondition", err)
		}
		if err := put(request.WriteOptions{IfExpires: &time.Time{}}); !errors.Is(err, request.ErrBadValue) {
			t.Errorf("without IfMatch: got %v, want ErrBadValue", err)
		}
	})
}

// Another coordinator's update reaches the other replicas after a renewal has read the key, and before its write
// arrives. The renewal is then applied to the new value.
func TestRenew_ValueReplacedInFlight(t *testing.T) {
	for name, o := range map[string]request.WriteOptions{
		"unconditional": {TTL: time.Hour},
		"conditional":   {TTL: time.Hour, IfExpires: &time.Time{}},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.RunWithBucket(t, ring.PolicyLWW, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
				putEverywhere(t, p[0], key, "1", request.NoTTL)
				n, old := p[1], must.Get(p[1].Store.Read(t.Context(), key))(t)
				if o.IfExpires != nil {
					o.IfMatch = read.ETagOf(old.Siblings)
				}
				prepared := n.PrepareWrite(t, datapath.OpRenew, key, "", o)
				update := causal.Write{Dot: causal.Dot{Actor: 7, Counter: 1}, Stamp: old.MaxStamp().Next(), Op: causal.OpID{7}, Value: []byte("2"), Epoch: old.Epoch}
				storeAt(t, key, old.Put(update), p[0], p[2])
				must.Get(prepared.Commit(t))(t)
				expectValue(t, p[0], key, "2", time.Hour)
			})
		})
	}
}

// A value that arrives after a renewal has read the key is renewed, and keeps its bytes.
func TestRenew_ValueArrivesAfterRead(t *testing.T) {
	nodetest.RunWithBucket(t, ring.PolicyLWW, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		renewal := p[0].PrepareWrite(t, datapath.OpRenew, key, "", request.WriteOptions{TTL: time.Hour})
		value := strings.Repeat("v", 64<<10) // too large to be cached with the metadata
		putEverywhere(t, p[0], key, value, time.Minute)

		must.Get(renewal.Commit(t))(t)
		expectValue(t, p[1], key, value, time.Hour)
	})
}

package write_test

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// expectOnEveryNode checks that an r=1 read at each node returns want, and that scans list the key unless want is
// empty.
func expectOnEveryNode(t *testing.T, c *nodetest.Cluster, key, want string) {
	t.Helper()
	synctest.Wait()
	for _, n := range c.Nodes {
		n.MustGet(t, key, want, request.ReadOptions{R: 1})
		listed := false
		for e, err := range n.Scan(t.Context(), "default", request.ScanOptions{}) {
			if err != nil {
				t.Fatal(err)
			}
			listed = listed || e.Key == key
		}
		if listed != (want != "") {
			t.Errorf("%s lists the key: %v, but its value is %q", n.Host, listed, want)
		}
	}
}

func TestExpiry_HidesValue(t *testing.T) {
	const ttl = 10 * time.Second
	for name, tc := range map[string]struct {
		options func() request.WriteOptions
		bucket  time.Duration // the bucket's default TTL
		never   bool
	}{
		"a TTL":                        {options: func() request.WriteOptions { return request.WriteOptions{TTL: ttl} }},
		"an absolute time":             {options: func() request.WriteOptions { return request.WriteOptions{ExpiresAt: time.Now().Add(ttl)} }},
		"the bucket's TTL":             {bucket: ttl, options: func() request.WriteOptions { return request.WriteOptions{} }},
		"a TTL overrides the bucket's": {bucket: time.Hour, options: func() request.WriteOptions { return request.WriteOptions{TTL: ttl} }},
		"NoTTL overrides the bucket's": {bucket: ttl, never: true, options: func() request.WriteOptions { return request.WriteOptions{TTL: request.NoTTL} }},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, 5, func(t *testing.T, c *nodetest.Cluster) {
				key, p, others := c.NthKey(0)
				if tc.bucket != 0 {
					must.Get(p[0].SetBucket(t.Context(), "default", func(b ring.Bucket) (ring.Bucket, error) {
						b.TTLMillis = tc.bucket.Milliseconds()
						return b, nil
					}))(t)
					synctest.Wait()
				}

				o := tc.options()
				o.W, o.Return = request.All, true
				start := time.Now()
				receipt := others[0].MustPut(t, key, "v", o) // forwarded
				want := start.Add(ttl).UTC()
				if got := receipt.Value.Siblings[0].Expires; !got.Equal(want) && !tc.never || tc.never && !got.IsZero() {
					t.Fatalf("it expires at %v, want %v", got, want)
				}

				time.Sleep(time.Until(want) - time.Millisecond)
				expectOnEveryNode(t, c, key, "v")

				time.Sleep(time.Millisecond)
				if tc.never {
					expectOnEveryNode(t, c, key, "v")
					return
				}
				for i, n := range c.Nodes {
					if v, err := n.Get(t.Context(), "default", key, request.ReadOptions{R: 1}); !errors.Is(err, request.ErrNotFound) || v.Context == "" {
						t.Errorf("node %d: %+v, %v; want nothing, with a context", i, v, err)
					}
				}
				expectOnEveryNode(t, c, key, "")

				e := must.Get(others[0].Explainer.Explain(t.Context(), "default", key))(t)
				for _, r := range e.Replicas[:3] {
					if len(r.Siblings) != 1 || r.Siblings[0].Shown || !r.Siblings[0].Expires.Equal(want) {
						t.Errorf("explained as %+v, want one that expired at %v", r.Siblings, want)
					}
				}
			})
		})
	}
}

// Preconditions and updates treat an expired value as absent.
func TestExpiry_ExpiredValueIsAbsent(t *testing.T) {
	for name, tc := range map[string]struct {
		ops func(t *testing.T, c *nodetest.Cluster, key string, p []*nodetest.Node, expired request.Value)
	}{
		"If-None-Match succeeds": {func(t *testing.T, _ *nodetest.Cluster, key string, p []*nodetest.Node, _ request.Value) {
			if r := p[1].MustPut(t, key, "new", request.WriteOptions{IfNoneMatch: "*", W: request.All}); !r.Created {
				t.Error("the receipt does not report the key as created")
			}
		}},
		"If-Match on its ETag fails": {func(t *testing.T, _ *nodetest.Cluster, key string, p []*nodetest.Node, expired request.Value) {
			if _, err := p[1].Put(t.Context(), "default", key, []byte("x"), request.WriteOptions{IfMatch: expired.ETag}); !errors.Is(err, request.ErrPrecondition) {
				t.Errorf("put with the expired value's ETag: %v", err)
			}
			p[1].MustPut(t, key, "new", request.WriteOptions{W: request.All})
		}},
		"an update sees no value": {func(t *testing.T, _ *nodetest.Cluster, key string, p []*nodetest.Node, _ request.Value) {
			_, err := request.Update(t.Context(), bucketClient{p[2], "default"}, key, func(s []request.Sibling) ([]byte, error) {
				if len(s) > 0 {
					t.Errorf("the update was passed %v", s)
				}
				return []byte("new"), nil
			})
			if err != nil {
				t.Error(err)
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
				key, p, _ := c.NthKey(0)
				p[0].MustPut(t, key, "old", request.WriteOptions{TTL: time.Second, W: request.All})
				v := p[1].MustGet(t, key, "old", request.ReadOptions{})
				time.Sleep(time.Second)
				tc.ops(t, c, key, p, v)
				expectOnEveryNode(t, c, key, "new")
			})
		})
	}
}

// When one of two siblings expires, the other remains, with the ETag of a single value.
func TestExpiry_OneOfTwoSiblings(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		key, p, _ := c.NthKey(0)
		first := p[0].MustPut(t, key, "a", request.WriteOptions{W: request.All})
		p[0].MustPut(t, key, "b", request.WriteOptions{W: request.All, Context: first.Context, TTL: time.Second})
		p[1].MustPut(t, key, "c", request.WriteOptions{W: request.All, Context: first.Context})
		expectOnEveryNode(t, c, key, "b+c")
		time.Sleep(time.Second)
		expectOnEveryNode(t, c, key, "c")
		if v := p[2].MustGet(t, key, "c", request.ReadOptions{}); v.ETag != v.Siblings[0].ID {
			t.Errorf("ETag is %s, want that of the remaining value", v.ETag)
		}
	})
}

// A retry does not extend the expiry, whether or not its coordinator knows the operation. A retry that arrives after
// the expiry still succeeds.
func TestExpiry_NotExtendedByRetry(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		key, p, _ := c.NthKey(0)
		o := request.WriteOptions{TTL: 10 * time.Second, OpID: "op", W: request.All}
		expires := time.Now().Add(o.TTL)
		p[0].MustPut(t, key, "v", o)
		time.Sleep(5 * time.Second)
		p[1].MustPut(t, key, "v", o)
		time.Sleep(time.Until(expires) - time.Millisecond)
		expectOnEveryNode(t, c, key, "v")
		time.Sleep(time.Millisecond)
		expectOnEveryNode(t, c, key, "")

		key, p, _ = c.NthKey(1)
		c.Disconnect(p[0], p[1:]...)
		o = request.WriteOptions{TTL: 10 * time.Second, OpID: "op2", W: 1}
		p[0].MustPut(t, key, "v", o)
		time.Sleep(5 * time.Second)
		p[1].MustPut(t, key, "v", o) // this node has not seen the first attempt
		c.Reconnect(p[0], p[1:]...)
		time.Sleep(3 * time.Second)
		p[2].MustGet(t, key, "v", request.ReadOptions{R: request.All})
		synctest.Wait()
		time.Sleep(2 * time.Second)
		expectOnEveryNode(t, c, key, "")

		key, p, _ = c.NthKey(2)
		o = request.WriteOptions{ExpiresAt: time.Now().Add(time.Second), OpID: "op3", W: request.All}
		p[0].MustPut(t, key, "v", o)
		time.Sleep(2 * time.Second)
		p[0].MustPut(t, key, "v", o)
		o.OpID = "op4"
		if _, err := p[0].Put(t.Context(), "default", key, []byte("v"), o); !errors.Is(err, request.ErrBadValue) || request.OutcomeOf(err) != request.None {
			t.Errorf("put of an expired value: %v, outcome %s", err, request.OutcomeOf(err))
		}
	})
}

// An expired value does not reappear on a node whose wall clock is set back.
func TestExpiry_ClockSetBack(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		key, p, _ := c.NthKey(0)
		p[0].MustPut(t, key, "v", request.WriteOptions{TTL: 10 * time.Second, W: request.All})
		time.Sleep(10 * time.Second)
		expectOnEveryNode(t, c, key, "")
		p[1].ClockOffset.Store(int64(-5 * time.Second))
		expectOnEveryNode(t, c, key, "")
	})
}

// The digest covers the expiry, so replicas that differ only in that are repaired.
func TestExpiry_CoveredByDigest(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		key, p, _ := c.NthKey(0)
		p[0].MustPut(t, key, "v", request.WriteOptions{W: request.All, TTL: time.Minute})
		o := must.Get(p[0].Store.Read(t.Context(), storage.Key{Bucket: "default", Key: key}))(t)
		other := *o
		other.Siblings = slices.Clone(o.Siblings)
		other.Siblings[0].Expiry++
		secret := p[0].Agent.ClusterState().Secret
		if o.Digest(secret, "default", key) == other.Digest(secret, "default", key) {
			t.Error("objects with different expiries have the same digest")
		}
	})
}

// Rewriting a key's current value changes its expiry under every policy, and so does an empty document update.
func TestExpiry_ChangedByRewrite(t *testing.T) {
	for _, policy := range []string{ring.PolicySiblings, ring.PolicyLWW, ring.PolicyMerge} {
		t.Run(policy, func(t *testing.T) {
			nodetest.RunWithBucket(t, policy, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
				put := func(n *nodetest.Node, ttl time.Duration) {
					t.Helper()
					must.Get(n.Put(t.Context(), key.Bucket, key.Key, []byte(`{"a":1}`), request.WriteOptions{TTL: ttl}))(t)
				}
				lives := func(after time.Duration, want bool) {
					t.Helper()
					time.Sleep(after)
					value, err := p[2].Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{})
					if err != nil && !errors.Is(err, request.ErrNotFound) || (len(value.Siblings) == 1) != want {
						t.Errorf("%d values, %v; want one: %v", len(value.Siblings), err, want)
					}
				}
				put(p[0], 0)
				put(p[1], 2*time.Second)
				lives(time.Second, true)
				lives(2*time.Second, false)
				put(p[0], 2*time.Second)
				put(p[2], 0)
				lives(time.Minute, true)
				if policy != ring.PolicyMerge {
					return
				}
				must.Get(p[1].Merge(t.Context(), key.Bucket, key.Key, []byte(`{"patch":{}}`), request.WriteOptions{TTL: 2 * time.Second}))(t)
				lives(time.Second, true)
				lives(2*time.Second, false)
			})
		})
	}
}

package write_test

import (
	"errors"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// A write with a causal context replaces exactly the versions that the context covers. One without replaces all that
// its coordinator stores.
func TestContext_DeterminesReplacedVersions(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		key, p, _ := c.NthKey(0)
		all := request.WriteOptions{W: request.All}
		first := p[0].MustPut(t, key, "a", all)
		p[1].MustPut(t, key, "b", all) // replaces "a"
		p[0].MustGet(t, key, "b", request.ReadOptions{R: request.All})
		p[2].MustPut(t, key, "c", request.WriteOptions{W: request.All, Context: first.Context}) // concurrent with "b"
		v := p[1].MustGet(t, key, "b+c", request.ReadOptions{R: request.All})
		p[0].MustPut(t, key, "d", request.WriteOptions{W: request.All, Context: v.Context})
		p[1].MustGet(t, key, "d", request.ReadOptions{R: request.All})
		other, q, _ := c.NthKey(1)
		if _, err := q[0].Put(t.Context(), "default", other, nil, request.WriteOptions{Context: v.Context}); !errors.Is(err, request.ErrBadContext) {
			t.Errorf("put with the context of another key: %v", err)
		}
	})
}

// A receipt carries a context and an ETag only if they cover no sibling that the client has not seen.
func TestReceipt_ContextCoversNoUnseenSibling(t *testing.T) {
	for name, tc := range map[string]struct {
		again   bool // the second write is retried
		shown   bool // the write requests the value, which includes the concurrent sibling
		covered bool
	}{
		"concurrent sibling":             {},
		"concurrent sibling and retry":   {again: true},
		"concurrent sibling is returned": {shown: true, covered: true},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
				key, p, _ := c.NthKey(0)
				first := p[0].MustPut(t, key, "a", request.WriteOptions{W: request.All})
				if first.Context == "" {
					t.Fatal("no context although the write is the only value")
				}
				p[1].MustPut(t, key, "rival", request.WriteOptions{W: request.All})
				o := request.WriteOptions{W: request.All, Context: first.Context, OpID: "op", Return: tc.shown}
				second := p[2].MustPut(t, key, "b", o)
				if tc.again {
					second = p[0].MustPut(t, key, "b", o)
				}
				if (second.Context != "") != tc.covered || second.Siblings != 2 {
					t.Fatalf("receipt %+v, want a context: %v", second, tc.covered)
				}
				if (second.ETag != "") != tc.covered {
					t.Errorf("ETag %q, want one: %v", second.ETag, tc.covered)
				}
				if tc.covered && (second.Value == nil || second.Value.Context != second.Context) {
					t.Errorf("the value returned is %+v", second.Value)
				}
			})
		})
	}
}

// A retry gets the same context as the original write, or none if that write has been replaced since.
func TestReceipt_Retry(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		key, p, _ := c.NthKey(0)
		o := request.WriteOptions{W: request.All, OpID: "op"}
		first := p[0].MustPut(t, key, "a", o)
		if again := p[1].MustPut(t, key, "a", o); again.Context != first.Context || again.Context == "" {
			t.Errorf("a retry's context is %q, the first's %q", again.Context, first.Context)
		}
		p[0].MustPut(t, key, "b", request.WriteOptions{W: request.All, Context: first.Context})
		if again := p[1].MustPut(t, key, "a", o); again.Context != "" {
			t.Error("the retry of a replaced write returned a context that covers the newer value")
		}
	})
}

// A delete without a context removes what a quorum read finds, not only what its coordinator stores.
func TestDelete_WithoutContextReadsFirst(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		key, p, _ := c.NthKey(0)
		nodetest.StoreVersion(t, key, "v", 1, p[1], p[2])
		if r, err := p[1].Delete(t.Context(), "default", "nothing", request.WriteOptions{}); err != nil || r.Context != "" {
			t.Errorf("delete of a missing key: %+v, %v", r, err)
		}
		must.Get(p[0].Delete(t.Context(), "default", key, request.WriteOptions{W: request.All}))(t)
		for _, n := range p {
			if got := n.StoredValues(t, key); got != "†" {
				t.Errorf("%s stores %q", n.Host, got)
			}
		}
	})
}

// A delivered object is merged into the replica's copy, however old it is.
func TestDeliver_NeverOverwrites(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		key, p, _ := c.NthKey(0)
		p[0].MustPut(t, key, "new", request.WriteOptions{W: request.All})
		must.Do(t, p[0].Peers.Deliver(t.Context(), p[1].Self, "default", key, nodetest.SampleObject(p[0].Agent.ClusterState())))
		if got := p[1].StoredValues(t, key); got != "new+x" {
			t.Errorf("the node stores %q", got)
		}
	})
}

// Two clients both read a missing key and then write it. Both values survive as siblings, even if the bucket did not
// exist at the time of the reads.
func TestEmptyContext_ReplacesNothing(t *testing.T) {
	for name, bucket := range map[string]string{"existing bucket": "default", "auto-created bucket": "new"} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, 5, func(t *testing.T, c *nodetest.Cluster) {
				c.UpdateSettings(t, func(s *ring.Settings) { s.AutoBuckets = true }, c.Nodes...)
				key, p, others := c.NthKey(0)
				for _, at := range [][2]*nodetest.Node{{p[0], p[0]}, {p[0], p[1]}, {others[0], p[2]}, {others[0], others[1]}} {
					key += "'"
					first, second := at[0].MustMiss(t, bucket, key), at[1].MustMiss(t, bucket, key)
					for value, o := range map[string]struct {
						at   *nodetest.Node
						seen request.Context
					}{"a": {at[0], first}, "b": {at[1], second}} {
						must.Get(o.at.Put(t.Context(), bucket, key, []byte(value), request.WriteOptions{Context: o.seen, W: request.All}))(t)
					}
					v, err := p[0].Get(t.Context(), bucket, key, request.ReadOptions{R: request.All})
					if err != nil || len(v.Siblings) != 2 {
						t.Errorf("puts at %s and %s left %d values, %v; want both", at[0].Host, at[1].Host, len(v.Siblings), err)
					}
				}
			})
		})
	}
}

// The context of a read that found a tombstone covers that tombstone, but no later write.
func TestContext_CoversTombstone(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		key, p, _ := c.NthKey(0)
		all := request.WriteOptions{W: request.All}
		p[0].MustPut(t, key, "old", all)
		must.Get(p[0].Delete(t.Context(), "default", key, all))(t)
		seen := request.WriteOptions{W: request.All, Context: p[1].MustMiss(t, "default", key)}
		p[0].MustPut(t, key, "a", seen)
		if got := p[2].StoredValues(t, key); got != "a" {
			t.Errorf("a replica stores %q, want the tombstone replaced", got)
		}
		p[1].MustPut(t, key, "b", seen)
		p[2].MustGet(t, key, "a+b", request.ReadOptions{R: request.All})
	})
}

// A delete with an empty context deletes nothing and writes no tombstone.
func TestEmptyContext_DeletesNothing(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		c.UpdateSettings(t, func(s *ring.Settings) { s.AutoBuckets = true }, c.Nodes...)
		key, p, _ := c.NthKey(0)
		for _, bucket := range []string{"new", "default"} {
			o := request.WriteOptions{Context: p[0].MustMiss(t, bucket, key)}
			if r, err := p[0].Delete(t.Context(), bucket, key, o); err != nil || r.Siblings != 0 || r.Acks < 2 {
				t.Errorf("delete of a missing key: %+v, %v", r, err)
			}
			must.Get(p[1].Put(t.Context(), bucket, key, []byte("v"), request.WriteOptions{W: request.All}))(t)
			if r, err := p[2].Delete(t.Context(), bucket, key, o); err != nil || r.Siblings != 1 || r.Acks < 2 {
				t.Errorf("delete of an unseen value: %+v, %v", r, err)
			}
			o.IfMatch = "other"
			if _, err := p[2].Delete(t.Context(), bucket, key, o); !errors.Is(err, request.ErrPrecondition) {
				t.Errorf("delete with a wrong ETag: %v", err)
			}
		}
		nodetest.Settle()
		for _, n := range p {
			if got := n.StoredValues(t, key); got != "v" {
				t.Errorf("%s stores %q, want the value and no tombstone", n.Host, got)
			}
		}
	})
}

// A bucket that requires a context accepts that of a read which found nothing.
func TestEmptyContext_SatisfiesRequireContext(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		c.UpdateSettings(t, func(s *ring.Settings) { s.AutoBuckets = true }, c.Nodes...)
		key, p, _ := c.NthKey(0)
		early := p[0].MustMiss(t, "careful", key)
		must.Get(p[0].CreateBucket(t.Context(), ring.Bucket{Name: "careful", RequireContext: true}))(t)
		nodetest.Settle()
		put := func(seen request.Context) error {
			_, err := p[1].Put(t.Context(), "careful", key, []byte("v"), request.WriteOptions{Context: seen})
			return err
		}
		late := p[1].MustMiss(t, "careful", key)
		if err := put(""); !errors.Is(err, request.ErrContextRequired) {
			t.Errorf("without a context: %v", err)
		}
		for when, seen := range map[string]request.Context{"before the bucket was created": early, "afterwards": late} {
			if err := put(seen); err != nil {
				t.Errorf("with a context read %s: %v", when, err)
			}
		}
		if err := put(p[0].MustMiss(t, "other", key)); !errors.Is(err, request.ErrBadContext) {
			t.Errorf("with the context of another bucket: %v", err)
		}
	})
}

// putEqualSiblings writes the same value through two nodes, each with an empty context.
func putEqualSiblings(t *testing.T, c *nodetest.Cluster, key string, a, b *nodetest.Node, o, p request.WriteOptions) (first, second request.Receipt) {
	t.Helper()
	o.Context = a.MustMiss(t, "default", key)
	p.Context, o.W, p.W = o.Context, request.All, request.All
	return a.MustPut(t, key, "same", o), b.MustPut(t, key, "same", p)
}

// Siblings that a client could not tell apart appear as one value in gets, scans, explanations and preconditions.
func TestEqualSiblings_ReturnedAsOneValue(t *testing.T) {
	nodetest.Run(t, 5, func(t *testing.T, c *nodetest.Cluster) {
		key, p, others := c.NthKey(0)
		o := request.WriteOptions{ContentType: "text/plain", Meta: map[string]string{"a": "b"}}
		_, receipt := putEqualSiblings(t, c, key, p[0], p[1], o, o)

		if receipt.Siblings != 1 || receipt.Context == "" || receipt.ETag == "" {
			t.Errorf("receipt of the second put: %+v, want a single value", receipt)
		}
		if got := p[2].StoredValues(t, key); got != "same+same" {
			t.Fatalf("a replica stores %q", got)
		}

		for _, n := range append(p, others...) {
			for _, o := range []request.ReadOptions{{}, {R: request.All}, {NoValue: true}, {R: request.All, NoValue: true}} {
				v, err := n.Get(t.Context(), "default", key, o)
				if err != nil || len(v.Siblings) != 1 || v.ETag != receipt.ETag || v.Siblings[0].ID != receipt.ETag || (v.Siblings[0].Data == nil) != o.NoValue {
					t.Errorf("%s reads %+v with %+v, %v", n.Host, v, o, err)
				}
			}
			for _, values := range []bool{true, false} {
				for e, err := range n.Scan(t.Context(), "default", request.ScanOptions{Values: values}) {
					if err != nil || len(e.Value.Siblings) != 1 || e.Value.ETag != receipt.ETag || (e.Value.Siblings[0].Data != nil) != values {
						t.Errorf("%s lists %+v, %v", n.Host, e, err)
					}
				}
			}
			e, err := n.Explainer.Explain(t.Context(), "default", key)
			if err != nil {
				t.Fatal(err)
			}
			for _, a := range e.Answers {
				if len(a.Values) != 1 || !a.Complete {
					t.Errorf("%s explains a read with r=%d as %+v", n.Host, a.R, a)
				}
			}
			if _, err := n.Put(t.Context(), "default", key, []byte("x"), request.WriteOptions{IfNoneMatch: receipt.ETag}); !errors.Is(err, request.ErrPrecondition) {
				t.Errorf("put at %s with If-None-Match on the shared ETag: %v", n.Host, err)
			}
		}

		p[2].MustPut(t, key, "next", request.WriteOptions{IfMatch: receipt.ETag, Context: receipt.Context, W: request.All})
		if got := p[0].StoredValues(t, key); got != "next" {
			t.Errorf("after a put with the context of both a replica stores %q", got)
		}
	})
}

// Equal siblings appear as one value even if no replica stores both yet.
func TestEqualSiblings_OnDifferentReplicas(t *testing.T) {
	nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
		key, p, _ := c.NthKey(0)
		nodetest.StoreVersion(t, key, "same", 1, p[0])
		nodetest.StoreVersion(t, key, "same", 2, p[1], p[2])
		header, err := p[0].Get(t.Context(), "default", key, request.ReadOptions{R: request.All, NoValue: true})
		if err != nil || len(header.Siblings) != 1 || header.Siblings[0].Data != nil {
			t.Errorf("HEAD: %+v, %v", header, err)
		}
		for e, err := range p[0].Scan(t.Context(), "default", request.ScanOptions{}) {
			if err != nil || len(e.Value.Siblings) != 1 {
				t.Errorf("scan entry: %+v, %v", e, err)
			}
		}
		if e, err := p[0].Explainer.Explain(t.Context(), "default", key); err != nil || len(e.Answers[2].Values) != 1 {
			t.Errorf("an explanation: %+v, %v", e.Answers, err)
		}
		p[0].MustGet(t, key, "same", request.ReadOptions{R: request.All})
		nodetest.Settle()
	})
}

// Siblings that differ in any attribute that clients see are all returned.
func TestEqualSiblings_DifferentAttributes(t *testing.T) {
	in := time.Now().Add(1000 * time.Hour)
	for name, o := range map[string][2]request.WriteOptions{
		"content type":     {{ContentType: "a"}, {ContentType: "b"}},
		"user metadata":    {{Meta: map[string]string{"a": "b"}}, {Meta: map[string]string{"a": "c"}}},
		"expiry time":      {{ExpiresAt: in}, {ExpiresAt: in.Add(time.Second)}},
		"only one expires": {{ExpiresAt: in}, {}},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, 3, func(t *testing.T, c *nodetest.Cluster) {
				key, p, _ := c.NthKey(0)
				if _, second := putEqualSiblings(t, c, key, p[0], p[1], o[0], o[1]); second.Siblings != 2 || second.Context != "" {
					t.Errorf("receipt of the second put: %+v", second)
				}
				p[2].MustGet(t, key, "same+same", request.ReadOptions{})
			})
		})
	}
}

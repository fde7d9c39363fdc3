package write_test

import (
	"errors"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// autoDocument is a key in a bucket with the TTL scope "auto", and its nodes in preference order. The tests write through the
// second, so that the first has only what was forwarded to it.
type autoDocument struct {
	t       *testing.T
	cluster *nodetest.Cluster
	key     storage.Key
	nodes   []*nodetest.Node
}

func withAutoDocument(t *testing.T, size int, defaultTTL time.Duration, f func(d autoDocument)) {
	nodetest.Run(t, size, func(t *testing.T, c *nodetest.Cluster) {
		key, nodes := c.CreateBucketAndKey(t, ring.PolicyMerge)
		d := autoDocument{t, c, key, nodes}
		d.setBucket(ring.TTLScopeAuto, defaultTTL)
		f(d)
	})
}

func (d autoDocument) setBucket(scope string, defaultTTL time.Duration) {
	must.Get(d.nodes[0].SetBucket(d.t.Context(), d.key.Bucket, func(b ring.Bucket) (ring.Bucket, error) {
		b.TTLScope = scope
		b.TTLMillis = defaultTTL.Milliseconds()
		return b, nil
	}))(d.t)
	nodetest.Settle()
}

func (d autoDocument) put(value string, ttl time.Duration) {
	d.t.Helper()
	must.Get(d.nodes[1].Put(d.t.Context(), d.key.Bucket, d.key.Key, []byte(value), request.WriteOptions{TTL: ttl}))(d.t)
	nodetest.Settle()
}

func (d autoDocument) update(text string, ttl time.Duration) {
	d.t.Helper()
	d.updateOn(1, text, ttl)
}

func (d autoDocument) updateOn(node int, text string, ttl time.Duration) {
	d.t.Helper()
	must.Do(d.t, d.nodes[node].MergeUpdate(d.t, d.key, text, request.WriteOptions{TTL: ttl}))
}

// wantAfter waits, and then checks the document, which is "" if it is absent.
func (d autoDocument) wantAfter(delay time.Duration, want string) {
	d.t.Helper()
	time.Sleep(delay)
	if got, _ := d.nodes[2].ValueAndTTL(d.t, d.key.Bucket, d.key.Key); got != want {
		d.t.Errorf("got %q, want %q", got, want)
	}
}

// whileSplit runs f while the nodes with the given ranks are cut off from the others.
func (d autoDocument) whileSplit(first, second int, f func()) {
	minority := []*nodetest.Node{d.nodes[first], d.nodes[second]}
	var majority []*nodetest.Node
	for i, n := range d.nodes {
		if i != first && i != second {
			majority = append(majority, n)
		}
	}

	d.cluster.SplitNetwork(minority, majority)
	f()
	for _, n := range minority {
		d.cluster.Reconnect(n, majority...)
	}
}

// A cart that was begun with a put or a renewal keeps its older fields while updates with a TTL arrive.
func TestAutoTTL_CartInUse(t *testing.T) {
	const ttl = 4 * time.Second
	for name, begin := range map[string]func(autoDocument){
		"put": func(d autoDocument) { d.put(`{"owner":"alice"}`, ttl) },
		"renewal": func(d autoDocument) {
			d.update(`{"set":{"owner":"alice"}}`, ttl)
			d.update(`{"patch":{}}`, ttl)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withAutoDocument(t, 3, 0, func(d autoDocument) {
				begin(d)
				for range 3 {
					time.Sleep(ttl / 2)
					d.update(`{"inc":{"tea":1}}`, ttl)
				}
				d.wantAfter(ttl/2, `{"owner":"alice","tea":3}`)
				d.wantAfter(ttl, "")
			})
		})
	}
}

// Without a default TTL, the fields of a document that has had only updates expire separately, whatever the key had before.
func TestAutoTTL_Visitors(t *testing.T) {
	for name, prepare := range map[string]func(autoDocument){
		"new key": func(autoDocument) {},
		"expired cart": func(d autoDocument) {
			d.put(`{"a":1}`, time.Second)
			time.Sleep(time.Second)
		},
		"deleted cart": func(d autoDocument) {
			d.put(`{"a":1}`, time.Hour)
			must.Get(d.nodes[1].Delete(d.t.Context(), d.key.Bucket, d.key.Key, request.WriteOptions{}))(d.t)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withAutoDocument(t, 3, 0, func(d autoDocument) {
				prepare(d)
				d.update(`{"add":{"seen":["ann"]}}`, 2*time.Second)
				d.update(`{"add":{"seen":["bob"]}}`, 5*time.Second)
				d.wantAfter(3*time.Second, `{"seen":["bob"]}`)
				if _, left := d.nodes[2].ValueAndTTL(d.t, d.key.Bucket, d.key.Key); left != 2*time.Second {
					d.t.Errorf("the document has %v left, want the 2s of its last field", left)
				}

				d.update(`{"patch":{}}`, 5*time.Second)
				d.wantAfter(3*time.Second, `{"seen":["bob"]}`)
			})
		})
	}
}

// A field that is added to a document that was put with a TTL expires with it, unless the update removes the expiry.
func TestAutoTTL_AddedField(t *testing.T) {
	withAutoDocument(t, 3, 0, func(d autoDocument) {
		d.put(`{"a":1}`, 2*time.Second)
		d.update(`{"set":{"b":1}}`, 0)
		d.wantAfter(2*time.Second, "")

		d.put(`{"a":1}`, 2*time.Second)
		d.update(`{"set":{"b":1}}`, request.NoTTL)
		d.wantAfter(2*time.Second, `{"a":1,"b":1}`)
	})
}

// The short TTL of an update deletes only the field that it writes, or is rejected.
func TestAutoTTL_ShortLivedField(t *testing.T) {
	const setCode = `{"set":{"code":"X"}}`
	for name, prepare := range map[string]func(autoDocument){
		"permanent document": func(d autoDocument) { d.put(`{"tags":["a"]}`, 0) },
		"cart":               func(d autoDocument) { d.put(`{"tags":["a"]}`, time.Hour) },
		"default set later": func(d autoDocument) {
			d.put(`{"tags":["a"]}`, 0)
			d.setBucket(ring.TTLScopeAuto, time.Hour)
		},
		"scope changed to field": func(d autoDocument) {
			d.put(`{"tags":["a"]}`, time.Hour)
			d.put(`{"tags":["a"]}`, 0)
			d.setBucket("", 0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withAutoDocument(t, 3, 0, func(d autoDocument) {
				prepare(d)
				d.update(`{"add":{"tags":[]}}`, time.Second) // it writes nothing, but is no renewal
				d.update(setCode, time.Second)
				d.wantAfter(0, `{"code":"X","tags":["a"]}`)
				d.wantAfter(2*time.Second, `{"tags":["a"]}`)
			})
		})
	}

	t.Run("default TTL", func(t *testing.T) {
		withAutoDocument(t, 3, time.Hour, func(d autoDocument) {
			d.update(`{"set":{"owner":"alice"}}`, 0)
			for i, n := range d.nodes {
				if err := n.MergeUpdate(d.t, d.key, setCode, request.WriteOptions{TTL: time.Second}); !errors.Is(err, request.ErrBadUpdate) {
					d.t.Errorf("through node %d: got %v, want ErrBadUpdate", i, err)
				}
			}

			// The two remedies that the error names.
			d.update(`{"set":{"code":"X"},"ttl":{"code":"1s"}}`, 0)
			d.wantAfter(2*time.Second, `{"owner":"alice"}`)
			d.update(`{"patch":{}}`, time.Second)
			d.wantAfter(2*time.Second, "")
		})
	})
}

// An increment whose TTL renews the document also renews a counter that had a shorter one.
func TestAutoTTL_IncrementRenewsCounter(t *testing.T) {
	withAutoDocument(t, 3, 0, func(d autoDocument) {
		d.put(`{"a":1}`, 5*time.Second)
		d.update(`{"inc":{"n":1}}`, 2*time.Second)
		d.update(`{"inc":{"n":1}}`, 10*time.Second)
		d.wantAfter(6*time.Second, `{"a":1,"n":2}`)
	})
}

// An update on one side of a network partition shortens nothing that its coordinator has missed.
func TestAutoTTL_NetworkPartition(t *testing.T) {
	const short = 20 * time.Second
	for name, tc := range map[string]struct {
		defaultTTL time.Duration
		before     func(autoDocument)
		missed     func(autoDocument)
	}{
		"missed renewal": {
			before: func(d autoDocument) { d.put(`{"name":"a"}`, short) },
			missed: func(d autoDocument) { d.update(`{"patch":{}}`, time.Hour) },
		},
		"missed removal of the expiry": {
			before: func(d autoDocument) { d.put(`{"name":"a"}`, short) },
			missed: func(d autoDocument) { d.update(`{"patch":{}}`, request.NoTTL) },
		},
		"missed delete": {
			before: func(d autoDocument) { d.put(`{"name":"old"}`, short) },
			missed: func(d autoDocument) {
				must.Get(d.nodes[1].Delete(d.t.Context(), d.key.Bucket, d.key.Key, request.WriteOptions{}))(d.t)
				d.update(`{"set":{"name":"a"}}`, 0)
			},
		},
		"missed document": {
			defaultTTL: time.Hour,
			before:     func(autoDocument) {},
			missed:     func(d autoDocument) { d.update(`{"set":{"name":"a"}}`, 0) },
		},
	} {
		t.Run(name, func(t *testing.T) {
			withAutoDocument(t, 5, tc.defaultTTL, func(d autoDocument) {
				tc.before(d)
				d.whileSplit(0, 3, func() {
					tc.missed(d)
					time.Sleep(time.Second)
					d.updateOn(0, `{"set":{"item":1}}`, short)
				})
				d.wantAfter(2*short, `{"item":1,"name":"a"}`)
			})
		})
	}
}

// Fallbacks that lack a document do not give it the TTL of their update, even if it is from before the bucket's default.
func TestAutoTTL_Fallbacks(t *testing.T) {
	const defaultTTL = 30 * time.Second
	for ttl, want := range map[time.Duration]string{defaultTTL / 3: `{"name":"a"}`, defaultTTL: `{"item":1,"name":"a"}`} {
		withAutoDocument(t, 5, 0, func(d autoDocument) {
			d.put(`{"name":"a"}`, 0)
			d.setBucket(ring.TTLScopeAuto, defaultTTL)
			d.whileSplit(3, 4, func() { d.updateOn(3, `{"set":{"item":1}}`, ttl) })
			d.wantAfter(2*defaultTTL, want)
		})
	}
}

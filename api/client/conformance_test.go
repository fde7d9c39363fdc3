package client_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
	"github.com/hengedb/henge/replication/request"
)

var _ = []kv.ExtendedBucket{(*henge.Bucket)(nil), (*henge.Near)(nil), (*client.Bucket)(nil), (*client.Near)(nil)}

// forEachPolicy runs f with an embedded and a client bucket that are empty and have the same settings. The cluster has
// three nodes, so that some writes are forwarded, and quorums of all, so that receipts do not depend on timing.
func forEachPolicy(t *testing.T, f func(t *testing.T, policy string, embedded, remote bucket)) {
	t.Helper()
	for _, policy := range []string{"siblings", "lww", "merge"} {
		t.Run(policy, inBubble(func(t *testing.T) {
			memory := henge.NewMemory(3)
			var nodes []*henge.Node
			for _, name := range []string{"a", "b", "c"} {
				node := must.Get(memory.Open(t.Context(), name, henge.Options{}))(t)
				t.Cleanup(func() { must.Do(t, node.Close()) })
				nodes = append(nodes, node)
			}
			for _, node := range nodes {
				must.Do(t, node.Ready(t.Context()))
			}
			for _, name := range []string{"embedded", "remote"} {
				must.Get(nodes[0].CreateBucket(t.Context(), name, henge.BucketChange{Policy: &policy, R: new("all"), W: new("all"), Changes: new(true)}))(t)
			}
			f(t, policy, nodes[0].Bucket("embedded"), dialInBubble(t, nodes[0].Handler()).Bucket("remote"))
		}))
	}
}

// The same random calls have the same results on an embedded and a client bucket, in every field that the describe
// functions show. They omit only random identifiers, and the differences that docs/go.md lists.
func TestBucket_SameResults(t *testing.T) {
	forEachPolicy(t, func(t *testing.T, _ string, embedded, remote bucket) {
		const seed = 1
		a, b := newCaller(t, embedded, seed), newCaller(t, remote, seed)
		for i := range max(50, seeds.Count(t, 200)) {
			if want, got := a.call(i), b.call(i); got != want {
				t.Fatalf("seed %d, call %d\nembedded: %s\nclient:   %s", seed, i, want, got)
			}
		}
	})
}

// caller makes random calls on a bucket.
type caller struct {
	t    *testing.T
	b    bucket
	rand *rand.Rand
	read map[string]henge.Value // the result of each key's last get, which may be stale
}

func newCaller(t *testing.T, b bucket, seed uint64) *caller {
	return &caller{t: t, b: b, rand: rand.New(rand.NewPCG(seed, 0)), read: make(map[string]henge.Value)}
}

func pick[T any](c *caller, choices ...T) T { return choices[c.rand.IntN(len(choices))] }

// conditions returns write options with a random precondition and causal context.
func (c *caller) conditions(key string) henge.WriteOptions {
	read := c.read[key]
	return pick(c, henge.WriteOptions{}, henge.WriteOptions{Context: read.Context}, henge.WriteOptions{Context: read.Context},
		henge.WriteOptions{IfMatch: read.ETag}, henge.WriteOptions{IfMatch: "*"}, henge.WriteOptions{IfNoneMatch: "*"})
}

// call makes call number n and describes its result.
func (c *caller) call(n int) string {
	ctx, key, value := c.t.Context(), pick(c, "a", "b/c", "\xff"), fmt.Appendf(nil, `{"v":%d}`, n)
	put, other := c.conditions(key), c.conditions(key)
	put.ContentType, put.TTL = pick(c, "", "text/plain", " text/x "), pick(c, 0, time.Hour)
	put.Meta = pick(c, nil, nil, map[string]string{"a": " x ", "b_c": "é, +", "d": ""})

	switch op := pick(c, "get", "get", "put", "put", "delete", "merge", "renew", "update", "batch", "scan", "changes"); op {
	case "get":
		v, err := c.b.Get(ctx, key, henge.ReadOptions{NoValue: pick(c, false, true)})
		c.read[key] = v
		return op + describeValue(v) + describeError(err)
	case "put":
		put.Return, put.OpID = pick(c, false, true), fmt.Sprint(n)
		first := describeWrite(c.b.Put(ctx, key, value, put))
		return op + first + ", retried" + describeWrite(c.b.Put(ctx, key, value, put))
	case "delete":
		return op + describeWrite(c.b.Delete(ctx, key, other))
	case "merge":
		return op + describeWrite(c.b.MergeWith(ctx, key, other, henge.Inc("n", 1)))
	case "renew":
		return op + describeWrite(c.b.Renew(ctx, key, time.Hour))
	case "update":
		return op + describeWrite(c.b.Update(ctx, key, func([]henge.Sibling) ([]byte, error) { return value, nil }))
	case "batch":
		items := []henge.Item{{Put: key, Value: value, Write: put}, {Get: key}, {Merge: key, Edits: []henge.Edit{henge.Inc("n", 1)}}, {Delete: key, Write: other}, {Get: key}}
		for _, r := range c.b.Batch(ctx, items[:1+c.rand.IntN(len(items))], henge.BatchOptions{}) {
			op += "\n" + describeValue(r.Value) + describeWrite(r.Receipt, r.Err)
		}
		return op
	case "scan":
		o := henge.ScanOptions{Limit: 10, Values: pick(c, false, true), Metadata: pick(c, false, true)}
		for e, err := range c.b.Scan(ctx, o) {
			if !o.Values && !o.Metadata {
				e.Value = henge.Value{} // released programs rely on the metadata that an embedded scan always includes
			}
			op += fmt.Sprintf("\n%q%s%s", e.Key, describeValue(e.Value), describeError(err))
		}
		return op
	default:
		var events []string
		for e, err := range c.b.Changes(ctx, henge.ChangeOptions{Since: henge.SinceStart, Values: pick(c, false, true)}) {
			if events = append(events, fmt.Sprintf("\n%q %v %v%s%s", e.Key, e.Deleted, e.Reset, describeValue(e.Value), describeError(err))); e.Current {
				break
			}
		}
		slices.Sort(events)
		return op + strings.Join(events, "")
	}
}

func describeValue(v henge.Value) string {
	var siblings []string
	for _, s := range v.Siblings {
		siblings = append(siblings, fmt.Sprintf("{%q size=%d type=%q meta=%q id=%v modified=%v expires=%v}",
			s.Data, s.Size, s.ContentType, s.Meta, s.ID != "", !s.Modified.IsZero(), !s.Expires.IsZero()))
	}
	slices.Sort(siblings)
	return fmt.Sprintf(" %s context=%v etag=%v answers=%d/%d/%d", siblings, v.Context != "", v.ETag != "", v.Answers.Primary, v.Answers.Got, v.Answers.Need)
}

func describeWrite(r henge.Receipt, err error) string {
	if err != nil {
		return describeError(err)
	}
	text := fmt.Sprintf(" acks=%d/%d/%d/%d/%d created=%v siblings=%d context=%v etag=%v op=%v",
		r.Durable, r.Primary, r.Acks, r.Need, r.Replicas, r.Created, r.Siblings, r.Context != "", r.ETag != "", r.OpID != "")
	if r.Value != nil {
		text += describeValue(*r.Value)
	}
	return text
}

func describeError(err error) string {
	text := " outcome=" + string(henge.OutcomeOf(err))
	for _, f := range request.Faults() {
		if errors.Is(err, f.Err) {
			text += " " + f.Code
		}
	}
	return text
}

// A failed precondition also matches ErrNotFound if the key has no value, whichever node coordinates the write.
func TestBucket_PreconditionReportsMissingKey(t *testing.T) {
	forEachPolicy(t, func(t *testing.T, _ string, embedded, remote bucket) {
		for i := range seeds.Count(t, 24) {
			b, key, stale := []bucket{embedded, remote}[i%2], fmt.Sprint(i), henge.WriteOptions{IfMatch: "stale"}
			check := func(missing bool) {
				_, put := b.Put(t.Context(), key, []byte("{}"), stale)
				_, del := b.Delete(t.Context(), key, stale)
				batch := b.Batch(t.Context(), []henge.Item{{Put: key, Value: []byte("{}"), Write: stale}}, henge.BatchOptions{})
				for _, err := range []error{put, del, batch[0].Err} {
					if request.CodeOf(err) != "precondition_failed" || errors.Is(err, henge.ErrNotFound) != missing {
						t.Errorf("%T, key %s, missing %v: %v matches%s", b, key, missing, err, describeError(err))
					}
				}
			}
			check(true)
			if r := mustPut(t, b, key, "{}", henge.WriteOptions{}); !r.Created {
				t.Errorf("%T: the first put did not report Created", b)
			}
			check(false)
			must.Get(b.Delete(t.Context(), key, henge.WriteOptions{}))(t)
			check(true)
			if r := must.Get(b.Delete(t.Context(), key, henge.WriteOptions{}))(t); r.Created {
				t.Errorf("%T: a delete of a missing key reported Created", b)
			}
		}
	})
}

// Every put changes the ETag, except that of an identical document.
func TestBucket_ETagOfIdenticalValue(t *testing.T) {
	forEachPolicy(t, func(t *testing.T, policy string, embedded, remote bucket) {
		for _, b := range []bucket{embedded, remote} {
			o := henge.WriteOptions{IfMatch: mustPut(t, b, "k", `{"a":1}`, henge.WriteOptions{}).ETag}
			mustPut(t, b, "k", `{"a":1}`, o)
			if _, err := b.Put(t.Context(), "k", []byte(`{"a":1}`), o); errors.Is(err, henge.ErrPrecondition) == (policy == "merge") {
				t.Errorf("%T: second put with the same IfMatch: %v", b, err)
			}
		}
	})
}

// Before the first put creates a bucket, a get finds no key and a scan finds no bucket.
func testMissingBucket(t *testing.T, b bucket) {
	_, get := b.Get(t.Context(), "k", henge.ReadOptions{})
	var scan error
	for _, err := range b.Scan(t.Context(), henge.ScanOptions{}) {
		scan = err
	}
	if request.CodeOf(get) != "not_found" || request.CodeOf(scan) != "no_bucket" {
		t.Errorf("get: %v; scan: %v", get, scan)
	}
}

// Programs written against earlier releases use the context and ETag of an embedded scan without asking for them.
func TestBucket_EmbeddedScanHasMetadata(t *testing.T) {
	forEachPolicy(t, func(t *testing.T, _ string, embedded, _ bucket) {
		want, got := mustPut(t, embedded, "k", `{"a":1}`, henge.WriteOptions{}).ETag, ""
		for e, err := range embedded.Scan(t.Context(), henge.ScanOptions{}) {
			if got = e.Value.ETag; err != nil || e.Value.Context == "" {
				t.Errorf("context %q, error %v", e.Value.Context, err)
			}
		}
		if got != want {
			t.Errorf("ETag %q, want %q", got, want)
		}
	})
}

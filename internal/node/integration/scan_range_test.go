package integration

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
	"github.com/hengedb/henge/ring"
)

// handlerTransport serves a client's requests by calling a handler.
type handlerTransport struct{ http.Handler }

// RoundTrip implements http.RoundTripper.
func (h handlerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	served, w := httptest.NewRequestWithContext(r.Context(), r.Method, r.URL.RequestURI(), r.Body), httptest.NewRecorder()
	served.Header, served.ContentLength = r.Header, r.ContentLength
	h.ServeHTTP(w, served)
	response := w.Result()
	response.Request = r
	return response, nil
}

// bucketsOf returns a bucket of node, both embedded and over the client.
func bucketsOf(t *testing.T, node *henge.Node, name string) []kv.Bucket {
	t.Helper()
	c := must.Get(client.New(client.Options{URLs: []string{"http://node"}, Pinned: true, HTTP: &http.Client{Transport: handlerTransport{node.Handler()}}}))(t)
	t.Cleanup(func() { must.Do(t, c.Close()) })
	return []kv.Bucket{node.Bucket(name), c.Bucket(name)}
}

func scanEntries(t *testing.T, b kv.Bucket, o henge.ScanOptions) (entries []henge.Entry) {
	t.Helper()
	for entry, err := range b.Scan(t.Context(), o) {
		if err != nil {
			t.Fatalf("%T, %+v: after %d keys: %v", b, o, len(entries), err)
		}
		entries = append(entries, entry)
	}
	return entries
}

func scanError(t *testing.T, b kv.Bucket, o henge.ScanOptions) (err error) {
	t.Helper()
	for _, err = range b.Scan(t.Context(), o) {
		if err != nil {
			break
		}
	}
	return err
}

// randomKey draws from a small alphabet, so that keys are often prefixes of each other and equal to bounds.
func randomKey(r *rand.Rand, minLength, maxLength int) string {
	key := make([]byte, minLength+r.IntN(maxLength-minLength+1))
	for i := range key {
		key[i] = "\x00a/\xfe\xff"[r.IntN(5)]
	}
	return string(key)
}

// divergeReplicas writes and deletes keys while one node after another is unreachable, and returns the resulting
// values. Repair is paused, so each replica lacks about a third of the writes.
func (c *testCluster) divergeReplicas(r *rand.Rand, bucket string) map[string]string {
	t, model := c.t, map[string]string{}
	for i, node := range c.nodes {
		pause := httptest.NewRequest(http.MethodPut, wire.NodeGovernor, strings.NewReader(`{"pause":["hints","exchange","reaping"]}`))
		pause.Header.Set("Content-Type", "application/json")
		w := httptest.NewRecorder()
		if node.Handler().ServeHTTP(w, pause); w.Code != http.StatusOK {
			t.Fatalf("pause repair on node %d: %s", i, w.Body)
		}
	}
	for isolated := range c.nodes {
		c.setLinks(isolated, c.net.Cut)
		b := c.nodes[(isolated+1)%len(c.nodes)].Bucket(bucket)
		for i := range 200 {
			key, value := randomKey(r, 1, 4), fmt.Sprint(isolated, "-", i)
			if r.IntN(3) == 0 {
				must.Get(b.Delete(t.Context(), key, henge.WriteOptions{}))(t)
				delete(model, key)
				continue
			}
			must.Get(b.Put(t.Context(), key, []byte(value), henge.WriteOptions{}))(t)
			model[key] = value
		}
		c.setLinks(isolated, c.net.Mend)
		time.Sleep(10 * time.Second)
	}
	return model
}

func (c *testCluster) setLinks(node int, set func(from, to string)) {
	for other := range c.nodes {
		if other != node {
			set(hostOf(node), hostOf(other))
			set(hostOf(other), hostOf(node))
		}
	}
}

// Every range equals the same range of a sorted map, even if its pages come from different nodes, embedded and over the
// client, and the replicas differ.
func TestScanRange_MatchesSortedMap(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		r := rand.New(rand.NewPCG(1, 2))
		must.Get(c.nodes[0].CreateBucket(t.Context(), "b", henge.BucketChange{Policy: new(ring.PolicyLWW)}))(t)
		for _, neighbour := range []string{"a", "c", "bb"} { // adjacent in the key index
			must.Get(c.nodes[0].Bucket(neighbour).Put(t.Context(), "a", nil, henge.WriteOptions{}))(t)
		}
		model := c.divergeReplicas(r, "b")
		var buckets []kv.Bucket
		for _, node := range c.nodes {
			buckets = append(buckets, bucketsOf(t, node, "b")...)
		}

		listed := 0
		for range seeds.Count(t, 150) {
			o := henge.ScanOptions{
				Prefix: randomKey(r, 0, r.IntN(3)), From: randomKey(r, 0, 3*r.IntN(2)), Before: randomKey(r, 0, 3*r.IntN(2)),
				Reverse: r.IntN(2) == 0, Sorted: true, Values: true, Page: new(henge.ScanPage),
			}
			want := modelRange(model, o)

			var got []string
			for o.Page.More = true; o.Page.More && len(got) <= len(want); o.Cursor = o.Page.Cursor {
				o.Limit = r.IntN(40)
				for _, e := range scanEntries(t, buckets[r.IntN(len(buckets))], o) {
					got = append(got, e.Key+"="+string(e.Value.Latest()))
				}
			}
			if !slices.Equal(got, want) {
				t.Fatalf("%#v:\n got %q\nwant %q", o, got, want)
			}
			listed += len(got)
		}

		t.Logf("listed %d keys", listed)
		for i, node := range c.nodes {
			var local []string
			for _, e := range scanEntries(t, node.Bucket("b"), henge.ScanOptions{R: 1, Sorted: true, Values: true}) {
				local = append(local, e.Key+"="+string(e.Value.Latest()))
			}
			if slices.Equal(local, modelRange(model, henge.ScanOptions{})) {
				t.Errorf("node %d has all writes, so the replicas did not differ", i)
			}
		}
	})
}

func modelRange(model map[string]string, o henge.ScanOptions) (entries []string) {
	for _, key := range slices.Sorted(maps.Keys(model)) {
		if strings.HasPrefix(key, o.Prefix) && key >= o.From && (o.Before == "" || key < o.Before) {
			entries = append(entries, key+"="+model[key])
		}
	}
	if o.Reverse {
		slices.Reverse(entries)
	}
	return entries
}

func putKeys(t *testing.T, b kv.Bucket, keys ...string) {
	t.Helper()
	for _, key := range keys {
		must.Get(b.Put(t.Context(), key, []byte("v"), henge.WriteOptions{}))(t)
	}
}

func TestScanRange_RejectsForeignCursor(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, c *testCluster) {
		putKeys(t, c.nodes[0].Bucket("b"), "a/1", "a/2", "b/1")
		putKeys(t, c.nodes[0].Bucket("other"), "a/1")
		for _, b := range bucketsOf(t, c.nodes[0], "b") {
			cursor := scanEntries(t, b, henge.ScanOptions{Prefix: "a/"})[0].Cursor
			for name, o := range map[string]henge.ScanOptions{
				"other prefix":          {Cursor: cursor, Prefix: "b/"},
				"other direction":       {Cursor: cursor, Prefix: "a/", Reverse: true},
				"other lower bound":     {Cursor: cursor, Prefix: "a/", From: "a"},
				"other upper bound":     {Cursor: cursor, Prefix: "a/", Before: "b"},
				"other bucket":          {Cursor: scanEntries(t, c.nodes[0].Bucket("other"), henge.ScanOptions{Prefix: "a/"})[0].Cursor, Prefix: "a/"},
				"truncated":             {Cursor: cursor[:len(cursor)-2], Prefix: "a/"},
				"no key":                {Cursor: "r.AAAAAA"},
				"not base64":            {Cursor: "r.!"},
				"ring order, sorted":    {Cursor: "YQ", Sorted: true},
				"ring position, sorted": {Cursor: "p.0", Sorted: true},
				"release 0.3, reverse":  {Cursor: "k.YQ", Reverse: true},
			} {
				if err := scanError(t, b, o); !errors.Is(err, henge.ErrBadParam) || !strings.Contains(err.Error(), "invalid cursor") {
					t.Errorf("%T, %s: got %v, want an invalid cursor", b, name, err)
				}
			}
			if got := scanEntries(t, b, henge.ScanOptions{Cursor: cursor, Prefix: "a/", Values: true, Limit: 5, R: henge.All}); len(got) != 1 {
				t.Errorf("%T: the cursor with the same range lists %d keys, want 1", b, len(got))
			}
		}
	})
}

// Metadata returns what a get without the value returns.
func TestScanRange_Metadata(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, c *testCluster) {
		o := henge.WriteOptions{ContentType: "text/plain", Meta: map[string]string{"owner": "ann"}, TTL: time.Hour}
		must.Get(c.nodes[0].Bucket("b").Put(t.Context(), "k", []byte("value"), o))(t)
		want := must.Get(c.nodes[0].Bucket("b").Get(t.Context(), "k", henge.ReadOptions{NoValue: true}))(t)
		want.Answers = henge.Value{}.Answers
		for _, b := range bucketsOf(t, c.nodes[0], "b") {
			if diff := cmp.Diff(want, scanEntries(t, b, henge.ScanOptions{Metadata: true})[0].Value); diff != "" {
				t.Errorf("%T (-want +got):\n%s", b, diff)
			}
		}
	})
}

// A page ends after a bounded number of expired keys, and a scan without a Page continues past them.
func TestScanRange_BoundedPage(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, c *testCluster) {
		const bound, expired = 2048, 2048 + 10
		items := []henge.Item{{Put: "live"}}
		for i := range expired {
			items = append(items, henge.Item{Put: fmt.Sprint("expired-", i), Write: henge.WriteOptions{TTL: time.Second}})
		}
		for _, result := range c.nodes[0].Bucket("b").Batch(t.Context(), items, henge.BatchOptions{}) {
			must.Do(t, result.Err)
		}
		time.Sleep(2 * time.Second)
		for _, b := range bucketsOf(t, c.nodes[0], "b") {
			var page henge.ScanPage
			if got := scanEntries(t, b, henge.ScanOptions{Limit: 2, Page: &page}); len(got) != 0 || !page.More || page.Skipped != bound {
				t.Errorf("%T: the first page has %d keys, %+v", b, len(got), page)
			}
			if got := scanEntries(t, b, henge.ScanOptions{Limit: 2, Page: &page, Cursor: page.Cursor}); len(got) != 1 || page.More || page.Skipped != expired-bound {
				t.Errorf("%T: the second page has %d keys, %+v", b, len(got), page)
			}
			if got := scanEntries(t, b, henge.ScanOptions{Limit: 2}); len(got) != 1 {
				t.Errorf("%T: a scan without a Page lists %d keys, want 1", b, len(got))
			}
		}

		w := httptest.NewRecorder()
		c.nodes[0].Handler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/v1/buckets/b/keys?limit=2", nil))
		if w.Code != http.StatusOK || !strings.Contains(w.Body.String(), `"complete":false`) {
			t.Errorf("over plain HTTP, the first page is %s", w.Body)
		}
	})
}

// overwritingBucket overwrites a key after a scan has listed it.
type overwritingBucket struct {
	kv.Bucket
	key string
}

// Scan implements kv.Bucket.
func (b overwritingBucket) Scan(ctx context.Context, o henge.ScanOptions) iter.Seq2[henge.Entry, error] {
	return func(yield func(henge.Entry, error) bool) {
		for entry, err := range b.Bucket.Scan(ctx, o) {
			if entry.Key == b.key {
				_, err = b.Put(ctx, b.key, []byte(`{"new":true}`), henge.WriteOptions{})
			}
			if !yield(entry, err) {
				return
			}
		}
	}
}

// DeleteRange deletes only its range, and under every conflict policy keeps a key that is written concurrently.
func TestDeleteRange_KeepsConcurrentWrite(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		for _, policy := range []string{ring.PolicySiblings, ring.PolicyLWW, ring.PolicyMerge} {
			must.Get(c.nodes[0].CreateBucket(t.Context(), policy, henge.BucketChange{Policy: &policy}))(t)
			for _, b := range bucketsOf(t, c.nodes[0], policy) {
				for _, key := range []string{"a", "a/1", "a/2", "a/3", "a/4", "b"} {
					must.Get(b.Put(t.Context(), key, []byte(`{"old":true}`), henge.WriteOptions{}))(t)
				}
				n, err := kv.DeleteRange(t.Context(), overwritingBucket{b, "a/2"}, henge.ScanOptions{Prefix: "a/", Before: "a/4"})
				var left []string
				for _, e := range scanEntries(t, b, henge.ScanOptions{Sorted: true}) {
					left = append(left, e.Key)
				}
				if want := []string{"a", "a/2", "a/4", "b"}; n != 2 || err != nil || !slices.Equal(left, want) {
					t.Errorf("%s, %T: deleted %d keys, %v; left %q, want %q", policy, b, n, err, left, want)
				}
			}
		}
	})
}

package client_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage/causal"
)

// Update behaves identically on embedded and client buckets.
func TestUpdate_Conformance(t *testing.T) {
	for behaviour, check := range map[string]func(*testing.T, bucket){
		"inherits metadata and expiry":   testUpdateInherits,
		"merge sets metadata and expiry": testUpdateSetsMetadata,
		"merge returns ErrDelete":        testUpdateDeletes,
		"merge returns ErrUnchanged":     testUpdateUnchanged,
		"value expires during the merge": testUpdateAfterExpiry,
		"concurrent creation":            testConcurrentCreate,
	} {
		t.Run(behaviour, func(t *testing.T) {
			t.Run("embedded", inBubble(func(t *testing.T) { check(t, openNode(t).Bucket("b")) }))
			t.Run("over HTTP", inBubble(func(t *testing.T) { check(t, dialInBubble(t, openNode(t).Handler()).Bucket("b")) }))
		})
	}
}

// joinSiblings is a merge function that joins the sorted values with "+".
func joinSiblings(siblings []henge.Sibling) ([]byte, error) {
	var all []string
	for _, s := range siblings {
		all = append(all, string(s.Data))
	}
	slices.Sort(all)
	return []byte(strings.Join(all, "+")), nil
}

// wantSingle checks that the key "k" has exactly the value want, and returns its sibling.
func wantSingle(t *testing.T, b bucket, want string) henge.Sibling {
	t.Helper()
	v, err := b.Get(t.Context(), "k", henge.ReadOptions{})
	if data, ok := v.Bytes(); !ok || string(data) != want {
		t.Fatalf("got siblings %+v, %v; want %q", v.Siblings, err, want)
	}
	return v.Siblings[0]
}

// putSiblings writes concurrent values to the key "k", one second apart.
func putSiblings(t *testing.T, b bucket, puts ...henge.WriteOptions) {
	t.Helper()
	_, seen := sortedValues(t, b, "k")
	for i, o := range puts {
		o.Context = seen.Context
		mustPut(t, b, "k", string(rune('a'+i)), o)
		time.Sleep(time.Second)
	}
}

func testUpdateInherits(t *testing.T, b bucket) {
	soon, late := time.Now().Add(time.Hour).UTC(), time.Now().Add(2*time.Hour).UTC()
	old := henge.WriteOptions{ContentType: "text/old", Meta: map[string]string{"a": "old"}, ExpiresAt: late}
	young := henge.WriteOptions{ContentType: "text/young", Meta: map[string]string{"a": "young"}, ExpiresAt: soon}
	many := make(map[string]string) // over the limit, as older releases allowed
	for i := range 2 * request.MaxMetaNames {
		many[fmt.Sprintf("name-%d", i)] = "v"
	}
	if _, err := b.Put(t.Context(), "k", nil, henge.WriteOptions{Meta: many}); !errors.Is(err, henge.ErrBadValue) {
		t.Errorf("put with %d metadata names: %v, want ErrBadValue", len(many), err)
	}
	for name, tc := range map[string]struct {
		siblings []henge.WriteOptions
		value    string
		want     henge.Sibling
	}{
		"metadata over the limit":        {[]henge.WriteOptions{{ContentType: "text/x", Meta: many}}, "a", henge.Sibling{ContentType: "text/x", Meta: many}},
		"one value":                      {[]henge.WriteOptions{young}, "a", henge.Sibling{ContentType: "text/young", Meta: young.Meta, Expires: soon}},
		"newest metadata, latest expiry": {[]henge.WriteOptions{old, young}, "a+b", henge.Sibling{ContentType: "text/young", Meta: young.Meta, Expires: late}},
		"one that never expires":         {[]henge.WriteOptions{old, {ContentType: "text/x"}, young}, "a+b+c", henge.Sibling{ContentType: "text/young", Meta: young.Meta}},
	} {
		must.Get(b.Delete(t.Context(), "k", henge.WriteOptions{}))(t)
		putSiblings(t, b, tc.siblings...)
		must.Get(b.Update(t.Context(), "k", joinSiblings))(t)
		got := wantSingle(t, b, tc.value)
		if diff := cmp.Diff(tc.want, got, cmpopts.IgnoreFields(henge.Sibling{}, "ID", "Data", "Size", "Modified")); diff != "" {
			t.Errorf("%s: after the update (-want +got):\n%s", name, diff)
		}
	}
}

func testUpdateSetsMetadata(t *testing.T, b bucket) {
	describe := func(m henge.Merged) henge.Sibling {
		t.Helper()
		putSiblings(t, b, henge.WriteOptions{ContentType: "text/old", Meta: map[string]string{"a": "old"}, TTL: time.Hour})
		must.Get(b.UpdateWith(t.Context(), "k", func(s []henge.Sibling) (henge.Merged, error) {
			if len(s) != 1 || string(s[0].Data) != "a" {
				t.Errorf("merge received %+v", s)
			}
			m.Data = []byte("new")
			return m, nil
		}))(t)
		defer func() {
			if _, err := b.Delete(t.Context(), "k", henge.WriteOptions{}); err != nil {
				t.Error(err)
			}
		}()
		return wantSingle(t, b, "new")
	}
	in := time.Now().Add(24 * time.Hour).UTC()
	if s := describe(henge.Merged{ContentType: "text/new", Meta: map[string]string{}, ExpiresAt: in}); s.ContentType != "text/new" || len(s.Meta) > 0 || !s.Expires.Equal(in) {
		t.Errorf("with content type, metadata and expiry set: %+v", s)
	}
	if s := describe(henge.Merged{TTL: henge.NoTTL}); !s.Expires.IsZero() || s.ContentType != "text/old" || s.Meta["a"] != "old" {
		t.Errorf("with NoTTL: %+v", s)
	}
	if s := describe(henge.Merged{TTL: 10 * time.Hour}); time.Until(s.Expires).Round(time.Hour) != 10*time.Hour {
		t.Errorf("with a TTL of 10 hours: %+v", s)
	}
	bad := henge.Merged{Meta: map[string]string{"": ""}}
	merges := 0
	_, err := b.UpdateWith(t.Context(), "k", func([]henge.Sibling) (henge.Merged, error) { merges++; return bad, nil })
	if !errors.Is(err, henge.ErrBadValue) || merges != 1 {
		t.Errorf("after %d merges with bad metadata: %v", merges, err)
	}
}

func testUpdateDeletes(t *testing.T, b bucket) {
	raced := false
	end := func(s []henge.Sibling) ([]byte, error) {
		if !raced {
			raced = true
			_, err := b.Put(t.Context(), "k", []byte("late"), henge.WriteOptions{})
			return nil, errors.Join(err, henge.ErrDelete)
		}
		if len(s) == 1 && string(s[0].Data) == "late" {
			return []byte("kept"), nil
		}
		return nil, henge.ErrDelete
	}
	mustPut(t, b, "k", "old", henge.WriteOptions{})
	if r, err := b.Update(t.Context(), "k", end); err != nil || r.Siblings != 1 {
		t.Errorf("%+v, %v", r, err)
	}
	wantSingle(t, b, "kept") // the retried merge saw the concurrent write and kept it
	for range 2 {
		if r, err := b.Update(t.Context(), "k", end); err != nil || r.Siblings != 0 {
			t.Errorf("%+v, %v", r, err)
		}
		if _, err := b.Get(t.Context(), "k", henge.ReadOptions{}); !errors.Is(err, henge.ErrNotFound) {
			t.Errorf("after an update that deletes: %v", err)
		}
	}
}

func testUpdateUnchanged(t *testing.T, b bucket) {
	leave := func([]henge.Sibling) ([]byte, error) { return nil, henge.ErrUnchanged }
	if r, err := b.Update(t.Context(), "k", leave); err != nil || r.Siblings != 0 {
		t.Errorf("missing key: %+v, %v", r, err)
	}
	putSiblings(t, b, henge.WriteOptions{}, henge.WriteOptions{})
	_, before := sortedValues(t, b, "k")
	r, err := b.Update(t.Context(), "k", leave)
	if err != nil || r.Siblings != 2 || r.Acks != 0 || r.Context != before.Context || r.ETag != before.ETag {
		t.Errorf("two siblings: %+v, %v", r, err)
	}
	if _, after := sortedValues(t, b, "k"); after.ETag != before.ETag {
		t.Errorf("value changed to %+v from %+v", after, before)
	}
}

func testUpdateAfterExpiry(t *testing.T, b bucket) {
	mustPut(t, b, "k", "old", henge.WriteOptions{TTL: time.Second})
	r, err := b.Update(t.Context(), "k", func(s []henge.Sibling) ([]byte, error) {
		time.Sleep(2 * time.Second)
		return joinSiblings(append(s, henge.Sibling{Data: []byte("new")}))
	})
	if err != nil || r.Siblings != 1 {
		t.Errorf("%+v, %v", r, err)
	}
	if s := wantSingle(t, b, "new"); !s.Expires.IsZero() {
		t.Errorf("the new value expires at %v", s.Expires)
	}
}

func testConcurrentCreate(t *testing.T, b bucket) {
	add := func(item string, then func()) error {
		_, err := b.Update(t.Context(), "k", func(s []henge.Sibling) ([]byte, error) {
			if then != nil {
				then()
				then = nil
			}
			return joinSiblings(append(s, henge.Sibling{Data: []byte(item)}))
		})
		return err
	}
	if err := add("a", func() {
		if err := add("b", nil); err != nil {
			t.Error(err)
		}
	}); err != nil {
		t.Error(err)
	}
	wantSingle(t, b, "a+b")
}

// Over HTTP too, an update preserves a renewal made between its read and its write.
func TestUpdate_ConcurrentRenewal(t *testing.T) {
	node := openNode(t)
	must.Get(node.CreateBucket(t.Context(), "sessions", henge.BucketChange{Policy: new("lww")}))(t)
	b := dial(t, node.Handler()).Bucket("sessions")
	for _, before := range []time.Duration{request.NoTTL, time.Minute} {
		must.Get(b.Put(t.Context(), "k", []byte("1"), request.WriteOptions{TTL: before}))(t)
		merges := 0
		must.Get(b.Update(t.Context(), "k", func([]request.Sibling) ([]byte, error) {
			if merges++; merges == 1 {
				must.Get(b.Renew(t.Context(), "k", 5*time.Hour))(t)
			}
			return []byte("2"), nil
		}))(t)
		got := must.Get(b.Get(t.Context(), "k", request.ReadOptions{}))(t).Siblings[0]
		if string(got.Data) != "2" || time.Until(got.Expires) < time.Hour || merges != 2 {
			t.Errorf("TTL %v, renewed: got %q until %v after %d merges, want 2 with the new expiry after 2", before, got.Data, got.Expires, merges)
		}
	}
}

// In a linearizable bucket, an update whose response is lost finds out what happened, although other writes follow.
func TestUpdate_DefiniteOutcome(t *testing.T) {
	for name, isApplied := range map[string]bool{"applied": true, "not applied": false} {
		t.Run(name, inBubble(func(t *testing.T) {
			node := openNode(t)
			must.Get(node.CreateBucket(t.Context(), "b", henge.BucketChange{Linearizable: new(true)}))(t)
			appendText := func(b bucket, text string) {
				_, err := b.Update(t.Context(), "k", func(old []henge.Sibling) ([]byte, error) {
					joined, err := joinSiblings(old)
					return append(joined, text...), err
				})
				if err != nil {
					t.Errorf("append %s: %v", text, err)
				}
			}
			appendText(node.Bucket("b"), "a")

			// A proxy fails the first put, after another client has written more than an ordinary key remembers.
			puts := 0
			proxy := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				isPut := client.MethodOf(r) == http.MethodPut && !asksForTime(r)
				if isPut {
					puts++
				}
				if !isPut || puts > 1 {
					node.Handler().ServeHTTP(w, r)
					return
				}

				if isApplied {
					node.Handler().ServeHTTP(httptest.NewRecorder(), r)
				}
				for range 10 {
					appendText(node.Bucket("b"), "-")
				}
				w.WriteHeader(http.StatusBadGateway)
			})
			appendText(dialInBubble(t, proxy).Bucket("b"), "X")

			value := must.Get(node.Bucket("b").Get(t.Context(), "k", request.ReadOptions{}))(t)
			if got := string(value.Siblings[0].Data); strings.Count(got, "X") != 1 || strings.HasPrefix(got, "aX") != isApplied {
				t.Errorf("the value is %q", got)
			}
		}))
	}
}

// A batch whose response is lost is retried after other writes. A linearizable bucket never applies it twice, and
// reports its outcome for as long as the key remembers it.
func TestBatch_RetryInLinearizableBucket(t *testing.T) {
	for name, tc := range map[string]struct {
		item   request.Item
		writes int
		want   request.Outcome
	}{
		"applied":   {request.Item{Put: "k", Value: []byte("batch")}, 1, request.Done},
		"rejected":  {request.Item{Put: "k", Write: request.WriteOptions{IfMatch: "*"}}, 1, request.None},
		"forgotten": {request.Item{Put: "k", Value: []byte("batch")}, causal.MaxHistory, request.Unknown},
	} {
		t.Run(name, inBubble(func(t *testing.T) {
			node := openNode(t)
			must.Get(node.CreateBucket(t.Context(), "b", henge.BucketChange{Linearizable: new(true)}))(t)

			var isRetry atomic.Bool
			proxy := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if client.MethodOf(r) != http.MethodPost || asksForTime(r) || isRetry.Swap(true) {
					node.Handler().ServeHTTP(w, r)
					return
				}

				node.Handler().ServeHTTP(httptest.NewRecorder(), r)
				time.Sleep(time.Second)
				for range tc.writes {
					if _, err := node.Bucket("b").Put(t.Context(), "k", []byte("later"), request.WriteOptions{}); err != nil {
						t.Error(err)
					}
				}
				w.WriteHeader(http.StatusBadGateway)
			})

			result := dialInBubble(t, proxy).Bucket("b").Batch(t.Context(), []request.Item{tc.item}, request.BatchOptions{Timeout: time.Minute})[0]
			value := must.Get(node.Bucket("b").Get(t.Context(), "k", request.ReadOptions{}))(t)
			if got := string(value.Latest()); got != "later" || request.OutcomeOf(result.Err) != tc.want {
				t.Errorf("the value is %q, and the batch returned %v; want the outcome %s", got, result.Err, tc.want)
			}
		}))
	}
}

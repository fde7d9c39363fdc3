package write_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// A null, which is how Go encodes an empty slice, map or pointer, is edited like an absent field.
func TestMerge_EditsNull(t *testing.T) {
	nodetest.RunWithBucket(t, ring.PolicyMerge, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		for _, tc := range []struct{ update, want string }{
			{`{"set":{"f/a":1}}`, `{"f":{"a":1}}`},
			{`{"add":{"f":["x"]}}`, `{"f":["x"]}`},
			{`{"add":{"f/a/b":["x"]}}`, `{"f":{"a":{"b":["x"]}}}`},
			{`{"inc":{"f":2}}`, `{"f":2}`},
			{`{"inc":{"f/n":2}}`, `{"f":{"n":2}}`},
			{`{"add":{"f":[]}}`, `{"f":null}`},
			{`{"remove":{"f":["x"]}}`, `{"f":null}`},
			{`{"remove":{"f/a":["x"]}}`, `{"f":null}`},
			{`{"drop":["f/a"]}`, `{"f":null}`},
		} {
			must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte(`{"f":null}`), request.WriteOptions{}))(t)
			must.Do(t, p[1].MergeUpdate(t, key, tc.update, request.WriteOptions{}))
			wantDocument(t, p[2], key, tc.want)
		}
	})
}

// An update that would do something else than it says is rejected, and changes nothing.
func TestMerge_RejectsMisleadingUpdates(t *testing.T) {
	nodetest.RunWithBucket(t, ring.PolicyMerge, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		const stored = `{"name":"Ann","token":"t"}`
		must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte(stored), request.WriteOptions{}))(t)
		for update, want := range map[string]string{
			`{"drop":["/token"]}`:                      "omit the leading slash",
			`{"set":{"/name":"Anne"}}`:                 "omit the leading slash",
			`{"add":{"t":["x"]},"remove":{"t":["x"]}}`: "list it first",
			`{"inc":{"n":5},"set":{"n":0}}`:            "list it first",
		} {
			if err := p[1].MergeUpdate(t, key, update, request.WriteOptions{}); !errors.Is(err, request.ErrBadUpdate) || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v, want ErrBadUpdate with %q", update, err, want)
			}
		}
		wantDocument(t, p[2], key, stored)
	})

	for i, edits := range [][]request.Edit{
		{request.Add("t", "x"), request.Remove("t", "x")},
		{request.Set("lines/a", 1), request.Drop("lines/a")},
		{request.Inc("n", 5), request.Set("n", 0)},
		{request.Inc("n", 5), request.Inc("n", 1)},
		{request.Patch([]byte(`{"a":1}`)), request.Patch([]byte(`{"b":2}`))},
		{request.Set("a", 1), request.Patch([]byte(`{"a":2}`))},
	} {
		if update, err := request.EncodeEdits(edits...); !errors.Is(err, request.ErrBadUpdate) {
			t.Errorf("edits %d: got %s and %v, want ErrBadUpdate", i, update, err)
		}
	}
}

// The elements that a removal leaves keep their expiry, whether the array was written as a whole, restored or added to.
func TestDocumentTTL_RemoveKeepsExpiry(t *testing.T) {
	const whole = `{"set":{"codes":["a","b"]}}`
	for name, tc := range map[string]struct {
		scope, update   string
		defaultTTL, ttl time.Duration
		want            string // after 10 seconds
	}{
		"TTL":            {update: whole, ttl: 5 * time.Second, want: `{"id":1}`},
		"added":          {update: `{"add":{"codes":["a","b"]}}`, ttl: 5 * time.Second, want: `{"id":1}`},
		"restored":       {update: `{"restore":{"document":{"codes":["a","b"]}}}`, ttl: 5 * time.Second, want: `{"id":1}`},
		"field TTL":      {scope: ring.TTLScopeDocument, update: `{"set":{"codes":["a","b"]},"ttl":{"codes":"5s"}}`, want: `{"id":1}`},
		"no TTL":         {update: whole, defaultTTL: 5 * time.Second, ttl: request.NoTTL, want: `{"codes":["b"],"id":1}`},
		"longer default": {update: whole, defaultTTL: time.Hour, ttl: 5 * time.Second, want: `{"id":1}`},
	} {
		t.Run(name, func(t *testing.T) {
			inScopedBucket(t, tc.scope, tc.defaultTTL, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
				must.Do(t, p[0].MergeUpdate(t, key, tc.update, request.WriteOptions{TTL: tc.ttl}))
				must.Do(t, p[0].MergeUpdate(t, key, `{"set":{"id":1}}`, request.WriteOptions{TTL: request.NoTTL}))
				must.Do(t, p[1].MergeUpdate(t, key, `{"remove":{"codes":["a"]}}`, request.WriteOptions{}))
				wantDocument(t, p[2], key, `{"codes":["b"],"id":1}`)

				time.Sleep(10 * time.Second)
				wantDocument(t, p[2], key, tc.want)
			})
		})
	}
}

// A read-modify-write leaves the TTL of the elements that it keeps, also if it spells them differently or changes others.
func TestDocumentTTL_PutKeepsMemberExpiry(t *testing.T) {
	const (
		member  = `{"from":"web","who":"bob"}`
		swapped = `{"who":"bob","from":"web"}`
		added   = `{"add":{"s":[` + member + `,"x"]},"ttl":{"s":"5s"}}`
	)
	for _, scope := range []string{"", ring.TTLScopeDocument} {
		inScopedBucket(t, scope, time.Hour, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
			for _, tc := range []struct{ update, put, now, later string }{
				{added, `["x",` + swapped + `]`, `["x",` + member + `]`, ""},
				{added, `[` + member + `,"x"]`, `["x",` + member + `]`, ""},
				{added, `[` + swapped + `]`, `[` + member + `]`, ""},
				{added, `["x","z","y"]`, `["z","y","x"]`, `["z","y"]`},
				{`{"set":{"s":[` + member + `]},"ttl":{"s":"5s"}}`, `[` + swapped + `]`, `[` + member + `]`, ""},
				{`{"add":{"s":["a","b"]}}`, `["b","c","a"]`, `["b","c","a"]`, `["b","c","a"]`},
			} {
				must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte(`{"id":1}`), request.WriteOptions{}))(t)
				must.Do(t, p[0].MergeUpdate(t, key, tc.update, request.WriteOptions{}))
				updateDocument(t, p[1], key, `{"id":2,"s":`+tc.put+`}`)
				wantDocument(t, p[2], key, `{"id":2,"s":`+tc.now+`}`)

				time.Sleep(6 * time.Second)
				want := `{"id":2}`
				if tc.later != "" {
					want = `{"id":2,"s":` + tc.later + `}`
				}
				wantDocument(t, p[2], key, want)
			}
		})
	}
}

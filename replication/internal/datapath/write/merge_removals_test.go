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

// readRemovalOnIsolatedNode sets the field f, and then removes a path on the third primary alone, which stays cut off. It
// returns what that node then has. Its entries are all on the other nodes too.
func readRemovalOnIsolatedNode(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node, f, path string) request.Value {
	t.Helper()
	c.UpdateSettings(t, func(s *ring.Settings) { s.R = 1 }, p...)
	must.Do(t, p[0].MergeUpdate(t, key, `{"set":{"f":`+f+`,"x":0}}`, request.WriteOptions{W: request.All}))
	c.SplitNetwork(p[:2], p[2:])
	must.Do(t, p[2].MergeUpdate(t, key, `{"drop":["`+path+`"]}`, request.WriteOptions{W: 1}))

	// A context that is dated after all of a coordinator's writes would reveal the removal.
	time.Sleep(10 * time.Millisecond)
	must.Do(t, p[0].MergeUpdate(t, key, `{"drop":["absent"]}`, request.WriteOptions{}))
	return must.Get(p[2].Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{}))(t)
}

// A client has read a removal that only a node that is down has. Its update fails with a retryable error if it depends on
// that removal, and succeeds otherwise. In the end it has the effect that it has on the document that the client has read.
func TestMerge_DependsOnRemovalOnNodeThatIsDown(t *testing.T) {
	const two = `{"a":1,"b":2}`
	for name, tc := range map[string]struct {
		f, removed, update string
		hasETag            bool
		isRejected         bool
		want               string
	}{
		"add where a string was":   {f: `"a"`, removed: "f", update: `{"set":{"x":1},"add":{"f":[1]}}`, isRejected: true, want: `{"f":[1],"x":1}`},
		"field where a string was": {f: `"a"`, removed: "f", update: `{"set":{"f/g":1}}`, isRejected: true, want: `{"f":{"g":1},"x":0}`},
		"null for the last field":  {f: two, removed: "f/b", update: `{"patch":{"f":{"a":null}}}`, isRejected: true, want: `{"f":{},"x":0}`},
		"null at the top level":    {f: `1`, removed: "f", update: `{"patch":{"x":null}}`, isRejected: true, want: `{}`},
		"patch of an empty object": {f: two, removed: "f", update: `{"patch":{"f":{}}}`, isRejected: true, want: `{"f":{},"x":0}`},
		"condition":                {f: `1`, removed: "f", update: `{"set":{"x":1}}`, hasETag: true, isRejected: true, want: `{"x":1}`},

		"set":                       {f: two, removed: "f/b", update: `{"set":{"f/c":3}}`, want: `{"f":{"a":1,"c":3},"x":0}`},
		"null beside another field": {f: `{"a":1,"b":2,"c":3}`, removed: "f/b", update: `{"patch":{"f":{"a":null}}}`, want: `{"f":{"c":3},"x":0}`},
		"null for the only field":   {f: `{"a":1}`, removed: "x", update: `{"patch":{"f":{"a":null}}}`, want: `{"f":{}}`},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.RunWithBucket(t, ring.PolicyMerge, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
				read := readRemovalOnIsolatedNode(t, c, key, p, tc.f, tc.removed)
				o := request.WriteOptions{Context: read.Context, OpID: "update"}
				if tc.hasETag {
					o.IfMatch = read.ETag
					o.W = 1 // a vote of the majority does not use the context
				}

				// The second round is a retry, which must find an update that has succeeded.
				for range 2 {
					err := p[0].MergeUpdate(t, key, tc.update, o)
					if (err != nil) != tc.isRejected || err != nil && !errors.Is(err, request.ErrQuorum) {
						t.Fatalf("the update returned %v", err)
					}
				}

				c.HealAround(p[2], p[:2]...)
				must.Do(t, p[0].MergeUpdate(t, key, tc.update, o))
				p[2].ExpectValues(t, key, tc.want)
			})
		})
	}
}

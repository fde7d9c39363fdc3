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

// putRejectedUntilNewRead expects a put with the given context to fail, and the same put to succeed after a new read.
func putRejectedUntilNewRead(t *testing.T, n *nodetest.Node, key storage.Key, value string, read request.WriteOptions) {
	t.Helper()
	if _, err := n.Put(t.Context(), key.Bucket, key.Key, []byte(value), read); !errors.Is(err, request.ErrPrecondition) {
		t.Errorf("the put returned %v", err)
	}
	putDocument(t, n, key, value, readContext(t, n, key))
	n.ExpectValues(t, key, value)
}

// A put is rejected if a part of its read has expired since. It would otherwise take a changed number for the one that its
// client has read, or make an element permanent. What had expired before the read does not matter.
func TestMerge_PutAfterExpiry(t *testing.T) {
	for name, tc := range map[string]struct{ first, expiring, put string }{
		"counter": {`{"set":{"n":10}}`, `{"inc":{"n":5},"ttl":{"n":"1s"}}`, `{"n":10}`},
		"element": {`{"set":{"n":10}}`, `{"add":{"s":["m"]},"ttl":{"s":"1s"}}`, `{"n":11,"s":["m"]}`},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.RunWithBucket(t, ring.PolicyMerge, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
				must.Do(t, p[0].MergeUpdate(t, key, tc.first, request.WriteOptions{}))
				must.Do(t, p[0].MergeUpdate(t, key, tc.expiring, request.WriteOptions{}))
				before := readContext(t, p[1], key)
				time.Sleep(2 * time.Second)
				after := readContext(t, p[1], key)

				putDocument(t, p[2], key, `{"n":0}`, after)
				putDocument(t, p[1], key, `{"b":1,"n":10}`, after)
				p[0].ExpectValues(t, key, `{"b":1,"n":0}`)
				putRejectedUntilNewRead(t, p[1], key, tc.put, before)
			})
		})
	}
}

// A counter hides an older string, and others then drop both. The history does not show which of the two a client has read.
func TestMerge_PutOfHiddenValue(t *testing.T) {
	nodetest.Run(t, 5, func(t *testing.T, c *nodetest.Cluster) {
		key, p := c.CreateBucketAndKey(t, ring.PolicyMerge)
		putDocument(t, p[0], key, `{"k":0}`, request.WriteOptions{W: request.All})
		some, others := []*nodetest.Node{p[0], p[3]}, []*nodetest.Node{p[1], p[2], p[4]}
		c.SplitNetwork(some, others)
		must.Do(t, p[0].MergeUpdate(t, key, `{"set":{"n":"none"}}`, request.WriteOptions{}))
		time.Sleep(10 * time.Millisecond)
		must.Do(t, p[1].MergeUpdate(t, key, `{"inc":{"n":5}}`, request.WriteOptions{}))

		c.Reconnect(p[0], others...)
		c.HealAround(p[3], others...)
		p[2].ExpectValues(t, key, `{"k":0,"n":5}`)
		nodetest.Settle()

		read := readContext(t, p[2], key)
		must.Do(t, p[0].MergeUpdate(t, key, `{"drop":["n"]}`, request.WriteOptions{}))
		putRejectedUntilNewRead(t, p[2], key, `{"k":0,"n":"none"}`, read)
	})
}

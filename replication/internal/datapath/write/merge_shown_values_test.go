package write_test

import (
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// A put is compared with its read although a part of that has expired since. It writes a number that differs from the one that
// its client has read, makes no expired element permanent, and is rejected if it changes the set that had one.
func TestMerge_PutAfterExpiry(t *testing.T) {
	runWithDocument(t, func(_ *testing.T, d storedDocument) {
		d.update(`{"set":{"n":10}}`, `{"add":{"s":["m"]},"inc":{"n":5},"ttl":{"n":"1s","s":"1s"}}`)
		before := d.read()
		time.Sleep(2 * time.Second)

		d.save(`{"n":0}`, d.read(), `{"n":0}`)
		d.save(`{"b":1,"n":15,"s":["m"]}`, before, `{"b":1,"n":0}`)
		d.save(`{"n":10,"s":["m"]}`, before, `{"b":1,"n":10}`)
		d.expectRejected(`{"n":15,"s":["m","v"]}`, before)
	})
}

// A counter hides an older string, and others then drop both. A put of that string is a change.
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
		storedDocument{t, p[2], key}.save(`{"k":0,"n":"none"}`, read.Context, `{"k":0,"n":"none"}`)
	})
}

package redis_test

import (
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
)

// A write recreates a dropped bucket only if that had no setting but the policy which the write would give it.
func TestBuckets_DroppedWithSettings(t *testing.T) {
	n, c := openWithDefaultTTL(t)
	must.Do(t, n.DropBucket(t.Context(), "b"))
	for _, command := range []string{"SET k v", "MSET k v l v", "INCR k", "HSET k f v"} {
		c.expect(command, `-ERR no such bucket: "b" was dropped`)
	}
	c.expect("GET k", "nil")

	n.request("PUT", "/v1/buckets/b", `{"policy":"lww"}`)
	must.Do(t, n.DropBucket(t.Context(), "b"))
	c.expect("SET k v", "+OK")
}

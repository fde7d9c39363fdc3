package redis_test

import (
	"strings"
	"testing"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
)

// Like Redis at maxmemory, a bucket at its quota rejects writes that would grow it with OOM, and serves all other commands.
func TestQuota_OOM(t *testing.T) {
	n := must.Get(henge.NewMemory(1).Open(t.Context(), "n1", henge.Options{Redis: "127.0.0.1:0"}))(t)
	t.Cleanup(func() { must.Do(t, n.Close()) })
	must.Do(t, n.Ready(t.Context()))
	must.Get(n.CreateBucket(t.Context(), "redis-1", henge.BucketChange{Policy: new("lww"), QuotaBytes: new(int64(2))}))(t)
	c := dial(t, n)
	const rejected = `-OOM quota exceeded: bucket "redis-1" has reached its quota of 2 B`
	for _, step := range [][2]string{
		{"SELECT 1", "+OK"}, {"SET k 1", "+OK"}, {"SET l 1", rejected}, {"INCRBY k 9", rejected}, {"INCR k", ":2"},
		{"GET k", "2"}, {"EXPIRE k 3600", ":1"}, {"DEL k", ":1"}, {"SET l 1", "+OK"},
	} {
		if got := c.do(step[0]); !strings.HasPrefix(got, step[1]) {
			t.Errorf("%s: got %q, want %q", step[0], got, step[1])
		}
	}
}

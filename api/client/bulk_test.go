package client_test

import (
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// Beside another client, the puts and the scan of a bulk client are delayed, and those of an ordinary client are not.
func TestBulk_RequestsAndStreamsAreThrottled(t *testing.T) {
	inBubble(func(t *testing.T) {
		node := openNode(t)
		for _, bulk := range []bool{false, true} {
			o := serveInMemory(t, node.Handler())
			o.Bulk = bulk
			b := openClient(t, o).Bucket("default")
			isDelayed := func(work func()) bool {
				for range 100 {
					must.Get(node.Bucket("default").Put(t.Context(), "other", nil, request.WriteOptions{}))(t)
					time.Sleep(5 * time.Millisecond)
				}
				began := time.Now()
				work()
				return time.Since(began) > 0
			}
			puts := isDelayed(func() {
				for _, key := range []string{"a", "b", "c"} {
					must.Get(b.Put(t.Context(), key, make([]byte, 40<<10), request.WriteOptions{}))(t)
				}
			})
			scan := isDelayed(func() {
				for _, err := range b.Scan(t.Context(), request.ScanOptions{Values: true}) {
					must.Do(t, err)
				}
			})
			if puts != bulk || scan != bulk {
				t.Errorf("Bulk is %v: puts delayed %v, scan delayed %v", bulk, puts, scan)
			}
		}
	})(t)
}

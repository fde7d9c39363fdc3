package integration

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
)

// withLargeCluster runs f on a cluster that is large enough for abridged views and compact cursors. HENGE_NODES
// overrides its size.
func withLargeCluster(t *testing.T, f func(t *testing.T, c *testCluster)) {
	t.Helper()
	size := must.Get(strconv.Atoi(cmp.Or(os.Getenv("HENGE_NODES"), "14")))(t)
	withClusterOptions(t, size, func(o *henge.Options) {
		for o.Partitions < 8*size {
			o.Partitions *= 2
		}
	}, func(t *testing.T, c *testCluster) {
		time.Sleep(30 * time.Second)
		f(t, c)
	})
}

// A view takes a constant number of bytes per member, and still tells a broken link from a dead node.
func TestView_LargeCluster(t *testing.T) {
	must.SkipUnlessLong(t)
	withLargeCluster(t, func(t *testing.T, c *testCluster) {
		checkSize := func(v henge.View) {
			t.Helper()
			size := len(must.Get(json.Marshal(v))(t))
			if t.Logf("%d bytes for %d members", size, len(c.nodes)); size > 2500*len(c.nodes) {
				t.Error("want at most 2,500 bytes per member")
			}
		}
		checkSize(c.view(0))
		c.net.Cut("n1", "n2")
		c.close(2)
		time.Sleep(5 * time.Second)
		v := c.view(0)
		checkVerdict(t, "n1", v, []string{allAvailable, "not reach", "n3 has been down"}, "n2 has")
		checkSize(v)
	})
}

// A consumer that resumes from the cursor of every single event receives all keys, although compact cursors round its
// positions down, and although a member that is down holds the lowest position.
func TestChanges_LargeClusterResumesFromCompactCursors(t *testing.T) {
	must.SkipUnlessLong(t)
	withLargeCluster(t, func(t *testing.T, c *testCluster) {
		must.Get(c.nodes[0].CreateBucket(t.Context(), "orders", henge.BucketChange{Changes: new(true)}))(t)
		time.Sleep(70 * time.Second) // a feed starts a minute before the requested time, and the log must reach back to then
		cursor := time.Now().Format(time.RFC3339Nano)
		c.close(5)
		missing := make(map[string]bool)
		for i := range 20 {
			key := fmt.Sprint("order-", i)
			missing[key] = true
			must.Get(c.nodes[0].Bucket("orders").Put(t.Context(), key, []byte("v"), henge.WriteOptions{}))(t)
			time.Sleep(time.Duration(i*i) * time.Millisecond)
		}
		longest, resumes := 0, 0
		for ; len(missing) > 0; resumes++ {
			if resumes == 1000 {
				t.Fatalf("%d keys are missing after %d resumptions", len(missing), resumes)
			}
			for event, err := range c.nodes[resumes%3].Bucket("orders").Changes(t.Context(), henge.ChangeOptions{Since: cursor}) {
				if err != nil || event.Reset {
					t.Fatalf("%+v, %v", event, err)
				}
				delete(missing, event.Key)
				cursor, longest = event.Cursor, max(longest, len(event.Cursor))
				break
			}
		}
		if t.Logf("%d resumptions, cursors of up to %d characters", resumes, longest); longest > 100+len(c.nodes)/2 {
			t.Error("want about half a character per member")
		}
	})
}

package integration

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
)

// awaitChanges reads a change feed until it has delivered all wanted keys, and returns the last cursor.
func awaitChanges(t *testing.T, b *henge.Bucket, since string, want ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	missing := make(map[string]bool)
	for _, key := range want {
		missing[key] = true
	}
	for change, err := range b.Changes(ctx, henge.ChangeOptions{Since: since}) {
		if err != nil {
			t.Fatalf("still missing %v: %v", missing, err)
		}
		if delete(missing, change.Key); len(missing) == 0 {
			return change.Cursor
		}
	}
	return ""
}

// A consumer can resume from its cursor on any node, including while the node that issued the cursor is down.
func TestChanges_ResumeOnAnotherNode(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		on := true
		must.Get(c.nodes[0].CreateBucket(t.Context(), "carts", henge.BucketChange{Changes: &on}))(t)
		put := func(i int, keys ...string) {
			for _, key := range keys {
				must.Get(c.nodes[i].Bucket("carts").Put(t.Context(), key, []byte("v"), henge.WriteOptions{}))(t)
			}
		}
		put(0, "a", "b")
		cursor := awaitChanges(t, c.nodes[0].Bucket("carts"), "", "a", "b")
		c.close(0)
		put(1, "c", "d")
		cursor = awaitChanges(t, c.nodes[1].Bucket("carts"), cursor, "c", "d")
		c.open(0)
		c.waitReady()
		put(0, "e")
		awaitChanges(t, c.nodes[2].Bucket("carts"), cursor, "e")
	})
}

// A feed with UntilNow must not end while earlier changes could still be missing, even if the bucket's R is low enough
// for reads to miss writes.
func TestChanges_UntilNowNeedsQuorum(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		must.Get(c.nodes[0].CreateBucket(t.Context(), "carts", henge.BucketChange{Changes: new(true), R: new("1")}))(t)
		carts := c.nodes[0].Bucket("carts")
		must.Get(carts.Put(t.Context(), "a", []byte("v"), henge.WriteOptions{}))(t)
		go func() { // a second consumer, which shares the node's change log reads
			for _, err := range carts.Changes(t.Context(), henge.ChangeOptions{}) {
				if err != nil {
					return
				}
			}
		}()
		time.Sleep(5 * time.Second)
		must.Get(carts.Put(t.Context(), "b", []byte("v"), henge.WriteOptions{}))(t)
		cursor := awaitChanges(t, carts, "", "b")

		untilNow := func(timeout time.Duration) (delivered []string, err error) {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			for change, err := range carts.Changes(ctx, henge.ChangeOptions{Since: cursor, UntilNow: true}) {
				if err != nil {
					return delivered, err
				}
				if change.Key != "" {
					delivered = append(delivered, change.Key)
				}
			}
			return delivered, nil
		}

		c.close(2)
		if delivered, err := untilNow(10 * time.Second); err != nil {
			t.Errorf("with one of three nodes down, the feed returned %q, %v", delivered, err)
		}

		c.close(1)
		if delivered, err := untilNow(time.Minute); err == nil {
			t.Errorf("the feed claims to be complete with only one of three nodes up: %q", delivered)
		}

		c.open(1)
		must.Do(t, c.nodes[1].Ready(t.Context()))
		if delivered, err := untilNow(10 * time.Second); err != nil {
			t.Errorf("with two nodes up, the feed returned %q, %v", delivered, err)
		}
	})
}

// Each change is delivered promptly and only once, although it is in three change logs.
func TestChanges_DeliveredOnceAndPromptly(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		on := true
		must.Get(c.nodes[0].CreateBucket(t.Context(), "carts", henge.BucketChange{Changes: &on}))(t)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()

		const changes = 50
		began, delivered, slowest := make([]time.Time, changes), make(map[string]int), time.Duration(0)
		go func() {
			time.Sleep(5 * time.Second) // let the consumer start
			for i := range changes {
				began[i] = time.Now()
				if _, err := c.nodes[i%3].Bucket("carts").Put(ctx, fmt.Sprint(i), []byte("v"), henge.WriteOptions{}); err != nil {
					t.Error(err)
				}
				time.Sleep(time.Second)
			}
			cancel()
		}()

		for change, err := range c.nodes[1].Bucket("carts").Changes(ctx, henge.ChangeOptions{}) {
			if err != nil {
				break
			}
			var i int
			must.Get(fmt.Sscan(change.Key, &i))(t)
			delivered[change.Key]++
			slowest = max(slowest, time.Since(began[i]))
		}

		for i := range changes {
			if n := delivered[fmt.Sprint(i)]; n != 1 {
				t.Errorf("change %d was delivered %d times", i, n)
			}
		}
		t.Logf("maximum delivery latency: %v", slowest)
		if slowest > 100*time.Millisecond {
			t.Errorf("delivery latency is %v, want at most 100ms", slowest)
		}
	})
}

// Large values are delivered intact, in both the initial scan and later events, even through a node that is not a
// replica.
func TestChanges_LargeValues(t *testing.T) {
	must.SkipUnlessLong(t)
	withCluster(t, 5, func(t *testing.T, c *testCluster) {
		must.Get(c.nodes[0].CreateBucket(t.Context(), "files", henge.BucketChange{Changes: new(true)}))(t)
		c.waitReady()

		put := func(n int) {
			for i := range 6 {
				value := bytes.Repeat([]byte{byte(i), byte(n)}, 300<<10*(i%2)+1)
				must.Get(c.nodes[0].Bucket("files").Put(t.Context(), fmt.Sprint(i), value, henge.WriteOptions{}))(t)
			}
		}

		put(0)
		for _, node := range c.nodes {
			current, delivered := false, make(map[string]bool)
			for change, err := range node.Bucket("files").Changes(t.Context(), henge.ChangeOptions{Since: "start", Values: true}) {
				if err != nil {
					t.Fatal(err)
				}
				if change.Current {
					if current = true; len(delivered) != 6 {
						t.Errorf("the initial scan returned %d of 6 keys", len(delivered))
					}
					clear(delivered)
					put(1)
					continue
				}

				data, single := change.Value.Bytes()
				var i int
				if _, err := fmt.Sscan(change.Key, &i); err != nil || !single || len(data) != 2*(300<<10*(i%2)+1) || data[0] != byte(i) {
					t.Fatalf("the event of %q has %d bytes, %v", change.Key, len(data), err)
				}
				if delivered[change.Key] = true; current && len(delivered) == 6 {
					break
				}
			}
		}
	})
}

// A feed starts slightly in the past to allow for clock skew, which can be before a newly enabled change log began.
// Every cursor must still resume without a reset.
func TestChanges_CursorOfNewLog(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		b := c.nodes[0].Bucket("carts")
		put := func(key string) {
			must.Get(b.Put(t.Context(), key, []byte("v"), henge.WriteOptions{}))(t)
		}
		must.Get(c.nodes[0].CreateBucket(t.Context(), "carts", henge.BucketChange{}))(t)
		put("old")
		must.Get(c.nodes[0].SetBucket(t.Context(), "carts", henge.BucketChange{Changes: new(true)}))(t)
		time.Sleep(5 * time.Second)
		var cursors []string
		for change, err := range c.nodes[1].Bucket("carts").Changes(t.Context(), henge.ChangeOptions{Since: "start"}) {
			if err != nil {
				t.Fatal(err)
			}
			if cursors = append(cursors, change.Cursor); change.Current {
				break
			}
		}
		put("new")
		for change, err := range c.nodes[1].Bucket("carts").Changes(t.Context(), henge.ChangeOptions{}) {
			if err != nil {
				t.Fatal(err)
			}
			cursors = append(cursors, change.Cursor)
			break
		}
		put("last")
		for i, cursor := range cursors {
			for change, err := range c.nodes[2].Bucket("carts").Changes(t.Context(), henge.ChangeOptions{Since: cursor}) {
				if err != nil || change.Reset {
					t.Errorf("resuming from cursor %d of %d returned %+v, %v", i, len(cursors), change, err)
				}
				if err != nil || change.Reset || change.Key == "last" {
					break
				}
			}
		}
	})
}

// A feed ends with an error when its bucket is dropped or its change log is disabled.
func TestChanges_BucketDroppedOrLogDisabled(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, c *testCluster) {
		node, on, off := c.nodes[0], true, false
		for _, end := range []struct {
			do    func() error
			want  error
			reset bool
		}{
			{func() error { return node.DropBucket(t.Context(), "carts") }, henge.ErrNoBucket, true},
			{func() error {
				_, err := node.SetBucket(t.Context(), "carts", henge.BucketChange{Changes: &off})
				return err
			}, henge.ErrNoChanges, false},
		} {
			must.Get(node.CreateBucket(t.Context(), "carts", henge.BucketChange{Changes: &on}))(t)
			go func() {
				time.Sleep(time.Second)
				if err := end.do(); err != nil {
					t.Error(err)
				}
			}()
			reset := false
			for change, err := range node.Bucket("carts").Changes(t.Context(), henge.ChangeOptions{}) {
				if reset = reset || change.Reset; err != nil && !errors.Is(err, end.want) {
					t.Errorf("the feed ends with %v, want %v", err, end.want)
				}
			}
			if reset != end.reset {
				t.Errorf("%v: got reset = %v", end.want, reset)
			}
		}
	})
}

// A consumer whose cursor is older than the change log's retention gets a reset and a full scan, never a silent gap.
func TestChanges_ResetAfterRetention(t *testing.T) {
	must.SkipUnlessLong(t)
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		on := true
		must.Get(c.nodes[0].CreateBucket(t.Context(), "carts", henge.BucketChange{Changes: &on}))(t)
		must.Get(c.nodes[0].SetSettings(t.Context(), func(s henge.Settings) (henge.Settings, error) {
			s.FeedKeepMillis = (10 * time.Minute).Milliseconds()
			return s, nil
		}))(t)
		b := c.nodes[0].Bucket("carts")
		for _, key := range []string{"a", "b"} {
			must.Get(b.Put(t.Context(), key, []byte("v"), henge.WriteOptions{}))(t)
		}
		cursor := awaitChanges(t, b, "", "a", "b")
		must.Get(b.Put(t.Context(), "c", []byte("v"), henge.WriteOptions{}))(t)
		time.Sleep(12 * time.Minute)
		var events []string
		for change, err := range c.nodes[1].Bucket("carts").Changes(t.Context(), henge.ChangeOptions{Since: cursor}) {
			if err != nil {
				t.Fatal(err)
			}
			if events = append(events, change.Key); change.Reset {
				events = []string{"reset"}
			}
			if change.Current {
				break
			}
		}
		if len(events) != 5 || events[0] != "reset" {
			t.Errorf("got events %q, want a reset, three keys and the end of the scan", events)
		}
	})
}

// A merge that only removes data from a document also produces an event.
func TestChanges_DocumentRemoval(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, c *testCluster) {
		must.Get(c.nodes[0].CreateBucket(t.Context(), "carts", henge.BucketChange{Policy: new("merge"), Changes: new(true)}))(t)
		carts := c.nodes[0].Bucket("carts")
		must.Get(carts.Merge(t.Context(), "alice", henge.Add("coupons", "X"), henge.Set("note", "ring")))(t)
		cursor := awaitChanges(t, carts, "", "alice")
		must.Get(carts.Merge(t.Context(), "alice", henge.Remove("coupons", "X")))(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for change, err := range carts.Changes(ctx, henge.ChangeOptions{Since: cursor, Values: true}) {
			if err != nil {
				t.Fatal(err)
			}
			if cart, _ := change.Value.Bytes(); string(cart) == `{"note":"ring"}` {
				return
			}
		}
	})
}

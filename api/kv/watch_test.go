package kv_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
)

func describeEntry(entry kv.Entry[int], err error) string {
	switch {
	case errors.Is(err, context.Canceled):
		return "canceled"
	case err != nil:
		return "error"
	case !entry.Exists():
		return "absent"
	}
	return fmt.Sprint(entry.Value)
}

// A watch reports each state of its key once, although the feed repeats recent writes and has other keys.
func TestWatch_Lifecycle(t *testing.T) {
	withLockNode(t, func(t *testing.T, node *henge.Node, _ kv.Bucket) {
		must.Get(node.CreateBucket(t.Context(), "config", henge.BucketSettings{Policy: henge.PolicyLWW, Changes: true}.Change()))(t)
		b := node.Bucket("config")
		put := func(key, value string, ttl time.Duration) {
			must.Get(b.Put(t.Context(), key, []byte(value), henge.WriteOptions{TTL: ttl}))(t)
			time.Sleep(3 * time.Second)
		}
		put("k", "1", 0)
		put("k", "2", 0)

		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		seen := make(chan string, 100)
		go func() {
			for entry, err := range (kv.JSON[int]{Bucket: kv.Handle{Bucket: b}}).Watch(ctx, "k") {
				seen <- describeEntry(entry, err)
			}
		}()
		expect := func(step string, want ...string) {
			t.Helper()
			time.Sleep(3 * time.Second)
			var got []string
			for len(seen) > 0 {
				got = append(got, <-seen)
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s: got %q, want %q", step, got, want)
			}
		}

		expect("start", "2")
		put("k2", "9", 0)
		expect("another key")
		put("k", "not a number", 0)
		put("k", "0", 0)
		expect("puts", "error", "0")
		must.Get(b.Delete(t.Context(), "k", henge.WriteOptions{}))(t)
		expect("delete", "absent")
		put("k", "3", 10*time.Second)
		must.Get(b.Renew(t.Context(), "k", 20*time.Second))(t)
		time.Sleep(12 * time.Second)
		expect("renewal", "3")
		time.Sleep(5 * time.Second)
		expect("expiry", "absent")
		cancel()
		expect("cancellation", "canceled")
	})
}

// scriptedFeed is a bucket whose change feed has the given events.
type scriptedFeed struct {
	kv.Bucket
	events []henge.Change
}

func (f scriptedFeed) Changes(context.Context, henge.ChangeOptions) iter.Seq2[henge.Change, error] {
	return func(yield func(henge.Change, error) bool) {
		for _, event := range f.events {
			if !yield(event, nil) {
				return
			}
		}
	}
}

// A late event does not bring an old value back, and a key that a reset does not list has been deleted.
func TestWatch_LateEventsAndResets(t *testing.T) {
	version := func(n int64) henge.Change {
		value := henge.Value{ETag: fmt.Sprint(n), Siblings: []henge.Sibling{{Data: fmt.Append(nil, n)}}}
		return henge.Change{Key: "k", At: time.Unix(n, 0), Value: value}
	}
	reset, current := henge.Change{Reset: true}, henge.Change{Current: true}
	feed := scriptedFeed{events: []henge.Change{version(2), current, version(1), reset, version(2), current, reset, current, version(1)}}

	var got []string
	for entry, err := range (kv.JSON[int]{Bucket: feed}).Watch(t.Context(), "k") {
		got = append(got, describeEntry(entry, err))
	}
	if want := []string{"2", "absent", "1"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// The client's feed has the ETags and values that a watch needs.
func TestWatch_Client(t *testing.T) {
	node, c := startNodeAndClient(t)
	must.Get(node.CreateBucket(t.Context(), "config", henge.BucketSettings{Changes: true}.Change()))(t)
	config := kv.JSON[int]{Bucket: withLongTimeout(c.Bucket("config"))}

	var got []string
	for entry, err := range config.Watch(t.Context(), "k") {
		must.Do(t, err)
		got = append(got, describeEntry(entry, err))
		if len(got) == 3 {
			break
		}
		must.Get(config.CompareAndSwap(t.Context(), "k", entry.ETag, entry.Value+1))(t)
	}
	if want := []string{"absent", "1", "2"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestWatch_RejectsBadInput(t *testing.T) {
	withLockNode(t, func(t *testing.T, _ *henge.Node, b kv.Bucket) {
		for _, tc := range []struct {
			bucket kv.Bucket
			key    string
			want   error
		}{
			{b, "", henge.ErrBadKey},
			{b, "k", henge.ErrNoChanges},
			{distantBucket{b}, "k", henge.ErrBadParam},
		} {
			var errs []error
			for _, err := range (kv.JSON[int]{Bucket: tc.bucket}).Watch(t.Context(), tc.key) {
				errs = append(errs, err)
			}
			if len(errs) != 1 || !errors.Is(errs[0], tc.want) {
				t.Errorf("got %v, want only %v", errs, tc.want)
			}
		}
	})
}

package client_test

import (
	"context"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
)

// quietPeriod exceeds the retention that openQuietNode sets.
const quietPeriod = 11 * time.Minute

// openQuietNode opens a node whose bucket "flags" has one key, and the shortest retention of change logs.
func openQuietNode(t *testing.T) *henge.Node {
	t.Helper()
	node := openNode(t)
	must.Get(node.SetSettings(t.Context(), func(s henge.Settings) (henge.Settings, error) {
		s.FeedKeepMillis = (10 * time.Minute).Milliseconds()
		return s, nil
	}))(t)

	createFeedBucket(t, node, "flags")
	must.Get(node.Bucket("flags").Put(t.Context(), "dark-mode", []byte("on"), henge.WriteOptions{}))(t)
	return node
}

// A feed that was quiet for longer than the retention reconnects without a reset, and its caller sees no heartbeat.
func TestChanges_QuietFeedReconnects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := openQuietNode(t)
		var connections atomic.Int32
		flags := dialInBubble(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if strings.HasSuffix(r.URL.Path, "/changes") {
				connections.Add(1)
			}
			ctx, cancel := context.WithTimeout(r.Context(), quietPeriod)
			defer cancel()
			node.Handler().ServeHTTP(w, r.WithContext(ctx))
		})).Bucket("flags")

		ctx, cancel := context.WithTimeout(t.Context(), quietPeriod+10*time.Second)
		defer cancel()
		for change, err := range flags.Changes(ctx, client.ChangeOptions{}) {
			if err == nil && change.Key != "dark-mode" {
				t.Errorf("got %+v, want only the change of the key", change)
			}
		}

		if got := connections.Load(); got != 2 {
			t.Errorf("the feed connected %d times, want 2", got)
		}
	})
}

// With Progress, the last cursor of a quiet feed resumes it without a reset, in a client and on an embedded node.
func TestChanges_ProgressKeepsCursorRecent(t *testing.T) {
	for name, open := range map[string]func(*testing.T, *henge.Node) kv.ExtendedBucket{
		"embedded": func(_ *testing.T, n *henge.Node) kv.ExtendedBucket { return n.Bucket("flags") },
		"client": func(t *testing.T, n *henge.Node) kv.ExtendedBucket {
			return dialInBubble(t, n.Handler()).Bucket("flags")
		},
	} {
		t.Run(name, inBubble(func(t *testing.T) {
			flags := open(t, openQuietNode(t))
			ctx, cancel := context.WithTimeout(t.Context(), quietPeriod)
			defer cancel()

			var last client.Change
			events := 0
			for change, err := range flags.Changes(ctx, client.ChangeOptions{Progress: true}) {
				if err == nil {
					last = change
					events++
				}
			}
			if !last.Progress || events > int(quietPeriod/(15*time.Second))+2 {
				t.Errorf("got %d events ending with %+v, want progress at most every 15 seconds", events, last)
			}

			for change, err := range flags.Changes(t.Context(), client.ChangeOptions{Since: last.Cursor, UntilNow: true}) {
				if err != nil || !change.Current {
					t.Errorf("after resuming: got %+v, %v; want no event", change, err)
				}
			}
		}))
	}
}

package client_test

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
)

// countingWriter adds the size of a response's body to a total.
type countingWriter struct {
	http.ResponseWriter
	total *atomic.Int64
}

func (w countingWriter) Write(p []byte) (int, error) {
	w.total.Add(int64(len(p)))
	return w.ResponseWriter.Write(p)
}

func (w countingWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// A feed without options has each renewal with its value, although the node sends a value only once per connection. The
// consumer may modify the values, and they may change between renewals.
func TestChanges_RenewalsRepeatNoValue(t *testing.T) {
	const sessions, renewals, valueBytes = 20, 15, 2000
	synctest.Test(t, func(t *testing.T) {
		node := openNode(t)
		stored := must.Get(node.OpenBucket(t.Context(), "sessions", henge.BucketSettings{Policy: henge.PolicyLWW, Changes: true}))(t)
		var sent atomic.Int64
		b := dialInBubble(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if strings.HasSuffix(r.URL.Path, "/changes") {
				w = countingWriter{w, &sent}
			}
			node.Handler().ServeHTTP(w, r)
		})).Bucket("sessions")

		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		events := make(chan client.Change)
		go func() {
			for change, err := range b.Changes(ctx, client.ChangeOptions{Values: true}) {
				if err == nil {
					events <- change
				}
			}
			close(events)
		}()

		// The values are text for even keys, and binary for odd ones.
		writeAll := func(version byte, ttl time.Duration, isRenewal bool) {
			for i := range sessions {
				key, value := fmt.Sprint("s", i), bytes.Repeat([]byte{version + byte(i) + byte(i%2)*0x80}, valueBytes)
				if isRenewal {
					must.Get(stored.Renew(ctx, key, ttl))(t)
				} else {
					must.Get(stored.Put(ctx, key, value, henge.WriteOptions{TTL: ttl}))(t)
				}

				select {
				case e := <-events:
					got := e.Value.Siblings[0]
					if e.Key != key || !bytes.Equal(got.Data, value) || got.Size != valueBytes || time.Until(got.Expires).Round(time.Hour) != ttl {
						t.Fatalf("got %q = %.10q until %v, want %q = %.10q for %v", e.Key, got.Data, got.Expires, key, value, ttl)
					}
					clear(got.Data)
				case <-time.After(time.Minute):
					t.Fatalf("no event for %q with a TTL of %v", key, ttl)
				}
			}
		}

		writeAll('a', time.Hour, false)
		ofPuts := sent.Load()
		for i := range renewals {
			writeAll('a', time.Duration(2+i)*time.Hour, true)
		}
		ofRenewals := sent.Load() - ofPuts
		t.Logf("%d bytes for the puts, and %d for the renewals", ofPuts, ofRenewals)
		if ofRenewals > sessions*renewals*valueBytes/4 {
			t.Errorf("the renewals took %d bytes", ofRenewals)
		}

		writeAll('b', time.Hour, false)
		writeAll('b', 2*time.Hour, true)
	})
}

// A renewal by another caller does not evict a value from a near cache.
func TestNear_RenewalKeepsEntry(t *testing.T) {
	forEachNear(t, henge.BucketChange{Policy: new("lww"), Changes: new(true)}, noProxy, func(t *testing.T, prices *henge.Bucket, near nearCache) {
		must.Get(prices.Put(t.Context(), "tea", []byte("3"), henge.WriteOptions{TTL: time.Hour}))(t)
		time.Sleep(10 * time.Second)
		cachedValue(t, near, "tea")

		must.Get(prices.Renew(t.Context(), "tea", 2*time.Hour))(t)
		time.Sleep(10 * time.Second)
		if got := cachedValue(t, near, "tea"); got != "3" || near.Hits() != 1 {
			t.Errorf("got %q after %d hits, want 3 from the cache", got, near.Hits())
		}
	})
}

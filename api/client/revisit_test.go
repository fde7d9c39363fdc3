package client_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/api/wire"
)

// rackOutage is three nodes, of which the first stays silent and the others fail until a given time.
type rackOutage struct {
	end  time.Time
	fail func(http.ResponseWriter)

	silentAttempts, otherAttempts atomic.Int32
}

var waysToFail = map[string]func(http.ResponseWriter){
	"starting": func(w http.ResponseWriter) { problem.Write(w, problem.Of(henge.ErrNotReady)) },
	"dead":     func(http.ResponseWriter) { panic(http.ErrAbortHandler) },
}

func (o *rackOutage) openBucket(t *testing.T, attempts int) *client.Bucket {
	t.Helper()
	count := func(counter *atomic.Int32, r *http.Request) {
		if r.URL.Path != "/livez" && r.URL.Path != wire.NodeLive && r.URL.Path != wire.Layout {
			counter.Add(1)
		}
	}
	silent := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		count(&o.silentAttempts, r)
		<-t.Context().Done()
	})
	restarting := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		count(&o.otherAttempts, r)
		if time.Now().Before(o.end) {
			o.fail(w)
			return
		}
		(&fakeNode{}).ServeHTTP(w, r)
	})

	options := serveInMemory(t, silent, restarting, restarting)
	options.Pinned = true
	options.Attempts = attempts
	return openClient(t, options).Bucket("b")
}

// One node is silent while the others restart. A call succeeds soon after their return, however long that takes, and
// meanwhile neither floods them nor adds to the attempts at the silent node.
func TestRevisit_OthersRestart(t *testing.T) {
	calls := map[string]func(context.Context, *client.Bucket) error{
		"get": func(ctx context.Context, b *client.Bucket) error {
			_, err := b.Get(ctx, "k", henge.ReadOptions{})
			return err
		},
		"put": func(ctx context.Context, b *client.Bucket) error {
			_, err := b.Put(ctx, "k", nil, henge.WriteOptions{})
			return err
		},
	}

	for kind, call := range calls {
		for way, fail := range waysToFail {
			for _, length := range []time.Duration{4 * time.Second, 25 * time.Second} {
				t.Run(fmt.Sprintf("%s/%s for %v", kind, way, length), inBubble(func(t *testing.T) {
					ctx, cancel := context.WithTimeout(t.Context(), longTimeout)
					defer cancel()

					outage := &rackOutage{end: time.Now().Add(length), fail: fail}
					if err := call(ctx, outage.openBucket(t, 0)); err != nil || time.Since(outage.end) > time.Second {
						t.Errorf("the call returned %v, %v after the restart", err, time.Since(outage.end))
					}

					silent, others := outage.silentAttempts.Load(), outage.otherAttempts.Load()
					if silent > 2 || float64(others) > 16+10*length.Seconds() {
						t.Errorf("the silent node had %d attempts and the others %d, want at most 2, and 10 per second", silent, others)
					}
				}))
			}
		}
	}
}

// A call that revisits a node waits for as long as that node's Retry-After asks, less the jitter.
func TestRevisit_HonorsRetryAfter(t *testing.T) {
	const retryAfter, length = 4 * time.Second, 20 * time.Second
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), longTimeout)
		defer cancel()

		outage := &rackOutage{end: time.Now().Add(length), fail: func(w http.ResponseWriter) {
			body, _ := problem.Encode(problem.Of(henge.ErrNotReady))
			w.Header().Set("Content-Type", problem.ContentType)
			w.Header().Set("Retry-After", fmt.Sprint(retryAfter.Seconds()))
			w.WriteHeader(http.StatusServiceUnavailable)
			_, _ = w.Write(body) // the client notices a failure
		}}
		_, err := outage.openBucket(t, 0).Get(ctx, "k", henge.ReadOptions{})
		if err != nil || time.Since(outage.end) > retryAfter {
			t.Errorf("the get returned %v, %v after the restart", err, time.Since(outage.end))
		}

		// The first 16 attempts are hedges.
		if got, want := outage.otherAttempts.Load(), int32(16+2*length/(retryAfter/2)); got > want {
			t.Errorf("the restarting nodes had %d attempts, want at most %d", got, want)
		}
	})
}

// If no node returns, the error of a call lists a bounded number of attempts, and Options.Attempts limits those sent.
func TestRevisit_OutageOutlastsCall(t *testing.T) {
	for _, limit := range []int{0, 12} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), longTimeout)
			defer cancel()

			outage := &rackOutage{end: time.Now().Add(time.Hour), fail: waysToFail["starting"]}
			_, err := outage.openBucket(t, limit).Put(ctx, "k", nil, henge.WriteOptions{})
			failure, isFailure := errors.AsType[*client.Error](err)
			if !isFailure || len(failure.Tries) > 16 || failure.Outcome != henge.Unknown {
				t.Errorf("the put returned %v, want an unknown outcome with at most 16 attempts", err)
			}

			if sent := outage.silentAttempts.Load() + outage.otherAttempts.Load(); limit > 0 && int(sent) > limit {
				t.Errorf("the put made %d attempts, want at most %d", sent, limit)
			}
		})
	}
}

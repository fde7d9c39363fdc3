//go:build linux && long

package clients

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/jepsen/internal/model"
)

var errDisconnect = errors.New("injected disconnect")

// All clients follow the retry rules of docs/writing-clients.md. Their URLs are two proxies for one node, so that no other fault
// than the injected one occurs.
func TestRetries(t *testing.T) {
	t.Parallel()
	c, proxies := startCluster(t, cluster.Options{Nodes: 1})
	proxies = append(proxies, startProxy(t, c.Nodes()[0]))

	forEachLanguage(t, func(t *testing.T, language string) {
		d := startDriver(t, language, proxiedConfig(proxies))
		t.Run("SilentNode", func(t *testing.T) { testSilentNode(t, d, proxies) }) // while the client avoids neither URL
		t.Run("LostResponse", func(t *testing.T) { testLostResponse(t, d, proxies) })
		t.Run("RepeatedCall", func(t *testing.T) { testRepeatedCall(t, d, startDriver(t, language, proxiedConfig(proxies)), proxies) })
		t.Run("RejectedRetry", func(t *testing.T) { testRejectedRetry(t, d, proxies) })
		t.Run("LateAttempt", func(t *testing.T) { testLateAttempt(t, d, proxies) })
		t.Run("TruncatedStreams", func(t *testing.T) { testTruncatedStreams(t, d, proxies) })
	})
}

// Calls succeed while one node is silent, and most of them avoid it.
func testSilentNode(t *testing.T, d driver, proxies []*proxy) {
	const calls = 20
	var attempts atomic.Int64
	intercept(t, proxies[:1], func(r *http.Request, _ http.RoundTripper) (*http.Response, error) {
		attempts.Add(1)
		<-r.Context().Done()
		return nil, errDisconnect
	})

	for range calls {
		d.get(model.LWWBucket, t.Name()).wantValues(t)
	}
	if n := attempts.Load(); n == 0 || n >= calls/2 {
		t.Errorf("%d of %d calls went to the silent node, want at least one and less than half", n, calls)
	}
}

// loseNextResponse drops the response to the next successful write. It passes later writes to retry, and counts them.
func loseNextResponse(t *testing.T, proxies []*proxy, retry interceptor) (retries *atomic.Int64) {
	var isLost atomic.Bool
	retries = new(atomic.Int64)
	intercept(t, proxies, func(r *http.Request, node http.RoundTripper) (*http.Response, error) {
		isWrite := r.Method != http.MethodGet && r.Method != http.MethodHead
		if isWrite && isLost.Load() {
			if retries.Add(1) == 1 && r.Header.Get(wire.RetryAge) == "" {
				t.Errorf("the retry of %s %s lacks %s", r.Method, r.URL.Path, wire.RetryAge)
			}
			return retry(r, node)
		}

		response, err := node.RoundTrip(r)
		if err != nil || !isWrite || response.StatusCode >= http.StatusMultipleChoices {
			return response, err
		}
		_, err = io.Copy(io.Discard, response.Body)
		isLost.Store(true)
		return nil, errors.Join(errDisconnect, err, response.Body.Close())
	})
	return retries
}

func forward(r *http.Request, node http.RoundTripper) (*http.Response, error) {
	return node.RoundTrip(r)
}

// A write whose response is lost succeeds and counts once.
func testLostResponse(t *testing.T, d driver, proxies []*proxy) {
	key := t.Name()
	patch := newCommand("patch", model.DocumentBucket, key, `{"inc":{"count":1}}`)
	for _, step := range []struct {
		command
		want int64
	}{
		{patch, 1},
		{command{Op: "batch", Bucket: model.DocumentBucket, Items: []command{patch, patch}}, 3},
		{newCommand("increment", model.DocumentBucket, key, ""), 4},
		{newCommand("increment", model.CounterBucket, key, ""), 1},
		{newCommand("increment", model.SiblingsBucket, key, ""), 1},
		{command{Op: "batch", Bucket: model.LWWBucket, Items: []command{
			newCommand("delete", model.LWWBucket, key, ""), newCommand("put", model.LWWBucket, key, `{"count":7}`),
		}}, 7},
	} {
		retries := loseNextResponse(t, proxies, forward)
		for _, item := range d.ok(t, step.command).Items {
			item.wantValues(t)
		}
		d.get(step.Bucket, key).wantCount(t, step.want)
		if retries.Load() == 0 {
			t.Errorf("%s in bucket %s was not retried", step.Op, step.Bucket)
		}
	}
}

// Calls with the caller's idempotency key are one write, also from another client, and the node learns the age of the
// repeat.
func testRepeatedCall(t *testing.T, d, other driver, proxies []*proxy) {
	patch := newCommand("patch", model.DocumentBucket, t.Name(), `{"inc":{"count":1}}`)
	other.ok(t, patch.with(writeOptions{IdempotencyKey: "order-17"}))
	other.ok(t, patch)

	var ageMillis atomic.Int64
	intercept(t, proxies, func(r *http.Request, node http.RoundTripper) (*http.Response, error) {
		if age, err := strconv.ParseInt(r.Header.Get(wire.RetryAge), 10, 64); err == nil {
			ageMillis.Store(age)
		}
		return node.RoundTrip(r)
	})
	d.ok(t, patch.with(writeOptions{IdempotencyKey: "order-17", RetryAge: "20s"}))
	d.get(model.DocumentBucket, t.Name()).wantCount(t, 2)
	if ageMillis.Load() < 20_000 {
		t.Errorf("the repeat had an age of %d ms, want at least 20 s", ageMillis.Load())
	}
}

// The repeat of an acknowledged write returns its receipt and undoes nothing, although the key has forgotten the write.
// With another value, the same idempotency key is a new write.
func TestRetries_RepeatAfterAcknowledgement(t *testing.T) {
	c, _ := startCluster(t, cluster.Options{Nodes: 1})
	forEachScript(t, func(t *testing.T, language string) {
		d := startDriver(t, language, config{URLs: []string{c.Nodes()[0].URL}})
		once := writeOptions{IdempotencyKey: "message-1"}
		put := func(value string) command { return newCommand("put", model.LWWBucket, t.Name(), value) }

		for _, write := range []command{put("old"), newCommand("delete", model.LWWBucket, t.Name(), "")} {
			first := d.ok(t, write.with(once))
			for range forgettingWrites {
				d.ok(t, put("new"))
			}

			if repeat := d.ok(t, write.with(once)); repeat.ETag != first.ETag {
				t.Errorf("the repeated %s returned the ETag %q, want %q", write.Op, repeat.ETag, first.ETag)
			}
			d.get(model.LWWBucket, t.Name()).wantValues(t, "new")
		}

		d.ok(t, put("odd").with(once))
		d.get(model.LWWBucket, t.Name()).wantValues(t, "odd")
	})
}

// A node that has forgotten the first attempt rejects the retry. That must not make an update apply its change again.
func testRejectedRetry(t *testing.T, d driver, proxies []*proxy) {
	loseNextResponse(t, proxies, func(r *http.Request, node http.RoundTripper) (*http.Response, error) {
		r.Header.Set(wire.Operation, "forgotten")
		return node.RoundTrip(r)
	})

	d(newCommand("increment", model.SiblingsBucket, t.Name(), "")).wantError(t, "", "unknown")
	d.get(model.SiblingsBucket, t.Name()).wantCount(t, 1)
}

// A proxy closes the connection but delivers the request later. By the time that the call returns, it has expired.
func testLateAttempt(t *testing.T, d driver, proxies []*proxy) {
	put := newCommand("put", model.LWWBucket, t.Name(), "old")
	for _, c := range []command{put, {Op: "batch", Bucket: put.Bucket, Items: []command{put}}} {
		var held atomic.Pointer[http.Request]
		intercept(t, proxies, func(r *http.Request, node http.RoundTripper) (*http.Response, error) {
			if r.Header.Get(wire.AttemptDeadline) != "0" && held.CompareAndSwap(nil, r) {
				return nil, errDisconnect
			}
			return node.RoundTrip(r)
		})
		d.ok(t, c)
		d.ok(t, newCommand("put", put.Bucket, t.Name(), "new"))
		if held.Load() == nil {
			t.Fatalf("no attempt of the %s had a deadline", c.Op)
		}

		response, err := proxies[0].node.RoundTrip(held.Load().WithContext(t.Context()))
		must.Do(t, err)
		must.Do(t, response.Body.Close())
		if response.StatusCode != http.StatusRequestTimeout {
			t.Errorf("the late %s returned %s, want 408", c.Op, response.Status)
		}
		d.get(put.Bucket, t.Name()).wantValues(t, "new")
	}
}

// Listings and feeds resume at their cursor, so they make progress even if every response ends within its fourth line.
func testTruncatedStreams(t *testing.T, d driver, proxies []*proxy) {
	const bucket, keys = model.SiblingsBucket, 8
	for i := range keys {
		d.ok(t, newCommand("put", bucket, fmt.Sprint(t.Name(), i), fmt.Sprint(i)))
	}

	intercept(t, proxies, func(r *http.Request, node http.RoundTripper) (*http.Response, error) {
		response, err := node.RoundTrip(r)
		if err != nil {
			return nil, err
		}

		var head bytes.Buffer
		lines := bufio.NewScanner(response.Body)
		for i := 0; i < 3 && lines.Scan(); i++ {
			head.WriteString(lines.Text() + "\n")
		}
		if !strings.Contains(head.String(), `"complete"`) {
			head.WriteString(`{"key":"`)
		}

		err = errors.Join(lines.Err(), response.Body.Close())
		response.Header.Del("Content-Length")
		response.Body = io.NopCloser(&head)
		return response, err
	})

	listed := d.ok(t, newCommand("scan", bucket, t.Name(), "")).Items
	if len(listed) != keys {
		t.Errorf("listed %d keys, want %d", len(listed), keys)
	}
	for i, item := range listed {
		item.wantValues(t, fmt.Sprint(i))
	}
	d.ok(t, command{Op: "watch", Bucket: bucket, Key: []byte(t.Name()), Count: keys})
}

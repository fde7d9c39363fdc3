//go:build linux && long

package clients

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// These tests count the attempts of the Python and JavaScript clients. The Go client has its own, in virtual time.

// initialWindow is the number of small attempts that a new client sends to a node at once.
const initialWindow = 32

func forEachScript(t *testing.T, test func(t *testing.T, language string)) {
	t.Helper()
	must.SkipUnlessLong(t)
	for language := range scriptLanguages {
		t.Run(language, func(t *testing.T) { test(t, language) })
	}
}

// fakeNode acknowledges puts, and batches of one put, unless they miss their deadline.
type fakeNode struct {
	url       string
	clockLead atomic.Int64 // of the cluster time
	attempts  atomic.Int64 // without those that only fetch the time
	bodies    atomic.Int64 // requests that have one
}

// start serves the node. It calls work for each attempt that arrives in time, and checks the deadline again afterwards,
// unless work has called reject or acknowledge.
func (n *fakeNode) start(t *testing.T, work http.HandlerFunc) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isWriteAttempt(r) {
			n.attempts.Add(1)
		}
		if r.ContentLength > 0 {
			n.bodies.Add(1)
		}
		if n.now().Before(attemptDeadline(r)) {
			work(w, r)
		}

		switch {
		case w.Header().Get(wire.Time) != "":
		case n.now().Before(attemptDeadline(r)):
			n.acknowledge(w)
		default:
			n.reject(w, request.ErrAttemptExpired)
		}
	}))
	t.Cleanup(server.Close)
	n.url = server.URL
}

func (n *fakeNode) now() time.Time { return time.Now().Add(time.Duration(n.clockLead.Load())) }

func (n *fakeNode) setTime(w http.ResponseWriter) {
	w.Header().Set(wire.Time, fmt.Sprint(n.now().UnixMilli()))
}

func (n *fakeNode) reject(w http.ResponseWriter, err error) {
	n.setTime(w)
	problem.Write(w, problem.Of(err))
}

func (n *fakeNode) acknowledge(w http.ResponseWriter) {
	n.setTime(w)
	w.Header().Set(wire.Acks, "1")
	_, _ = io.WriteString(w, `{"n":0,"status":204}`+"\n") // the client may have left
}

// neverRespond waits until the client closes the connection, which the server notices only after reading the body.
func neverRespond(_ http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body) // an error also means that the client has left
	<-r.Context().Done()
}

// writeAtOnce makes concurrent calls with the operation put or batch, and counts the failures by code and outcome.
func writeAtOnce(d driver, op string, calls int, value string) map[string]int {
	results := make([]result, calls)
	var callers sync.WaitGroup
	for i := range results {
		callers.Go(func() {
			c := newCommand("put", "b", fmt.Sprint(i), value)
			if op == "batch" {
				c = command{Op: op, Bucket: c.Bucket, Items: []command{c}}
			}
			results[i] = d(c)
		})
	}
	callers.Wait()

	failures := make(map[string]int)
	for _, call := range results {
		for _, r := range append(call.Items, call) {
			if r.Error != "" {
				failures[r.Code+" "+r.Outcome]++
			}
		}
	}
	return failures
}

// The send windows follow the same traces as that of the Go client.
func TestCongestion_WindowTraces(t *testing.T) {
	traces := filepath.Join(repositoryRoot, "api", "client", "testdata", "send_window.json")
	forEachPackage(t, func(t *testing.T, language string) {
		output(t, scriptCommand(t, language, readFile(t, "testdata", "window_test"+scriptLanguages[language].extension), traces))
	})
}

// Calls without a timeout wait for as long as their queue advances, and no longer.
func TestCongestion_UntimedBurst(t *testing.T) {
	forEachPackage(t, func(t *testing.T, language string) {
		output(t, scriptCommand(t, language, readFile(t, "testdata", "burst_test"+scriptLanguages[language].extension)))
	})
}

// A node serves 200 requests per second, and either queues the rest or rejects it. A burst costs few extra attempts.
func TestCongestion_Burst(t *testing.T) {
	const calls = 400
	const maxRequests = calls*3/2 + initialWindow // the first window fetches the time
	for name, tc := range map[string]struct {
		op       string
		maxQueue int64
	}{
		"queued puts":    {"put", calls},
		"queued batches": {"batch", calls},
		"rejected puts":  {"put", 12},
	} {
		t.Run(name, func(t *testing.T) {
			forEachScript(t, func(t *testing.T, language string) {
				var queued atomic.Int64
				workers := make(chan struct{}, 4)
				node := new(fakeNode)
				node.start(t, func(w http.ResponseWriter, _ *http.Request) {
					defer queued.Add(-1)
					if queued.Add(1) > tc.maxQueue {
						node.reject(w, request.ErrOverload)
						return
					}
					workers <- struct{}{}
					time.Sleep(20 * time.Millisecond)
					<-workers
				})

				failures := writeAtOnce(startDriver(t, language, config{URLs: []string{node.url}}), tc.op, calls, "v")
				t.Logf("%d calls made %d requests", calls, node.bodies.Load())
				if len(failures) > 0 || node.bodies.Load() > maxRequests {
					t.Errorf("want at most %d requests and no failures, got the failures %v", maxRequests, failures)
				}
			})
		})
	}
}

// Calls that time out in the client have the outcome none, and do not delay another bucket.
func TestCongestion_UnsentCalls(t *testing.T) {
	const calls = 300
	forEachScript(t, func(t *testing.T, language string) {
		node := new(fakeNode)
		node.start(t, func(w http.ResponseWriter, r *http.Request) {
			if !strings.Contains(r.URL.Path, "quiet") {
				neverRespond(w, r)
			}
		})
		d := startDriver(t, language, config{URLs: []string{node.url}, TimeoutMillis: 3000})
		quiet := newCommand("put", "quiet", "k", "v")
		d.ok(t, quiet)

		done := make(chan map[string]int)
		go func() { done <- writeAtOnce(d, "put", calls, "v") }()
		time.Sleep(500 * time.Millisecond)
		d(quiet).wantValues(t)

		failures := <-done
		unsent := failures["overload none"]
		if unsent < calls/2 || int(node.attempts.Load()) < calls-unsent {
			t.Errorf("after %d attempts, the failures are %v", node.attempts.Load(), failures)
		}
	})
}

// While every attempt fails with an unknown outcome, retries are limited to eight, and four more per second.
func TestCongestion_RetryBudget(t *testing.T) {
	const calls = 50
	forEachScript(t, func(t *testing.T, language string) {
		var failed atomic.Int64
		node := new(fakeNode)
		node.start(t, func(http.ResponseWriter, *http.Request) {
			failed.Add(1)
			panic(http.ErrAbortHandler)
		})

		began := time.Now()
		writeAtOnce(startDriver(t, language, config{URLs: []string{node.url}, TimeoutMillis: 3000}), "put", calls, "v")
		if limit := calls + 8 + int64(4*time.Since(began).Seconds()); failed.Load() == 0 || failed.Load() > limit {
			t.Errorf("%d calls made %d attempts, want at most %d", calls, failed.Load(), limit)
		}
	})
}

// A node that reports the time but completes no write holds up only the calls in its window, and those fail over.
func TestCongestion_StalledNode(t *testing.T) {
	forEachScript(t, func(t *testing.T, language string) {
		var stalled, healthy fakeNode
		stalled.start(t, neverRespond)
		healthy.start(t, func(http.ResponseWriter, *http.Request) {})

		failures := writeAtOnce(startDriver(t, language, config{URLs: []string{stalled.url, healthy.url}}), "put", 400, "v")
		if n := stalled.attempts.Load(); len(failures) > 0 || n == 0 || n > 3*initialWindow {
			t.Errorf("the stalled node received %d attempts, and the failures are %v", n, failures)
		}
	})
}

// A write is not abandoned after the usual 0.9 s while its node completes others.
func TestCongestion_BusyNode(t *testing.T) {
	forEachScript(t, func(t *testing.T, language string) {
		var slowAttempts atomic.Int64
		node := new(fakeNode)
		node.start(t, func(w http.ResponseWriter, r *http.Request) {
			if strings.HasSuffix(r.URL.Path, "slow") {
				slowAttempts.Add(1)
				time.Sleep(1200 * time.Millisecond)
				node.acknowledge(w)
			}
		})
		d := startDriver(t, language, config{URLs: []string{node.url}})

		done := make(chan result, 1)
		go func() { done <- d(newCommand("put", "b", "slow", "v")) }()
		for len(done) == 0 {
			d(newCommand("put", "b", "fast", "v")).wantValues(t)
			time.Sleep(50 * time.Millisecond)
		}
		(<-done).wantValues(t)
		if slowAttempts.Load() != 1 {
			t.Errorf("the slow put made %d attempts", slowAttempts.Load())
		}
	})
}

// On a link of 10 Mbit/s, each value is uploaded once, even by a new client and if uploads share the link.
func TestCongestion_SlowUpload(t *testing.T) {
	for name, tc := range map[string]struct {
		op          string
		calls, size int
	}{
		"put":        {"put", 1, 2 << 20},
		"batch":      {"batch", 1, 1 << 20},
		"concurrent": {"put", 10, 200 << 10},
	} {
		t.Run(name, func(t *testing.T) {
			forEachScript(t, func(t *testing.T, language string) {
				var link sync.Mutex
				node := new(fakeNode)
				node.start(t, func(_ http.ResponseWriter, r *http.Request) {
					for err := error(nil); err == nil; {
						_, err = io.CopyN(io.Discard, r.Body, 25_000)
						link.Lock()
						time.Sleep(20 * time.Millisecond)
						link.Unlock()
					}
				})

				d := startDriver(t, language, config{URLs: []string{node.url}})
				failures := writeAtOnce(d, tc.op, tc.calls, strings.Repeat("x", tc.size))
				if len(failures) > 0 || int(node.bodies.Load()) != tc.calls {
					t.Errorf("%d calls made %d uploads, and the failures are %v", tc.calls, node.bodies.Load(), failures)
				}
			})
		})
	}
}

package client_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/lab"
)

const (
	longTimeout = 30 * time.Second
	firstEntry  = `{"key":"a","cursor":"YQ"}` + "\n"
	lastRecord  = `{"complete":true}` + "\n"
)

func scanOneKey(ctx context.Context, b *client.Bucket, o henge.ScanOptions) error {
	keys := 0
	for _, err := range b.Scan(ctx, o) {
		if err != nil {
			return err
		}
		keys++
	}
	if keys != 1 {
		return fmt.Errorf("the scan returned %d keys, want 1", keys)
	}
	return nil
}

// kindsOfCall use a bucket that has the key "stored".
var kindsOfCall = map[string]func(ctx context.Context, b *client.Bucket, key string) error{
	"get": func(ctx context.Context, b *client.Bucket, key string) error {
		if _, err := b.Get(ctx, key, henge.ReadOptions{Timeout: longTimeout}); !client.IsAbsent(err) {
			return err
		}
		return nil
	},
	"put": func(ctx context.Context, b *client.Bucket, key string) error {
		_, err := b.Put(ctx, key, nil, henge.WriteOptions{Timeout: longTimeout})
		return err
	},
	"batch": func(ctx context.Context, b *client.Bucket, key string) error {
		results := b.Batch(ctx, []henge.Item{{Put: key}, {Get: "stored"}}, henge.BatchOptions{Timeout: longTimeout})
		return errors.Join(results[0].Err, results[1].Err)
	},
	"policy": func(ctx context.Context, b *client.Bucket, _ string) error {
		_, err := b.Policy(ctx)
		return err
	},
	"scan": func(ctx context.Context, b *client.Bucket, _ string) error {
		return scanOneKey(ctx, b, henge.ScanOptions{Prefix: "stored"})
	},
	"query": func(ctx context.Context, b *client.Bucket, _ string) error {
		return scanOneKey(ctx, b, henge.ScanOptions{Query: &henge.Query{Index: "status", Equal: []any{"open"}}})
	},
	"feed": func(ctx context.Context, b *client.Bucket, _ string) error {
		for change, err := range b.Changes(ctx, henge.ChangeOptions{Since: "start", Prefix: "stored"}) {
			if err != nil || change.Key == "stored" {
				return err
			}
		}
		return io.ErrUnexpectedEOF
	},
}

// Every kind of call succeeds within two seconds while one node has a fault, and is fast again after five. Each kind has
// a client of its own, which cannot learn of the fault from the others.
func TestFaultyNode_EveryKindOfCall(t *testing.T) {
	must.SkipUnlessLong(t)
	for _, fault := range []string{"dead", "silent", "cut off", "overloaded"} {
		t.Run(fault, func(t *testing.T) {
			lab.Test(t, lab.Options{Nodes: 3, Seed: 1}, func(t *testing.T, l *lab.Lab) { testFaultyNode(t, l, fault) })
		})
	}
}

func testFaultyNode(t *testing.T, l *lab.Lab, fault string) {
	time.Sleep(5 * time.Second) // until the format level has risen
	first := l.Node("n1").Process()
	createFeedBucket(t, first, "orders")
	must.Do(t, first.EnsureIndex(t.Context(), "orders", "status", "status"))
	must.Get(first.Bucket("orders").Put(t.Context(), "stored", []byte(`{"status":"open"}`), henge.WriteOptions{}))(t)
	faultStart := time.Now().Add(time.Second)

	host := l.Net.Host("app")
	network := &http.Transport{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return host.Dial(ctx, address) }}
	defer network.CloseIdleConnections()
	transport := roundTripFunc(func(r *http.Request) (*http.Response, error) {
		if fault != "overloaded" || r.URL.Hostname() != "n2" || time.Now().Before(faultStart) {
			return network.RoundTrip(r)
		}
		w := httptest.NewRecorder()
		problem.Write(w, problem.Of(henge.ErrOverload))
		response := w.Result()
		response.Request = r
		return response, nil
	})

	var callers sync.WaitGroup
	for kind, call := range kindsOfCall {
		c := must.Get(client.New(client.Options{URLs: []string{l.Node("n2").URL()}, HTTP: &http.Client{Transport: transport}}))(t)
		defer func() { must.Do(t, c.Close()) }()

		for i := range 50 {
			callers.Go(func() {
				time.Sleep(time.Duration(i) * 190 * time.Millisecond)
				ctx, cancel := context.WithTimeout(t.Context(), longTimeout)
				defer cancel()

				began := time.Now()
				limit := 2 * time.Second
				if began.Sub(faultStart) > 5*time.Second {
					limit = 50 * time.Millisecond
				}
				if err := call(ctx, c.Bucket("orders"), fmt.Sprint(kind, i)); err != nil || time.Since(began) > limit {
					t.Errorf("a %s began %v into the fault, took %v and returned %v", kind, began.Sub(faultStart), time.Since(began), err)
				}
			})
		}
	}

	time.Sleep(time.Until(faultStart))
	switch fault {
	case "dead":
		l.Node("n2").Kill()
	case "silent":
		l.Node("n2").PowerOff(100)
	case "cut off":
		l.Net.Split([]string{"n2"}, []string{"n1", "n3"})
	}
	callers.Wait()
}

// Calls whose deadlines are too short for a hedge also learn to avoid a silent node, and return once it has recovered.
func TestFaultyNode_ShortDeadlines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		var served atomic.Int32
		paused := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if client.MethodOf(r) == http.MethodPut && time.Since(began) > 20*time.Second {
				served.Add(1)
			}
			time.Sleep(20*time.Second - time.Since(began))
			(&fakeNode{}).ServeHTTP(w, r)
		})

		b := dialInBubble(t, paused, &fakeNode{}).Bucket("b")
		for time.Since(began) < 28*time.Second {
			ctx, cancel := context.WithTimeout(t.Context(), 90*time.Millisecond)
			if _, err := b.Put(ctx, "k", nil, henge.WriteOptions{}); err != nil && time.Since(began) > 2*time.Second {
				t.Errorf("after %v: %v", time.Since(began), err)
			}
			<-ctx.Done()
			cancel()
		}
		if served.Load() == 0 {
			t.Error("the node got no put after it had resumed")
		}
	})
}

// A call does not give up while a node that may be a replica is untried.
func TestFaultyNode_LastNodeIsTried(t *testing.T) {
	const nodes = 7
	rejecting := &fakeNode{raw: func(w http.ResponseWriter) { problem.Write(w, problem.Of(lostQuorum(henge.None))) }}
	for working := range nodes {
		synctest.Test(t, func(t *testing.T) {
			handlers := slices.Repeat([]http.Handler{rejecting}, nodes)
			handlers[working] = &fakeNode{}
			must.Get(dialInBubble(t, handlers...).Bucket("b").Put(t.Context(), "k", nil, henge.WriteOptions{}))(t)
		})
	}
}

// A query that is slow on every node is hedged once, and its first attempt keeps running.
func TestScan_SlowQueryIsHedgedOnce(t *testing.T) {
	for nodes, want := range map[int]int32{1: 1, 5: 2} {
		synctest.Test(t, func(t *testing.T) {
			var queries atomic.Int32
			slow := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if !strings.HasSuffix(r.URL.Path, "/keys") {
					return
				}
				queries.Add(1)
				for _, line := range []string{"\n", firstEntry + lastRecord} {
					time.Sleep(2 * time.Second)
					_, _ = io.WriteString(w, line)
					_ = http.NewResponseController(w).Flush()
				}
			})

			began := time.Now()
			b := dialInBubble(t, slices.Repeat([]http.Handler{slow}, nodes)...).Bucket("b")
			must.Do(t, scanOneKey(t.Context(), b, henge.ScanOptions{}))
			if queries.Load() != want || time.Since(began) != 4*time.Second {
				t.Errorf("%d nodes ran %d queries in %v, want %d in 4s", nodes, queries.Load(), time.Since(began), want)
			}
			time.Sleep(time.Minute) // let the handlers return
		})
	}
}

// A scan resumes elsewhere within two seconds if its node falls silent halfway through the response.
func TestScan_NodeFallsSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var silentHost atomic.Value
		node := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if silentHost.CompareAndSwap(nil, r.Host) {
				_, _ = io.WriteString(w, firstEntry)
				_ = http.NewResponseController(w).Flush()
			}
			if silentHost.Load() == r.Host {
				<-r.Context().Done()
			} else if r.URL.Query().Get("cursor") == "YQ" {
				_, _ = io.WriteString(w, lastRecord)
			}
		})

		began := time.Now()
		must.Do(t, scanOneKey(t.Context(), dialInBubble(t, node, node).Bucket("b"), henge.ScanOptions{Timeout: longTimeout}))
		if took := time.Since(began); took > 2*time.Second {
			t.Errorf("the scan took %v", took)
		}
	})
}

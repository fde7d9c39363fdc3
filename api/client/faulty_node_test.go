package client_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/internal/testutil/must"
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

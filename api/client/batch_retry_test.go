package client_test

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// failDeletes responds to a batch like a node of version 0.6 whose deletes miss their quorum, and returns its items.
func failDeletes(t *testing.T, w http.ResponseWriter, r *http.Request) []request.Item {
	items := must.Get(wire.ParseBatch(must.Get(io.ReadAll(r.Body))(t)))(t)
	for i := range items {
		var result request.BatchResult
		if items[i].Delete != "" {
			result.Err = &request.QuorumError{Outcome: request.Unknown}
		}
		must.Do(t, json.NewEncoder(w).Encode(wire.ResultOf(i, &items[i], result)))
	}
	return items
}

// A write that fails with a retryable error is resent as a retry, with the later items of its key and no others.
func TestBatch_ResendsFailedItemsInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &writeProxy{node: openNode(t).Handler()}
		p.fault = func(n int, w http.ResponseWriter, r *http.Request) {
			if n == 0 {
				failDeletes(t, w, r)
				return
			}
			p.node.ServeHTTP(w, r)
		}

		b := dialInBubble(t, p).Bucket("default")
		items := []request.Item{{Delete: "k"}, {Put: "other"}, {Put: "k", Value: []byte("v")}}
		for _, r := range b.Batch(t.Context(), items, request.BatchOptions{}) {
			must.Do(t, r.Err)
		}

		if marks := p.retries(); !slices.Equal(marks, []bool{false, true}) {
			t.Errorf("the requests have the retry marks %v, want the batch and one retry", marks)
		}
		must.Get(b.Get(t.Context(), "k", request.ReadOptions{}))(t)
		if _, err := b.Get(t.Context(), "other", request.ReadOptions{}); !errors.Is(err, request.ErrNotFound) {
			t.Errorf("the put of the other key was resent: %v", err)
		}
	})
}

// An item does not overtake an undecided write of its key in an earlier request of the same batch.
func TestBatch_UndecidedWriteBlocksLaterRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &writeProxy{node: openNode(t).Handler()}
		p.fault = func(_ int, w http.ResponseWriter, r *http.Request) {
			if slices.ContainsFunc(failDeletes(t, w, r), func(i request.Item) bool { return i.Put == "k" }) {
				t.Error("the put was sent")
			}
		}

		items := slices.Repeat([]request.Item{{Put: "other"}}, request.MaxBatch+2)
		items[0] = request.Item{Delete: "k"}
		items[request.MaxBatch] = request.Item{Put: "k"}
		results := dialInBubble(t, p).Bucket("default").Batch(t.Context(), items, request.BatchOptions{})

		if err := results[request.MaxBatch].Err; !request.Retryable(err) || request.OutcomeOf(err) != request.None {
			t.Errorf("the put returned %v, want a retryable error with the outcome none", err)
		}
		must.Do(t, results[request.MaxBatch+1].Err)
		if sent := len(p.retries()); sent > 7 {
			t.Errorf("the client sent %d requests, want two, and a retry every two seconds for ten seconds", sent)
		}
	})
}

// When the client sheds the first request of a batch, it does not send the later items of the same key.
func TestBatch_SheddingKeepsKeyOrder(t *testing.T) {
	must.SkipUnlessLong(t)
	// The node must serve a full send window within the timeout of an attempt. Otherwise the client sends only retries,
	// which it never sheds.
	const serviceTime = 50 * time.Millisecond

	synctest.Test(t, func(t *testing.T) {
		turn := make(chan struct{}, 1)
		p := &writeProxy{node: openNode(t).Handler()}
		p.fault = func(_ int, w http.ResponseWriter, r *http.Request) {
			turn <- struct{}{}
			time.Sleep(serviceTime)
			<-turn
			failDeletes(t, w, r)
		}
		b := dialInBubble(t, p).Bucket("default")
		items := slices.Repeat([]request.Item{{Put: "k"}}, request.MaxBatch+1)

		var shed atomic.Int64
		var wg sync.WaitGroup
		for range 350 {
			time.Sleep(serviceTime / 2)
			wg.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				defer cancel()
				results := b.Batch(ctx, items, request.BatchOptions{})
				first, last := results[0].Err, results[request.MaxBatch].Err
				if first == nil || !strings.Contains(first.Error(), "calls keep arriving") {
					return
				}

				shed.Add(1)
				if !errors.Is(last, first) || request.OutcomeOf(last) != request.None {
					t.Errorf("the first item was shed, but the last one returned %v", last)
				}
			})
		}
		wg.Wait()

		t.Logf("%d batches were shed", shed.Load())
		if shed.Load() == 0 {
			t.Error("no batch was shed")
		}
	})
}

// Items that have missed their quorum are resent to another node, which may be on the other side of a network partition.
func TestBatch_ResendsToAnotherNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := openNode(t).Handler()
		cutOff := &writeProxy{node: node, fault: func(_ int, w http.ResponseWriter, r *http.Request) { failDeletes(t, w, r) }}
		expiring := &writeProxy{node: node, fault: func(_ int, w http.ResponseWriter, _ *http.Request) {
			must.Do(t, json.NewEncoder(w).Encode(wire.ResultOf(0, &request.Item{Delete: "k"}, request.BatchResult{Err: request.ErrAttemptExpired})))
		}}

		b := dialInBubble(t, cutOff, expiring, node).Bucket("default")
		must.Do(t, b.Batch(t.Context(), []request.Item{{Delete: "k"}}, request.BatchOptions{})[0].Err)
		if attempts := len(cutOff.retries()) + len(expiring.retries()); attempts != 2 {
			t.Errorf("the nodes without a quorum got %d requests, want one each", attempts)
		}
	})
}

// A get that has missed its quorum is resent to another node, unless it could then observe a later write of its batch.
func TestBatch_ResendsGets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := openNode(t).Handler()
		cutOff := &writeProxy{node: node, fault: func(_ int, w http.ResponseWriter, r *http.Request) {
			for i, item := range must.Get(wire.ParseBatch(must.Get(io.ReadAll(r.Body))(t)))(t) {
				var result request.BatchResult
				if item.Get != "" {
					result.Err = &request.QuorumError{}
				}
				must.Do(t, json.NewEncoder(w).Encode(wire.ResultOf(i, &item, result)))
			}
		}}

		// The second node has no keys, so the last get also shows that the put was not resent.
		items := []request.Item{{Get: "other"}, {Get: "k"}, {Put: "k"}, {Get: "k"}}
		results := dialInBubble(t, cutOff, node).Bucket("default").Batch(t.Context(), items, request.BatchOptions{})
		for i, want := range []error{request.ErrNotFound, request.ErrQuorum, nil, request.ErrNotFound} {
			if !errors.Is(results[i].Err, want) {
				t.Errorf("item %d returned %v, want %v", i, results[i].Err, want)
			}
		}
	})
}

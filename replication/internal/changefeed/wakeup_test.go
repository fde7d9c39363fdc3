package changefeed

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/clock"
)

// logHost serves the change logs of one store, whose bucket i has the log i+1. It counts the reads of those logs, because
// readLocalLog calls ClusterState once for each.
type logHost struct {
	Cluster
	feed  *Feed
	store *storage.Store
	state *ring.State
	reads atomic.Int64
}

func (h *logHost) WaitInstalled(context.Context) error { return nil }

func (h *logHost) ClusterState() *ring.State {
	h.reads.Add(1)
	return h.state
}

func runLogHost(t *testing.T, buckets int, f func(t *testing.T, h *logHost)) {
	synctest.Test(t, func(t *testing.T) {
		store := must.Get(storage.Open("store", storage.Options{FS: vfs.NewMem()}))(t)
		defer func() { must.Do(t, store.Close()) }()

		self := store.NodeID()
		state := &ring.State{Version: 1, Partitions: 1, Members: []ring.Member{{ID: self}}, Layout: []ring.Entry{{Serving: []ring.NodeID{self}}}}
		for i := range buckets {
			state.Buckets = append(state.Buckets, ring.Bucket{Name: fmt.Sprint(i), Generation: 1, Changes: uint64(i + 1)})
		}
		must.Do(t, store.Install(state))

		h := &logHost{store: store, state: state}
		h.feed = &Feed{opts: Options{Self: self, Store: store, Cluster: h, Clock: clock.System{}}}
		f(t, h)
	})
}

// put writes to a bucket, and stays in flight for the given time.
func (h *logHost) put(t *testing.T, bucket int, inFlight time.Duration) {
	_, err := h.store.Write(t.Context(), storage.Key{Bucket: fmt.Sprint(bucket), Key: "k"}, storage.KindPut, func(tx *storage.Tx) error {
		time.Sleep(inFlight)
		dot, stamp, err := tx.NextDot(causal.Context{})
		if err == nil {
			tx.SetObject(tx.Metadata().Put(causal.Write{Dot: dot, Stamp: stamp, Value: []byte("v"), Policy: causal.Siblings, Generation: 1}))
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}

// poll reads a bucket's log from the given position, and returns how long that took.
func (h *logHost) poll(t *testing.T, bucket int, from causal.Stamp, wait time.Duration) (logResponse, time.Duration) {
	began := time.Now()
	resp, err := h.feed.readLocalLog(t.Context(), logRequest{
		Bucket: fmt.Sprint(bucket), LogNumber: uint64(bucket + 1), At: from, Copies: from, WaitMillis: wait.Milliseconds(),
	})
	if err != nil {
		t.Error(err)
	}
	return resp, time.Since(began)
}

// The polls of 1,000 quiet buckets read their logs only when they begin and end, however often another bucket is written.
// Their positions advance nevertheless.
func TestWakeup_OtherBucketsSleep(t *testing.T) {
	const quiet = 1000
	runLogHost(t, quiet+1, func(t *testing.T, h *logHost) {
		from := h.store.Clock.Now()
		end := causal.StampOf(time.Now().Add(maxPollWait))
		var polls sync.WaitGroup
		for bucket := range quiet {
			polls.Go(func() {
				if resp, _ := h.poll(t, bucket, from, maxPollWait); resp.At < end {
					t.Errorf("the position of bucket %d has stopped at %v", bucket, resp.At.Time())
				}
			})
		}

		for range 10 {
			time.Sleep(2 * batchDelay)
			h.put(t, quiet, 0)
		}
		polls.Wait()
		if reads := h.reads.Load(); reads != 2*quiet {
			t.Errorf("%d polls have read their logs %d times, want twice each", quiet, reads)
		}
	})
}

// A poll returns as soon as its page is final, even if a write to another bucket has held it back.
func TestWakeup_NoneIsLost(t *testing.T) {
	const own, other = 0, 1
	const ms = time.Millisecond
	type write struct {
		bucket       int
		begins, ends time.Duration
	}

	// The poll begins after 10 ms.
	for name, tc := range map[string]struct {
		writes  []write
		wait    time.Duration
		changes int
		ready   time.Duration
	}{
		"own write":                    {[]write{{own, 20 * ms, 20 * ms}}, maxPollWait, 1, 20 * ms},
		"slow own write":               {[]write{{own, 20 * ms, 100 * ms}}, maxPollWait, 1, 100 * ms},
		"own write already in flight":  {[]write{{own, 1 * ms, 100 * ms}}, maxPollWait, 1, 100 * ms},
		"later write is held back":     {[]write{{other, 1 * ms, 100 * ms}, {own, 20 * ms, 20 * ms}}, maxPollWait, 1, 100 * ms},
		"earlier write is held back":   {[]write{{other, 1 * ms, 100 * ms}, {own, 2 * ms, 2 * ms}}, maxPollWait, 1, 100 * ms},
		"read without a wait is final": {[]write{{other, 1 * ms, 100 * ms}}, 0, 0, 100 * ms},
	} {
		t.Run(name, func(t *testing.T) {
			runLogHost(t, 2, func(t *testing.T, h *logHost) {
				from := h.store.Clock.Now()
				var writers sync.WaitGroup
				defer writers.Wait()
				for _, w := range tc.writes {
					writers.Go(func() {
						time.Sleep(w.begins)
						h.put(t, w.bucket, w.ends-w.begins)
					})
				}

				time.Sleep(10 * ms)
				resp, took := h.poll(t, own, from, tc.wait)
				if want := tc.ready - 10*ms + batchDelay; len(resp.changes) != tc.changes || took != want {
					t.Errorf("%d changes after %v, want %d after %v", len(resp.changes), took, tc.changes, want)
				}
			})
		})
	}
}

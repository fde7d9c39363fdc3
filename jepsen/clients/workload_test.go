//go:build linux && long

package clients

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/jepsen/internal/model"
	"github.com/hengedb/henge/replication/request"
)

const (
	keysPerBucket = 6
	// One step in markerInterval writes a new key with markerPrefix, which the feed must deliver.
	markerInterval = 10
	markerPrefix   = "marker/"
)

// workload runs commands with a client, and records them for the model.
type workload struct {
	t        testing.TB
	driver   driver
	recorder *model.Recorder
	lastID   atomic.Int64
}

func newWorkload(t testing.TB, d driver) *workload {
	return &workload{t: t, driver: d, recorder: &model.Recorder{Opened: time.Now()}}
}

// step runs a few commands, which depend only on the step's number.
func (w *workload) step(number int) {
	random := rand.New(rand.NewPCG(uint64(number), 0))
	bucket := model.SharedBuckets[random.IntN(len(model.SharedBuckets))]
	key := fmt.Sprint("key/", random.IntN(keysPerBucket))
	write := newCommand([]string{"put", "put", "delete"}[random.IntN(3)], bucket, key, "")

	switch number % markerInterval {
	case 0:
		w.writeMarker(number)
	case 1, 2:
		w.run(newCommand("patch", model.DocumentBucket, key, ""), model.Operation{})
		w.read(model.DocumentBucket, key)
	case 3, 4:
		w.runBatch(write, newCommand("put", bucket, key+"/other", ""), newCommand("get", bucket, key, ""))
	case 5, 6:
		if read, r := w.read(bucket, key); len(read.Shown) > 0 {
			w.run(write.with(writeOptions{IfMatch: r.ETag}), model.Operation{IsConditional: true, Seen: read.Shown})
		}
	case 7:
		write.Bucket = model.SiblingsBucket
		if read, r := w.read(write.Bucket, key); read.IsOK() {
			w.run(write.with(writeOptions{Context: r.Context}), model.Operation{HasContext: true, Seen: read.Shown})
		}
	default:
		w.run(write, model.Operation{})
		w.read(bucket, key)
	}
}

func (w *workload) writeMarker(number int) {
	const maxCalls = 10
	for range maxCalls {
		if w.run(newCommand("put", model.LWWBucket, fmt.Sprint(markerPrefix, number), ""), model.Operation{}).IsOK() {
			return
		}
	}
	w.t.Errorf("cannot write marker %d", number)
}

// watchMarkers follows the feed, and returns a function that waits until it has delivered the markers of all steps.
func (w *workload) watchMarkers(steps int) (wait func()) {
	var wg sync.WaitGroup
	wg.Go(func() {
		watch := command{Op: "watch", Bucket: model.LWWBucket, Key: []byte(markerPrefix), Count: steps / markerInterval}
		if r := w.driver(watch); r.Error != "" {
			w.t.Errorf("the feed did not deliver all markers: %s", r.Error)
		}
	})
	w.t.Cleanup(wg.Wait)
	return wg.Wait
}

func (w *workload) run(c command, template model.Operation) *model.Operation {
	o := w.begin(&c, template)
	w.end(o, w.driver(c))
	return o
}

func (w *workload) read(bucket, key string) (*model.Operation, result) {
	c := newCommand("get", bucket, key, "")
	o := w.begin(&c, model.Operation{})
	r := w.driver(c)
	w.end(o, r)
	return o, r
}

func (w *workload) runBatch(items ...command) {
	var ops []*model.Operation
	for i := range items {
		ops = append(ops, w.begin(&items[i], model.Operation{}))
	}
	for i, r := range w.driver(command{Op: "batch", Bucket: items[0].Bucket, Strict: true, Items: items}).Items {
		w.end(ops[i], r)
	}
}

// begin gives a write its unique value, and records the invocation. Quorums are strict because the model can then
// judge every read.
func (w *workload) begin(c *command, o model.Operation) *model.Operation {
	c.Strict = true
	o.Quorums = model.StrongQuorums
	o.Feature = c.Op
	o.Node = "client"
	o.Bucket, o.Key = c.Bucket, string(c.Key)
	o.ExpiresAt = model.Never
	if c.Op != "get" {
		o.ID = fmt.Sprint("w", w.lastID.Add(1))
		o.IsBlind = !o.HasContext && !o.IsConditional
	}

	switch c.Op {
	case "get":
		o.F = history.Get
	case "put":
		o.F = history.Put
		c.Value = []byte(o.ID)
	case "delete":
		o.F = history.Delete
	case "patch":
		o.F = history.Update
		c.Value = fmt.Appendf(nil, `{"inc":{"count":1},"add":{"elements":[%q]}}`, o.ID)
	case "increment":
		o.F = history.Update
	}
	return w.recorder.Begin(&o)
}

func (w *workload) end(o *model.Operation, r result) {
	w.recorder.End(o)
	o.Code, o.Detail = r.Code, r.Error
	o.Number = r.Count
	if r.Error == "" {
		o.Outcome = history.OK
	} else if r.Outcome == "none" {
		o.Outcome = history.Fail
	}

	for _, s := range r.Siblings {
		ids := []string{string(s.Data)}
		if o.Bucket == model.DocumentBucket {
			var d document
			if err := json.Unmarshal(s.Data, &d); err != nil {
				w.t.Errorf("%v: %v", o, err)
			}
			o.Number = d.Count
			ids = d.Elements
		}
		for _, id := range ids {
			o.Shown = append(o.Shown, model.Version{ID: id})
		}
	}
}

// readFinalState reads every key from all its replicas, without the client under test.
func (w *workload) readFinalState(n *cluster.Node) {
	cl := must.Get(n.Client(client.Options{}))(w.t)
	defer func() { must.Do(w.t, cl.Close()) }()

	for bucket := range bucketKinds {
		for _, key := range w.recorder.UsedKeys(bucket) {
			cluster.Eventually(w.t, hangTimeout, "final read", func() (bool, string) {
				o := w.begin(new(newCommand("get", bucket, key, "")), model.Operation{IsFinal: true})
				value, err := cl.Bucket(bucket).Get(w.t.Context(), key, request.ReadOptions{R: request.All, Strict: request.On})
				w.end(o, readResult(key, value, err))
				return o.IsOK(), o.Detail
			})
		}
	}
}

// checkAvailability fails if a twentieth of the operations failed for another reason than a lost race. A client without
// failover would fail a third of those that it sends during a fault, which is a ninth of all.
func (w *workload) checkAvailability() {
	ops := w.recorder.Operations()
	failed := 0
	for _, o := range ops {
		if !o.IsOK() && !o.IsFinal && o.Code != "precondition_failed" && o.Code != "write_conflict" {
			failed++
			w.t.Logf("%v: %s", o, o.Detail)
		}
	}

	w.t.Logf("%d of %d operations failed", failed, len(ops))
	if failed >= len(ops)/20 {
		w.t.Error("too many operations failed while a majority of the nodes was available")
	}
}

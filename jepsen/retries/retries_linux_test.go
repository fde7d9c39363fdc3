//go:build long

package retries

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

const (
	// warmUpKey is written without faults, so that the Go client learns the cluster time.
	warmUpKey = "warm-up"
	// Values are JSON objects, which every kind of bucket accepts.
	retriedValue = `{"retried":true}`
	lastValue    = `{"later":1}`
)

var buckets = map[string]client.BucketChange{
	"siblings":     {},
	"lww":          {Policy: new(ring.PolicyLWW)},
	"merge":        {Policy: new(ring.PolicyMerge)},
	"linearizable": {Linearizable: new(true)},
}

// story is what happens to one key.
type story struct {
	exists     bool   // the key has a value at first
	retried    string // the operations that are retried; several form a batch
	overwrites int    // the puts that follow the acknowledgement
	isDeleted  bool   // a delete follows those
	want       string
}

var stories = map[string]story{
	"overwritten":       {retried: "put", overwrites: 1, want: lastValue},
	"deleted":           {retried: "put", isDeleted: true},
	"overwritten-often": {retried: "put", overwrites: 140, want: lastValue},
	"batch-recreates":   {retried: "delete put", want: retriedValue},
	"batch-deletes":     {exists: true, retried: "create delete"},
	"batch-overwritten": {retried: "delete put", overwrites: 10, want: lastValue},
}

func (s story) items(key string) (items []request.Item) {
	for op := range strings.FieldsSeq(s.retried) {
		item := request.Item{Put: key, Value: []byte(retriedValue)}
		switch op {
		case "create":
			item.Write.IfNoneMatch = "*"
		case "delete":
			item = request.Item{Delete: key}
		}
		items = append(items, item)
	}
	return items
}

// schedule is what happens to the first attempts.
type schedule struct {
	name   string
	cut    []int         // the namespaces that the faulty node cannot reach
	pause  time.Duration // how long it is stopped
	stores bool          // it stores first attempts during the fault
}

// Every story runs under every schedule and in every kind of bucket, through the Go client and over plain HTTP.
func TestRetry_UndoesNoLaterWrite(t *testing.T) {
	b := newTestbed(t)
	direct := must.Get(b.nodes[healthy].Client(client.Options{Timeout: time.Minute}))(t)
	defer func() { must.Do(t, direct.Close()) }()
	for name, properties := range buckets {
		must.Get(direct.EnsureBucket(t.Context(), name, properties))(t)
	}

	for _, s := range []schedule{
		{name: "lost-response", stores: true},
		{name: "link-loss", cut: []int{healthy, third, proxy}},
		{name: "partition", cut: []int{healthy, third}, stores: true},
		{name: "pause", pause: causal.HistoryWindow + 3*time.Second},
	} {
		t.Run(s.name, func(t *testing.T) { b.run(t, s, direct) })
	}
}

// subject is a key, with its story and the application that retries.
type subject struct {
	story
	bucket, key string
	send        sender
}

// A sender returns nil once the last of the items has been acknowledged.
type sender func(ctx context.Context, bucket string, items []request.Item) error

func (b *testbed) run(t *testing.T, s schedule, direct *client.Client) {
	rt := &router{testbed: b, awaitsNode: s.stores, storesAlone: s.stores && s.cut != nil, transport: http.Transport{DialContext: b.dial}}
	defer rt.transport.CloseIdleConnections()
	subjects := newSubjects(t, s.name, direct, b.nodes[faulty].Name, map[string]sender{"go": rt.newGoSender(t), "http": rt.sendPlain})

	b.cut(t, s.cut...)
	if s.pause > 0 {
		must.Do(t, b.nodes[faulty].Pause())
	}
	var applications sync.WaitGroup
	for _, k := range subjects {
		applications.Go(func() {
			if err := k.write(t.Context(), direct, s.pause); err != nil {
				t.Errorf("write %s/%s: %v", k.bucket, k.key, err)
			}
		})
	}
	applications.Wait()

	// End the fault, and make sure that the first attempts have had their chance.
	b.links.Heal()
	must.Do(t, b.nodes[faulty].Resume())
	rt.abandoned.Wait()
	if int(rt.answered.Load()) < len(subjects) || s.stores && rt.stored.Load() == 0 {
		t.Errorf("of %d first attempts, the node answered %d and stored %d", len(subjects), rt.answered.Load(), rt.stored.Load())
	}

	for _, k := range subjects {
		if got := k.read(t, direct); got != k.want {
			t.Errorf("%s/%s is %#q, want %#q", k.bucket, k.key, got, k.want)
		}
	}
}

// newSubjects returns a key for each bucket, story and sender, all with the given coordinator.
func newSubjects(t *testing.T, prefix string, direct *client.Client, coordinator string, senders map[string]sender) (all []subject) {
	layout := must.Get(direct.Layout(t.Context()))(t)
	for bucket := range buckets {
		for name, story := range stories {
			for via, send := range senders {
				key := prefix + "." + via + "." + name
				for layout.Nodes[layout.Replicas[ring.PositionOf(bucket, key).Partition(layout.Partitions)][0]].Name != coordinator {
					key += "_"
				}
				all = append(all, subject{story, bucket, key, send})
			}
		}
	}

	for _, k := range all {
		if k.exists {
			cluster.Eventually(t, time.Minute, "write to all replicas", func() (bool, string) {
				_, err := direct.Bucket(k.bucket).Put(t.Context(), k.key, []byte(`{"old":1}`), request.WriteOptions{W: request.All})
				return err == nil, fmt.Sprint(err)
			})
		}
	}
	return all
}

func (k subject) write(ctx context.Context, direct *client.Client, pause time.Duration) error {
	err := k.send(ctx, k.bucket, k.items(k.key))
	time.Sleep(pause) // a linearizable key forgets old outcomes with its next write
	for n := k.overwrites; n > 0 && err == nil; n-- {
		_, err = direct.Bucket(k.bucket).Put(ctx, k.key, fmt.Appendf(nil, `{"later":%d}`, n), request.WriteOptions{})
	}
	if k.isDeleted && err == nil {
		_, err = direct.Bucket(k.bucket).Delete(ctx, k.key, request.WriteOptions{})
	}
	return err
}

// read returns the values that all replicas have together.
func (k subject) read(t *testing.T, direct *client.Client) string {
	var values []string
	cluster.Eventually(t, 2*time.Minute, "read from all replicas", func() (bool, string) {
		v, err := direct.Bucket(k.bucket).Get(t.Context(), k.key, request.ReadOptions{R: request.All})
		for _, s := range v.Siblings {
			values = append(values, string(s.Data))
		}
		return err == nil || errors.Is(err, request.ErrNotFound), fmt.Sprint(err)
	})
	return strings.Join(values, " ")
}

func (rt *router) newGoSender(t *testing.T) sender {
	c := must.Get(client.New(client.Options{URLs: []string{rt.proxyAddress(healthy)}, Pinned: true, Timeout: time.Minute, HTTP: &http.Client{Transport: rt}}))(t)
	t.Cleanup(func() { must.Do(t, c.Close()) })
	must.Get(c.Bucket("lww").Put(t.Context(), warmUpKey, nil, request.WriteOptions{}))(t)

	return func(ctx context.Context, bucket string, items []request.Item) error {
		if len(items) > 1 {
			return c.Bucket(bucket).Batch(ctx, items, request.BatchOptions{})[len(items)-1].Err
		}
		_, err := c.Bucket(bucket).Put(ctx, items[0].Put, items[0].Value, request.WriteOptions{})
		return err
	}
}

// sendPlain retries as an application with an ordinary HTTP library does, without a deadline.
func (rt *router) sendPlain(ctx context.Context, bucket string, items []request.Item) (err error) {
	header := http.Header{wire.Idempotency: {items[0].Key()}}
	began := time.Now()
	for range 20 {
		if err = rt.attemptPlain(ctx, bucket, items, header.Clone()); err == nil {
			break
		}
		header.Set(wire.RetryAge, fmt.Sprint(time.Since(began).Milliseconds()))
	}
	return err
}

func (rt *router) attemptPlain(ctx context.Context, bucket string, items []request.Item, header http.Header) error {
	method := http.MethodPut
	_, path := wire.KeyPath(bucket, items[0].Key())
	body := bytes.NewBufferString(retriedValue)
	if len(items) > 1 {
		method = http.MethodPost
		_, path = wire.BatchPath(bucket)
		body.Reset()
		for _, item := range items {
			line, err := wire.ItemOf(&item)
			if err := errors.Join(err, json.NewEncoder(body).Encode(line)); err != nil {
				return err
			}
		}
	}

	r, err := http.NewRequestWithContext(ctx, method, "http://"+rt.proxyAddress(healthy)+path, body)
	if err != nil {
		return err
	}
	r.Header = header
	response, err := rt.RoundTrip(r)
	if err != nil {
		return err
	}

	text, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusNoContent && !bytes.Contains(text, fmt.Appendf(nil, `"n":%d,"status":204`, len(items)-1)) {
		err = fmt.Errorf("%s: %s", response.Status, text)
	}
	return errors.Join(err, response.Body.Close())
}

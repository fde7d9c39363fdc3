package callers

import (
	"context"
	"fmt"
	"math/rand/v2"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/jepsen/internal/model"
)

// Buckets lists the workload's buckets.
var Buckets = []string{siblingsBucket, strictBucket, documentBucket, linearizableBucket}

var indexedBuckets = []string{siblingsBucket, linearizableBucket}

const (
	keyCount = 8
	pageSize = 3
	busyKey  = "busy"
)

// kind is one kind of call.
type kind struct {
	name    string
	f       history.F
	buckets []string
	send    func(context.Context, kv.ExtendedBucket, []*model.Operation, henge.WriteOptions) error // one attempt

	keys     int // 0 for a listing
	callers  int // that start together, if more than one
	isCreate bool
	isUpdate bool
}

var busyKinds = []kind{
	{name: "get", f: history.Get, buckets: Buckets, send: get, keys: 1},
	{name: "put", f: history.Put, buckets: Buckets, send: put, keys: 1},
}

var allKinds = append([]kind{
	{name: "update", f: history.Put, buckets: Buckets, send: update, keys: 1, isUpdate: true},
	{name: "shared update", f: history.Put, buckets: indexedBuckets, send: update, keys: 1, callers: 3, isUpdate: true},
	{name: "delete", f: history.Delete, buckets: Buckets, send: remove, keys: 1},
	{name: "merge", f: history.Update, buckets: []string{documentBucket}, send: merge, keys: 1},
	{name: "create", f: history.Put, buckets: Buckets, send: put, keys: 1, isCreate: true},
	{name: "batch", f: history.Put, buckets: Buckets, send: putBatch, keys: 3},
	{name: "batch of gets", f: history.Get, buckets: Buckets, send: getBatch, keys: 3},
	{name: "scan", f: history.Get, buckets: Buckets, send: scan},
	{name: "query", f: history.Get, buckets: indexedBuckets, send: query},
}, busyKinds...)

// drawCall returns the kind of a run's nth call, and an operation for each of its keys.
func drawCall(r *rand.Rand, busyShare float64, n int) (k kind, ops []*model.Operation) {
	k = draw.Pick(r, allKinds...)
	bucket := draw.Pick(r, k.buckets...)
	isBusy := r.Float64() < busyShare
	if isBusy {
		k = draw.Pick(r, busyKinds...)
		bucket = linearizableBucket
	}

	quorums := model.Quorums{}.Or(model.Quorums{})
	if bucket == strictBucket || bucket == linearizableBucket {
		quorums = model.StrongQuorums
	}

	for _, i := range r.Perm(keyCount)[:max(k.keys, 1)] {
		o := &model.Operation{
			Feature: k.name, F: k.f, Bucket: bucket, Quorums: quorums,
			IsConditional: k.isCreate || k.isUpdate, IsScan: k.keys == 0, IsOnRegister: bucket == linearizableBucket,
		}
		switch {
		case isBusy:
			o.Key = busyKey
		case k.isCreate:
			o.Key = fmt.Sprint("created", n)
		case k.keys > 0:
			o.Key = fmt.Sprint("any", i)
		}
		ops = append(ops, o)
	}
	return k, ops
}

type record struct {
	Count int `json:"count"`
}

const initialValue = `{"count":0}`

func get(ctx context.Context, b kv.ExtendedBucket, ops []*model.Operation, _ henge.WriteOptions) error {
	_, err := b.Get(ctx, ops[0].Key, henge.ReadOptions{})
	return readFailure(err)
}

// readFailure returns the error of a get, or nil if that shows the key to be absent.
func readFailure(err error) error {
	if henge.IsAbsent(err) {
		return nil
	}
	return err
}

func put(ctx context.Context, b kv.ExtendedBucket, ops []*model.Operation, options henge.WriteOptions) error {
	if ops[0].IsConditional {
		options.IfNoneMatch = "*"
	}
	_, err := b.Put(ctx, ops[0].Key, []byte(initialValue), options)
	return err
}

func remove(ctx context.Context, b kv.ExtendedBucket, ops []*model.Operation, options henge.WriteOptions) error {
	_, err := b.Delete(ctx, ops[0].Key, options)
	return err
}

func merge(ctx context.Context, b kv.ExtendedBucket, ops []*model.Operation, options henge.WriteOptions) error {
	_, err := b.MergeWith(ctx, ops[0].Key, options, henge.Inc("views", 1))
	return err
}

func update(ctx context.Context, b kv.ExtendedBucket, ops []*model.Operation, _ henge.WriteOptions) error {
	records := kv.JSON[record]{Bucket: b, Merge: func(siblings []record) (record, error) { return siblings[0], nil }}
	_, err := records.Update(ctx, ops[0].Key, func(r record) (record, error) { return record{r.Count + 1}, nil })
	return err
}

func putBatch(ctx context.Context, b kv.ExtendedBucket, ops []*model.Operation, options henge.WriteOptions) error {
	var items []henge.Item
	for _, o := range ops {
		items = append(items, henge.Item{Put: o.Key, Value: []byte(initialValue), Write: henge.WriteOptions{OpID: options.OpID + o.Key}})
	}

	for _, result := range b.Batch(ctx, items, henge.BatchOptions{RetryAge: options.RetryAge}) {
		if result.Err != nil {
			return result.Err
		}
	}
	return nil
}

func getBatch(ctx context.Context, b kv.ExtendedBucket, ops []*model.Operation, _ henge.WriteOptions) error {
	var items []henge.Item
	for _, o := range ops {
		items = append(items, henge.Item{Get: o.Key})
	}

	for _, result := range b.Batch(ctx, items, henge.BatchOptions{}) {
		if err := readFailure(result.Err); err != nil {
			return err
		}
	}
	return nil
}

func scan(ctx context.Context, b kv.ExtendedBucket, _ []*model.Operation, _ henge.WriteOptions) error {
	return readPage(ctx, b, henge.ScanOptions{Sorted: true})
}

func query(ctx context.Context, b kv.ExtendedBucket, _ []*model.Operation, _ henge.WriteOptions) error {
	return readPage(ctx, b, henge.ScanOptions{Query: &henge.Query{Index: countIndex}})
}

func readPage(ctx context.Context, b kv.ExtendedBucket, options henge.ScanOptions) error {
	options.Limit = pageSize
	options.Values = true
	for _, err := range b.Scan(ctx, options) {
		if err != nil {
			return err
		}
	}
	return nil
}

package records

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage/causal/document"
)

// This file combines the workers' small puts into batches, as a WAL combines commits: the puts that arrive while
// one batch is in flight form the next. A worker waits for its put, so a batch has distinct keys and preserves the
// order per key. A put that fails in a batch is repeated alone, which gives it its own error and the usual retries.

const (
	// maxBatchFactor limits a batch to this multiple of ImportOptions.Concurrency.
	maxBatchFactor = 4
	// maxBatchLatency is the latency above which batches shrink. A node delays a bulk put by at most 200 ms, so more puts
	// in flight would otherwise defeat its throttling.
	maxBatchLatency = 150 * time.Millisecond
	// batchPauseFactor suspends batches for this multiple of the latency of one that failed, or was slow despite its small
	// size. Single puts then do better, because they do not wait for each other.
	batchPauseFactor = 10
)

// batchedPut is a put that waits for a batch.
type batchedPut struct {
	item request.Item
	done chan struct{} // closed once the fields below are final
	sent time.Time     // zero if the put was not sent
	err  error
}

// maxBatchSize returns the maximum number of puts in a batch, or 0 if the import uses no batches. Documents would gain
// nothing, because a node executes them one by one.
func (o *ImportOptions) maxBatchSize() int {
	if o.Concurrency == 1 || o.Documents {
		return 0
	}
	return min(maxBatchFactor*o.Concurrency, request.MaxBatch)
}

// fitsBatch reports whether t needs only a small put. The first records go alone, since they may have to create the bucket.
func (im *importer) fitsBatch(t *importTask) bool {
	isPlain := !t.Deleted && t.Siblings == nil && !document.HasExpiringFields(t.FieldExpiry)
	isSmall := len(t.Value) <= request.MaxUnitValue && len(t.Meta) <= request.MaxMetaNames
	usesBatches := im.opts.maxBatchSize() > 0 && t.number > int64(im.opts.Concurrency)
	return usesBatches && isPlain && isSmall && !mayBeClaim(t.Record) && !im.expiresWithin(t.Record, maxClockLag)
}

// storeInBatch makes the first attempt to write t, and reports whether it was acknowledged or its key was kept.
func (im *importer) storeInBatch(t *importTask) bool {
	o := im.writeOptions(t.Record, im.operationID(t))
	if im.opts.KeepExisting {
		o.IfNoneMatch = "*"
	}
	put := &batchedPut{item: request.Item{Put: t.Key, Value: t.Value, Write: o}, done: make(chan struct{})}
	im.puts <- put
	<-put.done

	switch {
	case put.sent.IsZero():
	case put.err == nil:
		im.tally.acked.Add(1)
		im.opts.Ledger.recordAck(t.Key, t.Value, expiryTime(o, put.sent))
		return true
	case errors.Is(put.err, request.ErrPrecondition):
		im.tally.kept.Add(1)
		return true
	case request.OutcomeOf(put.err) != request.None:
		t.unknownSince = put.sent
		im.tally.retried.Add(1)
		im.opts.Ledger.recordAmbiguous(t.Key, t.Value, put.err)
	}
	return false
}

// runBatcher sends one batch at a time until im.puts is closed. Once ctx is done, it returns the puts unsent.
func (im *importer) runBatcher(ctx context.Context) {
	var size int
	var pausedUntil time.Time
	for first := range im.puts {
		size = min(max(size, im.opts.Concurrency), im.opts.maxBatchSize())
		batch := []*batchedPut{first}
		for len(batch) < size && len(im.puts) > 0 {
			batch = append(batch, <-im.puts)
		}

		slots := int64(min(len(batch), im.opts.Concurrency))
		if !time.Now().Before(pausedUntil) && im.slots.Acquire(ctx, slots) == nil {
			hasFailed := im.sendBatch(context.WithoutCancel(ctx), batch)
			im.slots.Release(slots)

			latency := time.Since(first.sent)
			size = 2 * len(batch)
			if latency > maxBatchLatency {
				size = len(batch) / 2
			}
			if hasFailed || latency > maxBatchLatency && len(batch) <= im.opts.Concurrency {
				pausedUntil = time.Now().Add(batchPauseFactor * latency)
			}
		}

		for _, put := range batch {
			close(put.done)
		}
	}
}

func (im *importer) sendBatch(ctx context.Context, batch []*batchedPut) (hasFailed bool) {
	items := make([]request.Item, len(batch))
	for i, put := range batch {
		items[i] = put.item
		put.sent = time.Now()
	}

	w := &im.opts.Write
	for i, result := range im.bucket.Batch(ctx, items, request.BatchOptions{W: w.W, Strict: w.Strict, Unsynced: w.Unsynced, Timeout: w.Timeout, Trace: w.Trace}) {
		batch[i].err = result.Err
	}
	return slices.ContainsFunc(batch, func(put *batchedPut) bool {
		return put.err != nil && !errors.Is(put.err, request.ErrPrecondition)
	})
}

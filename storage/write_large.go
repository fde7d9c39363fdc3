package storage

import (
	"context"

	"github.com/hengedb/henge/storage/clock"
)

type writeSizeKey struct{}

// WithWriteSize returns a context for a write that stores about the given number of bytes. If that is large, the write
// waits for earlier large ones before it takes its key lock. Once it is in the commit pipeline, it waits for a flush
// with a copy of its values and beyond its deadline, so a store that has fallen behind would otherwise collect a batch
// for every request that times out.
func WithWriteSize(ctx context.Context, bytes int) context.Context {
	if bytes <= maxQueuedBytes {
		return ctx
	}
	return clock.WithValue(ctx, writeSizeKey{}, int64(bytes))
}

// waitIfLarge admits one at a time of the writes that Committer.applyLarge will hold back. Unless it fails, the caller
// must call release once its batch has been applied or abandoned.
func (wc *writeController) waitIfLarge(ctx context.Context) (release func(), err error) {
	size, _ := ctx.Value(writeSizeKey{}).(int64)
	if size < wc.engine.opts.MemTableBytes/2 {
		return func() {}, nil
	}
	return wc.largeWriteSem.release, wc.largeWriteSem.acquire(ctx, wc.engine.fault)
}

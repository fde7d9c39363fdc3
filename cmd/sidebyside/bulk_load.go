package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/cmd/internal/loadgen"
)

// valueSource produces random, incompressible values.
type valueSource struct {
	rng   *rand.Rand
	block []byte // random bytes from which values are sliced
	size  int
}

// newValueSource returns the value source for one part of a bulk load.
func newValueSource(l loadgen.Load, part int) *valueSource {
	v := &valueSource{rng: rand.New(rand.NewPCG(l.Seed, uint64(part))), size: l.Size, block: make([]byte, l.Size+1<<20)}
	for i := range v.block {
		v.block[i] = byte(v.rng.Uint32())
	}
	return v
}

// next returns a value. Callers must not modify it.
func (v *valueSource) next() []byte {
	from := v.rng.IntN(len(v.block) - v.size)
	return v.block[from : from+v.size]
}

// batchKeys is etcd's default limit on operations per transaction.
const batchKeys = 128

// batchClients is the number of concurrent batches.
const batchClients = 8

// minForecastDelay is how long a bulk load runs before its rate is used to predict its duration.
const minForecastDelay = 15 * time.Second

// fillInBatches stores all keys of l in batches of consecutive keys. It gives up early if it is on course to miss the
// deadline of ctx.
func fillInBatches(ctx context.Context, l loadgen.Load, store func(ctx context.Context, from, to int, v *valueSource) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	began := time.Now()

	// Each client claims the next range of keys when it is free, so a slow one does not hold up the rest.
	var next atomic.Int64
	var clients sync.WaitGroup

	for i := range batchClients {
		clients.Go(func() {
			v := newValueSource(l, i)
			for ctx.Err() == nil {
				from := int(next.Add(batchKeys)) - batchKeys
				if from >= l.Keys {
					return
				}

				err := store(ctx, from, min(from+batchKeys, l.Keys), v)
				if err == nil {
					err = checkForecast(ctx, began, float64(l.Keys)/float64(from+batchKeys))
				}
				if err != nil {
					cancel(err)
				}
			}
		})
	}
	clients.Wait()
	return context.Cause(ctx)
}

// checkForecast returns errSkipped if a task with the given start time will miss the deadline of ctx at its current
// rate. factor is the total work divided by the work done so far.
func checkForecast(ctx context.Context, began time.Time, factor float64) error {
	took := time.Since(began)
	whole := time.Duration(float64(took) * factor)
	if deadline, ok := ctx.Deadline(); ok && took > minForecastDelay && began.Add(whole).After(deadline) {
		return fmt.Errorf("%w: loading the keys would take %v", errSkipped, whole.Round(time.Minute))
	}
	return nil
}

package kv

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage/clock"
)

const (
	// defaultRetryTimeout outlasts a failover, and is within the 30 seconds for which a linearizable key remembers writes.
	defaultRetryTimeout = 10 * time.Second
	initialRetryDelay   = 50 * time.Millisecond
	maxRetryDelay       = 2 * time.Second
)

// Retry calls write until it succeeds or is rejected. write must send the same key and value each time, with the
// options that it is given:
//
//	receipt, err := kv.Retry(ctx, henge.WriteOptions{}, func(o henge.WriteOptions) (henge.Receipt, error) {
//		return carts.Put(ctx, "alice", cart, o)
//	})
//
// Retry sets OpID and RetryAge, so that all attempts count as one write, and none of them undoes a write that is made
// after Retry has succeeded. Outside linearizable buckets, a key remembers only its last eight writes, so a retry is
// applied again if that many have followed the first attempt. The same holds for a second call with the same OpID.
//
// Retry starts no attempt after ctx has ended or, if ctx has no deadline, after ten seconds.
//
// [request.OutcomeOf] reports the outcome of all attempts together. The error matches [request.ErrPrecondition] only
// if nothing was stored. If an earlier attempt may be the reason that a condition failed, the error is
// [request.ErrWriteConflict] instead.
func Retry(ctx context.Context, o request.WriteOptions, write func(request.WriteOptions) (request.Receipt, error)) (request.Receipt, error) {
	if _, hasDeadline := ctx.Deadline(); !hasDeadline {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, defaultRetryTimeout)
		defer cancel()
	}

	began := time.Now().Add(-o.RetryAge)
	mayBeStored := o.RetryAge > 0
	for delay := initialRetryDelay; ; delay = min(2*delay, maxRetryDelay) {
		receipt, err := write(o)
		if err == nil || request.IsFinal(err) {
			return receipt, err
		}

		if o.OpID == "" {
			o.OpID = receipt.OpID
		}
		receipt.OpID = o.OpID
		mayBeStored = mayBeStored || request.OutcomeOf(err) == request.Unknown
		canRetry := isTransient(err) && (o.OpID != "" || !mayBeStored)
		if mayBeStored {
			err = withUnknownOutcome(err)
		}
		if !canRetry {
			return receipt, err
		}

		fault, _ := request.FaultOf(err)
		if ctxErr := clock.Sleep(ctx, clock.System{}, max(fault.After, delay/2)+jitter(delay/2, o.OpID)); ctxErr != nil {
			return receipt, fmt.Errorf("%w; stopped retrying: %w", err, ctx.Err())
		}
		if mayBeStored {
			// The monotonic clock omits a suspend of the machine, and the wall clock can be set back.
			o.RetryAge = max(time.Since(began), time.Since(began.Round(0)))
		}
	}
}

// Put is b.Put, with transient failures retried as by [Retry].
func Put(ctx context.Context, b Bucket, key string, value []byte, o request.WriteOptions) (request.Receipt, error) {
	return Retry(ctx, o, func(o request.WriteOptions) (request.Receipt, error) { return b.Put(ctx, key, value, o) })
}

// Delete is b.Delete, with transient failures retried as by [Retry].
func Delete(ctx context.Context, b Bucket, key string, o request.WriteOptions) (request.Receipt, error) {
	return Retry(ctx, o, func(o request.WriteOptions) (request.Receipt, error) { return b.Delete(ctx, key, o) })
}

// jitter returns a random duration below limit. The time is its source of randomness, so that a simulation replays, and
// salt separates the callers of one instant.
func jitter(limit time.Duration, salt string) time.Duration {
	source := rand.NewPCG(uint64(time.Now().UnixNano()), uint64(crc32.ChecksumIEEE([]byte(salt))))
	return time.Duration(rand.New(source).Int64N(int64(limit)))
}

// callError matches a client.Error, so that programs with an embedded node need not link that package.
type callError interface {
	error
	WriteOutcome() request.Outcome
	Unwrap() []error
}

// outcomeWrapper is an error that only adds an outcome to its cause.
type outcomeWrapper interface {
	error
	WithoutOutcome() error
}

// unsentError is the error of a call that has not sent the write of its value.
type unsentError struct{ error }

func (e unsentError) Unwrap() error { return e.error }

// WriteOutcome implements the interface of request.ExplicitOutcome.
func (unsentError) WriteOutcome() request.Outcome { return request.None }

// WithoutOutcome implements outcomeWrapper.
func (e unsentError) WithoutOutcome() error { return e.error }

// isTransient is like request.Retryable, but includes a client's failure to reach any node, and excludes a node or
// client that this program has closed.
func isTransient(err error) bool {
	if errors.Is(err, ErrTaken) {
		return false
	}

	// Any error gets an outcome if it precedes the write, even one of an update's function, so only its cause counts.
	if wrapper, ok := errors.AsType[outcomeWrapper](err); ok {
		return isTransient(wrapper.WithoutOutcome())
	}

	// A closed client gives ErrClosed itself as the cause. That of a remote node is wrapped in the node's response.
	if call, ok := errors.AsType[callError](err); ok && slices.Contains(call.Unwrap(), request.ErrClosed) {
		return false
	}

	hasOutcome := request.ExplicitOutcome(err) != ""
	if _, isResponse := request.FaultOf(err); !isResponse {
		return hasOutcome
	}
	return request.Retryable(err) && (hasOutcome || !errors.Is(err, request.ErrClosed))
}

// withUnknownOutcome returns the error for a write of which some attempt may be stored. It hides ErrPrecondition,
// because callers respond to that by reading the key and applying their change again.
func withUnknownOutcome(err error) error {
	if errors.Is(err, request.ErrPrecondition) {
		return fmt.Errorf("%w: an earlier attempt may be stored, so read the key (%s)", request.ErrWriteConflict, err.Error())
	}
	if request.OutcomeOf(err) == request.Unknown {
		return err
	}
	return unknownOutcomeError{err}
}

type unknownOutcomeError struct{ err error }

func (e unknownOutcomeError) Error() string {
	return e.err.Error() + "; an earlier attempt may be stored"
}
func (e unknownOutcomeError) Unwrap() error { return e.err }

// WriteOutcome overrides the outcome of the last attempt, for request.OutcomeOf.
func (unknownOutcomeError) WriteOutcome() request.Outcome { return request.Unknown }

package api

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/replication/admission"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage/clock"
)

// initialBodyBuffer is the initial buffer size for a body of unknown length. The buffer doubles whenever it fills up.
const initialBodyBuffer = 4 << 10

// receiveBody returns the request body. A Content-Length above the value size limit is rejected before anything is read. A
// body of known length gets a buffer of exactly that size, because the store retains the buffer. The bytes count against
// the node's memory budgets until the caller calls releaseBody.
func (c *call) receiveBody() (value []byte, err error) {
	limit := c.server.maxValue()
	length := c.r.ContentLength
	if length > limit {
		return nil, bodyTooLargeError(limit)
	}
	if length == 0 {
		return []byte{}, checkDigests(&c.r.Header, nil)
	}

	c.received = *c.server.newReservation(c.server.receiveBudget)
	c.stored = *c.server.newReservation(c.server.storeBudget)
	c.holdsBody = true
	if length > 0 {
		value, err = c.readFixedLength(length)
	} else {
		value, err = c.readChunked(limit)
	}
	if err == nil {
		c.bodyRead = true
		err = checkDigests(&c.r.Header, value)
	}

	// The body has been received. It now also counts against the budget for values that are being stored.
	if err == nil {
		err = c.stored.Await(c.r.Context, int64(len(value)))
	}
	if err != nil {
		c.releaseBody() // the error response may take long
		return nil, err
	}
	return value, nil
}

// releaseBody releases the memory that receiveBody has reserved, if any.
func (c *call) releaseBody() {
	if c.holdsBody {
		c.holdsBody = false
		c.stored.Leave()
		c.received.Leave()
	}
}

func bodyTooLargeError(limit int64) error {
	return problem.Field("body", fmt.Errorf("%w: the limit is %d bytes", request.ErrTooLarge, limit))
}

func (c *call) readFixedLength(length int64) ([]byte, error) {
	if err := c.received.Await(c.r.Context, length); err != nil {
		return nil, err
	}
	if c.exchange != nil {
		return c.exchange.Call.Value, nil
	}

	c.extendDeadlines(length)
	value := make([]byte, length)
	if n, err := io.ReadFull(c.r.Body, value); err != nil {
		return nil, bodyReadError(int64(n), err)
	}
	return value, nil
}

// readChunked reads a body of unknown length. It reserves memory before each growth of the buffer.
func (c *call) readChunked(limit int64) ([]byte, error) {
	body := http.MaxBytesReader(c.w, c.r.Body, limit)
	value := []byte{}

	for {
		if len(value) == cap(value) {
			size := max(2*int64(cap(value)), initialBodyBuffer)
			if err := c.received.Await(c.r.Context, size); err != nil {
				return nil, err
			}
			c.extendDeadlines(size)
			value = append(make([]byte, 0, size), value...)
		}

		n, err := body.Read(value[len(value):cap(value)])
		value = value[:len(value)+n]
		if errors.Is(err, io.EOF) {
			return value, nil
		}
		if err != nil {
			return nil, bodyReadError(int64(len(value)), err)
		}
	}
}

// bodyReadError converts a failed read of the body into the error that the client sees.
func bodyReadError(read int64, err error) error {
	if over := (*http.MaxBytesError)(nil); errors.As(err, &over) {
		return bodyTooLargeError(over.Limit)
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return fmt.Errorf("%w: only %d bytes arrived before the deadline", problem.ErrSlowBody, read)
	}
	return problem.Field("body", fmt.Errorf("%w: body was cut short after %d bytes: %w", request.ErrBadValue, read, err))
}

// newMemoryBudget limits the bytes of values that the node buffers for clients at one time, and reports the usage in
// gauge. A slow client may occupy its part of the budget until its connection closes.
func newMemoryBudget(maxBytes int64, gauge prometheus.Gauge) *admission.MemoryBudget {
	return admission.NewMemoryBudget(maxBytes, func(delta int64) { gauge.Add(float64(delta)) })
}

// maxBytesBeingStored limits the request bodies that are being written to the store: one value of the maximum size at a
// time, or many small ones. More concurrency would not raise disk throughput, and small writes would queue behind all
// the large ones.
const maxBytesBeingStored = 2 * request.MaxValue

// newReservation returns an empty reservation in budget, whose Await blocks for at most the default request timeout.
func (s *Server) newReservation(budget *admission.MemoryBudget) *admission.Reservation {
	reservation := budget.Share()
	reservation.SetWait(nil, clock.System{}, request.DefaultTimeout)
	return reservation
}

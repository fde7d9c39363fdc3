package api

import (
	"io"
	"math"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// minTransferRate is the slowest link, in bytes per second, over which a value of any size can be uploaded. A slower
// client would hold memory for too long.
const minTransferRate = 180 << 10

// extendDeadlines gives a body enough time to arrive at minTransferRate, if readTimeout is too short for that. The
// response still gets writeTimeout afterwards.
func (c *call) extendDeadlines(length int64) {
	needed := time.Duration(length/minTransferRate) * time.Second
	if needed <= readTimeout {
		return
	}
	now := time.Now()
	conn := http.NewResponseController(c.w)
	_ = conn.SetReadDeadline(now.Add(needed)) // fails only if the writer does not support deadlines
	_ = conn.SetWriteDeadline(now.Add(needed + writeTimeout))
}

// maxAutoDiscard is how much of an unread request body net/http discards by itself. Beyond that, it closes the
// connection while the client is still sending.
const maxAutoDiscard = 256 << 10

// discardTimeout is how long the server keeps reading the body of a rejected request, so that a client that sends its
// whole body before reading sees the error response instead of a broken pipe.
const discardTimeout = 2 * time.Second

// writeAndDiscardBody calls write to send an error response, then discards the rest of the request body unless net/http
// will. Closing a connection with unread data resets it, which can destroy the response before the client has read it.
func (c *call) writeAndDiscardBody(write func()) {
	length := c.r.ContentLength
	isLeftUnread := length > maxAutoDiscard || length < 0 || length > 0 && c.r.WantsClose()
	unread := !c.bodyRead && isLeftUnread && c.r.Header.Get("Expect") == ""
	conn := http.NewResponseController(c.w)
	if !unread || conn.EnableFullDuplex() != nil {
		write()
		return
	}
	c.w.Header().Set("Connection", "close")
	write()
	if conn.Flush() == nil && conn.SetReadDeadline(time.Now().Add(discardTimeout)) == nil {
		_, _ = io.Copy(io.Discard, c.r.Body) // either EOF or the deadline ends this, and both are fine
	}
}

const (
	// largeResponseSize is the response size from which the client's read rate is monitored, because such a response
	// holds memory that other requests may need.
	largeResponseSize = 256 << 10
	// rateCheckInterval is the period over which a client's read rate is measured.
	rateCheckInterval = 5 * time.Second
)

// sendBody writes a response body. A client may read a large body slowly, since each chunk gets the full writeTimeout.
// While other requests are short of memory for their responses, however, a client that is slower than minTransferRate
// is disconnected.
func (c *call) sendBody(body []byte) { _ = c.sendBodyTo(c.w, body) } // an error only means that the client has disconnected

// sendBodyTo is like sendBody, but writes through w and returns the error.
func (c *call) sendBodyTo(w io.Writer, body []byte) (err error) {
	if len(body) < largeResponseSize {
		_, err = w.Write(body)
		return err
	}

	var sent atomic.Int64 // bytes written to the client; monitorReader makes it negative if the client is too slow
	var monitor sync.WaitGroup
	done := make(chan struct{})
	monitor.Go(func() { c.monitorReader(&sent, done) })

	// Send in pieces, so that each gets a new deadline and the monitor sees the progress.
	for len(body) > 0 && err == nil {
		c.setWriteDeadline(time.Now().Add(writeTimeout))
		if sent.Load() < 0 {
			err = os.ErrDeadlineExceeded
			break
		}
		var n int
		n, err = w.Write(body[:min(len(body), largeResponseSize/4)])
		sent.Add(int64(n))
		body = body[n:]
	}

	close(done)
	monitor.Wait()
	return err
}

func (c *call) setWriteDeadline(t time.Time) {
	if c.exchange != nil {
		_ = c.exchange.SetWriteDeadline(t) // if the connection is closed, the next write reports it
		return
	}
	_ = http.NewResponseController(c.w).SetWriteDeadline(t) // fails only if the writer does not support deadlines
}

// monitorReader aborts the response if, within one rateCheckInterval, the client reads slower than minTransferRate and
// another request finds the memory budget for responses exhausted.
func (c *call) monitorReader(sent *atomic.Int64, done <-chan struct{}) {
	ticker := time.NewTicker(rateCheckInterval)
	defer ticker.Stop()

	var prevSent int64
	prevShortages := c.server.sendBudget.Shortages()
	for {
		select {
		case <-done:
			return
		case <-ticker.C:
		}

		totalSent := sent.Load()
		shortages := c.server.sendBudget.Shortages()
		if shortages > prevShortages && totalSent-prevSent < minTransferRate*int64(rateCheckInterval/time.Second) {
			sent.Store(math.MinInt64) // stops sendBodyTo from renewing the deadline
			c.setWriteDeadline(time.Now())
		}
		prevSent = totalSent
		prevShortages = shortages
	}
}

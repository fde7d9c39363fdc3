package client

import (
	"context"
	"fmt"
	"net/http"
	"sync"
)

// lane separates requests that must not wait for each other's connections or send windows.
type lane int

const (
	laneCalls lane = iota
	// laneStreams has scans, queries and change feeds. They hold a slot only until their header arrives, so that a burst
	// of short queries waits in the client, whereas only the nodes limit the streams that stay open.
	laneStreams
	// laneRenewals has the requests that renew locks, which would be lost behind a backlog of other calls.
	laneRenewals
	numLanes
)

// requestSlots limits the requests that each lane has in flight to one node through net/http. Unlike the limit of an
// http.Transport, it shows that a request is waiting. The zero value is ready to use.
type requestSlots struct {
	once  sync.Once
	lanes [numLanes]chan struct{}
}

func (s *requestSlots) of(l lane, limit int) chan struct{} {
	s.once.Do(func() {
		for i := range s.lanes {
			s.lanes[i] = make(chan struct{}, limit)
		}
	})
	return s.lanes[l]
}

// sendHTTP sends a request through net/http once its lane has a free slot. The caller must call progress.releaseSlot,
// even after an error.
func (c *Client) sendHTTP(o *operation, n *node, r *http.Request, progress *attemptProgress) (*http.Response, error) {
	if c.maxRequests == 0 {
		return o.send(c.http, r)
	}

	slots := n.slots.of(o.lane, c.maxRequests)
	progress.awaitsSlot.Store(true)
	select {
	case slots <- struct{}{}:
		progress.awaitsSlot.Store(false)
		progress.slots = slots
	case <-r.Context().Done():
		return nil, context.Cause(r.Context())
	}

	if o.lane == laneCalls {
		return o.send(c.http, r)
	}
	return o.send(c.unlimitedHTTP, r)
}

// releaseSlot frees the slot that sendHTTP has taken, if any.
func (w *attemptProgress) releaseSlot() {
	if w.slots != nil {
		<-w.slots
		w.slots = nil
	}
}

// connLimitError explains an attempt that has ended while it waited for a slot.
func (c *Client) connLimitError() error {
	return fmt.Errorf("the request was not sent, because other calls were using all %d HTTP connections of this client; raise Options.MaxConns, or make fewer concurrent calls", c.maxRequests)
}

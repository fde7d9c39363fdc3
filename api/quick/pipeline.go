package quick

import (
	"errors"
	"net/http"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/hengedb/henge/api/internal/inbound"
)

// HTTP/1.1 pipelining. Consecutive gets that arrive together run concurrently. Their responses are sent in request
// order, as HTTP requires, and small ones share a socket write.
//
//	received:  GET a, GET b, GET c
//	handler    ├─ a ───┤
//	           ├─ b ─┤
//	           ├─ c ────────┤
//	sent:              a and b   c
//
// Any other method waits until all earlier requests have their responses.
//
// The current Go client uses Henge's multiplexing protocol (wire.Frame) instead, but other clients still benefit:
// removing this code raised the CPU time per pipelined get from 27 to 35 µs at depth 4, and from 18 to 30 µs at depth
// 16.

// maxPipelined limits the pipelined gets that run concurrently on one connection.
const maxPipelined = 32

// pipelineSlot is the position of a response in a group of pipelined gets. A nil slot belongs to a request that is not
// pipelined.
type pipelineSlot struct {
	prev, next *pipelineSlot
	ready      atomic.Bool   // the response can be sent as soon as all earlier responses have been
	done       chan struct{} // closed when this and all earlier responses are complete
}

// waitForPrev blocks until all earlier responses are complete.
func (slot *pipelineSlot) waitForPrev() {
	if slot != nil && slot.prev != nil {
		slot.ready.Store(true)
		<-slot.prev.done
	}
}

func (slot *pipelineSlot) isLast() bool { return slot == nil || slot.next == nil }

// isNextReady reports whether the next response is ready, so that both can share a write. It yields the processor once,
// to let a handler that is almost done catch up.
func (slot *pipelineSlot) isNextReady() bool {
	if slot.isLast() {
		return false
	}
	if !slot.next.ready.Load() {
		runtime.Gosched()
	}
	return slot.next.ready.Load()
}

// errConnEnded is the error for a response that cannot be sent because the connection is closing.
var errConnEnded = errors.New("connection closed after an earlier response")

// collectPipelined returns the given request and, if it is a GET, the complete GET requests that directly follow it in
// the input buffer. It takes the buffer offset at which the first request ends, and returns the offset at which the
// last one ends.
func (c *conn) collectPipelined(r *inbound.Request, used int) (requests []*inbound.Request, end int) {
	requests = append(requests, r)
	for r.Method == http.MethodGet && used < len(c.in) && len(requests) < maxPipelined {
		next, n, v := parseRequest(c.in[used:], c.template, c.fastPath.Takes)
		if v != parseComplete || next.Method != http.MethodGet {
			break
		}
		requests = append(requests, next)
		used = used + n
	}
	return requests, used
}

// servePipelined serves several gets concurrently, and reports whether the connection stays open.
func (c *conn) servePipelined(requests []*inbound.Request) (keepAlive bool) {
	slots := make([]pipelineSlot, len(requests))
	for i := range slots {
		slots[i].done = make(chan struct{})
		if i > 0 {
			slots[i].prev = &slots[i-1]
			slots[i-1].next = &slots[i]
		}
	}
	serveOne := func(i int) {
		slot := &slots[i]
		defer close(slot.done)

		w := c.newResponseWriter()
		defer w.release()
		w.slot = slot
		keepAlive := c.runHandler(w, requests[i])

		slot.waitForPrev()
		if !keepAlive && !c.ended {
			_ = c.flush() // ignore a write error, because the connection is about to be closed
			c.ended = true
		}
		if c.writeDeadline.IsZero() { // the handler set its own write deadline, so restore the default
			c.renewWriteDeadline()
		}
	}
	var others sync.WaitGroup
	others.Add(len(requests) - 1)
	for i := 1; i < len(requests); i++ {
		c.fastPath.workers.Go(func() {
			defer others.Done()
			serveOne(i)
		})
	}
	serveOne(0)
	others.Wait()
	return !c.ended
}

// flush writes the queued responses.
func (c *conn) flush() error {
	if len(c.out) == 0 {
		return nil
	}
	_, err := c.Write(c.out)
	c.out = c.out[:0]
	return err
}

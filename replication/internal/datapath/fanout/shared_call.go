package fanout

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/replication/internal/codec"
	"github.com/hengedb/henge/replication/internal/datapath/placement"
	"github.com/hengedb/henge/replication/internal/health"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/clock"
)

// maxSharedBytes limits the request of a SharedCall, which must arrive within the replica timeout of a small write.
const maxSharedBytes = 128 << 10

// SharedCall is one RPC that carries the requests of several keys to a node. It handles no failures: if the response for
// a key is late or unusual, that key's Round adopts its Part, and continues as if it had sent the request itself.
type SharedCall struct {
	body      *[]byte // from bodyPool
	count     int
	sentAt    time.Time
	fragments atomic.Int32

	// These are set once, before hasEnded.
	reply    rpc.Reply
	bodies   [][]byte // the response to each part
	hasEnded atomic.Bool

	mu      sync.Mutex // guards the fields below
	adopted []*adoptedPart
	timer   clock.Timer // gives up the call; nil unless Send has returned before its end
}

// bodyPool holds the buffers of calls that have succeeded.
var bodyPool = sync.Pool{New: func() any { return new([]byte) }}

// Part is one key's request in a SharedCall. The zero value stands for a request that was not added.
type Part struct {
	shared *SharedCall
	index  int
}

// Add appends a request, unless s is nil or has no room for it. It must precede Send.
func (s *SharedCall) Add(request []byte) (part Part, ok bool) {
	if s == nil || len(*s.buffer())+len(request) > maxSharedBytes {
		return Part{}, false
	}

	*s.body = codec.Append(*s.body, request)
	s.count++
	return Part{s, s.count - 1}, true
}

func (s *SharedCall) buffer() *[]byte {
	if s.body == nil {
		s.body = bodyPool.Get().(*[]byte) //nolint:errcheck // the pool has only this type
		*s.body = (*s.body)[:0]
	}
	return s.body
}

// Send starts the call, with the cluster state and the timeout of route, which must be those of all parts. It calls
// onReply, which must not block, when the call has ended.
func (s *SharedCall) Send(d *Dispatcher, to ring.NodeID, method rpc.Method, route *placement.Route, onReply func()) *rpc.Sent {
	call := rpc.Call{
		Method: method, Class: rpc.Small, Body: *s.buffer(), Within: route.Params.Timeout, Pieces: &s.fragments,
		Document: route.Placement.State.Version,
	}
	s.sentAt = d.Clock.Now()

	sent := d.RPC.Send(d.Health.Target(to), call, 0, func(reply rpc.Reply) {
		if reply.Err == nil {
			d.Health.RecordActivity(to, health.Responded)
			bodyPool.Put(s.body) // after an error, the connection may still be sending it
		}
		s.complete(reply)
		onReply()
	})

	// A node that closes need not give up the call, because its endpoint then fails all calls.
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.hasEnded.Load() {
		s.timer = d.Clock.AfterFunc(call.Within, func() { sent.GiveUp(context.DeadlineExceeded) })
	}
	return sent
}

// complete splits the reply, and delivers the parts that rounds have adopted.
func (s *SharedCall) complete(reply rpc.Reply) {
	bodies, err := message.SplitLengthPrefixed(reply.Body)
	if reply.Err == nil && (err != nil || len(bodies) != s.count) {
		reply.Err = message.ErrMalformed
	}

	s.reply = reply
	s.bodies = bodies
	s.hasEnded.Store(true)

	s.mu.Lock()
	adopted := s.adopted
	if s.timer != nil {
		s.timer.Stop()
	}
	s.mu.Unlock()
	for _, part := range adopted {
		reply, _ := part.Reply()
		part.deliver(reply)
	}
}

// Reply returns the reply to the part, if it has arrived.
func (p Part) Reply() (reply rpc.Reply, ok bool) {
	switch s := p.shared; {
	case s == nil || !s.hasEnded.Load():
		return reply, false
	case s.reply.Err != nil:
		return s.reply, true
	case len(s.bodies[p.index]) == 0: // the round resends the request alone, and assumes that this one may have been executed
		return rpc.Reply{Err: rpc.ErrBroken}, true
	default:
		return rpc.Reply{Body: s.bodies[p.index], Elapsed: s.reply.Elapsed}, true
	}
}

// Adopt makes a part, which has been sent, the RPC of the given call. The replica timeout and the age of the call
// count from the sending, or a put would keep its admission slot for longer in a unit than alone.
func (r *Round) Adopt(call *Call, part Part) {
	s := part.shared
	adopted := &adoptedPart{Part: part, round: r, tag: call.Tag}
	call.Pending = adopted
	call.sends++
	call.Started = s.sentAt
	call.LastActivity = s.sentAt
	if s.sentAt.Before(r.processedUntil) { // otherwise the call could time out although its reply is queued
		r.processedUntil = s.sentAt
	}

	s.mu.Lock()
	s.adopted = append(s.adopted, adopted)
	s.mu.Unlock()
	if reply, ok := part.Reply(); ok {
		adopted.deliver(reply)
	}
}

// adoptedPart delivers exactly one reply to a round, as an RPC does.
type adoptedPart struct {
	Part
	round       *Round
	tag         int
	isDelivered atomic.Bool
}

func (a *adoptedPart) deliver(reply rpc.Reply) {
	if !a.isDelivered.Swap(true) {
		reply.Tag = a.tag
		a.round.Deliver(reply)
	}
}

// GiveUp ends the round's wait, without affecting the other parts.
func (a *adoptedPart) GiveUp(err error) { a.deliver(rpc.Reply{Err: err}) }

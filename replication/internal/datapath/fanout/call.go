package fanout

import (
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/request"
)

// Call is the RPC to one node within a round, and its result. What only one kind of request needs to know about a
// call is kept by that kind, in a PerCall.
type Call struct {
	quorum.Call
	Tag           int // the call's index in Round.Calls
	Result        request.Result
	Detail        string
	Started       time.Time
	Elapsed       time.Duration
	fragments     atomic.Int32                   // fragments of the response received so far
	fragmentsSeen int32                          // the value of fragments when idleTime last checked for progress
	sends         int32                          // how often the request was sent
	Resent        bool                           // the request was resent after the connection broke
	TimedOut      bool                           // the call failed at its deadline, possibly after the node executed it
	Pending       interface{ GiveUp(err error) } // cancels the pending RPC or fsync wait; nil if there is none
}

// idleTime returns the time since the node last sent anything. Fragments count, so that a node that is streaming a
// large response does not appear unresponsive.
func (call *Call) idleTime(now time.Time) time.Duration {
	fragments := call.fragments.Load()
	if part, isShared := call.Pending.(*adoptedPart); isShared {
		fragments = part.shared.fragments.Load()
		call.fragments.Store(fragments) // a resend continues the count
	}

	if fragments != call.fragmentsSeen {
		call.fragmentsSeen = fragments
		call.LastActivity = now
		call.Receiving = true
	}
	return now.Sub(call.LastActivity)
}

// inlineCalls is the number of per-replica calls that a quorum request can make without allocating. More are rare.
const inlineCalls = 3

// PerCall holds a value for each call of a round. The zero value is ready to use.
type PerCall[T any] struct {
	inline   [inlineCalls]T
	overflow []*T
}

// Of returns the value for a call.
func (p *PerCall[T]) Of(call *Call) *T {
	if call.Tag < inlineCalls {
		return &p.inline[call.Tag]
	}

	at := call.Tag - inlineCalls
	for len(p.overflow) <= at {
		p.overflow = append(p.overflow, new(T))
	}
	return p.overflow[at]
}

// cancelCalls cancels the calls that are still waiting for a response.
func cancelCalls(calls []*Call, err error) {
	for _, call := range calls {
		if call.Pending != nil && (call.State == quorum.Pending || call.State == quorum.Unresponsive) {
			call.Pending.GiveUp(err)
		}
	}
}

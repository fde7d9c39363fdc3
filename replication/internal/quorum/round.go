// Package quorum decides which nodes a request contacts, when its quorum is met, and when it can no longer be met. It
// is a pure state machine without I/O or a clock: the caller records the responses, and performs the steps that
// Round.Next returns. Round handles a request for one key, and Cover one that spans many partitions.
package quorum

import (
	"slices"
	"time"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// A Member is a node that can take part in a request.
type Member struct {
	Node ring.NodeID
	Role request.Role
	In   Sets
	// IsDown marks a spare that the failure detector considers down. It is tried only after MergeSets.
	IsDown bool
	// RelayTo is set if Node only passes a forwarded request on to this coordinator.
	RelayTo ring.NodeID
}

// A Call is the request to one node within a Round.
type Call struct {
	Member
	HintedFor    []ring.NodeID // if a put is sent to a fallback node: the primaries for which it stores a hint
	State        State
	ExtraTimeout time.Duration // added to Round.ReplicaTimeout, because the node is distant or its latency varies
	LastActivity time.Time     // when the call was sent, or part of its response last arrived
	Receiving    bool          // part of the response has arrived
	Replaced     bool          // a substitute for this node has been contacted, or none is allowed
}

// State is the progress of a call.
type State int

// Values of State.
const (
	Pending      State = iota
	Unresponsive       // exceeded the per-replica timeout, but may still respond
	OK                 // responded, and counts towards the quorum
	Failed
	spare // a node that has not been contacted yet; used only for counting, never as the state of a Call
)

// A Round tracks one attempt to reach a quorum for a key. It is not safe for concurrent use.
type Round struct {
	Self           ring.NodeID   // this node, whose call is executed locally
	Serving        Need          // the quorum in the replica set that currently serves the partition
	Second         Need          // for a put during a rebalance: the quorum in the other (old or new) replica set
	ReplicaTimeout time.Duration // the per-replica timeout: how long a call may make no progress
	Strict         bool          // during a rebalance, require separate quorums in the old and new replica sets
	MaxCalls       int           // the maximum number of nodes to contact in this attempt to reach a quorum
	Down           []ring.NodeID // primaries that are skipped because they are down
	HedgeAt        time.Time     // when a slow read may send a hedged request; zero if hedging is off or has been tried
	Calls          []*Call
	Spares         []Member // nodes not contacted yet, in order of preference

	lastSearch time.Time
	wantsExtra bool // contact one more node than the quorum requires
	setsMerged bool // during a rebalance: every node counts in both the old and the new replica set
}

// AddCall records a call that is being sent.
func (r *Round) AddCall(a *Call) {
	if r.setsMerged {
		a.In = InBoth
	}
	r.Calls = append(r.Calls, a)
}

// AddSpares adds nodes that may be contacted later if the quorum needs them. It ignores nodes that were already added
// or contacted.
func (r *Round) AddSpares(members []Member) {
	for _, m := range members {
		called := slices.ContainsFunc(r.Calls, func(a *Call) bool { return a.Node == m.Node })
		if called || slices.ContainsFunc(r.Spares, func(s Member) bool { return s.Node == m.Node }) {
			continue
		}
		if r.setsMerged {
			m.In = InBoth
		}
		r.Spares = append(r.Spares, m)
	}
}

// TryDownNodesLast moves the spares that have been found down behind the others. It does not sort them, because
// the failure detector's view can change meanwhile.
func (r *Round) TryDownNodesLast(isUp func(ring.NodeID) bool) {
	var live, down []Member
	for _, m := range r.Spares {
		m.IsDown = !isUp(m.Node)
		if m.IsDown {
			down = append(down, m)
		} else {
			live = append(live, m)
		}
	}
	r.Spares = slices.Concat(live, down)
}

// RequestExtraCall makes Next contact one more node than the quorum requires.
func (r *Round) RequestExtraCall() { r.wantsExtra = true }

// StopSending prevents Next from contacting further nodes. The caller uses it once the deadline for calls has passed.
func (r *Round) StopSending() { r.MaxCalls = len(r.Calls) }

// IsMet reports whether the quorum is met. For a put during a rebalance, it must be met in both the old and the new
// replica set.
func (r *Round) IsMet() bool { return r.currentTally().isMet() }

// IsImpossible reports whether the quorum cannot be met even if all outstanding calls and all nodes not yet contacted
// succeed.
func (r *Round) IsImpossible() bool { return r.currentTally().isImpossible() }

// MissingResponses returns the number of responses that the quorum is missing, but at least 1.
func (r *Round) MissingResponses() int {
	worse := r.currentTally().worstSet()
	return max(worse.Quorum-worse.ok, 1)
}

// WorstSetCounts returns the number of responses required and received. For a put during a rebalance, which needs a
// quorum in both the old and the new replica set, it reports on the set that is further from its quorum.
func (r *Round) WorstSetCounts() (need, got int) {
	worse := r.currentTally().worstSet()
	return worse.Quorum, worse.ok
}

// HasOutstanding reports whether a response may still arrive.
func (r *Round) HasOutstanding() bool {
	return slices.ContainsFunc(r.Calls, func(a *Call) bool { return a.State == Pending || a.State == Unresponsive })
}

// LocalCall returns the call to this node, or nil if there is none.
func (r *Round) LocalCall() *Call {
	if len(r.Calls) > 0 && r.Calls[0].Node == r.Self {
		return r.Calls[0]
	}
	return nil
}

// MergeSets lets every node count in both the old and the new replica set of a rebalance, as a last resort when one set
// has too few live nodes. This is safe for a sloppy quorum: W nodes still store the write, the missing replicas get
// hints, and the old replicas send the new ones any missing data before they delete their copies (protocol rule R4). MergeSets
// reports whether it changed anything.
func (r *Round) MergeSets() bool {
	if r.Strict || r.setsMerged || r.Second.Quorum == 0 {
		return false
	}
	r.setsMerged = true
	for _, a := range r.Calls {
		a.In = InBoth
	}
	for i := range r.Spares {
		r.Spares[i].In = InBoth
	}
	return true
}

func (r *Round) currentTally() tally {
	t := tally{serving: setCount{Need: r.Serving}, second: setCount{Need: r.Second}}
	for _, a := range r.Calls {
		t.addNode(a.In, a.State)
	}
	for _, s := range r.Spares {
		t.addNode(s.In, spare)
	}
	return t
}

// Action is what the caller of Round.Next must do next.
type Action int

// Values of Action.
const (
	Wait       Action = iota // wait for a response, or until the time in Step.Deadline
	Done                     // the quorum is met; Step.Deadline is still set, for callers that also wait for the remaining nodes
	Abort                    // the quorum can no longer be met
	Send                     // the caller must send the read or write to the node in Step.Member
	FindSpares               // the caller must look for more nodes that the request can use, and pass them to AddSpares
	Suspect                  // a call has just exceeded the per-replica timeout, so its node may be down
	Hedge                    // a read is slow: call RequestExtraCall if the rate limit on hedged reads allows it
)

// A Step tells the caller of Round.Next what to do next for a quorum request, such as send, wait or abort.
type Step struct {
	Action    Action
	Deadline  time.Time     // when to call Next again if no response arrives; zero means no deadline
	Stalled   bool          // the quorum cannot be met unless a node that has timed out responds after all
	Member    Member        // the node to contact, if the action is Send
	HintedFor []ring.NodeID // if the request is sent to a fallback node: the primaries for which it stores a hint
	CallIndex int           // the index of the call that timed out, if the action is Suspect
}

// Next returns the next step. asOf is the time up to which the caller has recorded all responses. Timeouts are measured
// against it rather than the current time, so that a response that is queued locally does not make its sender look
// unresponsive.
func (r *Round) Next(asOf time.Time) Step {
	if at := slices.IndexFunc(r.Calls, func(a *Call) bool { return a.State == Pending && !asOf.Before(r.timeoutAt(a)) }); at >= 0 {
		r.Calls[at].State = Unresponsive
		return Step{Action: Suspect, CallIndex: at}
	}

	// Contact another node if the quorum or the target needs one.
	t := r.currentTally()
	if replaced, needed := r.needsAnotherNode(t); needed && len(r.Calls) < r.MaxCalls {
		at := slices.IndexFunc(r.Spares, func(m Member) bool { return t.isUseful(m.In) })

		// Each node that is down costs a replica timeout, and a network partition can leave enough of them to use up
		// the request's timeout. So prefer the live nodes of the other replica set, as we do fallbacks.
		needsDownNode := at >= 0 && r.Spares[at].IsDown && t.shortfall() > 0
		if needsDownNode && r.MergeSets() {
			return r.Next(asOf)
		}
		if at >= 0 {
			return r.sendToSpare(at, replaced)
		}
		if asOf.After(r.lastSearch) { // a node may have recovered since the caller last looked for spare nodes
			r.lastSearch = asOf
			return Step{Action: FindSpares}
		}
	}

	// No further node is available or needed.
	r.wantsExtra = false
	if t.shortfall() > 0 && r.MergeSets() {
		return r.Next(asOf)
	}
	if !t.isMet() && r.shouldHedge(asOf) {
		return Step{Action: Hedge}
	}

	step := Step{Stalled: t.shortfall() > 0, Deadline: r.nextDeadline(t)}
	local := r.LocalCall()
	switch {
	case t.isMet():
		step.Action = Done
	// Abort if the quorum is out of reach, but not before this node's own read or write has finished: it is quick, and
	// the quorum error should include its result.
	case t.isImpossible() && (local == nil || local.State != Pending):
		step.Action = Abort
	}
	return step
}

// timeoutAt returns when a pending call becomes unresponsive unless it makes progress.
func (r *Round) timeoutAt(a *Call) time.Time {
	return a.LastActivity.Add(r.ReplicaTimeout + a.ExtraTimeout)
}

// needsAnotherNode reports whether the request must contact one more node. It also returns the call that the new node
// substitutes for, preferring failed calls to unresponsive ones, or nil if the node substitutes for a replica that is
// down or is simply an additional one.
func (r *Round) needsAnotherNode(t tally) (replaced *Call, needed bool) {
	short := t.shortfall() > 0
	if short || t.isBelowTarget() {
		replaced = r.firstUnreplaced(Failed)
	}
	if replaced == nil && short {
		replaced = r.firstUnreplaced(Unresponsive)
	}
	return replaced, replaced != nil || short || r.wantsExtra
}

// firstUnreplaced returns the first call in the given state for which no substitute node has been contacted yet, or
// nil.
func (r *Round) firstUnreplaced(state State) *Call {
	for _, a := range r.Calls {
		if a.State == state && !a.Replaced {
			return a
		}
	}
	return nil
}

// sendToSpare removes a node from Spares and returns the step that sends it the request. If the node is a fallback, the
// step also names the primary for which it stores a hint.
func (r *Round) sendToSpare(at int, replaced *Call) Step {
	step := Step{Action: Send, Member: r.Spares[at]}
	r.Spares = slices.Delete(r.Spares, at, at+1)
	// Determine the primary that the node stands in for, which decides the hint of a fallback.
	if replaced != nil {
		replaced.Replaced = true
	} else {
		r.wantsExtra = false
		replaced = r.firstMissingPrimary()
	}

	switch {
	case step.Member.Role == request.Primary: // a primary needs no hint
	case replaced == nil && len(r.Down) > 0:
		step.HintedFor = r.Down[:1:1]
	case replaced == nil:
	case replaced.Role == request.Primary:
		step.HintedFor = []ring.NodeID{replaced.Node}
	default:
		step.HintedFor = replaced.HintedFor
	}
	return step
}

// firstMissingPrimary returns the first call to a primary that is unresponsive or has failed, or nil.
func (r *Round) firstMissingPrimary() *Call {
	for _, a := range r.Calls {
		if a.Role == request.Primary && (a.State == Unresponsive || a.State == Failed) {
			return a
		}
	}
	return nil
}

// shouldHedge reports whether to send a hedged read: the hedging delay has passed, a contacted node has sent nothing
// yet, and another primary is available. It returns true at most once per request.
func (r *Round) shouldHedge(asOf time.Time) bool {
	if r.HedgeAt.IsZero() || asOf.Before(r.HedgeAt) {
		return false
	}
	r.HedgeAt = time.Time{}
	return len(r.Spares) > 0 && r.Spares[0].Role == request.Primary &&
		slices.ContainsFunc(r.Calls, func(a *Call) bool { return a.State == Pending && !a.Receiving })
}

// nextDeadline returns the earliest time at which Next may return a different step even without a new response.
func (r *Round) nextDeadline(t tally) time.Time {
	at := r.HedgeAt
	sooner := func(other time.Time) {
		if at.IsZero() || other.Before(at) {
			at = other
		}
	}

	for _, a := range r.Calls {
		if a.State == Pending {
			sooner(r.timeoutAt(a))
		}
	}
	if t.shortfall() > 0 && len(r.Calls) < r.MaxCalls {
		sooner(r.lastSearch.Add(r.ReplicaTimeout))
	}
	return at
}

// Sets is a bitmask of the replica sets towards whose quorums a node's response counts. During a rebalance, a put needs
// a quorum both in the set that serves the partition and in a second one, which served it before or will serve it next
// (protocol rule R4). A fallback node is in neither set, but its ack counts towards both quorums.
type Sets uint8

// Values of Sets.
const (
	InServing Sets = 1 << iota
	InSecond
	InBoth = InServing | InSecond
)

// Need is what a request requires of one replica set.
type Need struct {
	Quorum int // how many nodes of the replica set must respond successfully
	Target int // how many nodes to contact: R for a get, the whole set for a put
}

// setCount counts how many nodes of one replica set have responded to a request, may still respond, or have not been
// contacted.
type setCount struct {
	Need
	ok           int // nodes that responded successfully
	pending      int // nodes that were contacted and are within the per-replica timeout
	unresponsive int // nodes that exceeded the per-replica timeout, but may still respond
	spare        int // nodes that the request could use but has not contacted yet
}

func (c setCount) isMet() bool { return c.ok >= c.Quorum }

// isImpossible reports whether the quorum is out of reach, so that the request can fail without waiting for its
// timeout.
func (c setCount) isImpossible() bool { return c.ok+c.pending+c.unresponsive+c.spare < c.Quorum }

// shortfall returns how many more nodes must be contacted to reach the quorum without relying on unresponsive ones.
func (c setCount) shortfall() int { return max(0, c.Quorum-c.ok-c.pending) }

// isBelowTarget reports whether fewer nodes have succeeded or may still respond than Need.Target, the number that the
// request should contact.
func (c setCount) isBelowTarget() bool { return c.ok+c.pending+c.unresponsive < c.Target }

// tally counts the nodes of a request in the serving replica set, and in the second (old or new) set of a rebalance.
// Outside a rebalance, the second set needs no responses, so its quorum is always met.
type tally struct{ serving, second setCount }

func (t tally) isMet() bool         { return t.serving.isMet() && t.second.isMet() }
func (t tally) isImpossible() bool  { return t.serving.isImpossible() || t.second.isImpossible() }
func (t tally) isBelowTarget() bool { return t.serving.isBelowTarget() || t.second.isBelowTarget() }

// shortfall returns how many more nodes must be contacted to reach the quorum, assuming that during a rebalance each
// counts in both the old and the new replica set.
func (t tally) shortfall() int { return max(t.serving.shortfall(), t.second.shortfall()) }

// isUseful reports whether it is worth contacting a node that counts in the given replica sets. During a rebalance, a
// put needs a quorum in both the old and the new set, so while a set has too few responsive nodes, only a node that
// counts in that set helps.
func (t tally) isUseful(in Sets) bool {
	return t.shortfall() == 0 || in&InServing != 0 && t.serving.shortfall() > 0 || in&InSecond != 0 && t.second.shortfall() > 0
}

// worstSet returns whichever of the old and new replica sets of a rebalance is missing more responses for its quorum.
func (t tally) worstSet() setCount {
	if t.second.Quorum > 0 && t.second.Quorum-t.second.ok > t.serving.Quorum-t.serving.ok {
		return t.second
	}
	return t.serving
}

func (t *tally) addNode(in Sets, state State) {
	if in&InServing != 0 {
		t.serving.addNode(state)
	}
	if in&InSecond != 0 {
		t.second.addNode(state)
	}
}

func (c *setCount) addNode(state State) {
	switch state {
	case Pending:
		c.pending++
	case Unresponsive:
		c.unresponsive++
	case OK:
		c.ok++
	case spare:
		c.spare++
	case Failed:
	}
}

package client

import (
	"slices"
	"testing"
	"time"
)

// attemptEnding is one way in which an attempt can end, and what may be true of its request afterwards.
type attemptEnding struct {
	name      string
	succeeds  bool
	failure   attemptFailure
	isCopied  bool
	copyPins  bool // the second copy was sent as a retry
	mayExist  bool // a copy other than the successful one may be stored
	mayArrive bool // a copy may still be applied until the deadline
}

var attemptEndings = []attemptEnding{
	{name: "succeeds", succeeds: true},
	{name: "succeeds after an unmarked resend", succeeds: true, isCopied: true, mayExist: true, mayArrive: true},
	{name: "succeeds after a resend as a retry", succeeds: true, isCopied: true, copyPins: true, mayExist: true, mayArrive: true},
	{name: "is rejected", failure: failureRejected},
	{name: "expires behind a proxy", failure: failureRejected, isCopied: true, mayExist: true, mayArrive: true},
	{name: "breaks", failure: failureBroken, mayExist: true, mayArrive: true},
	{name: "breaks after a resend", failure: failureBroken, isCopied: true, mayExist: true, mayArrive: true},
	{name: "is unreadable", failure: failureUnreadable, mayExist: true},
	{name: "is unreadable after a resend", failure: failureUnreadable, isCopied: true, mayExist: true, mayArrive: true},
}

// modelAttempt is what may be true of one attempt.
type modelAttempt struct {
	id                  attemptID
	params              attemptParams
	inFlight, isAborted bool
	mayExist, mayArrive bool
}

// historyModel runs an attemptHistory beside a full record of three attempts. Its methods work on a copy, so that each
// order of events starts from the same state.
type historyModel struct {
	t        *testing.T
	lifetime time.Duration // of each attempt; 0 for a request without deadlines
	orders   *int

	history  attemptHistory
	attempts [3]modelAttempt
	sent     int
	now      time.Duration
	events   []historyEvent
}

type historyEvent struct {
	attempt int
	name    string
}

func (m *historyModel) mayBeApplied() bool {
	return slices.ContainsFunc(m.attempts[:], func(a modelAttempt) bool { return a.mayExist })
}

// check compares the history's answers with the full record.
func (m *historyModel) check() {
	if got, want := m.history.mayBeApplied(), m.mayBeApplied(); got != want {
		m.t.Fatalf("%v: mayBeApplied = %v, want %v", m.events, got, want)
	}

	wantReturn := m.now
	for i, a := range m.attempts[:m.sent] {
		wantExpiry := m.now
		if a.mayArrive {
			wantExpiry = max(m.now, a.params.liveUntil)
		}
		if got := max(m.now, m.history.expiryOf(a.id)); got != wantExpiry {
			m.t.Fatalf("%v: attempt %d expires at %v, want %v", m.events, i, got, wantExpiry)
		}
		wantReturn = max(wantReturn, wantExpiry)
	}
	if got := max(m.now, m.history.liveUntil()); got != wantReturn {
		m.t.Fatalf("%v: the call may return at %v, want %v", m.events, got, wantReturn)
	}
}

// explore checks the state after an event, and continues with each event that can follow it.
func (m historyModel) explore(event historyEvent) {
	m.events = append(m.events, event)
	m.check()
	*m.orders++

	if m.sent < len(m.attempts) {
		m.send()
	}
	for i, a := range m.attempts {
		if !a.inFlight {
			continue
		}
		if !a.isAborted {
			m.abort(i)
		}
		for _, ending := range attemptEndings {
			if !a.isAborted || !ending.succeeds {
				m.end(i, ending)
			}
		}
	}
}

// send starts the next attempt as a call does: after the wait, and as a retry if the write may have been applied.
func (m historyModel) send() {
	m.now = max(m.now, m.history.liveUntil())
	params := attemptParams{isRetry: m.history.mayBeApplied()}
	if m.lifetime > 0 {
		params.liveUntil = m.now + m.lifetime
		params.deadline = params.liveUntil.Milliseconds()
	}

	id := m.history.recordSend(params.liveUntil)
	m.attempts[m.sent] = modelAttempt{id: id, params: params, inFlight: true, mayExist: true, mayArrive: true}
	m.sent++
	m.explore(historyEvent{m.sent - 1, "is sent"})
}

func (m historyModel) abort(i int) {
	a := &m.attempts[i]
	a.isAborted = true
	a.mayArrive = false
	m.history.recordAbort(a.id)
	m.explore(historyEvent{i, "is aborted"})
}

func (m historyModel) end(i int, ending attemptEnding) {
	a := &m.attempts[i]
	a.inFlight = false
	a.mayExist = ending.mayExist
	a.mayArrive = a.mayArrive && ending.mayArrive
	a.params.isRetry = a.params.isRetry || ending.copyPins

	event := historyEvent{i, ending.name}
	if ending.isCopied {
		m.history.recordCopy(a.id)
	}
	if !ending.succeeds {
		m.history.recordFailure(a.id, ending.failure)
		m.explore(event)
		return
	}

	// If another copy may exist, only a retry may be acknowledged. Without deadlines, the nodes promise nothing.
	want := !m.mayBeApplied() || a.params.isRetry || m.lifetime == 0
	if got := m.history.recordSuccess(a.id, a.params); got != want {
		m.t.Fatalf("%v, %v: mayAcknowledge = %v, want %v", m.events, event, got, want)
	}
	if !want {
		a.mayExist = true
		m.explore(event)
		return
	}

	// The call processes no more results. It waits for the other copies, during which it may be canceled.
	m.events = append(m.events, event)
	m.check()
	a.mayExist = true
	m.history.recordCancel()
	m.events = append(m.events, historyEvent{i, "is canceled"})
	m.check()
}

// In every order of events for three attempts, the history agrees with a full record of them: the outcome is unknown
// exactly if a copy may exist, a success is acknowledged unless it needs a retry, and the call waits exactly as long as
// a copy may be applied.
func TestAttemptHistory_EveryOrderOfEvents(t *testing.T) {
	for name, lifetime := range map[string]time.Duration{"with deadlines": time.Second, "without deadlines": 0} {
		t.Run(name, func(t *testing.T) {
			m := historyModel{t: t, lifetime: lifetime, orders: new(0), events: make([]historyEvent, 0, 16)}
			m.check()
			m.send()
			t.Logf("%d orders of events", *m.orders)
		})
	}
}

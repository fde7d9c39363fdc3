package forward

import (
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/storage/causal"
)

// modelCall is what has really happened to one call of a forwarded write.
type modelCall struct {
	isOpen      bool // its sender can still receive a response
	isSilent    bool // its sender has failed over
	isPinned    bool
	isResent    bool
	isOvertaken bool
	inFlight    int // the messages that its coordinator can still apply
}

// copyModel is a forwarded write with three candidates.
type copyModel struct {
	calls       [3]modelCall
	sent        int
	mayHaveCopy bool
	isEarly     bool
}

type copyEvent struct {
	name string
	tag  int
}

var (
	copyEvents      = []string{"send", "resend", "succeed", "reject", "refuse", "lose", "time out", "fail over early"}
	modelFailoverAt = time.UnixMilli(2500) // between the deadlines of the second and the third call
)

func modelDeadline(tag int) time.Time { return time.UnixMilli(int64(1000 * (tag + 1))) }

func (m *copyModel) isPossible(e copyEvent) bool {
	call := m.calls[e.tag]
	switch e.name {
	case "send":
		isWaiting := slices.ContainsFunc(m.calls[:], func(c modelCall) bool { return c.isOpen && !c.isSilent })
		return e.tag == m.sent && !isWaiting
	case "resend":
		return call.isOpen && !call.isResent
	case "time out", "fail over early":
		return call.isOpen && !call.isSilent
	}
	return call.isOpen
}

// apply passes an event to both the model and the tracker, and reports whether they agree on its result.
func (m *copyModel) apply(e copyEvent, tracker *copyTracker) bool {
	call := &m.calls[e.tag]
	switch e.name {
	case "send":
		*call = modelCall{isOpen: true, isPinned: m.mayHaveCopy, inFlight: 1}
		m.sent++
		tracker.sent(forwardedCopy{deadline: causal.StampOf(modelDeadline(e.tag)), isUnpinned: !call.isPinned})
	case "resend":
		call.isResent = true
		call.inFlight++
		m.mayHaveCopy = true
		tracker.resent(e.tag)
		return tracker.deadline(e.tag) == causal.StampOf(modelDeadline(e.tag))
	case "succeed": // the coordinator recognizes any other message of the call
		call.isOpen = false
		call.inFlight = 0
		isComplete := !tracker.needsPin || call.isPinned || e.tag == m.sent-1
		for i := range m.sent {
			m.calls[i].isOvertaken = m.calls[i].isOvertaken || !isComplete
		}
		return tracker.succeeded(e.tag) == isComplete
	case "reject":
		call.isOpen = false
		call.inFlight--
		tracker.rejected(e.tag)
	case "refuse":
		call.isOpen = false
		call.inFlight = 0
		tracker.refused(e.tag)
	case "lose":
		call.isOpen = false
		m.mayHaveCopy = true
	case "fail over early":
		m.isEarly = true
		tracker.failedOverEarly(modelFailoverAt)
		fallthrough
	case "time out":
		call.isSilent = true
		m.mayHaveCopy = true
	}
	return true
}

// check returns the property that the tracker violates, or "".
func (m *copyModel) check(tracker *copyTracker) string {
	var lastCopy time.Time
	hasOpenCall := false
	for tag, call := range m.calls[:m.sent] {
		if call.inFlight > 0 {
			lastCopy = modelDeadline(tag)
		}
		if tracker.isOvertaken(tag) != call.isOvertaken {
			return "only the calls before a late success are overtaken"
		}
		hasOpenCall = hasOpenCall || call.isOpen
	}

	due := tracker.resultDueAt(causal.Stamp.Time, hasOpenCall)
	awaitsCopies := hasOpenCall && !tracker.toleratesLateCopy
	awaitsFailover := m.isEarly && !lastCopy.IsZero()
	switch {
	case !tracker.liveUntil(causal.Stamp.Time).Equal(lastCopy):
		return "a write is live for exactly as long as a message can be applied"
	case awaitsCopies && due.Before(lastCopy):
		return "the result follows the last copy"
	case awaitsFailover && due.Before(modelFailoverAt):
		return "an early failover does not shorten the wait"
	case !awaitsCopies && !awaitsFailover && !due.IsZero():
		return "the result is not delayed without a reason"
	}
	return ""
}

// In every order of events for three candidates, a write is completed only by a call that may complete it, and its
// result waits for exactly the copies that can still be applied.
func TestCopyTracker_EveryOrderOfEvents(t *testing.T) {
	for name, rules := range map[string]copyTracker{
		"quorum":          {needsPin: true},
		"voted, siblings": {needsPin: true, toleratesLateCopy: true},
		"voted, lww":      {toleratesLateCopy: true},
	} {
		// Orders that lead to the same state of both the model and the tracker have the same continuations.
		type state struct {
			model     copyModel
			copies    [3]forwardedCopy
			overtaken int
			holdUntil time.Time
		}
		visited := map[state]bool{}

		var explore func(m copyModel, tracker copyTracker, history []copyEvent)
		explore = func(m copyModel, tracker copyTracker, history []copyEvent) {
			s := state{model: m, overtaken: tracker.overtakenCalls, holdUntil: tracker.holdUntil}
			copy(s.copies[:], tracker.copies)
			if visited[s] {
				return
			}
			visited[s] = true
			if property := m.check(&tracker); property != "" {
				t.Fatalf("%s: %v violates: %s", name, history, property)
			}

			for tag := range m.calls {
				for _, event := range copyEvents {
					e := copyEvent{event, tag}
					if !m.isPossible(e) {
						continue
					}
					nextModel, next := m, tracker
					next.copies = slices.Clone(tracker.copies)
					if !nextModel.apply(e, &next) {
						t.Fatalf("%s: after %v, %v has the wrong result", name, history, e)
					}
					explore(nextModel, next, append(history, e))
				}
			}
		}
		explore(copyModel{}, rules, nil)
		explore(copyModel{mayHaveCopy: true}, rules, nil) // a client's retry

		if len(visited) < 1000 {
			t.Errorf("%s: the search has reached only %d states", name, len(visited))
		}
		t.Logf("%s: %d states", name, len(visited))
	}
}

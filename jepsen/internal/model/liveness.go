package model

import (
	"fmt"
	"slices"
	"time"

	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/replication/request"
)

const (
	// MaxResponseTime is the longest round trip plus fsync with which a node counts as responsive. An attempt can then
	// spend half of its timeout on a silent coordinator, and still connect, forward, prepare and replicate.
	MaxResponseTime = request.DefaultTimeout / 10

	// maxRetryDelay is the longest backoff of kv.Retry.
	maxRetryDelay = 2 * time.Second

	// CallBound is how long a call may take once the nodes that it needs are responsive. The attempt in flight may time
	// out, the caller then backs off, and an update needs a timeout each for its read and its write.
	CallBound = request.DefaultTimeout + maxRetryDelay + 2*request.DefaultTimeout

	// stepNoticeDelay is how long a node can keep the old cluster time after most clocks have stepped back.
	stepNoticeDelay = 5 * time.Second

	// windowStep is the precision with which the checker finds the time at which a call first had its nodes.
	windowStep = 100 * time.Millisecond
)

// Call is a call of an application that retries. Its Request spans all attempts, and has the error of the last.
type Call struct {
	Request
	Ops      []*Operation  // describe what it needs, and are not part of the history; a scan has no Key
	Deadline time.Duration // until when its caller was prepared to retry
}

// CheckLiveness checks that under any faults, a call succeeds within CallBound once it has the nodes that it needs,
// and reports a conflict only if it can have one.
func (m *Model) CheckLiveness(calls []*Call) checker.Result {
	result := checker.Result{Checker: "liveness", Valid: checker.Valid, Stats: make(map[string]int)}
	for _, call := range calls {
		since, exemption := m.findWindow(call)
		isLate := call.Ended-since > CallBound
		problem := fmt.Sprintf("had its nodes from %.3fs, but no success within %v", since.Seconds(), CallBound)
		switch {
		case !call.hasError(request.ErrWriteConflict):
		case !m.mayConflict(call, calls): // missing nodes explain a late result, but not this one
			exemption = ""
			problem = "reported a conflict although its outcome could be resolved"
		case exemption == "" && !isLate:
			exemption = unknownWinner
		}

		hasFailed := isLate || call.Code != ""
		m.countRequest(&result, call.Began, exemption, hasFailed)
		if exemption == "" && hasFailed {
			o := call.Ops[0]
			result.Valid = checker.Invalid
			result.Anomalies = append(result.Anomalies, checker.Anomaly{Bucket: o.Bucket, Key: o.Key, Text: fmt.Sprintf(
				"%s through %s ran from %.3fs to %.3fs, and %s: %s",
				o.Feature, call.Node, call.Began.Seconds(), call.Ended.Seconds(), problem, call.Detail)})
		}
	}
	return result
}

// mayConflict reports whether the outcome of a call can be undecidable. Outside linearizable buckets, a conditional write
// can have a rival at any time, and a fault can make a counter forget an earlier attempt.
func (m *Model) mayConflict(call *Call, calls []*Call) bool {
	o := call.Ops[0]
	if !o.IsOnRegister {
		return o.IsConditional || o.F == history.Update && m.isDisturbed(call.Began, call.Ended, isAnyFault)
	}

	isConcurrentWrite := func(c *Call) bool {
		hasKey := slices.ContainsFunc(c.Ops, func(w *Operation) bool { return w.Bucket == o.Bucket && w.Key == o.Key })
		return hasKey && c.Ops[0].F != history.Get && c.Began <= call.Ended && call.Began <= c.Ended
	}
	writes := slices.DeleteFunc(slices.Clone(calls), func(c *Call) bool { return !isConcurrentWrite(c) })
	return o.F != history.Get && m.mayForgetOutcome(call.Ended-call.Began, call.Ended, len(writes))
}

// findWindow returns the first time during a call from which it had its nodes for CallBound. If there is none, it returns
// the start of the call and the exemption. A call that succeeds before such a time does not count as judged.
func (m *Model) findWindow(call *Call) (since time.Duration, exemption allowance) {
	window := call.Request
	for since = call.Began; since <= call.Ended && since+CallBound <= call.Deadline; since += windowStep {
		window.Began, window.Ended = since, since+CallBound

		exemption = ""
		for _, o := range call.Ops {
			if exemption == "" {
				exemption = m.findMissingNodes(attempt{Request: window, op: o})
			}
		}
		if exemption == "" && m.awaitsClocks(call, window) {
			exemption = steppedBack
		}
		if exemption == "" {
			return since, ""
		}
	}
	return call.Began, exemption
}

// awaitsClocks reports whether a write may have spent part of a window waiting for the cluster time to make up for a step
// back. A write that has failed over is acknowledged only after the deadline of its first copy, which is in cluster time.
// A call that begins once its node has noticed the step has no such deadline.
func (m *Model) awaitsClocks(call *Call, window Request) bool {
	delaysWindow := func(step time.Duration) bool {
		back := m.clusterOffset(step-1) - m.clusterOffset(step)
		mayUseOldTime := call.Began <= step+stepNoticeDelay
		return back > 0 && mayUseOldTime && step <= window.Ended && window.Began < max(step, call.Began)+back
	}
	return call.Ops[0].F != history.Get && slices.ContainsFunc(m.Faults, func(f evidence.Fault) bool {
		return f.Offset != 0 && (delaysWindow(f.From) || delaysWindow(f.To))
	})
}

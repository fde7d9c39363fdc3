package fanout

import (
	"cmp"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/datapath/placement"
	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/trace"
	"github.com/hengedb/henge/ring"
)

// MarkUnfinished records a result for every call that has no response when the round ends with err.
func (r *Round) MarkUnfinished(err error) {
	result := request.ResultPending
	if errors.Is(err, request.ErrTimeout) {
		result = request.ResultTimeout
	}
	for _, call := range r.Calls {
		if call.State == quorum.Pending || call.State == quorum.Unresponsive {
			call.Result = result
			call.Elapsed = r.Dispatcher.Clock.Now().Sub(call.Started)
		}
	}
}

// QuorumError returns the error for a request that did not reach its quorum, with each replica's result. A more
// specific cause than ErrQuorum, such as a timeout or cancellation, is added to the error's Causes.
func (r *Round) QuorumError(outcome request.Outcome, cause error) *request.QuorumError {
	if errors.Is(cause, request.ErrQuorum) || errors.Is(cause, request.ErrTimeout) {
		r.Dispatcher.Counters.QuorumsLost.Add(1)
	}
	need, got := r.Plan.WorstSetCounts()
	err := &request.QuorumError{
		Op: r.Route.Op, Bucket: r.Route.Key.Bucket, Key: r.Route.Key.Key, Outcome: outcome,
		Need: need, Got: got, Replicas: r.Dispatcher.ReplicaResults(&r.Route.Placement, r.Calls),
	}
	if !errors.Is(cause, request.ErrQuorum) {
		err.Causes = append(err.Causes, cause)
	}
	return err
}

// ReplicaResults returns a result for every call, and for every primary that was skipped because it is down.
func (d *Dispatcher) ReplicaResults(p *placement.List, calls []*Call) []request.ReplicaResult {
	state, down := p.State, p.Down
	results := make([]request.ReplicaResult, 0, len(calls)+len(down))
	for _, call := range calls {
		results = append(results, call.toResult(state))
	}

	for _, id := range down {
		if !slices.ContainsFunc(calls, func(call *Call) bool { return call.Node == id }) {
			results = append(results, request.ReplicaResult{
				Node: id, Name: state.NameOf(id), Role: request.Primary,
				Result: request.ResultDown, Detail: d.Health.Node(id).Reason,
			})
		}
	}
	return results
}

// Summarize counts the responses to a read that needed the given number.
func (d *Dispatcher) Summarize(p *placement.List, need int, calls []*Call) request.Answers {
	responses := request.Answers{Need: need, Replicas: d.ReplicaResults(p, calls)}
	for _, call := range calls {
		if call.State == quorum.OK {
			responses.Got++
			responses.Primary += datapath.BoolToInt(call.Role == request.Primary)
		}
	}
	return responses
}

// Responses counts the round's responses so far.
func (r *Round) Responses() request.Answers {
	return r.Dispatcher.Summarize(&r.Route.Placement, r.Plan.Serving.Quorum, r.Calls)
}

func (call *Call) toResult(state *ring.State) request.ReplicaResult {
	result := request.ReplicaResult{
		Node: call.Node, Name: state.NameOf(call.Node), Role: call.Role,
		Result: call.Result, Detail: call.Detail, Elapsed: call.Elapsed,
	}
	switch {
	case call.Result != "":
	case call.State == quorum.OK:
		result.Result = request.ResultOK
	default:
		result.Result = request.ResultPending
	}
	return result
}

// traceparentFor returns the traceparent to send with a call: that of a new span if the request is traced, and
// otherwise the request's own.
func (r *Round) traceparentFor(tag int) string {
	if !r.Dispatcher.Tracer.Wants(r.Route.Trace) {
		return r.Route.Trace
	}
	for len(r.spans) <= tag {
		r.spans = append(r.spans, trace.Sampled(r.Route.Trace))
	}
	return r.spans[tag]
}

// emitSpans reports a span for each remote call, once the round has ended.
func (r *Round) emitSpans() {
	if r.spans == nil {
		return
	}

	now := r.Dispatcher.Clock.Now()
	for tag, spanID := range r.spans {
		call := r.Calls[tag]
		if call.Node == r.Dispatcher.Self {
			continue
		}

		result := call.toResult(r.Route.Placement.State)
		if call.State == quorum.Pending || call.State == quorum.Unresponsive {
			result.Elapsed = now.Sub(call.Started)
		}
		s := ReplicaSpan(&result, call.Started)
		s.Name = r.handler.SpanName(result.Name)
		r.Dispatcher.Tracer.Record(r.Route.Trace, spanID, s)
	}
	r.spans = nil
}

func replicaSpanName(node string) string { return "replica " + node }

// ReplicaSpan returns the span of a call to another node.
func ReplicaSpan(r *request.ReplicaResult, started time.Time) trace.Span {
	s := trace.Span{
		Name: replicaSpanName(r.Name), Kind: trace.Client, Start: started, End: started.Add(r.Elapsed),
		Facts: []slog.Attr{slog.String("result", string(r.Result)), slog.String("role", string(r.Role))},
	}
	switch r.Result {
	case request.ResultOK, request.ResultSame, request.ResultPending:
	default:
		s.Err = cmp.Or(r.Detail, string(r.Result))
	}
	return s
}

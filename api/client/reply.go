package client

import (
	"errors"
	"net/http"
	"strconv"
	"time"

	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/replication/request"
)

// reply is a fully read response of either transport.
type reply struct {
	status int
	framed *wire.Reply // nil for an HTTP response, which has the fields below instead

	reusable *keyOperation // contains the reply, if nothing else refers to its operation; see release

	header http.Header
	body   []byte
	size   int64 // Content-Length, or -1
}

// isSuccess reports whether the status is 2xx or 300, which carries siblings. Any other 3xx is a redirect from a proxy.
func (r *reply) isSuccess() bool { return r.status <= http.StatusMultipleChoices }

// clusterID returns the ID of the responder's cluster, or "" if the response does not name one.
func (r *reply) clusterID() string {
	if r.framed != nil {
		return r.framed.Cluster
	}
	if ids := r.header[wire.ClusterID]; len(ids) == 1 {
		return ids[0]
	}
	return ""
}

// clusterTime returns the cluster time in Unix milliseconds, if the response has it.
func (r *reply) clusterTime() (millis int64, ok bool) {
	if r.framed != nil {
		return r.framed.Time, r.framed.Time != 0
	}

	values := r.header[wire.Time]
	if len(values) != 1 {
		return 0, false
	}
	millis, err := strconv.ParseInt(values[0], 10, 64)
	return millis, err == nil
}

func (r *reply) hasReceipt() bool {
	if r.framed != nil {
		return r.framed.HasReceipt
	}
	return r.header[wire.Acks] != nil
}

// answers returns the nodes that a read has reached. isRead is false if the response is not the result of a read.
func (r *reply) answers() (answers request.Answers, isRead bool) {
	if r.framed != nil {
		return r.framed.Value.Answers, r.framed.Value.Answers.Got > 0
	}
	answers, err := wire.ParseAnswers(r.header.Get(wire.Answers))
	return answers, err == nil && answers.Got > 0
}

// isUnconfirmedMiss reports whether the response, whose error is err, is that of a read that has had its quorum and found
// no value, but has reached too few primaries to conclude that there is none.
func (r *reply) isUnconfirmedMiss(err error) bool {
	if r == nil || !errors.Is(err, request.ErrNoReplica) {
		return false
	}
	_, isRead := r.answers()
	return isRead
}

// problem decodes the problem document of an error response to a request with the given method.
func (r *reply) problem(method string) (e *problem.Error, retryAfter time.Duration) {
	if r.framed != nil {
		return problem.Decode(r.status, problem.ContentType, []byte(r.framed.Problem)), max(r.framed.RetryAfter, 0)
	}

	if seconds, err := strconv.ParseUint(r.header.Get("Retry-After"), 10, 16); err == nil {
		retryAfter = time.Duration(seconds) * time.Second
	}
	if method == http.MethodHead {
		return problem.Bare(r.status, r.header.Get(problem.Header)), retryAfter
	}
	return problem.Decode(r.status, r.header.Get("Content-Type"), r.body), retryAfter
}

// decodeError decodes an error response.
func (o *operation) decodeError(r *reply) *problem.Error {
	e, retryAfter := r.problem(o.method)

	// The 404 of a HEAD has no body that could say that no primary has responded.
	if answers, isRead := r.answers(); isRead && answers.Primary == 0 && errors.Is(e, request.ErrNotFound) {
		e.NoReplica = true
		e = problem.As(e.Problem)
	}
	if r.isUnconfirmedMiss(e) && o.call != nil && o.call.Read.ForUpdate { // see ReadOptions.ForUpdate
		e.NotFound = true
		e = problem.As(e.Problem)
	}

	e.RetryAfter = retryAfter
	if quorumErr := (*request.QuorumError)(nil); errors.As(e, &quorumErr) {
		quorumErr.Op = o.name
		quorumErr.Bucket = o.bucket
		quorumErr.Key = o.key
	}
	return e
}

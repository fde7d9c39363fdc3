package problem

import (
	"encoding/json"
	"errors"
	"fmt"
	"mime"
	"net/http"
	"strings"
	"time"
	"unicode"

	"github.com/hengedb/henge/replication/request"
)

// Error is the client-side form of a problem document. errors.Is matches the sentinel for its code. errors.As yields a
// *request.QuorumError with per-replica results after a quorum failure, and a *request.UndecidedError if a cluster
// change did not reach a majority.
type Error struct {
	Problem
	RetryAfter time.Duration // from the Retry-After header, or 0
	cause      error
}

// Error returns the node's error message, or the HTTP status if there is none.
func (e *Error) Error() string {
	if e.Detail != "" {
		return e.Detail
	}
	text := fmt.Sprintf("HTTP status %d %s", e.Status, http.StatusText(e.Status))
	if e.Code == "" {
		text += " (response is not from a Henge node)"
	}
	return text
}

// Unwrap returns the sentinel or typed error for the problem's code, or nil if this release does not know the code.
func (e *Error) Unwrap() error { return e.cause }

// WriteOutcome reports whether a failed write may have been stored. It returns Unknown unless the node stated that
// nothing was written.
func (e *Error) WriteOutcome() request.Outcome {
	if e.Outcome == request.None {
		return request.None
	}
	return request.Unknown
}

// Decode converts an error response to an Error and never fails. If the body is not a problem document, because it
// comes from a proxy or was truncated, the Error has no code and its outcome is Unknown.
func Decode(status int, contentType string, body []byte) *Error {
	e := &Error{}
	media, _, err := mime.ParseMediaType(contentType)
	isProblem := err == nil && media == ContentType && json.Unmarshal(body, &e.Problem) == nil
	if !isProblem || e.Code == "" {
		return &Error{
			Title: http.StatusText(status), Status: status, Outcome: request.Unknown,
			Retryable: status >= http.StatusInternalServerError && status != http.StatusNotImplemented, Detail: plainTextDetail(status, media, body),
		}
	}
	e.Status = status
	return As(e.Problem)
}

// maxPlainTextDetail limits how many bytes of a plain-text response an Error quotes.
const maxPlainTextDetail = 200

// plainTextDetail returns an error message that quotes the first line of a text/plain response, such as the one that a
// TLS port sends to a plaintext client. It returns "" for other responses.
func plainTextDetail(status int, media string, body []byte) string {
	line, _, _ := strings.Cut(string(body[:min(len(body), maxPlainTextDetail)]), "\n")
	line = strings.TrimSpace(line)
	if media != "text/plain" || line == "" || strings.ContainsFunc(line, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return ""
	}
	return fmt.Sprintf("HTTP status %d %s: %s", status, http.StatusText(status), line)
}

// As converts a Problem that was embedded in another response, such as a batch result, to an Error.
func As(p Problem) *Error {
	// A node responds with 404 to a miss that only fallbacks have reported if the read is for an update. The key may
	// exist, so that must not match ErrNotFound.
	if p.NoReplica && p.Code == request.CodeOf(request.ErrNotFound) {
		p = Of(fmt.Errorf("%w, so the key may exist", request.ErrNoReplica))
	}

	e := &Error{Problem: p, cause: sentinelOf(p.Code)}
	if p.NoReplica && e.cause != nil && !errors.Is(e.cause, request.ErrNoReplica) {
		e.cause = errors.Join(e.cause, request.ErrNoReplica)
	}
	if p.NotFound {
		e.cause = errors.Join(e.cause, request.ErrNotFound)
	}
	if p.Final && e.cause != nil {
		e.cause = &request.FinalError{Err: e.cause}
	}
	if p.Code == codeQuorum {
		e.cause = e.quorumError()
	}
	if p.Linearizable {
		e.cause = errors.Join(e.cause, request.ErrLinearizable)
	}
	if v := p.Voters; v != nil && errors.Is(e.cause, request.ErrNotReady) {
		e.cause = &request.UndecidedError{Voters: v.Total, Answered: v.Answered, Needed: v.Needed, Outcome: e.WriteOutcome()}
	}
	return e
}

// Bare is like Decode for a HEAD response, which has no body. code is the value of the Henge-Problem header.
func Bare(status int, code string) *Error {
	e := &Error{Title: http.StatusText(status), Status: status, Code: code, Outcome: request.None}
	e.cause = sentinelOf(code)
	if e.cause == nil {
		e.Retryable = status >= http.StatusInternalServerError
		return e
	}
	e.Detail = e.cause.Error()
	e.Retryable = request.Retryable(e.cause)
	if code == codeQuorum {
		e.cause = e.quorumError()
	}
	return e
}

// quorumError reconstructs the QuorumError that the node encoded.
func (e *Error) quorumError() *request.QuorumError {
	quorumErr := &request.QuorumError{Outcome: e.WriteOutcome()}
	if e.Required != nil && e.Acks != nil {
		quorumErr.Need = *e.Required
		quorumErr.Got = *e.Acks
	}
	for _, r := range e.Replicas {
		quorumErr.Replicas = append(quorumErr.Replicas, request.ReplicaResult{
			Node: r.Node, Name: r.Name, Role: r.Role, Result: r.Result, Detail: r.Detail, Elapsed: fromMillis(r.Millis),
		})
	}
	for _, code := range e.Causes {
		if err := sentinelOf(code); err != nil {
			quorumErr.Causes = append(quorumErr.Causes, err)
		}
	}
	return quorumErr
}

// fromMillis is the inverse of toMillis. It returns 0 for implausible values, which could overflow a Duration.
func fromMillis(ms float64) time.Duration {
	const hour = float64(time.Hour / time.Millisecond)
	if !(ms > 0 && ms < hour) {
		return 0
	}
	return time.Duration(ms*1000+0.5) * time.Microsecond
}

// FieldError attributes an error to one part of a request: a header, a query parameter, "key", "bucket" or "body".
type FieldError struct {
	Field string
	Err   error
}

// Field wraps err in a FieldError for the named part of the request. It returns nil if err is nil.
func Field(name string, err error) error {
	if err == nil {
		return nil
	}
	return &FieldError{name, err}
}

// Error returns the message, prefixed with the field name.
func (e *FieldError) Error() string { return e.Field + ": " + e.Err.Error() }

// Unwrap returns the underlying error.
func (e *FieldError) Unwrap() error { return e.Err }

// fieldOf returns the part of the request that caused err: the field of a FieldError in its chain, or else the default
// in the error table row r.
func fieldOf(err error, r Row) string {
	if fieldErr, ok := errors.AsType[*FieldError](err); ok {
		return fieldErr.Field
	}
	return r.Field
}

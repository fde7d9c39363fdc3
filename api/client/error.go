package client

import (
	"fmt"
	"strings"
	"time"

	"github.com/hengedb/henge/replication/request"
)

// Error describes a failed call that no single response explains: no node was reachable, the call timed out, or an
// earlier attempt may have stored a write that the last attempt rejected. [errors.Is] and [errors.As] match its cause
// and the errors of all attempts. [OutcomeOf] reports whether a write may have been stored.
type Error struct {
	Op      string // operation name, such as "get", "put" or "status"
	Bucket  string // empty if the operation has no bucket
	Key     string
	Outcome request.Outcome
	Cause   error // the context's cause, request.ErrTimeout or request.ErrWriteConflict; nil if the attempts were exhausted
	Tries   []Try
}

// Try describes one attempt of a call.
type Try struct {
	URL     string // base URL of the node
	Elapsed time.Duration
	Err     error // nil if the attempt was still in flight when the call ended
}

// Error lists the error of each attempt, omitting repeats from the same node.
func (e *Error) Error() string {
	var b strings.Builder
	b.WriteString(e.Op)
	switch {
	case e.Key != "":
		fmt.Fprintf(&b, " %q in bucket %q", e.Key, e.Bucket)
	case e.Bucket != "":
		fmt.Fprintf(&b, " %q", e.Bucket)
	}
	if e.Cause != nil {
		fmt.Fprintf(&b, ": %v", e.Cause)
	}
	fmt.Fprintf(&b, ", outcome %s, %d tries", e.Outcome, len(e.Tries))

	sep := ": "
	seen := make(map[string]bool)
	for _, t := range e.Tries {
		reason := t.URL + ": no response"
		if t.Err != nil {
			reason = fmt.Sprintf("%s: %v", t.URL, t.Err)
		}
		if seen[reason] {
			continue
		}
		seen[reason] = true
		b.WriteString(sep + reason)
		sep = "; "
		if t.Err == nil {
			fmt.Fprintf(&b, " after %v", t.Elapsed.Round(time.Millisecond))
		}
	}
	return b.String()
}

// Unwrap returns the cause and the errors of all attempts, for errors.Is and errors.As.
func (e *Error) Unwrap() []error {
	var errs []error
	if e.Cause != nil {
		errs = append(errs, e.Cause)
	}
	for _, t := range e.Tries {
		if t.Err != nil {
			errs = append(errs, t.Err)
		}
	}
	return errs
}

// WriteOutcome returns Outcome, for request.OutcomeOf.
func (e *Error) WriteOutcome() request.Outcome { return e.Outcome }

package exit

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"strings"

	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/replication/request"
)

// Code is the exit code of the process.
type Code int

// Exit codes. Scripts depend on them, so their meanings never change.
const (
	OK          Code = 0
	Failure     Code = 1
	Usage       Code = 2
	NotFound    Code = 3
	Conflict    Code = 4
	Quorum      Code = 5
	Unknown     Code = 6
	Unavailable Code = 7
	Incomplete  Code = 8
	Address     Code = 10
	Peer        Code = 11
	Data        Code = 12
	Node        Code = 13
	Interrupted Code = 130 // shell convention: 128 + SIGINT
)

// Row documents one exit code.
type Row struct {
	Code    Code
	Word    string // name in --output json
	Meaning string
}

// Table returns every code with its meaning, in order.
func Table() []Row {
	return []Row{
		{OK, "ok", "done"},
		{Failure, "failure", "any other failure; import: some records failed"},
		{Usage, "usage", "invalid command line, setting, key or value; nothing was done"},
		{NotFound, "not_found", "no such key, bucket, token or node"},
		{Conflict, "conflict", "a precondition failed, the key has siblings, a lock is held or was lost, or the bucket or cluster does not allow the operation"},
		{Quorum, "quorum", "too few replicas responded; nothing was written; status --check: some keys cannot be read or written"},
		{Unknown, "unknown", "the write may or may not be stored: too few nodes acknowledged it in time"},
		{Unavailable, "unavailable", "no node is reachable, or the node is not ready, overloaded or out of disk space"},
		{Incomplete, "incomplete", "a listing or export ended before the last key, or a verified record is missing; import: the bucket cannot keep some keys' siblings; backup, restore: some keys are missing, or a backup may lack acknowledged writes"},
		{Address, "address", "serve, dev: cannot listen on an address, for example because the port is in use"},
		{Peer, "peer", "serve: no --join address can be resolved, and --expect is not set"},
		{Data, "data", "serve: the data directory is locked, or belongs to another cluster or a newer version; backup, restore: a file is missing or corrupt"},
		{Node, "node", "serve: the node had to stop: its disk failed, its address disappeared, another process has its id, or it was expelled from the cluster"},
		{Interrupted, "interrupted", "the command was interrupted by a signal"},
	}
}

// Word returns the machine-readable name of the code.
func (c Code) Word() string {
	for _, row := range Table() {
		if row.Code == c {
			return row.Word
		}
	}
	return fmt.Sprintf("code_%d", int(c))
}

// Help formats Table for a help text.
func Help() string {
	var b strings.Builder
	for _, row := range Table() {
		fmt.Fprintf(&b, "  %3d  %s\n", row.Code, row.Meaning)
	}
	return b.String()
}

// ErrInterrupted is the cause of a context that was canceled by a signal.
var ErrInterrupted = errors.New("interrupted")

// codedError is an error with an explicit exit code.
type codedError struct {
	code Code
	err  error
}

func (e *codedError) Error() string { return e.err.Error() }
func (e *codedError) Unwrap() error { return e.err }

// With attaches an exit code to err, overriding the one that Of would derive. It returns nil if err is nil.
func With(code Code, err error) error {
	if err == nil {
		return nil
	}
	return &codedError{code: code, err: err}
}

// Of returns the exit code that With attached to err, or else derives one from the kind of error.
func Of(err error) Code {
	if err == nil {
		return OK
	}
	if known, ok := errors.AsType[*codedError](err); ok {
		return known.code
	}

	switch {
	case errors.Is(err, ErrInterrupted), errors.Is(err, context.Canceled):
		return Interrupted
	case isProxyRejection(err):
		return Failure
	case request.ExplicitOutcome(err) == request.Unknown, errors.Is(err, request.ErrWriteConflict):
		return Unknown // takes precedence, because a write that may have been applied must not be reported as failed
	case errors.Is(err, request.ErrQuorum):
		return Quorum
	}

	// Henge's other errors get the code of their HTTP status. What remains comes from the standard library.
	if kind, ok := request.FaultOf(err); ok {
		return codeForStatus(kind.Status)
	}

	if errors.Is(err, context.DeadlineExceeded) {
		return Unknown
	}
	if _, ok := errors.AsType[*fs.PathError](err); ok {
		return Failure // a file error; checked before net.Error, which its syscall.Errno also implements
	}
	if _, ok := errors.AsType[net.Error](err); ok {
		return Unavailable
	}
	return Failure
}

// isProxyRejection reports whether err is a single, non-retryable HTTP response from a server other than a Henge node,
// such as a proxy. Responses from nodes always carry an error code.
func isProxyRejection(err error) bool {
	var withOutcome interface{ WriteOutcome() request.Outcome }
	if !errors.As(err, &withOutcome) {
		return false
	}
	resp, ok := withOutcome.(*problem.Error)
	return ok && resp.Code == "" && !resp.Retryable && resp.Status != http.StatusTooManyRequests
}

// OfRead is like Of for read-only requests. A read has no unknown outcome, so a timeout counts as a missed quorum.
func OfRead(err error) Code {
	if code := Of(err); code != Unknown {
		return code
	}
	if resp, ok := errors.AsType[*problem.Error](err); ok && resp.Code == "" {
		return Unavailable // a proxy could not reach any node
	}
	return Quorum
}

// IsTransient reports whether c indicates a transient failure that is worth retrying.
func (c Code) IsTransient() bool { return c == Quorum || c == Unknown || c == Unavailable }

func codeForStatus(status int) Code {
	switch {
	case status == http.StatusGatewayTimeout:
		return Unknown
	case status >= http.StatusInternalServerError, status == http.StatusMisdirectedRequest, status == http.StatusRequestTimeout:
		return Unavailable
	case status == http.StatusNotFound:
		return NotFound
	case status == http.StatusBadRequest, status == http.StatusRequestEntityTooLarge, status == http.StatusUnauthorized, status == http.StatusForbidden:
		return Usage
	}
	return Conflict
}

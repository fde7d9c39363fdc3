package problem

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/hengedb/henge/internal/errmatch"
	"github.com/hengedb/henge/replication/request"
)

// Errors of the HTTP layer. Package request declares the errors of the store.
var (
	ErrNoRoute  = errors.New("no such path")
	ErrMethod   = errors.New("method not allowed")
	ErrEncoding = errors.New("unsupported content encoding")
	ErrType     = errors.New("unsupported content type")
	ErrRange    = errors.New("byte range not satisfiable")
	ErrOrigin   = errors.New("request from an untrusted web origin")
	ErrSlowBody = errors.New("request body was sent too slowly")
	ErrCanceled = errors.New("canceled by the client")
	ErrInternal = errors.New("internal error") // a bug, or an error that matches no sentinel
)

// Row maps a sentinel error to its HTTP representation.
type Row struct {
	Err    error
	Code   string
	Status int
	Title  string
	Field  string        // default for Problem.Field
	After  time.Duration // value of Retry-After; 0 omits the header
}

// statusCanceled is nginx's nonstandard "client closed request" status. It is mainly for metrics, since only a client
// that half-closed its connection still reads the response.
const statusCanceled = 499

// codeQuorum is the only code whose problem includes acks, causes and replicas.
const codeQuorum = "quorum"

// table is searched in order, so the first row that an error matches wins.
var table = buildTable()

var tableSentinels = errmatch.FromTable(table, func(r Row) error { return r.Err })

// Table returns a copy of the error table, which has one row for each problem code.
func Table() []Row { return slices.Clone(table) }

func buildTable() []Row {
	all := []Row{
		{ErrEncoding, "unsupported_encoding", http.StatusUnsupportedMediaType, "Unsupported content encoding", "Content-Encoding", 0},
		{ErrType, "unsupported_type", http.StatusUnsupportedMediaType, "Unsupported content type", "Content-Type", 0},
		{ErrRange, "range_not_satisfiable", http.StatusRequestedRangeNotSatisfiable, "The byte range is outside the value", "Range", 0},
		{ErrSlowBody, "slow_body", http.StatusRequestTimeout, "Request body was sent too slowly", "body", 0},
		{ErrOrigin, "cross_origin", http.StatusForbidden, "Cross-origin request blocked", "Origin", 0},
		{ErrNoRoute, "no_route", http.StatusNotFound, "No such path", "path", 0},
		{ErrMethod, "method_not_allowed", http.StatusMethodNotAllowed, "Method not allowed", "method", 0},
	}
	for _, f := range request.Faults() {
		all = append(all, Row{f.Err, f.Code, f.Status, f.Title, f.Field, f.After})
	}
	return append(all, Row{ErrCanceled, "canceled", statusCanceled, "Client closed the request", "", 0}, internalRow())
}

// internalRow returns the error table row for errors that match no sentinel.
func internalRow() Row {
	return Row{Err: ErrInternal, Code: "internal", Status: http.StatusInternalServerError, Title: "Internal error"}
}

// responseRow returns the error table row that determines the response to err. A quorum failure always has the code
// "quorum", but its causes refine the row: a timeout gives status 504, overload adds Retry-After, and cancellation
// gives 499.
func responseRow(err error) Row {
	if _, ok := errors.AsType[*request.QuorumError](err); ok {
		r := rowOf(request.ErrQuorum)
		switch {
		case errors.Is(err, request.ErrTimeout):
			r.Status = http.StatusGatewayTimeout
		case errors.Is(err, request.ErrOverload):
			r.After = rowOf(request.ErrOverload).After
		case errors.Is(err, context.Canceled):
			r.Status = statusCanceled
		}
		return r
	}
	return rowOf(err)
}

func rowOf(err error) Row {
	if i, ok := tableSentinels.Index(err); ok {
		return table[i]
	}
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return rowOf(request.ErrTimeout)
	case errors.Is(err, context.Canceled):
		return rowOf(ErrCanceled)
	}
	return internalRow()
}

// sentinelOf returns the sentinel for a problem code, or nil if this release does not know the code.
func sentinelOf(code string) error {
	for _, r := range table {
		if r.Code == code {
			return r.Err
		}
	}
	return nil
}

package datapath

import (
	"log/slog"
	"time"

	"github.com/hengedb/henge/replication/admission"
	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/trace"
	"github.com/hengedb/henge/storage"
)

// Operation names, which appear in forwarded requests, operation IDs, errors and logs.
const (
	OpGet    = "get"
	OpPut    = "put"
	OpDelete = "delete"
	OpMerge  = "merge"
	OpRenew  = "renew"
	OpScan   = "scan"
	OpUpdate = "update"
)

// ValidateKey checks the names of the bucket and the key.
func ValidateKey(k storage.Key) error {
	if err := request.CheckBucket(k.Bucket); err != nil {
		return err
	}
	return request.CheckKey(k.Key)
}

// AttrKey returns the log attribute of a key, in the form that package redact recognizes.
func AttrKey(k storage.Key) slog.Attr {
	return slog.Group("key", slog.String("bucket", k.Bucket), slog.String("name", k.Key))
}

// AttrErr returns the log attribute of an error.
func AttrErr(err error) slog.Attr { return slog.String("error", err.Error()) }

// Slot is the admission slot of a request in flight.
type Slot struct {
	Permit         admission.Slot
	Lifecycle      *background.Lifecycle
	DefaultTimeout bool // the client did not set a timeout
	IsBulk         bool // the request is throttled by the latency of other requests, so its own must not count
}

// Yield lets another request use the admission slot while this one is blocked only on unresponsive or distant
// nodes. It does nothing on a nil slot.
func (a *Slot) Yield() {
	if a != nil {
		a.Permit.Yield()
	}
}

// Release ends the request.
func (a *Slot) Release() {
	a.Lifecycle.Done()
	a.Permit.Release()
}

// BoolToInt returns 1 for true, and 0 for false.
func BoolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// RequestSpan returns the span of a request on this node.
func RequestSpan(op string, key storage.Key, started, ended time.Time, err error) trace.Span {
	s := trace.Span{Name: op, Kind: trace.Server, Start: started, End: ended, Facts: []slog.Attr{AttrKey(key)}}
	if err != nil {
		s.Err = err.Error()
	}
	return s
}

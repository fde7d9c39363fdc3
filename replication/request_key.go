package replication

import (
	"log/slog"

	"github.com/hengedb/henge/replication/admission"
	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage"
)

// Operation names, which appear in forwarded requests, operation IDs, errors and logs.
const (
	opGet    = "get"
	opPut    = "put"
	opDelete = "delete"
	opMerge  = "merge"
	opRenew  = "renew"
	opScan   = "scan"
	opUpdate = "update"
)

// bucketKey identifies a key.
type bucketKey struct{ bucket, key string }

// storageKey returns the key as the store names it.
func (k bucketKey) storageKey() storage.Key { return storage.Key{Bucket: k.bucket, Key: k.key} }

// validate checks the names of the bucket and the key.
func (k bucketKey) validate() error {
	if err := request.CheckBucket(k.bucket); err != nil {
		return err
	}
	return request.CheckKey(k.key)
}

// attrKey returns the log attribute of a key, in the form that package redact recognizes.
func attrKey(k bucketKey) slog.Attr {
	return slog.Group("key", slog.String("bucket", k.bucket), slog.String("name", k.key))
}

// attrErr returns the log attribute of an error.
func attrErr(err error) slog.Attr { return slog.String("error", err.Error()) }

// requestSlot is the admission slot of a request in flight.
type requestSlot struct {
	permit         *admission.Slot
	lifecycle      *background.Lifecycle
	defaultTimeout bool // the client did not set a timeout
	isBulk         bool // the request is throttled by the latency of other requests, so its own must not count
}

// yieldSlot lets another request use the admission slot while this one is blocked only on unresponsive or distant
// nodes. It does nothing on a nil slot.
func (a *requestSlot) yieldSlot() {
	if a != nil {
		a.permit.Yield()
	}
}

// release ends the request.
func (a *requestSlot) release() {
	a.lifecycle.Done()
	a.permit.Release()
}

// boolToInt returns 1 for true, and 0 for false.
func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

package message

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/hengedb/henge/replication/internal/health"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/storage"
)

// ErrStale means that a partition's replica assignment has changed since the cluster state that a request was routed
// with. The replica must reject such a request (protocol rule R3), and the coordinator restarts it with the newer state.
var ErrStale = fmt.Errorf("%w: the partition's layout has changed", request.ErrNotReady)

// Rejection wraps an error that an RPC handler returns, so that it is sent with an error code that the caller can act
// on.
type Rejection struct{ Err error }

func (r Rejection) Error() string { return r.Err.Error() }
func (r Rejection) Unwrap() error { return r.Err }

// RPC error codes. They are part of the wire format.
const (
	codeRejected    uint16 = 1
	codeStale       uint16 = 2
	codeEpoch       uint16 = 3
	codeQuarantined uint16 = 4
	codeStoreFailed        = health.CodeStoreFailed // 5; the node's disk has failed
	codeIndexing    uint16 = 6
	codeTimeout     uint16 = 7
)

// RPCCode returns the code that package rpc sends with the error.
func (r Rejection) RPCCode() uint16 {
	switch {
	case errors.Is(r.Err, ErrStale):
		return codeStale
	case errors.Is(r.Err, storage.ErrEpoch):
		return codeEpoch
	case errors.Is(r.Err, storage.ErrQuarantined):
		return codeQuarantined
	case errors.Is(r.Err, storage.ErrFailed):
		return codeStoreFailed
	case errors.Is(r.Err, storage.ErrIndexing):
		return codeIndexing
	case errors.Is(r.Err, request.ErrTimeout):
		return codeTimeout
	}
	return codeRejected
}

// IsStale reports whether a node rejected a request because the partition's replica assignment has changed since the
// sender's cluster state (protocol rule R3).
func IsStale(err error) bool { return hasCode(err, codeStale) }

// IsStaleEpoch reports whether a replica rejected an object because the sender had read it in an earlier GC epoch. Such
// an object could resurrect deleted data (protocol rule R5).
func IsStaleEpoch(err error) bool { return hasCode(err, codeEpoch) }

// IsQuarantined reports whether a node rejected a request because its copy of the partition is quarantined: it was
// rolled back, and is being rebuilt from the other replicas.
func IsQuarantined(err error) bool { return hasCode(err, codeQuarantined) }

// IsIndexing reports whether a node rejected a request because it is still building its key index.
func IsIndexing(err error) bool { return hasCode(err, codeIndexing) }

// IsTimeout reports whether a call's deadline passed, on this node or on the replica. The replica may have applied the
// write before that.
func IsTimeout(err error) bool {
	return hasCode(err, codeTimeout) || errors.Is(err, context.DeadlineExceeded)
}

// Two errors have no code of their own, and nodes match their text. These texts are therefore part of the wire format. Any
// further error on which a node acts needs a code.
const (
	textStalled  = "disk is stalled"
	textNoEpochs = "the partition's GC epochs are not known yet"
)

// IsStalled reports whether the error of a Reply was storage.ErrStalled on the coordinator.
func IsStalled(err error) bool { return strings.Contains(err.Error(), textStalled) }

// LacksEpochs reports whether a replica rejected a write with storage.ErrNoEpochs.
func LacksEpochs(r request.ReplicaResult) bool { return strings.HasSuffix(r.Detail, textNoEpochs) }

func hasCode(err error, code uint16) bool {
	remote, ok := errors.AsType[*rpc.RemoteError](err)
	return ok && remote.Code == code
}

// ToClientError wraps a storage error in the corresponding sentinel of package request. Other errors are returned
// unchanged.
func ToClientError(err error) error {
	for _, row := range []struct{ from, to error }{
		{storage.ErrFull, request.ErrFull},
		{storage.ErrCorrupt, request.ErrCorrupt},
		{storage.ErrFailed, request.ErrStoreFailed},
		{storage.ErrClosed, request.ErrClosed},
		{storage.ErrNoClusterState, request.ErrNotReady}, // the node's first cluster state is about to be installed
		{storage.ErrQuarantined, request.ErrNotReady},
		{storage.ErrIndexing, request.ErrNotReady},
		{storage.ErrStalled, request.ErrNotReady},
		{storage.ErrNoEpochs, request.ErrNotReady},
		{storage.ErrExcluded, request.ErrNotReady},
		{storage.ErrNewer, request.ErrNotReady}, // this node's software must be upgraded
		{context.DeadlineExceeded, request.ErrTimeout},
	} {
		if errors.Is(err, row.from) {
			return fmt.Errorf("%w: %w", row.to, err)
		}
	}
	return err
}

package write

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/datapath/read"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/causal/document"
)

// writeRequest is a put, delete, document update, TTL renewal or atomic update, as its client has requested it. It is
// immutable once it has been validated, and depends on neither the layout nor the protocol.
type writeRequest struct {
	op            string
	key           storage.Key
	options       request.WriteOptions
	value         []byte
	meta          []causal.Pair
	update        *document.Update // the parsed partial update of a JSON document; nil unless op is datapath.OpMerge
	expiry        int64            // Unix milliseconds, or 0 for no expiry
	clientContext *causal.Seen     // the client's causal context; if nil, the write replaces all of the coordinator's versions
	atCoordinator bool             // see replication.AtCoordinator
	hasTTLOfEdits bool             // the client has sent the expiry with an update that is more than a renewal

	clientOpID string        // the operation ID (idempotency key) as the client sees it
	opID       causal.OpID   // the operation ID as it is stored with the version, so that a retry is recognized
	start      causal.Stamp  // the cluster time at which the first attempt was received; all coordinators of a register agree on it
	startError time.Duration // how much too late start may be, because the cluster time has jumped since the first attempt

	// needsDuplicateCheck makes the write look for its operation in a quorum, and record it even if it changes nothing,
	// because its client may have completed it elsewhere.
	needsDuplicateCheck bool
	// isReplayable means that the client chose the operation ID but set no deadline, so the write may arrive again at any time.
	isReplayable bool
	// needsOutcomeRecord makes a register record any rejection of the write, and reject it if that record may have been
	// evicted, because another copy may exist whose condition need not be the same.
	needsOutcomeRecord bool

	deadline        datapath.Deadline // when the client gives up; no node may create the version after that
	forwardDeadline causal.Stamp      // for a forwarded write, when the forwarding node stops waiting for us
}

func (req *writeRequest) isDelete() bool { return req.op == datapath.OpDelete }

// isConditional reports whether the write's success depends on the key's value, as that of an atomic update does.
func (req *writeRequest) isConditional() bool {
	return req.options.IfMatch != "" || req.options.IfNoneMatch != "" || req.op == datapath.OpUpdate
}

// namesVersion reports whether the write may replace only one particular version, or the absence of any. If-Match: *
// and If-None-Match with an ETag name none, and a TTL renewal replaces none.
func (req *writeRequest) namesVersion() bool {
	hasETag := req.options.IfMatch != "" && req.options.IfMatch != "*"
	return req.op != datapath.OpRenew && (hasETag || req.options.IfNoneMatch == "*" || req.op == datapath.OpUpdate)
}

// isBlind reports whether the write replaces the key's value unconditionally, without a causal context.
func (req *writeRequest) isBlind() bool {
	return (req.op == datapath.OpPut || req.isDelete()) && req.clientContext == nil && !req.isConditional()
}

// inheritsExpiry reports whether the write is a put that copies the expiry of the value that it replaces, as the
// read-modify-write of every client does.
func (req *writeRequest) inheritsExpiry() bool {
	want := req.options.IfExpires
	return req.op == datapath.OpPut && want != nil && expiryMillis(*want) == req.expiry
}

// keepsExpiry reports whether the write inherits an expiry that a concurrent TTL renewal may change in place.
func (req *writeRequest) keepsExpiry(bucket ring.Bucket) bool {
	return isLWW(bucket) && req.inheritsExpiry()
}

// hasETagCondition reports whether If-Match or If-None-Match names a specific ETag.
func (req *writeRequest) hasETagCondition() bool {
	return req.options.IfMatch != "" && req.options.IfMatch != "*" || req.options.IfNoneMatch != "" && req.options.IfNoneMatch != "*"
}

// checkPreconditions evaluates If-Match and If-None-Match against the live siblings. Two coordinators can both find
// the condition true; votedWrite decides between them.
func (req *writeRequest) checkPreconditions(live []causal.Sibling) error {
	if req.options.IfMatch == "" && req.options.IfNoneMatch == "" {
		return nil
	}

	tag := read.ETagOf(live)
	if want := req.options.IfMatch; want != "" && tag == "" {
		return fmt.Errorf("%w: %q in bucket %q was %w, so it does not match the ETag %q", request.ErrPrecondition, req.key.Key, req.key.Bucket, request.ErrNotFound, want)
	} else if want != "" && want != "*" && want != tag {
		return fmt.Errorf("%w: %q in bucket %q has the ETag %q, not %q", request.ErrPrecondition, req.key.Key, req.key.Bucket, tag, want)
	}
	if want := req.options.IfNoneMatch; want != "" && tag != "" && (want == "*" || want == tag) {
		return fmt.Errorf("%w: %q in bucket %q already exists, with the ETag %q", request.ErrPrecondition, req.key.Key, req.key.Bucket, tag)
	}
	return nil
}

func expiryMillis(at time.Time) int64 {
	if at.IsZero() {
		return 0
	}
	return at.UnixMilli()
}

func sortedMeta(meta map[string]string) (pairs []causal.Pair) {
	for name, value := range meta {
		pairs = append(pairs, causal.Pair{Name: name, Value: value})
	}
	slices.SortFunc(pairs, func(a, b causal.Pair) int { return strings.Compare(a.Name, b.Name) })
	return pairs
}

// isLWW reports whether the bucket is last-write-wins, so that a write also replaces versions that it has not seen.
func isLWW(b ring.Bucket) bool { return b.Policy == ring.PolicyLWW }

// hasDocuments reports whether the bucket's values are JSON documents that merge as CRDTs (package document). Each
// entry of such a document is stored as one sibling of the key's object.
func hasDocuments(b ring.Bucket) bool { return b.Policy == ring.PolicyMerge }

func conflictPolicy(b ring.Bucket) causal.Policy {
	switch b.Policy {
	case ring.PolicyLWW:
		return causal.LWW
	case ring.PolicyMerge:
		return causal.Merge
	}
	return causal.Siblings
}

package request

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal/document"
)

// Sentinel errors, which requests return wrapped with details. Match them with errors.Is. [Faults] lists the error code
// and HTTP status of each.
var (
	ErrNotFound = errors.New("not found") // the key has no value
	// Only fallback nodes responded, so it is unknown whether the key exists.
	ErrNoReplica       = errors.New("no replica of the key was reached")
	ErrBadKey          = errors.New("bad key")                             // see CheckKey
	ErrBadBucket       = errors.New("bad bucket name")                     // see CheckBucket
	ErrNoBucket        = errors.New("no such bucket")                      // the bucket does not exist, or was dropped
	ErrBucketExists    = errors.New("the bucket already exists")           // a bucket with this name exists, with different properties
	ErrNoNode          = errors.New("no such node")                        // no node has the given name or ID
	ErrChanging        = ring.ErrChanging                                  // a layout change is already in progress
	ErrNoChange        = ring.ErrNoChange                                  // no layout change is in progress
	ErrStalePlan       = ring.ErrPlan                                      // the previewed rebalance is out of date
	ErrUnsafe          = ring.ErrStep                                      // the layout change is invalid or unsafe
	ErrLevel           = ring.ErrLevel                                     // the feature requires the cluster to be upgraded to a higher format level
	ErrBadParam        = errors.New("bad option")                          // an option, such as R, W or a cursor, is invalid
	ErrBadContext      = errors.New("bad context")                         // the causal context is malformed, or belongs to another key
	ErrBadValue        = errors.New("bad value")                           // invalid body, content type, metadata or expiry
	ErrTooLarge        = errors.New("value too large")                     // the value or batch exceeds its limit
	ErrPrecondition    = errors.New("precondition failed")                 // IfMatch, IfNoneMatch or IfExpires was not satisfied
	ErrWriteConflict   = errors.New("write conflict")                      // a conditional write may be stored, but may have lost a race
	ErrContended       = errors.New("the key is contended")                // a read with an UpdateAge must be repeated, because its turn has not come
	ErrContextRequired = errors.New("context required")                    // the bucket rejects writes without a causal context
	ErrSiblingLimit    = errors.New("too many siblings")                   // the client must merge the key's concurrent versions
	ErrQuotaExceeded   = errors.New("quota exceeded")                      // the bucket has reached its quota, and the write would grow it
	ErrPolicy          = errors.New("the bucket has a different policy")   // the bucket's conflict policy forbids the operation
	ErrNotMergeable    = errors.New("the bucket does not merge values")    // a merge requires the merge policy
	ErrNotDocument     = document.ErrNotDocument                           // the value is not a JSON object
	ErrBadUpdate       = document.ErrInvalid                               // the update is malformed, or does not fit the document
	ErrOverflow        = document.ErrOverflow                              // a counter would overflow 64 bits
	ErrDocumentFull    = document.ErrTooLarge                              // the document would exceed its size limit
	ErrQuorum          = errors.New("quorum not met")                      // too few replicas responded; see QuorumError
	ErrTimeout         = errors.New("timed out")                           // the request's timeout expired
	ErrOverload        = errors.New("overloaded")                          // the request was shed; retry after a delay
	ErrNotReady        = errors.New("not ready")                           // the node has no cluster state yet or is stopping, or consensus failed
	ErrFull            = errors.New("disk full")                           // the node is low on disk space
	ErrStoreFailed     = errors.New("store failed")                        // the node's disk has failed
	ErrCorrupt         = errors.New("corrupt block")                       // the node's copy of the data is corrupt
	ErrClosed          = errors.New("closed")                              // the node or client has been closed
	ErrWrongCluster    = errors.New("the node belongs to another cluster") // the request was meant for a different cluster
	ErrUnauthenticated = errors.New("not authenticated")                   // the token is missing or invalid
	ErrForbidden       = errors.New("forbidden")                           // the token lacks a required right
	ErrNoToken         = errors.New("no such token")                       // the named token does not exist
	ErrLockHeld        = errors.New("the lock is held")                    // another holder has the lock
	ErrLockLost        = errors.New("the lock was lost")                   // the lease has expired, or another holder has the lock
	ErrNotLock         = errors.New("the key is not a lock")               // the lock's key has another kind of value
	ErrNoIndex         = errors.New("no such index")                       // the bucket has no secondary index of that name
	ErrIndexExists     = errors.New("index already exists")                // an index of that name has other fields
	ErrNoChanges       = errors.New("the bucket's change log is disabled") // change feeds must be enabled per bucket
)

// ErrLeft is returned, together with ErrNotReady, by a node that has left the cluster. The condition is permanent.
var ErrLeft = errors.New("this node has left the cluster and may be switched off")

// ErrExpelled is returned, together with ErrNotReady, by a node that an operator removed from the cluster as
// permanently lost. The condition is permanent.
var ErrExpelled = errors.New("this node was expelled from the cluster: start it with an empty data directory, and add it as a new one")

// ErrLinearizable is returned, together with ErrQuorum, by a linearizable bucket, which would reject a lower quorum.
var ErrLinearizable = errors.New("the bucket is linearizable, so it needs a majority of the key's primaries")

// ErrSiblings means that a key has several concurrent values where the caller expects one. Nodes never send it.
var ErrSiblings = errors.New("key has siblings")

// IsAbsent reports whether the key's replicas have responded that it has no value. It differs from a test for
// ErrNotFound only after a read with ReadOptions.ForUpdate.
func IsAbsent(err error) bool { return errors.Is(err, ErrNotFound) && !errors.Is(err, ErrNoReplica) }

// Outcome states whether a write was stored. A write that returned an error may have been stored nevertheless; see
// [OutcomeOf].
type Outcome string

// Values of Outcome.
const (
	Done    Outcome = "done"    // the write was stored
	None    Outcome = "none"    // the write was not stored, and is safe to retry on any node
	Unknown Outcome = "unknown" // the write may have been stored; a retry needs WriteOptions.OpID and RetryAge
)

// Role is the role of a node in a key's preference list.
type Role string

// Values of Role.
const (
	Primary  Role = "primary"  // one of the key's N replicas
	Fallback Role = "fallback" // a node that substitutes for an unavailable primary in a sloppy quorum
)

// Result classifies a replica's response to a request.
type Result string

// Values of Result.
const (
	ResultOK          Result = "ok"          // the request succeeded
	ResultSame        Result = "same"        // in a read: the replica's copy matches the coordinator's
	ResultRefused     Result = "refused"     // the replica rejected the request; see ReplicaResult.Detail
	ResultUnreachable Result = "unreachable" // the connection could not be established, or broke
	ResultTimeout     Result = "timeout"     // the replica did not respond in time
	ResultDown        Result = "down"        // the replica was known to be down, and was not contacted
	ResultPending     Result = "pending"     // the request completed before the replica responded
)

// ReplicaResult describes one node's participation in a request.
type ReplicaResult struct {
	Node    ring.NodeID   // the node's ID
	Name    string        // the node's name
	Role    Role          // whether the node acted as a primary or a fallback
	Result  Result        // how the node responded
	Detail  string        // why the node rejected the request or failed
	Elapsed time.Duration // the latency of the request to this node
}

// QuorumError reports that too few replicas responded to a read or acknowledged a write. With errors.Is it matches
// ErrQuorum and each of its Causes.
type QuorumError struct {
	Op       string          // the operation, such as "get", "put", "merge" or "delete"
	Bucket   string          // the request's bucket
	Key      string          // the request's key
	Outcome  Outcome         // for a write: None, or Unknown if it may have been stored
	Need     int             // the number of responses required: R or W
	Got      int             // the number of successful responses
	Replicas []ReplicaResult // the result of each node
	Causes   []error         // the errors of the replicas that failed
}

// Error describes the operation, the outcome if it is a write, and why each replica failed.
func (e *QuorumError) Error() string {
	outcome := ""
	verb := "responded"
	if participle, isWrite := map[string]string{"put": "stored", "delete": "deleted", "merge": "changed"}[e.Op]; isWrite {
		outcome = "perhaps " + participle + ": "
		verb = "acknowledged"
		if e.Outcome == None {
			outcome = "not " + participle + ": "
		}
	}
	return fmt.Sprintf("%s %q in bucket %q: %s%s", e.Op, e.Key, e.Bucket, outcome, e.Reason(verb))
}

// Reason returns the end of the error message: the response count, followed by why each replica failed. The argument,
// such as "responded", completes the phrase "1 of 2 needed replicas".
func (e *QuorumError) Reason(verb string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d of %d needed replicas %s", e.Got, e.Need, verb)

	// The count does not explain the failure if the last responses arrived after the deadline, for example.
	if e.Need > 0 && e.Got >= e.Need && len(e.Causes) > 0 {
		fmt.Fprintf(&b, ", but the request had already failed (%v)", e.Causes[0])
	}

	sep := ": "
	for _, r := range e.Replicas {
		if reason := r.failureReason(); reason != "" {
			b.WriteString(sep + reason)
			sep = "; "
		}
	}
	return b.String()
}

// failureReason describes why the node failed, or returns "" if it succeeded.
func (r *ReplicaResult) failureReason() string {
	text := ""
	switch r.Result {
	case ResultOK, ResultSame:
		return ""
	case ResultRefused:
		text = "rejected the request"
	case ResultUnreachable:
		text = "is unreachable"
	case ResultTimeout, ResultPending:
		text = "did not respond in time"
	case ResultDown:
		text = "is down"
	}

	text = cmp.Or(r.Name, r.Node.String()) + " " + text
	if r.Detail != "" {
		text += " (" + r.Detail + ")"
	}
	return text
}

// Unwrap returns ErrQuorum and the causes.
func (e *QuorumError) Unwrap() []error { return append([]error{ErrQuorum}, e.Causes...) }

// UndecidedError reports that a change to the cluster state, such as a bucket, a setting or the layout, did not reach
// consensus in time. With errors.Is it matches ErrNotReady.
type UndecidedError struct {
	Voters   int     // the number of members that vote on changes to the cluster state
	Answered int     // the number of voting members that responded to the proposed cluster state change
	Needed   int     // the number of votes required: a majority of Voters
	Outcome  Outcome // Unknown if the cluster state change may still take effect
	Err      error   // why consensus was not reached; nil if the node did not report a cause
}

// Error reports how many voters responded and how many are required.
func (e *UndecidedError) Error() string {
	text := fmt.Sprintf("%v: too few voters responded: %d of %d, and %d must agree", ErrNotReady, e.Answered, e.Voters, e.Needed)
	if e.Answered >= e.Needed {
		text = fmt.Sprintf("%v: the %d voters did not agree in time", ErrNotReady, e.Voters)
	}
	if e.Err != nil {
		text += ": " + e.Err.Error()
	}
	return text
}

// Unwrap returns ErrNotReady and the underlying error, if any.
func (e *UndecidedError) Unwrap() []error {
	if e.Err == nil {
		return []error{ErrNotReady}
	}
	return []error{ErrNotReady, e.Err}
}

// WriteOutcome returns e.Outcome, for [OutcomeOf].
func (e *UndecidedError) WriteOutcome() Outcome { return e.Outcome }

// ExplicitOutcome returns the outcome that err carries explicitly, as a QuorumError or through a WriteOutcome method,
// or "" if it carries none. Most callers want [OutcomeOf].
func ExplicitOutcome(err error) Outcome {
	type outcomeError interface {
		error
		WriteOutcome() Outcome
	}
	if reporter, ok := errors.AsType[outcomeError](err); ok {
		return reporter.WriteOutcome()
	}
	if quorumErr, ok := errors.AsType[*QuorumError](err); ok {
		return quorumErr.Outcome
	}
	return ""
}

// WithContextErr wraps ctx.Err() into err if the request failed because ctx ended, so that errors.Is matches
// context.DeadlineExceeded or context.Canceled even if ctx has a custom cause. Other errors are returned unchanged.
func WithContextErr(ctx context.Context, err error) error {
	ctxErr := ctx.Err()
	if deadline, hasDeadline := ctx.Deadline(); ctxErr == nil && hasDeadline && !time.Now().Before(deadline) {
		ctxErr = context.DeadlineExceeded // the deadline has passed, but the context's timer has not fired yet
	}
	if err == nil || ctxErr == nil || errors.Is(err, ctxErr) {
		return err
	}
	if !errors.Is(err, ErrTimeout) && !errors.Is(err, context.Cause(ctx)) {
		return err // the request failed for another reason
	}
	return fmt.Errorf("%w: %w", err, ctxErr)
}

// FinalError is the rejection of a write by a linearizable bucket. Unlike other rejections, it also proves that no
// earlier attempt with the same operation ID has taken effect or ever will.
type FinalError struct{ Err error }

func (e *FinalError) Error() string { return e.Err.Error() }
func (e *FinalError) Unwrap() error { return e.Err }

// IsFinal reports whether err is a FinalError.
func IsFinal(err error) bool {
	_, isFinal := errors.AsType[*FinalError](err)
	return isFinal
}

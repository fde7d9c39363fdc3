package client

import (
	"time"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// ReadOptions configures a read: quorum, strictness and timeout. The usual fields are R, Strict and Timeout. See
// [request.ReadOptions] for its fields.
type ReadOptions = request.ReadOptions

// WriteOptions configures a write: quorum, durability, causal context, preconditions, and the value's metadata and
// expiry. The usual fields are TTL, Context, IfMatch, IfNoneMatch, ContentType, Meta and W. See [request.WriteOptions]
// for its fields.
type WriteOptions = request.WriteOptions

// ScanOptions selects the keys returned by [Bucket.Scan]. The usual fields are Prefix, From, Before, Reverse, Limit and
// Values. See [request.ScanOptions] for its fields.
type ScanOptions = request.ScanOptions

// ScanPage describes a scan that has ended. See [request.ScanPage] for its fields.
type ScanPage = request.ScanPage

// ChangeOptions selects the events returned by [Bucket.Changes]. The usual fields are Since, Prefix, Values,
// NoRenewals, Renewals, Expiries and Progress. See [request.ChangeOptions] for its fields.
type ChangeOptions = request.ChangeOptions

// BatchOptions applies to every item of a batch. See [request.BatchOptions] for its fields.
type BatchOptions = request.BatchOptions

// Value is the result of a read: one sibling, or several if concurrent writes have not been merged yet. It has
// Siblings, Context and ETag, and its method One returns the only value or an error. See [request.Value] for its fields
// and methods.
type Value = request.Value

// Sibling is one version of a key's value, with its metadata. It has Data, ContentType, Meta, Modified and Expires. See
// [request.Sibling] for its fields and methods.
type Sibling = request.Sibling

// Merged is the result of the merge function passed to [Bucket.UpdateWith]. It has Data, ContentType, Meta, TTL and
// ExpiresAt. See [request.Merged] for its fields.
type Merged = request.Merged

// Entry is one key returned by [Bucket.Scan]. It has Key, Value and Cursor. See [request.Entry] for its fields.
type Entry = request.Entry

// Change is a change feed event: either a change to a key or a notice about the feed itself. It has Key, Value,
// Deleted, At, Cursor, Reset and Current. See [request.Event] for its fields.
type Change = request.Event

// Receipt reports how many nodes acknowledged a write, and how durably. Its Context and ETag serve the next write. See
// [request.Receipt] for its fields.
type Receipt = request.Receipt

// Item is one operation in a batch. One of Get, Put, Merge and Delete holds its key; a write also has Value or Edits,
// and its options in Write. See [request.Item] for its fields and methods.
type Item = request.Item

// BatchResult is the result of one item of a batch. It has Err, and a Value or a Receipt. See [request.BatchResult] for
// its fields.
type BatchResult = request.BatchResult

// Edit is one operation on a JSON document, for [Bucket.Merge]. See [request.Edit] for details.
type Edit = request.Edit

// QuorumError reports that too few replicas responded, with the result from each. See [request.QuorumError] for
// its fields and methods.
type QuorumError = request.QuorumError

// Grant is one right of a token, for TokenChange.Rights. See [ring.Grant] for its fields.
type Grant = ring.Grant

// BucketSettings holds the usual settings of a bucket, such as Policy, Linearizable, TTL, TTLScope and Changes. Its
// method Change returns the argument of CreateBucket:
//
//	client.BucketSettings{Policy: client.PolicyLWW, TTL: 30 * time.Minute}.Change()
//
// See [wire.BucketSettings] for its fields and methods.
type BucketSettings = wire.BucketSettings

// Values of BucketSettings.Policy and BucketSettings.TTLScope.
const (
	PolicySiblings = ring.PolicySiblings // concurrent writes are all kept; the default
	PolicyLWW      = ring.PolicyLWW      // the write with the latest timestamp wins
	PolicyMerge    = ring.PolicyMerge    // JSON documents are merged field by field

	TTLScopeAuto     = ring.TTLScopeAuto     // the default: the write and the document decide what expires
	TTLScopeField    = ring.TTLScopeField    // the fields of a document expire separately
	TTLScopeDocument = ring.TTLScopeDocument // a document expires as a whole
)

// Option values.
const (
	Quorum = request.Quorum // a majority of the replicas
	All    = request.All    // every replica
	On     = request.On
	Off    = request.Off
	NoTTL  = request.NoTTL // the value never expires

	SinceNow   = request.SinceNow   // start with the next change
	SinceStart = request.SinceStart // list all existing keys, then follow changes
)

// Results of [OutcomeOf].
const (
	None    = request.None    // no node stored the write; it is safe to retry on any node
	Unknown = request.Unknown // the write may have been stored; a retry needs OpID and RetryAge, which kv.Retry sets
)

// The most commonly handled errors. Test for them with [errors.Is].
var (
	ErrNotFound       = request.ErrNotFound       // the key has no value
	ErrNoReplica      = request.ErrNoReplica      // no primary replica responded, so the key may exist
	ErrBadKey         = request.ErrBadKey         // the key is empty, too long, "." or ".."
	ErrPrecondition   = request.ErrPrecondition   // IfMatch or IfNoneMatch failed; also matches ErrNotFound if the key has no value
	ErrWriteConflict  = request.ErrWriteConflict  // a conditional write may be stored, but may have lost a race
	ErrQuorum         = request.ErrQuorum         // too few replicas responded
	ErrTimeout        = request.ErrTimeout        // the request timed out
	ErrAttemptExpired = request.ErrAttemptExpired // one attempt of a write over HTTP missed its deadline
	ErrOverload       = request.ErrOverload       // the node is overloaded
	ErrForbidden      = request.ErrForbidden      // the token lacks a required right
	ErrDelete         = request.ErrDelete         // returned by a merge function to delete the key
	ErrUnchanged      = request.ErrUnchanged      // returned by a merge function to skip the write
)

// The other errors of requests, and those of administrative calls.
var (
	ErrBadBucket       = request.ErrBadBucket       // the bucket name is invalid
	ErrNoBucket        = request.ErrNoBucket        // the bucket does not exist and is not created automatically
	ErrBucketExists    = request.ErrBucketExists    // the bucket exists with different properties
	ErrNoIndex         = request.ErrNoIndex         // the bucket has no secondary index of that name
	ErrIndexExists     = request.ErrIndexExists     // an index of that name has other fields
	ErrNoChanges       = request.ErrNoChanges       // the bucket has no change log
	ErrBadParam        = request.ErrBadParam        // an option is invalid, or invalid for this cluster
	ErrBadContext      = request.ErrBadContext      // the causal context is corrupt or belongs to another key
	ErrBadValue        = request.ErrBadValue        // the content type, metadata or expiry is invalid
	ErrTooLarge        = request.ErrTooLarge        // the value is too large
	ErrContended       = request.ErrContended       // a read with an UpdateAge must be repeated; Update does that itself
	ErrContextRequired = request.ErrContextRequired // the bucket requires a causal context with every put
	ErrSiblings        = request.ErrSiblings        // the key has several values where one was expected; merge them
	ErrSiblingLimit    = request.ErrSiblingLimit    // the key has too many siblings; merge them first
	ErrQuotaExceeded   = request.ErrQuotaExceeded   // the bucket has reached its quota; delete keys or raise it
	ErrLockHeld        = request.ErrLockHeld        // another holder has the lock
	ErrLockLost        = request.ErrLockLost        // the lease has expired, or another holder has taken the lock
	ErrNotLock         = request.ErrNotLock         // the lock's key has another kind of value
	ErrPolicy          = request.ErrPolicy          // the operation requires another conflict policy
	ErrNotMergeable    = request.ErrNotMergeable    // the operation requires the "merge" policy
	ErrNotDocument     = request.ErrNotDocument     // the "merge" policy requires a JSON object as the value
	ErrBadUpdate       = request.ErrBadUpdate       // the edits cannot be applied to the document
	ErrOverflow        = request.ErrOverflow        // a counter would overflow 64 bits
	ErrDocumentFull    = request.ErrDocumentFull    // the edits would exceed the document's size limit
	ErrLinearizable    = request.ErrLinearizable    // accompanies ErrQuorum in a linearizable bucket, which allows no lower quorum
	ErrNotReady        = request.ErrNotReady        // the node is starting or stopping, or too few consensus voters responded
	ErrFull            = request.ErrFull            // the node's disk is nearly full
	ErrStoreFailed     = request.ErrStoreFailed     // the node's disk has failed
	ErrCorrupt         = request.ErrCorrupt         // the node's copy of the key is corrupt
	ErrClosed          = request.ErrClosed          // the node or client is closed
	ErrExpelled        = request.ErrExpelled        // the cluster has permanently removed the node
	ErrWrongCluster    = request.ErrWrongCluster    // the node belongs to another cluster
	ErrNoNode          = request.ErrNoNode          // the name or ID matches no node, or the name is ambiguous
	ErrChanging        = request.ErrChanging        // a layout change is in progress; wait for it or revert it
	ErrNoChange        = request.ErrNoChange        // no layout change is in progress
	ErrStalePlan       = request.ErrStalePlan       // the staged layout steps have changed since Plan; call Plan again
	ErrUnsafe          = request.ErrUnsafe          // the change is invalid for this cluster, or would lose data
	ErrLevel           = request.ErrLevel           // a node runs a version that is too old; upgrade it first
	ErrLeft            = request.ErrLeft            // the node has left the cluster and can be shut down; also matches ErrNotReady
	ErrUnauthenticated = request.ErrUnauthenticated // the request requires a valid token
	ErrNoToken         = request.ErrNoToken         // no token has this name
)

// OutcomeOf reports whether a write that returned err may have been stored.
func OutcomeOf(err error) request.Outcome { return request.OutcomeOf(err) }

// IsAbsent reports whether the key's replicas have responded that it has no value. It differs from a test for
// [ErrNotFound] only after a read with ReadOptions.ForUpdate.
func IsAbsent(err error) bool { return request.IsAbsent(err) }

// Retryable reports whether the request that returned err may succeed later. Repeat a write only through kv.Retry.
func Retryable(err error) bool { return request.Retryable(err) }

// IsFinal reports whether a linearizable bucket has rejected a write together with all its earlier attempts.
func IsFinal(err error) bool { return request.IsFinal(err) }

// Set returns an edit that sets a field to the JSON encoding of value. Concurrent sets of a field are resolved by last
// write wins.
func Set(path string, value any) Edit { return request.Set(path, value) }

// Drop returns an edit that removes fields and everything nested in them. A concurrent write to such a field survives.
func Drop(paths ...string) Edit { return request.Drop(paths...) }

// Inc returns an edit that adds by to an integer counter. Concurrent increments are all applied.
func Inc(path string, by int64) Edit { return request.Inc(path, by) }

// Add returns an edit that adds members to an array that is treated as a set. An add wins over a concurrent remove.
func Add(path string, members ...any) Edit { return request.Add(path, members...) }

// Remove returns an edit that removes members from an array that is treated as a set.
func Remove(path string, members ...any) Edit { return request.Remove(path, members...) }

// Expire returns an edit that sets a TTL on a field that is written by the same Merge call.
func Expire(path string, after time.Duration) Edit { return request.Expire(path, after) }

// Patch returns an edit that applies a JSON merge patch (RFC 7396): an object with the fields to set, in which null
// removes a field.
func Patch(patch []byte) Edit { return request.Patch(patch) }

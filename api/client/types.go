package client

import (
	"time"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// ReadOptions configures a read: quorum, strictness and timeout. See [request.ReadOptions] for its fields.
type ReadOptions = request.ReadOptions

// WriteOptions configures a write: quorum, durability, causal context, preconditions, and the value's metadata and
// expiry. See [request.WriteOptions] for its fields.
type WriteOptions = request.WriteOptions

// ScanOptions selects the keys returned by [Bucket.Scan]. See [request.ScanOptions] for its fields.
type ScanOptions = request.ScanOptions

// ScanPage describes a scan that has ended. See [request.ScanPage] for its fields.
type ScanPage = request.ScanPage

// ChangeOptions selects the events returned by [Bucket.Changes]. See [request.ChangeOptions] for its fields.
type ChangeOptions = request.ChangeOptions

// BatchOptions applies to every item of a batch. See [request.BatchOptions] for its fields.
type BatchOptions = request.BatchOptions

// Value is the result of a read: one sibling, or several if concurrent writes have not been merged yet. See
// [request.Value] for its fields and methods.
type Value = request.Value

// Sibling is one version of a key's value, with its metadata. See [request.Sibling] for its fields and methods.
type Sibling = request.Sibling

// Merged is the result of the merge function passed to [Bucket.UpdateWith]. See [request.Merged] for its fields.
type Merged = request.Merged

// Entry is one key returned by [Bucket.Scan]. See [request.Entry] for its fields.
type Entry = request.Entry

// Change is a change feed event: either a change to a key or a notice about the feed itself. See [request.Event]
// for its fields.
type Change = request.Event

// Receipt reports how many nodes acknowledged a write, and how durably. See [request.Receipt] for its fields.
type Receipt = request.Receipt

// Item is one operation in a batch. See [request.Item] for its fields and methods.
type Item = request.Item

// BatchResult is the result of one item of a batch. See [request.BatchResult] for its fields.
type BatchResult = request.BatchResult

// Edit is one operation on a JSON document, for [Bucket.Merge]. See [request.Edit] for details.
type Edit = request.Edit

// QuorumError reports that too few replicas responded, with the result from each. See [request.QuorumError] for
// its fields and methods.
type QuorumError = request.QuorumError

// Grant is one right of a token, for TokenChange.Rights. See [ring.Grant] for its fields.
type Grant = ring.Grant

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
	Unknown = request.Unknown // the write may have been stored; retry with the same idempotency key (OpID)
)

// The most commonly handled errors. Test for them with [errors.Is]. Package [request] has the full list.
var (
	ErrNotFound       = request.ErrNotFound       // the key has no value
	ErrNoReplica      = request.ErrNoReplica      // no primary replica responded, so the key may exist despite ErrNotFound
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

// OutcomeOf reports whether a write that returned err may have been stored.
func OutcomeOf(err error) request.Outcome { return request.OutcomeOf(err) }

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

package henge

import (
	"time"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// "go doc" does not show the fields or methods of an alias, so the comment of every alias links to its target.
// TestAliases_LinkToTarget in internal/node/integration enforces this. The types that most calls use are in
// request_types.go, whose comments repeat their fields.

// Special values of ChangeOptions.Since, which otherwise holds a time or a cursor.
const (
	SinceNow   = request.SinceNow   // start with the next change
	SinceStart = request.SinceStart // list all existing keys, then follow changes
)

// MaxBatch is the maximum number of items in a batch.
const MaxBatch = request.MaxBatch

// Context is an opaque causal context that identifies the versions seen by a read. A write that carries it replaces
// exactly those versions. A linearizable bucket rejects the write if the key has changed since. In an lww bucket, a
// context does not protect concurrent writes; use [Bucket.Update] or a condition. See [request.Context].
type Context = request.Context

// Count is a quorum size: a positive number, [Quorum] or [All]. See [request.Count] for its methods.
type Count = request.Count

// Switch is a tri-state option: [On], [Off], or zero for the bucket's or cluster's default. See [request.Switch] for
// its methods.
type Switch = request.Switch

// ReplicaResult is one node's result for a request. See [request.ReplicaResult] for its fields.
type ReplicaResult = request.ReplicaResult

// Outcome indicates whether a failed write may have been stored nevertheless. Use [OutcomeOf] to extract it from an
// error. See [request.Outcome].
type Outcome = request.Outcome

// Status is one node's local view of the cluster. See [request.Status] for its fields.
type Status = request.Status

// View is a health report assembled from all nodes, with a human-readable verdict. See [request.View] for its fields.
type View = request.View

// Settings holds the cluster-wide settings. See [ring.Settings] for its fields and methods.
type Settings = ring.Settings

// Explanation lists a key's replicas, the versions that each stores and the result of a read. See [request.Explanation]
// for its fields.
type Explanation = request.Explanation

// Values of BucketSettings.Policy and BucketSettings.TTLScope.
const (
	PolicySiblings = ring.PolicySiblings // concurrent writes are all kept; the default
	PolicyLWW      = ring.PolicyLWW      // the write with the latest timestamp wins
	PolicyMerge    = ring.PolicyMerge    // JSON documents are merged field by field

	TTLScopeAuto     = ring.TTLScopeAuto     // the default: the write and the document decide what expires
	TTLScopeField    = ring.TTLScopeField    // the fields of a document expire separately
	TTLScopeDocument = ring.TTLScopeDocument // a document expires as a whole
)

// Values of [Count] and [Switch].
const (
	Quorum = request.Quorum // a majority of the replicas
	All    = request.All    // every replica
	On     = request.On
	Off    = request.Off
)

// NoTTL is the TTL of a value that never expires, regardless of the bucket's default.
const NoTTL = request.NoTTL

// Values of [Outcome].
const (
	Done    = request.Done    // the write was stored
	None    = request.None    // no node stored the write; it is safe to retry on any node
	Unknown = request.Unknown // the write may have been stored; a retry needs OpID and RetryAge, which kv.Retry sets
)

// Edit is one operation on a JSON document, for [Bucket.Merge]. See [request.Edit].
//
// Edits address fields by path: "items/apple" is the field apple of the object items. As in a JSON Pointer, a slash in
// a name is escaped as ~1 and a tilde as ~0.
//
// The edits of one call take effect in their order, or the call fails with [ErrBadUpdate]. Edits of the same field must
// be listed as Patch, Drop, Set, Remove, Add, Inc, and a call can have one Patch, and one Inc per path.
type Edit = request.Edit

// Set sets a field to the JSON encoding of value. Concurrent sets of a field are resolved by last write wins.
func Set(path string, value any) Edit { return request.Set(path, value) }

// Drop removes fields and everything nested in them. A concurrent write to such a field survives.
func Drop(paths ...string) Edit { return request.Drop(paths...) }

// Inc adds by to an integer counter. Concurrent increments are all applied, and a retried increment is applied once,
// with the limits that docs/documents.md describes.
func Inc(path string, by int64) Edit { return request.Inc(path, by) }

// Add adds members to an array that is treated as a set. An add wins over a concurrent remove. A slice is one
// member; to add its elements, pass a []any with "...".
func Add(path string, members ...any) Edit { return request.Add(path, members...) }

// Remove removes members from an array that is treated as a set.
func Remove(path string, members ...any) Edit { return request.Remove(path, members...) }

// Expire sets a TTL on a field that is written by the same Merge call.
func Expire(path string, after time.Duration) Edit { return request.Expire(path, after) }

// Patch applies a JSON merge patch (RFC 7396): an object with the fields to set, in which null removes a field.
func Patch(patch []byte) Edit { return request.Patch(patch) }

package request

import (
	"time"

	"github.com/hengedb/henge/ring"
)

// Explanation is a diagnostic report on one key: its placement, each replica's copy, and what reads would return.
type Explanation struct {
	Bucket     string           `json:"bucket"`             // the key's bucket
	Key        string           `json:"key"`                // the key
	KeyHash    string           `json:"key_hash,omitempty"` // the hash that replaces the key in logs and traces
	Position   string           `json:"position"`           // the key's ring position, as 16 hexadecimal digits
	Partition  ring.Partition   `json:"partition"`          // the partition that the key belongs to
	Segment    ring.Segment     `json:"segment"`            // the Merkle tree leaf that covers the key
	Document   ring.Name        `json:"document"`           // the version of the cluster state from which the key's placement was computed
	Phase      ring.Phase       `json:"phase,omitempty"`    // the partition's rebalance phase, during a layout change
	Next       []ring.NodeID    `json:"next,omitempty"`     // the nodes that will serve the key after the layout change
	Former     []ring.NodeID    `json:"former,omitempty"`   // the key's replicas before a rebalance, which still have its data
	Preference []PreferenceNode `json:"preference"`         // the preference list, followed by any other new or former replicas during a layout change
	Replicas   []ReplicaState   `json:"replicas"`           // each node's copy of the key
	Answers    []WouldAnswer    `json:"answers"`            // what a read of the key would return, for each R that the bucket allows
	Summary    *KeySummary      `json:"summary,omitempty"`  // what the key holds
}

// KeySummary says what a key holds, which replicas are behind, and which reads are stale.
type KeySummary struct {
	// KeyContent is the merge of the copies and hints of all nodes that have responded. A get of all replicas returns it, once
	// the hints have been delivered.
	KeyContent

	At     time.Time         `json:"at"`               // the cluster time at which expiries were evaluated
	Text   string            `json:"text"`             // State as a sentence, followed by the replicas that have not responded
	Reads  string            `json:"reads"`            // Explanation.Answers in sentences
	Behind []OutdatedReplica `json:"behind,omitempty"` // the replicas whose own copy reads differently
	Fields []FieldState      `json:"fields,omitempty"` // a document's fields, followed by those that only outdated replicas have

	Conflicts []FieldConflict `json:"conflicts,omitempty"` // a document's fields that were set concurrently, sorted by path
}

// FieldConflict is a field that was set concurrently, as a get with ReadOptions.Conflicts returns it.
type FieldConflict struct {
	Path   string   `json:"path"`   // such as "lines/a"
	Values []string `json:"values"` // the JSON of each value, beginning with the one that a get returns
}

// KeyState classifies the result of a get.
type KeyState string

// The states of a key. A deleted or expired key becomes absent when its tombstone is collected.
const (
	KeyAbsent   KeyState = "absent"
	KeyDeleted  KeyState = "deleted"
	KeyExpired  KeyState = "expired"
	KeyValue    KeyState = "value"
	KeySiblings KeyState = "siblings"
	KeyDocument KeyState = "document"
	KeyUnknown  KeyState = "unknown" // no replica has responded, and no fallback has a hint
)

// KeyContent is what a get returns from a set of copies.
type KeyContent struct {
	State  KeyState     `json:"state"`            // classifies the result
	Values []ValueState `json:"values,omitempty"` // the siblings, or the one document
}

// MaxExplainedBytes is the total size up to which a KeyContent includes the data of its values.
const MaxExplainedBytes = 64 << 10

// ValueState is a Sibling in an Explanation.
type ValueState struct {
	ID          string    `json:"id"`                  // as in Sibling
	ContentType string    `json:"content_type"`        // the media type of Data
	Modified    time.Time `json:"modified"`            // the time of the write
	Expires     time.Time `json:"expires_at,omitzero"` // the expiry time; zero means never
	Size        int       `json:"size"`                // the length of the data in bytes
	Data        []byte    `json:"base64,omitempty"`    // the value; empty beyond MaxExplainedBytes

	Meta map[string]string `json:"meta,omitempty"` // the user metadata from WriteOptions.Meta
}

// OutdatedReplica is a replica that lacks a write, and what it holds instead.
type OutdatedReplica struct {
	KeyContent

	Name string `json:"name"` // the node's name
	Text string `json:"text"` // the difference, as a sentence
}

// FieldState is one field of a document, in a KeySummary.
type FieldState struct {
	FieldValue

	Path   string          `json:"path"`             // such as "lines/a"
	Behind []OutdatedField `json:"behind,omitempty"` // the replicas on which the field differs
}

// FieldValue is the content of a document's field. It is the zero value if the document lacks the field.
type FieldValue struct {
	Type        string    `json:"type,omitempty"`            // "counter" or "set" if it merges as one, and otherwise the JSON type
	JSON        string    `json:"json,omitempty"`            // the value, as a get renders it
	Expires     time.Time `json:"expires_at,omitzero"`       // when it expires, by itself or with the document; zero means never
	FirstExpiry time.Time `json:"first_expires_at,omitzero"` // set if a part of it, such as an element, expires earlier
}

// OutdatedField is a field as an outdated replica has it.
type OutdatedField struct {
	FieldValue

	Name    string   `json:"name"`              // the node's name
	Missing []string `json:"missing,omitempty"` // if both values are arrays, the JSON of the elements that the replica lacks
	Extra   []string `json:"extra,omitempty"`   // and of those that only the replica has
}

// PreferenceNode is one node of a key's preference list.
type PreferenceNode struct {
	Node   ring.NodeID `json:"node"`           // the node's ID
	Name   string      `json:"name"`           // the node's name
	Zone   string      `json:"zone,omitempty"` // the node's failure domain
	Weight int         `json:"weight"`         // the node's relative share of the partitions
	Role   Role        `json:"role"`           // whether the node is a primary or a fallback for the key
	Health string      `json:"health"`         // HealthUp, HealthDown or HealthLeaving
}

// ReplicaState is one node's copy of a key, in an Explanation.
type ReplicaState struct {
	Node     ring.NodeID    `json:"node"`               // the node's ID
	Name     string         `json:"name"`               // the node's name
	Role     Role           `json:"role"`               // whether the node is a primary or a fallback for the key
	Result   Result         `json:"result"`             // how the node responded
	Detail   string         `json:"detail,omitempty"`   // why the node rejected the request or failed
	Digest   string         `json:"digest,omitempty"`   // a hash of the node's copy of the key; equal copies have equal digests
	Siblings []SiblingState `json:"siblings,omitempty"` // the stored versions, including tombstones
	Context  []string       `json:"context,omitempty"`  // the version vector, as actor:counter entries
	Pins     int            `json:"pins,omitempty"`     // the number of records of retried writes that garbage collection has yet to remove
	Hint     *HintState     `json:"hint,omitempty"`     // the node's hinted handoff record for the key, if any
}

// SiblingState is the metadata of one stored version of a key.
type SiblingState struct {
	Dot       string    `json:"dot"`                 // identifies the version, as actor:counter
	Stamp     string    `json:"stamp"`               // the hybrid logical clock timestamp, as 16 hexadecimal digits
	Modified  time.Time `json:"modified"`            // the wall clock part of the version's hybrid timestamp
	Tombstone bool      `json:"tombstone,omitempty"` // the version records a delete
	Size      int       `json:"size"`                // the length of the data in bytes
	Expires   time.Time `json:"expires_at,omitzero"` // the expiry time; zero means never
	Shown     bool      `json:"shown"`               // reads return this version, because it is neither a tombstone, expired nor a duplicate
}

// HintState is the hint that a node stores for a key.
type HintState struct {
	Targets  []ring.NodeID  `json:"targets"`            // the replicas that the hint is for
	Noted    []ring.NodeID  `json:"noted,omitempty"`    // the replicas that have already acknowledged the hint
	Age      time.Duration  `json:"age_ns"`             // the time since the hint was created
	Siblings []SiblingState `json:"siblings,omitempty"` // the hinted versions; empty if the hint only refers to the node's own replica of the key
}

// WouldAnswer is what a read with a given R would currently return. If that depends on the replicas that it reaches, it
// describes a stale read.
type WouldAnswer struct {
	R        int      `json:"r"`                  // the read quorum
	Found    bool     `json:"found"`              // a read with this quorum would find a value
	Values   []string `json:"values,omitempty"`   // the IDs (dots) of the versions that a read would return
	Error    string   `json:"error,omitempty"`    // why a read with this quorum would fail
	Complete bool     `json:"complete"`           // every read with this quorum would return what the summary shows
	StaleOn  []string `json:"stale_on,omitempty"` // the names of the nodes from which the stale read would be served
}

package history

import (
	"fmt"
	"math"
	"slices"
	"time"
)

// Type distinguishes an invocation from the three kinds of completion.
type Type string

// Operation types. Each Invoke is followed by at most one completion.
const (
	Invoke Type = "invoke"
	OK     Type = "ok"   // the operation took effect
	Fail   Type = "fail" // the operation did not take effect and never will
	Info   Type = "info" // indeterminate: the operation may take effect at any time
)

// F is the function that an operation performs, like Jepsen's :f.
type F string

// Operation functions. Fault marks a nemesis operation, which belongs to no client and is described by its Value.
const (
	Get    F = "get"
	Put    F = "put"
	Delete F = "delete"
	Fault  F = "fault"

	Renew  F = "renew"  // changes the TTL of a value
	Update F = "update" // edits a document or increments a counter
	Lock   F = "lock"   // acquires a lock
	Admin  F = "admin"  // an operator's command, such as a backup
)

// Final is the session of the final reads, which query all replicas after all faults have been healed.
const Final = "final"

// Absent is the Condition of a write that creates a key which is never deleted and created again.
const Absent = "absent"

// Never is the expiry that a read reports for a value without a TTL. It leaves room for adding to it.
const Never = time.Duration(math.MaxInt64 / 2)

// NoProcess is the process number of nemesis operations.
const NoProcess = -1

// Op is one entry of a history: an invocation, a completion or a nemesis operation.
type Op struct {
	Index   int    `json:"index"`   // position in the history, starting at 0
	Process int    `json:"process"` // the client; it has at most one operation in flight
	Type    Type   `json:"type"`
	F       F      `json:"f"`
	Bucket  string `json:"bucket,omitempty"`
	Key     string `json:"key,omitempty"`
	// Value is the value of a put or the ID of a delete. It is unique within the history.
	Value string `json:"value,omitempty"`
	// Saw lists the values covered by the causal context or ETag of a write. Blind marks a write with neither context
	// nor precondition, which supersedes whatever its coordinator stores.
	Saw   []string `json:"saw,omitempty"`
	Blind bool     `json:"blind,omitempty"`
	// Tagged marks a write that sent an ETag instead of a context. Only a replica of the key can evaluate that
	// precondition.
	Tagged bool `json:"tagged,omitempty"`
	// Condition names the version that a conditional write replaces: its ETag, or Absent. It is set only if the write is
	// acknowledged by a majority of the key's primaries or not at all, so that it must exclude all others on that version.
	Condition string `json:"condition,omitempty"`
	// Expires is the value's expiry time, relative to the start of the run. Zero means no expiry or, in the response to
	// a read, that it was not recorded. ClockError is how much sooner or later the nodes' clocks may let it expire.
	Expires    time.Duration `json:"expires,omitempty"`
	ClockError time.Duration `json:"clock_error,omitempty"`
	// KeepsExpiry marks a put that inherits the expiry of the value that it replaces, if there is one.
	KeepsExpiry bool `json:"keeps_expiry,omitempty"`
	// Values lists the values in the response to a read or a write.
	Values []string `json:"values,omitempty"`
	// Dot is the dot of the written value, Dots are the dots of Values in the same order, and Covers is the version
	// vector in the response to a write without a causal context. Entries have the form "actor-counter" in hexadecimal.
	// Each field is empty if the response did not include it.
	Dot    string   `json:"dot,omitempty"`
	Dots   []string `json:"dots,omitempty"`
	Covers []string `json:"covers,omitempty"`

	// Strict marks an operation that requires a strict quorum: a majority of the key's primaries.
	Strict bool `json:"strict,omitempty"`
	// Linearizable marks an operation that must be linearizable with the other marked ones on its key. If such a write
	// is Tagged, it requires the key to have exactly the values in Saw. An Update adds 1, and returns the sum in Values.
	Linearizable bool `json:"linearizable,omitempty"`

	Node    string `json:"node,omitempty"`    // the node that received the request
	Session string `json:"session,omitempty"` // groups the causally related operations of one client
	// Side is the number of live nodes on Node's side of the network partition, including Node. It is 0 if the size is
	// not well defined.
	Side int `json:"side,omitempty"`
	// T is the time since the start of the run. Limit is the client's timeout.
	T     time.Duration `json:"t"`
	Limit time.Duration `json:"limit,omitempty"`
	// Parts lists the per-replica results in the response, each as node name, role, result and optional detail.
	Parts []string `json:"parts,omitempty"`
	// Err is the error code of a failed request, and Outcome is the request.Outcome that came with it, which says
	// whether the write may have been applied.
	Err     string `json:"err,omitempty"`
	Outcome string `json:"outcome,omitempty"`
	// Detail is free-form text for the reader, such as the request's options or the error message.
	Detail string `json:"detail,omitempty"`
}

// Writes reports whether the operation is a put or a delete.
func (o *Op) Writes() bool { return o.F == Put || o.F == Delete }

// Check verifies that o is well formed, without regard to the rest of the history.
func (o *Op) Check() error {
	switch {
	case !slices.Contains([]Type{Invoke, OK, Fail, Info}, o.Type):
		return fmt.Errorf("operation %d: unknown type %q", o.Index, o.Type)
	case !slices.Contains([]F{Get, Put, Delete, Fault, Renew, Update, Lock, Admin}, o.F):
		return fmt.Errorf("operation %d: unknown function %q", o.Index, o.F)
	case (o.F == Fault) != (o.Process == NoProcess):
		return fmt.Errorf("operation %d: %s by process %d is not allowed: faults, and only faults, have process -1", o.Index, o.F, o.Process)
	case o.F == Fault && o.Type != Info:
		return fmt.Errorf("operation %d: fault has type %q, want info", o.Index, o.Type)
	case o.Writes() && o.Value == "":
		return fmt.Errorf("operation %d: %s without a value", o.Index, o.F)
	case o.T < 0:
		return fmt.Errorf("operation %d: time %v is before the run started", o.Index, o.T)
	case len(o.Dots) > 0 && len(o.Dots) != len(o.Values):
		return fmt.Errorf("operation %d: %d dots for %d values", o.Index, len(o.Dots), len(o.Values))
	}
	return nil
}

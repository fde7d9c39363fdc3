package request

import (
	"errors"
	"slices"
	"time"
)

// ErrAttemptExpired means that one attempt of a write has missed its deadline. Another attempt can follow at once.
var ErrAttemptExpired = errors.New("the attempt has expired")

// Attempt holds what keeps one attempt of a write from undoing later writes. Only servers and RunBatch set it, and the
// client ignores it.
type Attempt struct {
	// Deadline is the cluster time, in Unix milliseconds, from which the client may have sent the write elsewhere. Zero
	// means that it has set none.
	Deadline int64
	// Delay is how long the write has waited for its turn in a batch. Another run of the batch may have been quicker.
	Delay time.Duration
	// Successors are the later writes to the same key in a batch. The write is skipped if the key has any of them.
	Successors []Successor
	// Predecessors are the stored operation IDs of the earlier writes to that key. The write fails if it has been applied
	// already, and one of them has been applied since.
	Predecessors [][]byte
}

// Successor identifies a later write of a batch.
type Successor struct {
	Op         []byte `json:"op"`                   // the operation ID in its stored form
	Overwrites bool   `json:"overwrites,omitempty"` // it is a put or delete without a causal context or condition
	IsDelete   bool   `json:"delete,omitempty"`
}

// opHasher is an optional interface of BatchKeys, without which writes have no Successors or Predecessors.
type opHasher interface {
	// StoredOpID returns the form in which objects record a write's operation ID, or nil if that is not known yet.
	StoredOpID(opID, op string, value []byte) []byte
}

// orderOf returns Attempt.Successors and Attempt.Predecessors for each of one key's items, which are given by their indexes.
func orderOf(keys BatchKeys, items []Item, indexes []int) []Attempt {
	attempts := make([]Attempt, len(indexes))
	hasher, ok := keys.(opHasher)
	if !ok || len(indexes) == 1 {
		return attempts
	}

	// All lists of one kind are prefixes of the longest.
	var earlier [][]byte
	ops := make([][]byte, len(indexes))
	for n, i := range indexes {
		attempts[n].Predecessors = earlier
		ops[n] = items[i].storedOpID(hasher)
		if ops[n] != nil {
			earlier = append(earlier, ops[n])
		}
	}

	var later []Successor
	for n, i := range slices.Backward(indexes) {
		attempts[n].Successors = later
		if item := &items[i]; ops[n] != nil {
			// A condition may have held only because the earlier write was not applied.
			isBlind := item.Write.Context == "" && item.Write.IfMatch == "" && item.Write.IfNoneMatch == ""
			later = append(later, Successor{Op: ops[n], Overwrites: item.Merge == "" && isBlind, IsDelete: item.Delete != ""})
		}
	}
	return attempts
}

// storedOpID returns nil for an item that no other run of the batch can have recorded.
func (i *Item) storedOpID(hasher opHasher) []byte {
	switch {
	case i.Write.OpID == "", i.Get != "":
		return nil
	case i.Put != "":
		return hasher.StoredOpID(i.Write.OpID, "put", i.Value)
	case i.Delete != "":
		return hasher.StoredOpID(i.Write.OpID, "delete", nil)
	}

	update, err := EncodeEdits(i.Edits...)
	if err != nil {
		return nil // the item reports the error when it runs
	}
	return hasher.StoredOpID(i.Write.OpID, "merge", update)
}

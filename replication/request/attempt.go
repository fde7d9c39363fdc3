package request

import (
	"errors"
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
}

// Successor identifies a later write of a batch.
type Successor struct {
	Op         []byte `json:"op"`                   // the operation ID in its stored form
	Overwrites bool   `json:"overwrites,omitempty"` // it is a put or delete without a causal context or condition
	IsDelete   bool   `json:"delete,omitempty"`
}

// opHasher is an optional interface of BatchKeys, without which writes have no Successors.
type opHasher interface {
	// StoredOpID returns the form in which objects record a write's operation ID, or nil if that is not known yet.
	StoredOpID(opID, op string, value []byte) []byte
}

// successorsOf returns Attempt.Successors for each of one key's items, which are given by their indexes.
func successorsOf(keys BatchKeys, items []Item, indexes []int) [][]Successor {
	successors := make([][]Successor, len(indexes))
	hasher, ok := keys.(opHasher)
	if !ok {
		return successors
	}

	// Go backwards, so that all lists are prefixes of one.
	var later []Successor
	for n := len(indexes) - 1; n > 0; n-- {
		item := &items[indexes[n]]
		if op := item.storedOpID(hasher); op != nil {
			// A condition may have held only because the earlier write was not applied.
			isBlind := item.Write.Context == "" && item.Write.IfMatch == "" && item.Write.IfNoneMatch == ""
			later = append(later, Successor{Op: op, Overwrites: item.Merge == "" && isBlind, IsDelete: item.Delete != ""})
		}
		successors[n-1] = later
	}
	return successors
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

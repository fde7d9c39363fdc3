package claimstate

import (
	"bytes"
	"slices"
	"sync"
)

// These limit State.Written, which each round of a holder rewrites. After more writes, a repair scans all records.
const (
	maxWrittenKeys  = 1000
	maxWrittenBytes = 64 << 10
)

// Writes collects the keys that an import or a restore may have written. The zero value is ready for concurrent use.
type Writes struct {
	mu   sync.Mutex
	keys map[string][][]byte // by bucket; a list ends with the first key beyond maxWrittenKeys
}

// Add records a write that may have taken effect.
func (w *Writes) Add(bucket, key string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.keys == nil {
		w.keys = make(map[string][][]byte)
	}
	if len(w.keys[bucket]) <= maxWrittenKeys {
		w.keys[bucket] = append(w.keys[bucket], []byte(key))
	}
}

// addTo adds the written records to the partial state of a bucket of claims, or makes it ask for a repair of all records.
func (w *Writes) addTo(state *State, claims string) {
	w.mu.Lock()
	defer w.mu.Unlock()

	written := slices.Clone(state.Written)
	for bucket, keys := range w.keys {
		if state.Records == "" || state.Records == bucket {
			written = append(written, keys...)
		}
	}
	size := 0
	for _, key := range written {
		size += len(key)
	}

	// A write of a claim can have taken it from any record. Repeated keys count, or a truncated list could pass.
	if len(w.keys[claims]) > 0 || len(written) > maxWrittenKeys || size > maxWrittenBytes {
		state.IsPartial, state.Written = false, nil
		return
	}
	slices.SortFunc(written, bytes.Compare)
	state.Written = slices.CompactFunc(written, bytes.Equal)
}

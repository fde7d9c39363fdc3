// Package claimstate tells kv.Unique whether every record has its claims, which an import or a restore does not write.
//
// A bucket of claims has one linearizable key with a State. Unique claims a value only after it has read a state that is
// repaired, and otherwise first repairs the records. An import or a restore calls Hold:
//
//	absent or released ──Unique──▶ repairing ──last page──▶ repaired
//	        ▲                          │                       │
//	        └─────TTL or release──── held ◀────────Hold────────┘
//
// # Invariant
//
// If the state is repaired, every record has been repaired since an import or a restore last wrote it or any claim. If the
// state is partial, that holds for all records but those in State.Written and those that its current holders write.
//
// Proof. Hold erases State.Run, a repair makes progress only under the Run with which it began, and no new Run begins while
// the state is held. A repair therefore reads a record only after all holders have ended, and it reads all records or, in a
// partial state, all of Written. A state becomes partial only from a repaired one, by a holder that has not written yet. It
// stays partial only if each holder ends by adding the keys that it may have written, and has written no claim. Every other
// end leaves a state that is not partial, and so needs a repair of all records:
//
//   - The hold of a killed or stalled holder expires with the key, or decode removes it and IsPartial together.
//   - A holder that has written without a hold clears IsPartial when it gets one.
//   - Release 0.14.0 does not know IsPartial, and drops it with every write, as a holder or as a repairer. A partial repair
//     leaves State.Cursor empty, so a repairer of that release which takes it over begins with the first record.
//
// No import or restore writes Key, so a copy of a state never counts.
//
// # Finding the states
//
// Only its state identifies a bucket of claims, however Unique was opened. A holder reads the state of every linearizable
// bucket. If its token may not, a node reads it and returns only State.Records. The holder fails if a state may concern its
// targets and it cannot hold it, or if it cannot find that out.
//
// A holder cannot hold an absent state. It therefore looks for new states in rounds, and their repair waits for NoticeDelay,
// unless there are no records. That depends on timing, so a holder fails if a later round finds that a repair has ended.
//
// The tests are those of Unique, in api/kv and cmd/henge.
package claimstate

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/replication/request"
)

// Key is the key of the State in a bucket of claims. The keys of claims have another length.
const Key = "henge-unique-claims-state"

// State is the value of Key. The zero value stands for an absent key.
type State struct {
	Records string `json:"records,omitempty"` // the bucket of the records; if empty, it may be any linearizable one
	// Holders has the time at which each import or restore in progress last renewed its hold. The zero time is stored for
	// the writer of this version, and read as Modified, so that only the cluster's clocks count.
	Holders map[string]time.Time `json:"holders,omitempty"`

	// IsPartial means that only the records in Written need a repair. Its keys are sorted, and need not be UTF-8.
	IsPartial bool     `json:"partial,omitempty"`
	Written   [][]byte `json:"written,omitempty"`

	Run        string `json:"run,omitempty"`      // identifies the repair
	IsNew      bool   `json:"new,omitempty"`      // the repair has created the state, and a holder may not have found it yet
	Repairer   string `json:"repairer,omitempty"` // the call that has last taken over the repair
	Cursor     string `json:"cursor,omitempty"`   // where its scan of the records resumes
	IsRepaired bool   `json:"repaired,omitempty"`
	// Shared has the claim keys of the values that the repair has found in several records. Such a value is not free when
	// the owner of its claim gives it up.
	Shared []string `json:"shared,omitempty"`

	Modified time.Time `json:"-"`
}

// Bucket is a bucket that may have a State.
type Bucket interface {
	Get(ctx context.Context, key string, o request.ReadOptions) (request.Value, error)
	UpdateWith(ctx context.Context, key string, merge func([]request.Sibling) (request.Merged, error)) (request.Receipt, error)
}

// Read returns the state of a bucket.
func Read(ctx context.Context, b Bucket) (State, error) {
	return FromValue(b.Get(ctx, Key, request.ReadOptions{}))
}

// FromValue returns the state for the results of a get of Key.
func FromValue(value request.Value, err error) (State, error) {
	if err != nil && !request.IsAbsent(err) {
		return State{}, fmt.Errorf("read the state of the claims: %w", err)
	}
	return decode(value.Siblings), nil
}

// Summary returns what every token may know of the state.
func (s State) Summary() wire.Claims {
	return wire.Claims{Exist: !s.Modified.IsZero(), Records: s.Records}
}

// decode returns the zero State for a value that is none, which errs towards a repair.
func decode(siblings []request.Sibling) State {
	var state State
	if len(siblings) != 1 || json.Unmarshal(siblings[0].Data, &state) != nil {
		return State{}
	}
	state.Modified = siblings[0].Modified

	// The key's TTL alone would not end the hold of a killed import while other imports keep renewing it.
	for id, renewed := range state.Holders {
		if renewed.IsZero() {
			state.Holders[id] = state.Modified
		} else if state.Modified.Sub(renewed) > holdTTL {
			delete(state.Holders, id)
			state.IsPartial, state.Written = false, nil // nobody knows what that holder has written
		}
	}
	return state
}

// Edit changes the state of a bucket atomically, and returns the result. edit reports whether it has changed its argument.
func Edit(ctx context.Context, b Bucket, edit func(*State) bool) (state State, err error) {
	_, err = b.UpdateWith(ctx, Key, func(siblings []request.Sibling) (request.Merged, error) {
		state = decode(siblings)
		if !edit(&state) {
			return request.Merged{}, request.ErrUnchanged
		}

		ttl := request.NoTTL
		if len(state.Holders) > 0 {
			ttl = holdTTL
		}
		data, err := json.Marshal(state)
		return request.Merged{Data: data, ContentType: "application/json", TTL: ttl}, err
	})
	if err != nil {
		return State{}, fmt.Errorf("update the state of the claims: %w", err)
	}
	return state, nil
}

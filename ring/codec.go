package ring

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// maxStateBytes limits the encoded cluster state. 1,000 nodes and 16,384 partitions take about 2 MiB.
const maxStateBytes = 32 << 20

// Encode returns the canonical JSON encoding of the cluster state. It fails if the state is invalid, or has a format
// level that is too new for this release.
func (st *State) Encode() ([]byte, error) {
	if err := errors.Join(st.Editable(), st.Validate()); err != nil {
		return nil, fmt.Errorf("encode cluster state: %w", err)
	}
	raw, err := json.Marshal(st)
	if err != nil {
		return nil, fmt.Errorf("encode cluster state: %w", err)
	}
	return raw, nil
}

// Decode parses and validates an encoded cluster state. Unknown fields are ignored, but preserved in Raw. The result
// retains raw, which the caller must not modify.
func Decode(raw []byte) (*State, error) {
	if len(raw) > maxStateBytes {
		return nil, fmt.Errorf("decode cluster state: %d bytes, want at most %d", len(raw), maxStateBytes)
	}
	if longestList(raw) > maxPartitions {
		return nil, fmt.Errorf("decode cluster state: a list has more than %d entries, or is nested too deeply", maxPartitions)
	}

	st := &State{}
	if err := json.Unmarshal(raw, st); err != nil {
		return nil, fmt.Errorf("decode cluster state: %w", err)
	}
	if err := st.Validate(); err != nil {
		return nil, fmt.Errorf("decode cluster state: %w", err)
	}

	st.raw = raw
	st.name = Name{Era: st.Era, Version: st.Version, Hash: HashOf(raw)}
	st.buildIndexes()
	return st, nil
}

// maxNestingDepth is above the JSON nesting depth of any valid cluster state.
const maxNestingDepth = 16

// longestList returns the number of entries in the longest JSON array or object, at any depth. Decode limits this
// number before it unmarshals, because a two-byte entry can allocate a hundred bytes. The result is meaningless for
// invalid JSON.
func longestList(raw []byte) int {
	longest := 0
	depth := 0
	var commas [maxNestingDepth]int // commas seen in each open array or object, by nesting depth
	for i := 0; i < len(raw) && depth < maxNestingDepth; i++ {
		switch raw[i] {
		case '"':
			// Skip the string, which may contain brackets and commas.
			for i++; i < len(raw) && raw[i] != '"'; i++ {
				if raw[i] == '\\' {
					i++
				}
			}
		case '[', '{':
			depth++
			if depth < maxNestingDepth {
				commas[depth] = 0
			}
		case ']', '}':
			depth = max(0, depth-1)
		case ',':
			commas[depth]++
			longest = max(longest, commas[depth])
		}
	}

	if depth == maxNestingDepth {
		return maxPartitions + 1
	}
	return longest + 1
}

// Seal validates and encodes an edited cluster state, and returns an immutable copy that has a Name and lookup indexes.
// Nodes install only sealed states.
func (st *State) Seal() (*State, error) {
	raw, err := st.Encode()
	if err != nil {
		return nil, err
	}
	return Decode(raw)
}

// Raw returns the cluster state as encoded for Paxos, or nil before Seal. The caller must not modify it.
func (st *State) Raw() []byte { return st.raw }

// Name returns the identity of the cluster state: its era, version and hash. It is zero before Seal.
func (st *State) Name() Name { return st.name }

// Editable returns an error if the format level is too new for this release to edit.
func (st *State) Editable() error {
	if st.Format > Level {
		return fmt.Errorf("cluster state version %d has format level %d, but this node supports only level %d; upgrade it first", st.Version, st.Format, Level)
	}
	return nil
}

// Clone returns a copy of the cluster state that may be edited and then passed to Seal. It shares only the access
// tokens and the fields of indexes with st, which are never modified in place.
func (st *State) Clone() *State {
	c := *st
	c.raw = nil
	c.name = Name{}
	c.buckets = nil
	c.members = nil

	c.Secret = append([]byte(nil), st.Secret...)
	c.Members = append([]Member(nil), st.Members...)
	c.Voters = append([]NodeID(nil), st.Voters...)
	c.Buckets = append([]Bucket(nil), st.Buckets...)
	c.Expelled = append([]NodeID(nil), st.Expelled...)
	c.Indexes = slices.Clone(st.Indexes)
	c.Left = slices.Clone(st.Left)
	c.LeftNames = slices.Clone(st.LeftNames)
	c.Levels = maps.Clone(st.Levels)
	c.Staged = cloneSteps(st.Staged)

	if st.Change != nil {
		change := *st.Change
		change.Steps = cloneSteps(change.Steps)
		c.Change = &change
	}
	if st.Forced != nil {
		forced := *st.Forced
		forced.Lost = slices.Clone(forced.Lost)
		forced.Returned = slices.Clone(forced.Returned)
		c.Forced = &forced
	}

	c.Layout = make([]Entry, len(st.Layout))
	for i, e := range st.Layout {
		e.Serving = append([]NodeID(nil), e.Serving...)
		e.Next = append([]NodeID(nil), e.Next...)
		e.Former = append([]NodeID(nil), e.Former...)
		c.Layout[i] = e
	}
	return &c
}

func cloneSteps(steps []Step) []Step {
	steps = slices.Clone(steps)
	for i, s := range steps {
		if s.Member != nil {
			member := *s.Member
			steps[i].Member = &member
		}
		if s.Zone != nil {
			zone := *s.Zone
			steps[i].Zone = &zone
		}
	}
	return steps
}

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
func (d *State) Encode() ([]byte, error) {
	if err := errors.Join(d.Editable(), d.Validate()); err != nil {
		return nil, fmt.Errorf("encode cluster state: %w", err)
	}
	raw, err := json.Marshal(d)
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

	d := &State{}
	if err := json.Unmarshal(raw, d); err != nil {
		return nil, fmt.Errorf("decode cluster state: %w", err)
	}
	if err := d.Validate(); err != nil {
		return nil, fmt.Errorf("decode cluster state: %w", err)
	}

	d.raw = raw
	d.name = Name{Era: d.Era, Version: d.Version, Hash: HashOf(raw)}
	d.buildIndexes()
	return d, nil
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
func (d *State) Seal() (*State, error) {
	raw, err := d.Encode()
	if err != nil {
		return nil, err
	}
	return Decode(raw)
}

// Raw returns the cluster state as encoded for Paxos, or nil before Seal. The caller must not modify it.
func (d *State) Raw() []byte { return d.raw }

// Name returns the identity of the cluster state: its era, version and hash. It is zero before Seal.
func (d *State) Name() Name { return d.name }

// Editable returns an error if the format level is too new for this release to edit.
func (d *State) Editable() error {
	if d.Format > Level {
		return fmt.Errorf("cluster state version %d has format level %d, but this node supports only level %d; upgrade it first", d.Version, d.Format, Level)
	}
	return nil
}

// Clone returns a copy of the cluster state that may be edited and then passed to Seal. It shares only the access
// tokens with d, which are never modified in place.
func (d *State) Clone() *State {
	c := *d
	c.raw = nil
	c.name = Name{}
	c.buckets = nil
	c.members = nil

	c.Secret = append([]byte(nil), d.Secret...)
	c.Members = append([]Member(nil), d.Members...)
	c.Voters = append([]NodeID(nil), d.Voters...)
	c.Buckets = append([]Bucket(nil), d.Buckets...)
	c.Expelled = append([]NodeID(nil), d.Expelled...)
	c.Left = slices.Clone(d.Left)
	c.Levels = maps.Clone(d.Levels)
	c.Staged = cloneSteps(d.Staged)

	if d.Change != nil {
		change := *d.Change
		change.Steps = cloneSteps(change.Steps)
		c.Change = &change
	}
	if d.Forced != nil {
		forced := *d.Forced
		forced.Lost = slices.Clone(forced.Lost)
		forced.Returned = slices.Clone(forced.Returned)
		c.Forced = &forced
	}

	c.Layout = make([]Entry, len(d.Layout))
	for i, e := range d.Layout {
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

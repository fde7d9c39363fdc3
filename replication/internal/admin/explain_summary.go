package admin

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/internal/datapath/read"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/causal/document"
)

// This file summarizes a key for "henge explain" and the web console. It has no rules of its own for what is visible: like a
// get, it merges copies with causal.Join, selects their versions with Object.Live, and renders those with read.Render.

// nodeCopy is what one node contributes to a read.
type nodeCopy struct {
	name   string
	object *causal.Object
}

// summarizer holds the responses of a key's nodes.
type summarizer struct {
	keyPlacement
	now int64

	primaries []nodeCopy        // of the replicas that serve reads and have responded
	fallbacks []nodeCopy        // of the fallbacks that have responded, in preference order
	silent    []string          // the replicas that serve reads and have not responded
	merged    *causal.Object    // the merge of all responses
	data      map[string][]byte // by sibling ID; except in a document, the objects have checksums instead of values
}

// summarize returns the summary of a key, and the result of a read for each R.
func summarize(k keyPlacement, nodes []ring.NodeID, seen []inspectionResult, now int64) (*request.KeySummary, []request.WouldAnswer, error) {
	s := &summarizer{keyPlacement: k, now: now, data: make(map[string][]byte)}
	for i, id := range nodes {
		s.addResponse(id, &seen[i])
	}

	current, err := s.render(s.merged)
	if err != nil {
		return nil, nil, err
	}
	if len(s.primaries) == 0 && s.merged == nil {
		current.State = request.KeyUnknown
	}
	conflicts, err := s.conflictsOf(s.merged)
	if err != nil {
		return nil, nil, err
	}
	summary := &request.KeySummary{
		KeyContent: s.withData(current), At: time.UnixMilli(now).UTC(), Text: s.describe(current, conflicts), Conflicts: conflicts,
	}

	// Compare each replica's own copy with the merge.
	fields := newFieldList(current.fields)
	for _, replica := range s.primaries {
		own, err := s.render(replica.object)
		if err != nil {
			return nil, nil, fmt.Errorf("the copy of %s: %w", replica.name, err)
		}
		ownConflicts, err := s.conflictsOf(replica.object)
		if err != nil {
			return nil, nil, fmt.Errorf("the copy of %s: %w", replica.name, err)
		}

		text := replica.name + " is behind: "
		switch {
		case !own.equal(current):
			text += describeDifference(own, current, fields.compare(replica.name, own.fields))
		case !slices.EqualFunc(ownConflicts, conflicts, isSameConflict):
			text += "it has the same fields, but not the same conflicts."
		default:
			continue
		}
		summary.Behind = append(summary.Behind, request.OutdatedReplica{KeyContent: s.withData(own), Name: replica.name, Text: text})
	}
	summary.Fields = fields.states

	answers := s.simulateReads(current)
	summary.Reads = s.describeReads(answers)
	return summary, answers, nil
}

func (s *summarizer) addResponse(id ring.NodeID, seen *inspectionResult) {
	name, role := s.state.NameOf(id), s.roleOf(id)
	servesReads := slices.Contains(s.replicas, id)
	if seen.err != nil {
		if servesReads {
			s.silent = append(s.silent, name)
		}
		return
	}

	// Some copies come without their values, so equal siblings must be recognized by checksum in all of them.
	object := seen.copyFor(role)
	switch {
	case !s.get.Accepts(object):
		object = nil
	case object.Policy != causal.Merge:
		for i := range object.Siblings {
			if version := &object.Siblings[i]; !version.Stripped {
				s.data[version.Dot.ID()] = version.Value
			}
		}
		object = seen.withChecksums(object)
	}

	s.merged = causal.Join(s.merged, object)
	if servesReads {
		s.primaries = append(s.primaries, nodeCopy{name, object})
	} else if role == request.Fallback {
		s.fallbacks = append(s.fallbacks, nodeCopy{name, object})
	}
}

// rendering is what a get would return from an object. Except in a document, the data of its values is their checksum.
type rendering struct {
	request.KeyContent
	fields []document.Field
}

func (s *summarizer) render(o *causal.Object) (r rendering, err error) {
	live := o.Live(s.now)
	if len(live) == 0 {
		r.State = stateOfMiss(o)
		return r, nil
	}

	value, err := read.Render(s.get.Bucket, o, live)
	if err != nil {
		return r, err
	}
	for _, v := range value.Siblings {
		r.Values = append(r.Values, request.ValueState{
			ID: v.ID, ContentType: v.ContentType, Meta: v.Meta, Modified: v.Modified, Expires: v.Expires, Size: v.Size, Data: v.Data,
		})
	}

	switch {
	case o.Policy == causal.Merge:
		r.State = request.KeyDocument
		r.fields, err = document.ForReads.Fields(o, live)
	case len(live) > 1:
		r.State = request.KeySiblings
	default:
		r.State = request.KeyValue
	}
	return r, err
}

// conflictsOf returns the fields of o that were set concurrently, or nil if o is not a document.
func (s *summarizer) conflictsOf(o *causal.Object) ([]request.FieldConflict, error) {
	if o == nil || o.Policy != causal.Merge {
		return nil, nil
	}
	data, err := document.ForReads.Conflicts(o.Live(s.now))
	if err != nil {
		return nil, err
	}
	var byPath map[string][]json.RawMessage
	if err := json.Unmarshal(data, &byPath); err != nil {
		return nil, err
	}

	var conflicts []request.FieldConflict
	for _, path := range slices.Sorted(maps.Keys(byPath)) {
		conflict := request.FieldConflict{Path: path}
		for _, value := range byPath[path] {
			conflict.Values = append(conflict.Values, string(value))
		}
		conflicts = append(conflicts, conflict)
	}
	return conflicts, nil
}

func isSameConflict(a, b request.FieldConflict) bool {
	return a.Path == b.Path && slices.Equal(a.Values, b.Values)
}

// stateOfMiss returns why an object has no live sibling.
func stateOfMiss(o *causal.Object) request.KeyState {
	isReclaimed := func(s causal.Sibling) bool { return s.Tombstone && s.Expiry != 0 }
	switch {
	case o == nil:
		return request.KeyAbsent
	case len(o.Live(0)) > 0, slices.ContainsFunc(o.Siblings, isReclaimed):
		return request.KeyExpired
	}
	return request.KeyDeleted
}

// equal reports whether two gets return the same. The ID of a document is ignored, because garbage collection changes it.
func (r rendering) equal(other rendering) bool {
	sameValue := func(a, b request.ValueState) bool {
		return a.Expires.Equal(b.Expires) && bytes.Equal(a.Data, b.Data) && (a.ID == b.ID || r.State == request.KeyDocument)
	}
	sameField := func(a, b document.Field) bool { return fieldValueOf(a) == fieldValueOf(b) }
	return slices.EqualFunc(r.Values, other.Values, sameValue) && slices.EqualFunc(r.fields, other.fields, sameField)
}

// withData returns the content of r with the data of its values, or without if they are too large.
func (s *summarizer) withData(r rendering) request.KeyContent {
	size := 0
	for _, v := range r.Values {
		size += v.Size
	}

	values := slices.Clone(r.Values)
	for i := range values {
		if size > request.MaxExplainedBytes {
			values[i].Data = nil
		} else if r.State != request.KeyDocument {
			values[i].Data = bytes.Clone(s.data[values[i].ID]) // the store's cache may share it
		}
	}
	return request.KeyContent{State: r.State, Values: values}
}

// describe says what the key holds, and which replicas that leaves out.
func (s *summarizer) describe(r rendering, conflicts []request.FieldConflict) string {
	var text string
	switch r.State {
	case request.KeyUnknown:
		return "It is unknown whether the key has a value, because none of its replicas has responded."
	case request.KeyAbsent:
		text = "The key has no value."
	case request.KeyDeleted:
		text = "The key was deleted."
	case request.KeyExpired:
		text = "The key has expired."
	case request.KeyValue:
		text = "The key has one value."
	case request.KeySiblings:
		text = fmt.Sprintf("The key has %d siblings from concurrent writes. A put with the context of a read replaces them.", len(r.Values))
	case request.KeyDocument:
		text = "The key has a document with " + humanize.Count(len(r.fields), "field") + "."
	}

	if len(conflicts) > 0 {
		text += " Concurrent writes conflict in " + humanize.Count(len(conflicts), "field") + "."
	}

	// A node that is cut off may not have learned of a new bucket.
	_, hasBucket := s.state.Bucket(s.name.Bucket)
	if len(s.silent) > 0 {
		text += fmt.Sprintf(" %s did not respond, and may have other versions.", humanize.List(s.silent))
	} else if !hasBucket && r.State == request.KeyAbsent {
		text += " Its bucket does not exist."
	}
	return text
}

// describeDifference says what an outdated replica holds instead of the current content.
func describeDifference(own, current rendering, differingFields int) string {
	shared := 0
	for _, v := range own.Values {
		if slices.ContainsFunc(current.Values, func(c request.ValueState) bool { return c.ID == v.ID }) {
			shared++
		}
	}

	switch {
	case own.State == request.KeyAbsent:
		return "it does not have the key."
	case own.State == request.KeyDeleted:
		return "it has only an earlier delete."
	case own.State == request.KeyExpired:
		return "its copy has expired."
	case own.State == request.KeyDocument && len(current.Values) == 0:
		return "it still has a document."
	case differingFields > 0:
		return humanize.Count(differingFields, "field") + " " + humanize.Plural(differingFields, "differs", "differ") + "."
	case own.State == request.KeyDocument, shared == len(own.Values) && shared == len(current.Values):
		return "it has another expiry."
	case shared == len(own.Values):
		return fmt.Sprintf("it has %d of the %d siblings.", shared, len(current.Values))
	case len(own.Values) == 1:
		return "it has an outdated value."
	}
	return fmt.Sprintf("it has %d siblings, %d of them outdated.", len(own.Values), len(own.Values)-shared)
}

// fieldList collects the fields of a document, and how replicas differ in them.
type fieldList struct {
	states []request.FieldState
	index  map[string]int // into states, by path
}

func newFieldList(current []document.Field) *fieldList {
	l := &fieldList{index: make(map[string]int)}
	for _, f := range current {
		l.add(f.Path, fieldValueOf(f))
	}
	return l
}

func (l *fieldList) add(path string, v request.FieldValue) {
	l.index[path] = len(l.states)
	l.states = append(l.states, request.FieldState{FieldValue: v, Path: path})
}

// compare records the fields in which a replica's document differs, and returns their number.
func (l *fieldList) compare(replica string, fields []document.Field) (differing int) {
	own := make(map[string]request.FieldValue, len(fields))
	for _, f := range fields {
		own[f.Path] = fieldValueOf(f)
		if _, isListed := l.index[f.Path]; !isListed {
			l.add(f.Path, request.FieldValue{})
		}
	}

	for i := range l.states {
		state := &l.states[i]
		if own[state.Path] == state.FieldValue {
			continue
		}
		outdated := request.OutdatedField{FieldValue: own[state.Path], Name: replica}
		outdated.Missing = elementsOnlyIn(state.JSON, outdated.JSON)
		outdated.Extra = elementsOnlyIn(outdated.JSON, state.JSON)
		state.Behind = append(state.Behind, outdated)
		differing++
	}
	return differing
}

func fieldValueOf(f document.Field) request.FieldValue {
	v := request.FieldValue{Type: f.Type, JSON: string(f.JSON)}
	if f.Expiry != 0 {
		v.Expires = time.UnixMilli(f.Expiry).UTC()
	}
	if f.FirstExpiry != f.Expiry {
		v.FirstExpiry = time.UnixMilli(f.FirstExpiry).UTC()
	}
	return v
}

// elementsOnlyIn returns the elements of the JSON value a that b lacks, or nil unless both are arrays.
func elementsOnlyIn(a, b string) (only []string) {
	var inA, inB []json.RawMessage
	areArrays := strings.HasPrefix(a, "[") && strings.HasPrefix(b, "[")
	if !areArrays || json.Unmarshal([]byte(a), &inA) != nil || json.Unmarshal([]byte(b), &inB) != nil {
		return nil
	}

	isInB := make(map[string]bool, len(inB))
	for _, element := range inB {
		isInB[string(element)] = true
	}
	for _, element := range inA {
		if !isInB[string(element)] {
			only = append(only, string(element))
		}
	}
	return only
}

package document

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hengedb/henge/internal/jsonscan"
)

// Every release applies the edits of an update by stage, and within a stage by path. An update is accepted only if that has
// the same result as the order in which its caller has listed them. It suffices that each pair of edits which the node swaps
// commutes, because swaps of neighbours then turn one order into the other. Edits commute if neither path is at or below
// the other, if both only remove, or if one adds members to a set and the other removes different ones.

// stage is a part of an Update, in the order in which a node applies them.
type stage int

const (
	stageRestore stage = iota
	stagePatch
	stageDrop
	stageSet
	stageRemove
	stageAdd
	stageInc
)

// String returns the name of the part in JSON.
func (s stage) String() string {
	return [...]string{"restore", "patch", "drop", "set", "remove", "add", "inc"}[s]
}

// edit is one change that an update lists.
type edit struct {
	stage   stage
	path    string            // in client syntax; unused by a restore or patch
	patch   []byte            // compact
	members []json.RawMessage // to add or remove
}

// Combine returns one update that has the effect of the given ones in their order, or ErrInvalid if there is none.
func Combine(updates []Update) (*Update, error) {
	var all Update
	var edits []edit
	for i := range updates {
		u := &updates[i]
		if u.Patch != nil && all.Patch != nil {
			return nil, fmt.Errorf("%w: an update can have only one merge patch; combine them, or send the second in another call", ErrInvalid)
		}
		for text := range u.Inc {
			if all.Inc[text] != nil {
				return nil, fmt.Errorf("%w: duplicate inc of %q", ErrInvalid, text)
			}
		}

		all.Restore = cmp.Or(u.Restore, all.Restore)
		all.Patch = append(all.Patch, u.Patch...)
		all.Drop = append(all.Drop, u.Drop...)
		copyPaths(&all.Set, u.Set)
		copyPaths(&all.Inc, u.Inc)
		copyPaths(&all.TTL, u.TTL)
		appendMembers(&all.Remove, u.Remove)
		appendMembers(&all.Add, u.Add)
		edits = u.appendEdits(edits)
	}
	return &all, checkSwaps(edits, listRemedy)
}

func copyPaths[V any](to *map[string]V, from map[string]V) {
	if *to == nil {
		*to = from
		return
	}
	maps.Copy(*to, from)
}

func appendMembers(to *map[string][]json.RawMessage, from map[string][]json.RawMessage) {
	if *to == nil {
		*to = from
		return
	}
	for text, members := range from {
		(*to)[text] = append((*to)[text], members...)
	}
}

// appendEdits appends the edits of u in the order in which a node applies them.
func (u *Update) appendEdits(edits []edit) []edit {
	start := len(edits)
	if u.Restore != nil {
		edits = append(edits, edit{stage: stageRestore})
	}
	if u.Patch != nil {
		edits = append(edits, edit{stage: stagePatch, patch: compactJSON(u.Patch)})
	}
	for _, text := range u.Drop {
		edits = append(edits, edit{stage: stageDrop, path: text})
	}
	for text := range u.Set {
		edits = append(edits, edit{stage: stageSet, path: text})
	}
	for text, members := range u.Remove {
		edits = append(edits, edit{stage: stageRemove, path: text, members: members})
	}
	for text, members := range u.Add {
		edits = append(edits, edit{stage: stageAdd, path: text, members: members})
	}
	for text := range u.Inc {
		edits = append(edits, edit{stage: stageInc, path: text})
	}

	slices.SortFunc(edits[start:], compareEdits)
	return edits
}

// listEdits returns the edits of u in the order of the compact JSON from which it was decoded.
func (u *Update) listEdits(encoded []byte) (edits []edit) {
	for part, changes := range children(encoded) {
		addPaths := func(s stage, members map[string][]json.RawMessage) {
			for text := range children(changes) {
				edits = append(edits, edit{stage: s, path: text, members: members[text]})
			}
		}

		switch strings.ToLower(part) { // encoding/json ignores the case of field names
		case "restore":
			edits = (&Update{Restore: u.Restore}).appendEdits(edits)
		case "patch":
			edits = append(edits, edit{stage: stagePatch, patch: changes})
		case "drop":
			for _, text := range children(changes) {
				if text[0] == '"' {
					edits = append(edits, edit{stage: stageDrop, path: string(jsonscan.Unquote(text))})
				}
			}
		case "set":
			addPaths(stageSet, nil)
		case "remove":
			addPaths(stageRemove, u.Remove)
		case "add":
			addPaths(stageAdd, u.Add)
		case "inc":
			addPaths(stageInc, nil)
		}
	}
	return edits
}

func compareEdits(a, b edit) int {
	return cmp.Or(cmp.Compare(a.stage, b.stage), strings.Compare(a.path, b.path))
}

// The remedies for edits that a node would swap. The caller may have no control over the order of an object's fields.
const (
	listRemedy   = "list it first, or send it in another call"
	objectRemedy = listRemedy + `; if your JSON encoder sorts fields, send an array of updates, such as [{"drop":…},{"add":…}]`
)

// checkOrder is checkSwaps for the edits of one JSON object.
func checkOrder(edits []edit) error { return checkSwaps(edits, objectRemedy) }

// checkSwaps returns ErrInvalid if a node would apply one of the edits before an earlier one with which it does not commute.
func checkSwaps(edits []edit, remedy string) error {
	if slices.IsSortedFunc(edits, compareEdits) {
		return nil
	}

	var located []locatedEdit
	for _, e := range edits {
		var err error
		if located, err = appendLocated(located, e); err != nil {
			return err
		}
	}

	// Only these paths are indexed, because an entry for each of their ancestors would take far more memory than the update.
	history := make(editHistory)
	for _, e := range located {
		history[e.at] = &earlierEdits{}
	}
	for _, e := range located {
		if swapped := history.record(e); swapped != 0 {
			return fmt.Errorf("%w: %s %.100q would be applied before an edit of the same field that precedes it; %s", ErrInvalid, e.stage, e.at, remedy)
		}
	}
	return nil
}

// locatedEdit is an edit with its parsed path, or one field of a merge patch.
type locatedEdit struct {
	edit
	at path
}

func appendLocated(located []locatedEdit, e edit) ([]locatedEdit, error) {
	if e.stage == stageRestore {
		return append(located, locatedEdit{edit: e}), nil
	}
	if e.stage == stagePatch {
		return appendPatchFields(located, "", e.patch)
	}
	p, err := parsePath(e.path)
	return append(located, locatedEdit{e, p}), err
}

// appendPatchFields appends each field that a merge patch writes or removes below p.
func appendPatchFields(located []locatedEdit, p path, patch []byte) (_ []locatedEdit, err error) {
	if err := p.validate(); err != nil {
		return nil, err
	}
	if isLeaf(patch) && p != "" {
		return append(located, locatedEdit{edit{stage: stagePatch}, p}), nil
	}

	for name, value := range children(patch) {
		if located, err = appendPatchFields(located, p.childPath(name), value); err != nil {
			return nil, err
		}
	}
	return located, nil
}

// stageMask is a set of stages, with one bit for each.
type stageMask uint8

// earlierEdits describes the edits of one path that checkSwaps has passed.
type earlierEdits struct {
	at, below stageMask // the stages of the edits at the path, and of those below it
	added     *jsonSet
}

type editHistory map[path]*earlierEdits

// record adds an edit, and returns the stages of the earlier edits that a node would apply after it with another result.
func (h editHistory) record(e locatedEdit) stageMask {
	// Find the stages of the earlier edits at, below and above the path, and add this one.
	own := stageMask(1) << e.stage
	earlier := h[e.at]
	overlapping := earlier.at | earlier.below
	earlier.at |= own
	for i := range len(e.at) {
		if e.at[i] != '/' {
			continue
		}
		if ancestor := h[e.at[:i]]; ancestor != nil {
			overlapping |= ancestor.at
			ancestor.below |= own
		}
	}

	// Of these, the node applies the later stages after this edit, and also the sets below a set.
	swapped := overlapping &^ (own<<1 - 1)
	switch e.stage {
	case stageSet:
		swapped |= earlier.below & own
	case stageDrop:
		swapped &^= 1 << stageRemove
	case stageRemove:
		wasAdded := func(member json.RawMessage) bool { return earlier.added.has(compactJSON(member)) }
		if earlier.added != nil && !slices.ContainsFunc(e.members, wasAdded) {
			swapped &^= 1 << stageAdd
		}
	case stageAdd:
		earlier.added = cmp.Or(earlier.added, newJSONSet[[]byte](nil))
		for _, member := range e.members {
			earlier.added.add(member, 0)
		}
	default:
	}
	return swapped
}

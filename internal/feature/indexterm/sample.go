package indexterm

import (
	"cmp"
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/hengedb/henge/internal/isotime"
	"github.com/hengedb/henge/internal/jsonscan"
	"github.com/hengedb/henge/ring"
)

// Sample describes how well an index fits some values of its bucket. Nodes exchange it as JSON.
type Sample struct {
	Values    int        `json:"values"`
	Omissions []Omission `json:"omissions,omitempty"` // the most frequent comes first
	// Sparse describes one of the values that lack the first field. They are not among Omissions, because a sparse index
	// leaves them out on purpose. A value that has the field in another case is an omission, and one whose field is null or
	// whose array is empty is neither.
	Sparse Omission `json:"sparse,omitzero"`
	// MissingType is the type that the last field appears to need, if it has none.
	MissingType string `json:"missing_type,omitempty"`
	// ZeroTimeField is a field of the type time in which some value has Go's zero time, and so has probably no time at all.
	ZeroTimeField string `json:"zero_time_field,omitempty"`
}

// Omission describes the values that an index leaves out for one cause.
type Omission struct {
	Count   int    `json:"count"`
	Cause   string `json:"cause"`   // quotes no key or value, so it may be logged
	Example string `json:"example"` // quotes both
	// IsListed means that only the conditions on the field omit the values, because it is optional.
	IsListed bool `json:"listed,omitempty"`
}

// Omitted returns the number of values in s.Omissions.
func (s Sample) Omitted() (n int) {
	for _, o := range s.Omissions {
		n += o.Count
	}
	return n
}

// Examine returns the Sample of the given keys and values.
func (ix *Index) Examine(values iter.Seq2[string, []byte]) (s Sample) {
	last := &ix.fields[len(ix.fields)-1]
	var lastFields [][]byte
	for key, value := range values {
		s.Values++
		omission, isSparse := ix.explainOmission(key, value)
		known := slices.IndexFunc(s.Omissions, func(o Omission) bool { return o.Cause == omission.Cause })

		switch {
		case omission.Count == 0:
			s.ZeroTimeField = cmp.Or(s.ZeroTimeField, ix.findZeroTime(key, value))
			visitPath(value, last.path, func(found []byte) bool {
				if !last.isTagged || found[0] == '"' { // a tagged field sorts JSON numbers correctly
					lastFields = append(lastFields, found)
				}
				return len(lastFields) < maxElementsPerValue*s.Values
			})
		case isSparse:
			s.Sparse = omission
		case known >= 0:
			s.Omissions[known].Count++
		default:
			s.Omissions = append(s.Omissions, omission)
		}
	}

	slices.SortStableFunc(s.Omissions, func(a, b Omission) int { return cmp.Compare(b.Count, a.Count) })
	if last.kind == kindString {
		s.MissingType = inferType(lastFields)
	}
	return s
}

// findZeroTime returns the name of a field of the type time in which the value has Go's zero time, or "" if there is none.
func (ix *Index) findZeroTime(key string, value []byte) string {
	for _, f := range ix.fields {
		if f.kind != kindTime {
			continue
		}

		zero, _ := f.encode("0001-01-01T00:00:00Z") // every level reads this layout
		isZero := false
		f.visitComponents(key, value, func(component string) bool {
			isZero = component == zero
			return !isZero
		})
		if isZero {
			return f.name
		}
	}
	return ""
}

// maxElementsPerValue bounds the array elements from which Examine infers a type, as an average over the values.
const maxElementsPerValue = 8

// explainOmission says why the index leaves out a value or one of its elements. The result is zero if it does not, or if
// the first field is null or selects the elements of an empty array, which shows that the path is right.
// An optional field is reported only if it has another type or spelling.
func (ix *Index) explainOmission(key string, value []byte) (_ Omission, isSparse bool) {
	if !json.Valid(value) {
		return Omission{Count: 1, Cause: "the value is not JSON", Example: fmt.Sprintf("key %q", key)}, false
	}

	fields := ix.fields
	if fields[0].name == ring.PartitionField { // every key has it, so the next field makes the index sparse
		fields = fields[1:]
	}
	for i, f := range fields {
		found, isOmitted := f.findOmitted(value)
		if !isOmitted {
			continue
		}

		example := fmt.Sprintf("key %q", key)
		if found != nil && isScalar(found) {
			example += fmt.Sprintf(", which has %.64q", jsonscan.Unquote(found))
		}

		// Go's decoder ignores case, so a program reads such a value as if it had the field.
		if spelling := findSpelling(value, f.path); found == nil && spelling != nil {
			cause := fmt.Sprintf("field %q is missing, while %q is present (paths are case-sensitive)", f.name, strings.Join(spelling, "/"))
			return Omission{1, cause, example, f.isOptional}, false
		}
		if f.isOptional && isBlank(found) {
			continue
		}
		if i == 0 && (string(found) == "null" || found == nil && f.hasEmptyArray(value)) {
			return Omission{}, false
		}
		return Omission{1, fmt.Sprintf("field %q %s", f.name, f.describeOmitted(found)), example, f.isOptional}, i == 0 && isBlank(found)
	}
	return Omission{}, false
}

// findOmitted reports whether the field has no component, or an element of another type. It also returns the JSON that is
// to blame, which is nil if the field is missing.
func (f *field) findOmitted(value []byte) (omitted []byte, isOmitted bool) {
	hasComponent := false
	visitPath(value, f.path, func(found []byte) bool {
		if isScalar(found) && f.encode.accepts(string(jsonscan.Unquote(found))) {
			hasComponent = true
			return true
		}
		omitted = found
		return isBlank(found)
	})
	return omitted, !hasComponent || !isBlank(omitted)
}

// findSpelling returns a path that differs from the given one at most in case, and at which value is not blank. It returns
// nil if there is none.
func findSpelling(value []byte, path []string) (spelling []string) {
	switch {
	case isBlank(value):
		return nil
	case len(path) == 0:
		return []string{}
	}

	var fields map[string]json.RawMessage
	_ = json.Unmarshal(value, &fields) // anything but an object has no names

	for _, name := range append(slices.Sorted(maps.Keys(fields)), wildcard) {
		if spelling != nil || !strings.EqualFold(name, path[0]) {
			continue
		}
		visitPath(value, []string{name}, func(child []byte) bool {
			if rest := findSpelling(child, path[1:]); rest != nil {
				spelling = append([]string{name}, rest...)
			}
			return spelling == nil
		})
	}
	return spelling
}

// hasEmptyArray reports whether a wildcard of the field applies to an empty array or object, or to null, which is how Go
// writes a nil slice.
func (f *field) hasEmptyArray(value []byte) bool {
	hasContent := func(found []byte) bool {
		return isScalar(found) || !visitPath(found, []string{wildcard}, func([]byte) bool { return false })
	}
	for i, name := range f.path {
		if name == wildcard && !visitPath(value, f.path[:i], hasContent) {
			return true
		}
	}
	return false
}

// isBlank reports whether a field is missing, null, or the empty string, which stands for null in CSV.
func isBlank(found []byte) bool { return found == nil || found[0] == 'n' || string(found) == `""` }

// describeOmitted completes a sentence about the field, given the result of findOmitted.
func (f *field) describeOmitted(found []byte) string {
	switch {
	case found == nil:
		return "is missing (paths are case-sensitive and written like address/city, and Go's omitempty drops 0 and false)"
	case isBlank(found):
		return "is null or empty"
	case found[0] == '[':
		return fmt.Sprintf("is an array (%q selects its elements)", f.name+"/*")
	case found[0] == '{':
		return fmt.Sprintf("is an object (%q selects one of its fields, such as S or N in an item from DynamoDB)", f.name+"/NAME")
	}
	return f.describeMismatch(string(jsonscan.Unquote(found)))
}

// inferType returns the type that most of the JSON values have, or "" if they can be sorted as text.
func inferType(values [][]byte) string {
	var numbers []string
	times := 0
	hasUnquoted := false
	for _, value := range values {
		text := string(jsonscan.Unquote(value))
		if _, isNumber := encodeNumber(text); isNumber {
			numbers = append(numbers, text)
			hasUnquoted = hasUnquoted || value[0] != '"'
		} else if _, layout, isTime := isotime.Parse(text); isTime && !layout.IsDate() {
			times++
		}
	}

	// Strings of digits may be postal codes or padded IDs, so they count only if their order as text is wrong.
	slices.Sort(numbers)
	isOrdered := slices.IsSortedFunc(numbers, func(a, b string) int {
		a, _ = encodeNumber(a)
		b, _ = encodeNumber(b)
		return strings.Compare(a, b)
	})

	switch {
	case 2*times > len(values):
		return kindTime
	case 2*len(numbers) > len(values) && (hasUnquoted || !isOrdered):
		return kindNumber
	}
	return ""
}

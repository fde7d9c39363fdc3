package indexterm

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/hengedb/henge/ring"
)

// Selection is the entries that a query selects. They can lie in several ranges, because a condition is text, and so
// applies both to the numbers and to the strings of a field without a type.
type Selection struct {
	Ranges []Range // at least one; disjoint, and sorted as they are stored, in the direction of the query

	headFields int // the number of components in a head, if the ranges of several heads are merged; see order.go

	// Numbers with a common prefix are not adjacent, so Ranges also covers numbers that lack this one.
	numberPrefix string
	position     int // of the field that must have it
}

// Contains reports whether the query selects an entry.
func (s Selection) Contains(entry string) bool {
	if !slices.ContainsFunc(s.Ranges, func(r Range) bool { return r.contains(entry) }) {
		return false
	}
	if s.numberPrefix == "" {
		return true
	}

	number, isNumber := strings.CutPrefix(componentAt(entry, s.position), numberTag)
	return !isNumber || hasNumberPrefix(number, s.numberPrefix)
}

// hasNumberPrefix reports whether a number's component, without its tag, matches a prefix. If the component lacks the
// number's text, any spelling without an exponent counts, so 1.5 begins with "1.50".
func hasNumberPrefix(component, prefix string) bool {
	if _, text, hasText := strings.Cut(component, numberEnd); hasText {
		return strings.HasPrefix(text, prefix)
	}
	return strings.HasPrefix(formatNumber(component)+strings.Repeat("0", len(prefix)), prefix)
}

func componentAt(entry string, position int) string {
	return strings.SplitN(entry, componentEnd, position+2)[position]
}

// Select returns the entries whose first fields have the given values, and whose next field is in next. Its errors do not
// quote the values, which can be as secret as keys.
func (ix *Index) Select(equal []string, next Range) (s Selection, err error) {
	n := len(equal)
	hasBounds := next != Range{Reverse: next.Reverse}
	switch {
	case n > len(ix.fields) || n == len(ix.fields) && hasBounds:
		return s, fmt.Errorf("it has conditions on more fields than the index has: %q", ix.Fields)
	case next.Prefix != "" && ix.fields[n].kind != kindString:
		return s, fmt.Errorf("field %q is a %s, which has no prefix; use from and before", ix.fields[n].name, ix.fields[n].kind)
	}

	// Each value that reads as a number can double the heads, of which an index of four fields thus has at most 16.
	heads := []string{""}
	for i, text := range equal {
		components, err := ix.fields[i].equalComponents(text)
		if err != nil {
			return s, err
		}

		var longer []string
		for _, head := range heads {
			for _, component := range components {
				longer = append(longer, head+component+componentEnd)
			}
		}
		heads = longer
	}
	if len(heads) > 1 {
		s.headFields = n
	}

	tails := []Range{{}}
	if hasBounds {
		if tails, err = ix.fields[n].componentRanges(next); err != nil {
			return s, err
		}
		if ix.fields[n].isTagged {
			s.numberPrefix, s.position = next.Prefix, n
		}
	}

	for _, head := range heads {
		for _, tail := range tails {
			r := Range{Prefix: head + tail.Prefix, From: componentEnd, Reverse: next.Reverse} // above the overflow entries
			if tail.From != "" {
				r.From = head + tail.From
			}
			if tail.Before != "" {
				r.Before = head + tail.Before
			}
			s.Ranges = append(s.Ranges, r)
		}
	}
	if next.Reverse {
		slices.Reverse(s.Ranges)
	}
	return s, nil
}

// encodeCondition encodes the text of a condition by the field's type, without a tag.
func (f *field) encodeCondition(text string) (string, error) {
	component, ok := f.encode(text)
	space := strings.LastIndexByte(text, ' ')
	switch {
	case len(text) >= maxTextBytes:
		return "", fmt.Errorf("the value for field %q has %d bytes: want at most %d", f.name, len(text), maxTextBytes-1)
	case !ok && space >= 0 && f.encode.accepts(text[:space]+"+"+text[space+1:]):
		return "", fmt.Errorf("the value for field %q is not %s; in a URL, write + as %%2B", f.name, descriptions[f.kind])
	case !ok:
		return "", fmt.Errorf("the value for field %q %s", f.name, f.describeMismatch(text))
	}

	// A slash ends a partition key, as in the parts that kv.KeyString and kv.KeyInt return.
	if whole, hasSlash := strings.CutSuffix(component, "/"); hasSlash && f.name == ring.PartitionField {
		return whole + componentEnd, nil
	}
	return component, nil
}

// equalComponents returns the components that are equal to a text, in ascending order.
func (f *field) equalComponents(text string) ([]string, error) {
	component, err := f.encodeCondition(text)
	if !f.isTagged {
		return []string{strings.TrimSuffix(component, componentEnd)}, err
	}

	// A text such as the postal code 01067 is no spelling of a JSON number, and so must not find 1067.
	if number, isNumber := f.encodeTaggedNumber(text); isNumber && (!f.ignoresSpelling || json.Valid([]byte(text))) {
		return []string{number, stringTag + component}, err
	}
	return []string{stringTag + component}, err
}

// componentRanges returns the ranges of the components that can meet the conditions, in ascending order.
func (f *field) componentRanges(conditions Range) (_ []Range, err error) {
	r := conditions
	for _, condition := range []*string{&r.Prefix, &r.From, &r.Before} {
		if *condition == "" {
			continue
		}
		if *condition, err = f.encodeCondition(*condition); err != nil {
			return nil, err
		}
	}

	if f.isTagged {
		r.Prefix = stringTag + r.Prefix
		r.From = stringTag + r.From
		if r.Before != "" {
			r.Before = stringTag + r.Before
		}
		return append(numberRanges(conditions), r), nil
	}

	if f.isOptional {
		r.From = max(r.From, minComponent)
	}
	return []Range{r}, nil
}

// endOfNumbers is above all components with numberTag, and below those with stringTag.
const endOfNumbers = numberTag + "~"

// numberRanges returns the ranges of the numbers that can meet the conditions on a field without a type. No number is
// within a bound that is not a number.
func numberRanges(conditions Range) (ranges []Range) {
	from, isFromNumber := encodeNumber(conditions.From)
	before, isBeforeNumber := encodeNumber(conditions.Before)
	if conditions.From != "" && !isFromNumber || conditions.Before != "" && !isBeforeNumber {
		return nil
	}

	for _, r := range numbersWithPrefix(conditions.Prefix) {
		r.From = max(r.From, numberTag+from)
		if isBeforeNumber {
			r.Before = min(r.Before, numberTag+before)
		}
		if r.From < r.Before {
			ranges = append(ranges, r)
		}
	}
	return ranges
}

// numberPrefixPattern matches the beginnings of JSON numbers. It captures the digits of those without a minus sign.
var numberPrefixPattern = regexp.MustCompile(`^(?:|-.*|([0-9]+)\.?([0-9]*)(?:[eE][-+]?[0-9]*)?)$`)

const (
	maxPrefixDigits  = 18 // of the significant digits that narrow the ranges; they fit a uint64 with room to add 1
	maxIntegerDigits = 20 // of the numbers that get a range of their own; enough for 64-bit IDs
)

// numbersWithPrefix returns ascending ranges that cover all numbers whose text begins with prefix. For "12", those are
// [1.2, 1.3), [12, 13), [120, 130) and so on. The numbers below and above these are rarely selected by a prefix, so each of
// the two groups gets one range, whose entries the replicas filter without reading values.
func numbersWithPrefix(prefix string) []Range {
	match := numberPrefixPattern.FindStringSubmatch(prefix)
	if match == nil {
		return nil
	}
	digits := strings.TrimLeft(match[1]+match[2], "0")
	digits = digits[:min(len(digits), maxPrefixDigits)]
	leading, err := strconv.ParseUint(digits, 10, 64)
	if err != nil { // the prefix is empty, negative or zero
		return []Range{{From: numberTag, Before: endOfNumbers}}
	}

	bound := func(mantissa uint64, exponent int) string {
		number, _ := encodeNumber(fmt.Sprintf("%de%d", mantissa, exponent)) // always a number
		return numberTag + number
	}
	ranges := []Range{{From: bound(0, 0), Before: bound(1, 0)}}
	for width := 1; width <= maxIntegerDigits; width++ {
		ranges = append(ranges, Range{From: bound(leading, width-len(digits)), Before: bound(leading+1, width-len(digits))})
	}
	return append(ranges, Range{From: bound(1, maxIntegerDigits), Before: endOfNumbers})
}

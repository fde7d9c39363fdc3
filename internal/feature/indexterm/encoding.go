package indexterm

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/hengedb/henge/internal/isotime"
	"github.com/hengedb/henge/internal/jsonscan"
)

// This file encodes the text of a field as a component, whose byte order is the order of the field's type.

// The types of fields.
const (
	kindString = "string"
	kindNumber = "number"
	kindTime   = "time"
)

var descriptions = map[string]string{kindNumber: "a decimal number", kindTime: "a time such as 2026-12-01 or 2026-12-01T09:30:00Z"}

// encoder returns the component of a text, if that has the encoder's type.
type encoder func(text string) (component string, ok bool)

// encoderFor returns the encoder of a type in an index with the given ring.Index.Level.
func encoderFor(kind string, level int) encoder {
	switch kind {
	case kindNumber:
		return encodeNumber
	case kindTime:
		return func(text string) (string, bool) { return encodeTime(text, level) }
	}
	return encodeString
}

func (encode encoder) accepts(text string) bool {
	_, ok := encode(text)
	return ok
}

// The components that an index has from formatlevel.CompleteIndexes on; see the package comment.
const (
	absentComponent = ""
	minComponent    = "\x02" // above componentEnd, which follows absentComponent, and at most any other component

	numberTag = "n"
	stringTag = "s"
	// numberEnd is lower than any digit, so that the text which follows it orders only equal numbers, such as 10 and 1e1.
	numberEnd = " "
)

// encodeJSON returns the component of a JSON value, if that has the field's type.
func (f *field) encodeJSON(value []byte) (component string, ok bool) {
	if !isScalar(value) {
		return "", false
	}

	text := string(jsonscan.Unquote(value))
	if f.isTagged && value[0] != '"' {
		if component, isNumber := f.encodeTaggedNumber(text); isNumber {
			return component, true
		}
	}

	component, ok = f.encode(text)
	if f.isTagged {
		component = stringTag + component
	}
	return component, ok
}

func (f *field) encodeTaggedNumber(text string) (string, bool) {
	number, ok := encodeNumber(text)
	if f.ignoresSpelling {
		return numberTag + number, ok
	}
	return numberTag + number + numberEnd + text, ok
}

// describeMismatch completes a sentence about a text that the field cannot encode, without quoting it.
func (f *field) describeMismatch(text string) string {
	if f.kind == kindTime {
		if _, layout, isTime := isotime.Parse(text); isTime {
			return fmt.Sprintf("is a time in a form that this index is too old to read (recreate the index at format level %d or later)", layout.Level)
		}
		if _, isNumber := encodeNumber(text); isNumber {
			return "is not a time but a number (Unix times need the type :number)"
		}
	}
	return "is not " + descriptions[f.kind]
}

// maxTextBytes is where strings are truncated. Queries accept only shorter ones, so their comparisons stay exact.
const maxTextBytes = 256

var stringEscaper = strings.NewReplacer("\x00", "\x02\x02", "\x01", "\x02\x03", "\x02", "\x02\x04")

func encodeString(text string) (string, bool) {
	return stringEscaper.Replace(text[:min(len(text), maxTextBytes)]), true
}

const (
	exponentBits = 12   // allows exponents from -2048 to 2047, far beyond those of a float64
	exponentBias = 5000 // gives all of them exponentSize digits
	exponentSize = 4
)

// encodeNumber encodes a decimal number exactly, as its sign, its exponent and its significant digits.
func encodeNumber(text string) (string, bool) {
	unsigned, isNegative := strings.CutPrefix(text, "-")
	mantissa, power, hasPower := strings.Cut(strings.ToLower(unsigned), "e")
	if !hasPower {
		power = "0"
	}
	exponent, err := strconv.ParseInt(power, 10, exponentBits)
	whole, fraction, _ := strings.Cut(mantissa, ".")
	digits := whole + fraction
	isDecimal := digits != "" && strings.Trim(digits, "0123456789") == ""
	if err != nil || !isDecimal || len(text) >= maxTextBytes {
		return "", false
	}

	digits = strings.TrimLeft(digits, "0")
	if digits == "" {
		return "=", true
	}
	magnitude := strconv.Itoa(exponentBias+int(exponent)+len(digits)-len(fraction)) + strings.TrimRight(digits, "0")
	if !isNegative {
		return ">" + magnitude, true
	}

	// The nines' complement reverses the order, and the terminator sorts -1 after -1.5.
	return "<" + ninesComplement(magnitude) + "~", true
}

func ninesComplement(digits string) string {
	return strings.Map(func(r rune) rune { return '0' + '9' - r }, digits)
}

// formatNumber returns the number that encodeNumber has encoded, with a decimal point but no exponent, as in "42." or "0.5".
func formatNumber(component string) string {
	if component == "=" {
		return "0."
	}

	sign, magnitude := "", component[1:]
	if component[0] == '<' {
		sign = "-"
		magnitude = ninesComplement(strings.TrimSuffix(magnitude, "~"))
	}
	biased, _ := strconv.Atoi(magnitude[:exponentSize]) // encodeNumber has written it
	wholeDigits := biased - exponentBias
	digits := magnitude[exponentSize:]

	if wholeDigits <= 0 {
		return sign + "0." + strings.Repeat("0", -wholeDigits) + digits
	}
	digits += strings.Repeat("0", max(0, wholeDigits-len(digits)))
	return sign + digits[:wholeDigits] + "." + digits[wholeDigits:]
}

// secondsBias gives the Unix times of the years 0 to 9999 twelve digits.
const secondsBias = 2e11

// encodeTime encodes an instant as its seconds and their fraction, if an index of the given level reads its layout.
func encodeTime(text string, level int) (string, bool) {
	t, layout, ok := isotime.Parse(text)
	if !ok || layout.Level > level {
		return "", false
	}
	fraction := strconv.Itoa(1e9 + t.Nanosecond())[1:]
	return strconv.FormatInt(t.Unix()+secondsBias, 10) + strings.TrimRight(fraction, "0"), true
}

package term

import (
	"strconv"
	"strings"
	"time"
)

// This file encodes the text of a field as a component, whose byte order is the order of the field's type.

// The types of fields.
const (
	kindString = "string"
	kindNumber = "number"
	kindTime   = "time"
)

var (
	encoders     = map[string]func(string) (string, bool){kindString: encodeString, kindNumber: encodeNumber, kindTime: encodeTime}
	descriptions = map[string]string{kindNumber: "a decimal number", kindTime: "a time such as 2026-12-01 or 2026-12-01T09:30:00Z"}
)

// maxTextBytes is where strings are truncated. Queries accept only shorter ones, so their comparisons stay exact.
const maxTextBytes = 256

var stringEscaper = strings.NewReplacer("\x00", "\x02\x02", "\x01", "\x02\x03", "\x02", "\x02\x04")

func encodeString(text string) (string, bool) {
	return stringEscaper.Replace(text[:min(len(text), maxTextBytes)]), true
}

const (
	exponentBits = 12   // allows exponents from -2048 to 2047, far beyond those of a float64
	exponentBias = 5000 // gives all of them four digits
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
	return "<" + strings.Map(func(r rune) rune { return '0' + '9' - r }, magnitude) + "~", true
}

// secondsBias gives the Unix times of the years 0 to 9999 twelve digits.
const secondsBias = 2e11

var timeLayouts = []string{time.RFC3339, "2006-01-02T15:04:05", time.DateOnly}

// encodeTime encodes an instant as its seconds and their fraction. A time without an offset is in UTC.
func encodeTime(text string) (string, bool) {
	text = strings.ToUpper(strings.Replace(text, " ", "T", 1)) // RFC 3339 allows both variants, and SQL uses the space
	for _, layout := range timeLayouts {
		if t, err := time.Parse(layout, text); err == nil {
			fraction := strconv.Itoa(1e9 + t.Nanosecond())[1:]
			return strconv.FormatInt(t.Unix()+secondsBias, 10) + strings.TrimRight(fraction, "0"), true
		}
	}
	return "", false
}

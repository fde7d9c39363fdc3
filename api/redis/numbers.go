package redis

import (
	"math/big"
	"regexp"
	"strconv"
	"strings"
)

// These errors have the exact text of Redis, which some clients compare.
const (
	errInteger     = replyError("ERR value is not an integer or out of range")
	errFloat       = replyError("ERR value is not a valid float")
	errInfiniteSum = replyError("ERR increment would produce NaN or Infinity")
)

// parseInteger accepts only the canonical decimal form, as Redis does.
func parseInteger(arg []byte) (int64, error) {
	n, err := strconv.ParseInt(string(arg), 10, 64)
	if err != nil || strconv.FormatInt(n, 10) != string(arg) {
		return 0, errInteger
	}
	return n, nil
}

func addIntegers(a, b int64) (int64, error) {
	sum := a + b
	if b > 0 && sum < a || b < 0 && sum > a {
		return 0, errorf("increment or decrement would overflow")
	}
	return sum, nil
}

// Redis adds floats as the 80-bit long double of x86-64, and prints 17 decimals. With a float64, 0.1 + 0.2 would be
// 0.30000000000000004 instead of 0.3, so we use a big.Float with the same precision and range.
const (
	floatPrecision   = 64 // bits of the mantissa
	minFloatExponent = -16444
	maxFloatExponent = 16384
	floatDecimals    = 17
	maxFloatLen      = 5119 // bytes of a number's text
)

// floatSyntax matches a decimal number, or infinity as its first group.
var floatSyntax = regexp.MustCompile(`^[+-]?(?i:(inf|infinity)|(?:\d+\.?\d*|\.\d+)(?:e[+-]?0*\d{1,5})?)$`)

// parseFloat parses a decimal number or infinity. It rejects a finite number outside the range of a long double.
func parseFloat(text []byte) (*big.Float, error) {
	if len(text) > maxFloatLen {
		return nil, errFloat
	}
	match := floatSyntax.FindSubmatch(text)
	if match == nil {
		return nil, errFloat
	}
	if match[1] != nil {
		return new(big.Float).SetInf(text[0] == '-'), nil
	}

	f, _, err := big.ParseFloat(string(text), 10, floatPrecision, big.ToNearestEven)
	if err != nil || f.MantExp(nil) < minFloatExponent || f.MantExp(nil) > maxFloatExponent {
		return nil, errFloat
	}
	return f, nil
}

// addFloats returns a + b as text, without an exponent or trailing zeros.
func addFloats(a, b *big.Float) (string, error) {
	if a.IsInf() || b.IsInf() {
		return "", errInfiniteSum
	}
	sum := new(big.Float).Add(a, b)
	if sum.MantExp(nil) > maxFloatExponent {
		return "", errInfiniteSum
	}

	text := strings.TrimRight(sum.Text('f', floatDecimals), "0")
	text = strings.TrimSuffix(text, ".")
	if text == "-0" {
		return "0", nil
	}
	return text, nil
}

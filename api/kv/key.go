package kv

import (
	"fmt"
	"math"
	"time"

	"github.com/hengedb/henge/internal/feature/indexes"
)

// KeyString encodes a string as one part of a key. Concatenate it with other parts, such as [KeyTime] and [KeyInt]:
//
//	key := kv.KeyString(customer) + kv.KeyTime(placed) + kv.KeyInt(id)
//
// Such keys sort by their first part, then by the second, and so on, and their leading parts are a prefix for a scan.
// Each part ends with its only slash, so the first is the partition key in a bucket that has those.
//
// "alice" becomes "alice!/". With a slash alone, it would sort after "alice-2".
func KeyString(s string) string { return indexes.KeyString(s) }

// KeyInt encodes an integer as one part of a key; see [KeyString]. It has 20 digits whatever its type. A negative number
// is a minus sign and its distance from the lowest int64.
func KeyInt[T ~int | ~int8 | ~int16 | ~int32 | ~int64 | ~uint | ~uint8 | ~uint16 | ~uint32 | ~uint64](n T) string {
	if n < 0 {
		return indexes.KeyNegative(int64(n))
	}
	return indexes.KeyUint(uint64(n))
}

// KeyTime encodes an instant as one part of a key; see [KeyString]. It is RFC 3339 in UTC, with nine decimal places.
func KeyTime(t time.Time) string {
	t = t.UTC()
	afterYear := t.Format("-01-02T15:04:05.000000000Z/")

	// Years without four digits sort before or after all others.
	switch year := int64(t.Year()); {
	case year < 0:
		return fmt.Sprintf("-%019d%s", year-math.MinInt64, afterYear)
	case year > 9999:
		return fmt.Sprintf("~%019d%s", year, afterYear)
	default:
		return fmt.Sprintf("%04d%s", year, afterYear)
	}
}

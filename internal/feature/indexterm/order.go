package indexterm

import (
	"bytes"
	"cmp"
	"strings"
)

// This file defines the order of a query's entries.
//
// The head of an entry is the components that the query's equalities have fixed. The value 42 for a field without a type
// selects two heads, that of the number and that of the string. Their entries are stored apart, so a merged selection orders
// entries by what follows the head, and only then by the head:
//
//	stored   (42, b)     (42, d)   ("42", a)   ("42", b)
//	merged   ("42", a)   (42, b)   ("42", b)   (42, d)

// IsMerged reports whether the order of the selection differs from that in which its entries are stored.
func (s Selection) IsMerged() bool { return s.headFields > 0 }

// InStoredOrder returns the selection with the order of release 0.14.0, which lists one head after another.
func (s Selection) InStoredOrder() Selection {
	s.headFields = 0
	return s
}

// Compare orders two entries in the direction of the query.
func (s Selection) Compare(a, b string) int { return compareEntries(s, a, b, strings.Compare) }

// CompareBytes is Compare for the entries in messages, which it does not copy.
func (s Selection) CompareBytes(a, b []byte) int { return compareEntries(s, a, b, bytes.Compare) }

func compareEntries[T string | []byte](s Selection, a, b T, compare func(a, b T) int) int {
	if s.Ranges[0].Reverse {
		a, b = b, a
	}
	headA, restA := cutHead(a, s.headFields)
	headB, restB := cutHead(b, s.headFields)
	return cmp.Or(compare(restA, restB), compare(headA, headB))
}

// cutHead splits an entry after the given number of components, or at its end if it has fewer.
func cutHead[T string | []byte](entry T, components int) (head, rest T) {
	end := 0
	for ; components > 0 && end < len(entry); end++ {
		if entry[end] == componentEnd[0] {
			components--
		}
	}
	return entry[:end], entry[end:]
}

// Between returns the part of one of s.Ranges that lies strictly between two entries, in the order of the query. Either can
// belong to another range, or be empty to set no bound. A single entry is thus a position in all ranges, which is why a
// cursor needs no more.
func (s Selection) Between(r Range, after, before string) Range {
	lower, upper := after, before
	if r.Reverse {
		lower, upper = upper, lower
	}
	head, _ := cutHead(r.Prefix, s.headFields)

	// This range can have an entry that differs from a bound only in its head, which then decides on which side it lies.
	if lower != "" {
		lowerHead, rest := cutHead(lower, s.headFields)
		from := head + rest
		if head <= lowerHead {
			from = successor(from)
		}
		r.From = max(r.From, from)
	}
	if upper != "" {
		upperHead, rest := cutHead(upper, s.headFields)
		end := head + rest
		if head < upperHead {
			end = successor(end)
		}
		r.Before = min(cmp.Or(r.Before, end), end)
	}
	return r
}

// successor returns the lowest string above s.
func successor(s string) string { return s + "\x00" }

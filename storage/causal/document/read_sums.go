package document

import (
	"maps"
	"slices"
	"strconv"

	"github.com/hengedb/henge/storage/causal"
)

// A put with a causal context has to know the numbers that its client has read. The history alone does not prove them: it may
// have lost a part of a reset, and a reset can have cancelled increments that the client has not read, or has read as cancelled
// by a concurrent reset. A client that has read 1 may then put 2, which must not pass for the sum that was reset. This file keeps
// the invariant:
//
//	A put takes a number for unchanged only if the sums that it has reconstructed have the checksum in its context.
//
// A wrong choice of records can thus cause a rejection, but no wrong result.

// pathSums maps the hash of a path to a sum of counters.
type pathSums map[uint64]int64

// checksum returns causal.Summary.Sums. Contexts contain it, so it must never change.
func (sums pathSums) checksum() (checksum uint64) {
	for path, sum := range sums {
		checksum += causal.HashPair(path, uint64(sum))
	}
	return checksum
}

// counterSums returns the sums of the counters in d.
func (d *Document) counterSums() pathSums {
	sums := make(pathSums)
	d.root.forEachNode(func(n *node) {
		if n.hasMergeable(typeInteger) {
			sums[n.path.hash()] = sumCounters(n.entries)
		}
	})
	return sums
}

// sumCounters returns the sum of those entries that are counters, modulo 2^64.
func sumCounters(entries []entry) int64 {
	counters := slices.DeleteFunc(slices.Clone(entries), func(e entry) bool { return !e.isCounter() })
	if len(counters) == 1 && counters[0].ContentType == kindCounter { // a fold can list an increment twice
		return counters[0].sum
	}
	return (&node{entries: counters}).counterTotal().Int64()
}

// findResetSums returns what others have cancelled of the counters that a put's client has read, given what remains of that
// read and the records of the counters that they have removed since. It reports false if the checksum in the context confirms no
// choice of those.
func (w *Writer) findResetSums(seen *Document, records []causal.ReplacedEntry) (_ pathSums, ok bool) {
	if w.Read.Summary.Sums == 0 {
		return nil, w.Read.Summary != causal.Summary{}
	}

	// Usually the client has read the records that its context covers. But it may have read them as cancelled by another reset,
	// and it does not cover a fold that GC has made of its counters since.
	covered := slices.DeleteFunc(slices.Clone(records), func(r causal.ReplacedEntry) bool { return !w.Seen.Covers(r.Entry) })
	remaining := seen.counterSums()
	for _, choice := range [][]causal.ReplacedEntry{covered, nil, records} {
		read := make(pathSums)
		maps.Copy(read, remaining)
		reset := make(pathSums)
		isCounted := make(map[causal.Dot]bool) // concurrent writes can remove one counter

		for _, r := range choice {
			if isCounted[r.Entry] {
				continue
			}
			isCounted[r.Entry] = true
			read[r.Path] += r.Sum
			reset[r.Path] += r.Sum
		}
		if read.checksum() == w.Read.Summary.Sums {
			return reset, true
		}
	}
	return nil, false
}

// isSumUnknown reports whether the client may have read other counters at a path than those of had and w.resetSums. The put
// then sets the number. That happens only if its context has no summary, or its coordinator has missed a part of the read.
func (w *Writer) isSumUnknown(had *node, records []causal.ReplacedEntry) bool {
	if w.hasAllSums {
		return false
	}
	return slices.ContainsFunc(records, isCounterRecord) || w.Read.Summary.Sums != 0 && had.hasMergeable(typeInteger)
}

func isCounterRecord(r causal.ReplacedEntry) bool { return r.Kind == causal.ReplacedCounter }

// hasLostPartOfNumber is hasLostPart for a whole number, which is compared with a sum.
func (w *Writer) hasLostPartOfNumber(had *node, at path, records []causal.ReplacedEntry) bool {
	_, wasReset := w.resetSums[at.hash()]
	return wasReset || w.isSumUnknown(had, records) || w.shownRegisters(had, records) != nil
}

// isNumberAsRead is isAsRead for a whole number. The client has read the sum of a register, if there was one, of the counters
// that remain, and of those that were reset. That sum fits into 64 bits, or the read would be ambiguous, so it does not matter if
// the subtraction wraps around.
func (w *Writer) isNumberAsRead(had *node, at path, number int64, records []causal.ReplacedEntry) bool {
	if w.isSumUnknown(had, records) {
		return false
	}

	resetSum, wasReset := w.resetSums[at.hash()]
	start := strconv.AppendInt(nil, number-resetSum-sumCounters(had.entries), 10)
	if registers := w.shownRegisters(had, records); registers != nil {
		return slices.Contains(registers, hashValue(at, start))
	}

	// A value of another type may have hidden the number from the client.
	if !wasReset || had.hasFields() || had.hasMergeable(typeArray) {
		return false
	}
	if register := had.latestRegister(); register != nil {
		return newJSONSet([][]byte{register.json}).has(start)
	}
	return string(start) == "0"
}

// wholeNumber is Whole for any compact JSON value.
func wholeNumber(value []byte) (number int64, ok bool) {
	if first := value[0]; first != '-' && (first < '0' || first > '9') {
		return 0, false
	}
	number, err := Whole(string(value))
	return number, err == nil
}

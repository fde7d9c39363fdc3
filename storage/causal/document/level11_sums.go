package document

import (
	"maps"
	"slices"
	"strconv"

	"github.com/hengedb/henge/storage/causal"
)

// A put with a context of format level 11 has to know the numbers that its client has read. The history alone does not prove
// them: it may have lost a part of a reset, and a reset can have cancelled increments that the client has not read, or has read
// as cancelled by a concurrent reset. A client that has read 1 may then put 2, which must not pass for the sum that was reset.
// This file keeps the invariant:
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

// findResetSums returns what others have cancelled of the counters that a put's client has read, given what remains of that
// read and the records of the counters that they have removed since. It reports false if the checksum in the context confirms no
// choice of those.
func (b *historyBaseline) findResetSums(seen *Document, records []causal.ReplacedEntry) (_ pathSums, ok bool) {
	if b.summary.Sums == 0 {
		return nil, b.summary != causal.Summary{}
	}

	// Usually the client has read the records that its context covers. But it may have read them as cancelled by another reset,
	// and it does not cover a fold that GC has made of its counters since.
	covered := slices.DeleteFunc(slices.Clone(records), func(r causal.ReplacedEntry) bool { return !b.w.Seen.Covers(r.Entry) })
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
		if read.checksum() == b.summary.Sums {
			return reset, true
		}
	}
	return nil, false
}

// isSumUnknown reports whether the client may have read other counters at a path than those that remain and b.resetSums. The put
// then sets the number. That happens only if its context has no summary.
func (b *historyBaseline) isSumUnknown(records []causal.ReplacedEntry) bool {
	return !b.hasAllSums && slices.ContainsFunc(records, isCounterRecord)
}

func isCounterRecord(r causal.ReplacedEntry) bool { return r.Kind == causal.ReplacedCounter }

// hasLostPartOfNumber is hasLostPart for a whole number, which is compared with a sum.
func (b *historyBaseline) hasLostPartOfNumber(had *node, at path, records []causal.ReplacedEntry) bool {
	_, wasReset := b.resetSums[at.hash()]
	return wasReset || b.isSumUnknown(records) || b.shownRegisters(had, records) != nil
}

// isNumberAsRead is isAsRead for a whole number. The client has read the sum of a register, if there was one, of the counters
// that remain, and of those that were reset. That sum fits into 64 bits, or the read would be ambiguous, so it does not matter if
// the subtraction wraps around.
func (b *historyBaseline) isNumberAsRead(had *node, at path, number int64, records []causal.ReplacedEntry) bool {
	if b.isSumUnknown(records) {
		return false
	}

	resetSum, wasReset := b.resetSums[at.hash()]
	start := strconv.AppendInt(nil, number-resetSum-sumCounters(had.entries), 10)
	if registers := b.shownRegisters(had, records); registers != nil {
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

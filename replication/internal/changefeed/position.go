package changefeed

import (
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"sort"
	"time"

	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// logPosition is how far one member's change log has been read. It has two timestamps: the field "at" for ordinary
// records, and the field "copies" for records of versions that the member received in a rebalance. The second never
// exceeds the first, and is rewound when a member is removed, so that writes copied from that member are not missed.
type logPosition struct {
	at, copies causal.Stamp
	mark       recordMark // if not 0, the last record that has been read of those with the timestamp copies
	// The feed has read nothing from this change log yet. If the log starts later than this position, the feed may
	// therefore skip ahead to its start instead of treating it as truncated.
	maySkipToStart bool
}

// advanceTo returns the read position that results from reading all change log records older than the given timestamp.
func (p logPosition) advanceTo(at causal.Stamp) logPosition {
	return logPosition{at: max(p.at, at), copies: at}
}

// advanceBetween returns the position between two consecutive records.
func (p logPosition) advanceBetween(last, next storage.Change) logPosition {
	p = p.advanceTo(next.At)
	if last.At == next.At {
		p.mark = markOf(last)
	}
	return p
}

// firstUnread returns the index of the first of the given records, which are in the order of their log, that a reader at
// this position has not read. If the marked record is missing, all those with its timestamp are read again.
func (p logPosition) firstUnread(records []storage.Change) int {
	first := sort.Search(len(records), func(i int) bool { return records[i].At >= p.copies })
	for i := first; p.mark != 0 && i < len(records) && records[i].At == p.copies; i++ {
		if markOf(records[i]) == p.mark {
			return i + 1
		}
	}
	return first
}

// A recordMark is a hash that identifies a record among those with the same timestamp. A write and its renewal can share
// one, and so can copies and the keys that expire together. Without marks, a consumer whose limit is below the number of
// such records would never get past them.
type recordMark uint64

// markOf returns a mark of 60 bits, so that the cursor's sum of a timestamp and a mark cannot overflow.
func markOf(record storage.Change) recordMark {
	h := fnv.New64a()
	_, _ = fmt.Fprint(h, record.Key, record.Dots, record.Renewal, record.Expiry, record.Copied) // cannot fail; it prints what Renewal points to
	return recordMark(h.Sum64()%(1<<60) + 1)
}

// memberPositions has the read position in each member's change log.
type memberPositions map[ring.NodeID]logPosition

// uniformPositions returns the same change log read position for every member.
func uniformPositions(state *ring.State, p logPosition) memberPositions {
	ps := make(memberPositions, len(state.Members))
	for _, m := range state.Members {
		ps[m.ID] = p
	}
	return ps
}

func (ps memberPositions) countMarks() (count int) {
	for _, p := range ps {
		if p.mark != 0 {
			count++
		}
	}
	return count
}

func (ps memberPositions) hasRemovedMember(state *ring.State) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(ps)), func(id ring.NodeID) bool { return !state.IsMember(id) })
}

// minTimestamp returns the earliest read position in any member's change log.
func (ps memberPositions) minTimestamp() causal.Stamp {
	low := ^causal.Stamp(0)
	for _, p := range ps {
		low = min(low, p.copies)
	}
	return low
}

// updateMembers adapts a feed's read positions in the members' change logs to a new list of members.
//
// A new member's log may be the only record of some writes, so the feed must read it from before all of them. The old
// replicas that took part in such a write already knew of the new member. If the feed had read their logs after the
// write, it would have learned of that member from their responses. At least one of the feed's positions therefore
// predates the write, so the new member's log is read from the lowest position, less maxSkew.
//
// A removed member's log may likewise have been the only record of some writes. A rebalance has since copied those
// writes to other nodes, which logged them as copies, under the original write time. The feed therefore reads the
// records of copies in all logs again, from the position that it had reached in the removed member's log.
func (ps memberPositions) updateMembers(members []ring.Member, maxSkew time.Duration) {
	lowest := ps.minTimestamp()
	departedAt := ^causal.Stamp(0)
	for id, p := range ps {
		if !slices.ContainsFunc(members, func(m ring.Member) bool { return m.ID == id }) {
			departedAt = min(departedAt, p.copies)
			delete(ps, id)
		}
	}

	for _, m := range members {
		p, known := ps[m.ID]
		if !known {
			begin := causal.StampOf(lowest.Time().Add(-maxSkew))
			p = logPosition{at: begin, copies: begin}
		}
		if departedAt <= p.copies {
			p.copies = departedAt
			p.mark = 0 // a copy may have been logged before the marked record since
		}
		ps[m.ID] = p
	}
}

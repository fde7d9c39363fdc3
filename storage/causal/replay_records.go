package causal

import (
	"crypto/subtle"
	"slices"
)

// A write without a deadline can be replayed at any time, for example by a proxy, and then looks like a new one. A few
// later writes evict it from the recent operations, of which each can fill several. Such a write therefore also leaves a
// replay record, which plain writes do not evict.
//
// Replay records are stored among the pins, but hide no version and have a lower limit, so they cost a hot key little.
// GC removes them with the pins, but does not rewrite an object only for their sake. Their operation ID is replayPrefix
// followed by a hash of the real one, and so matches that of no version.

const (
	// maxReplayRecords bounds what the records add to each write of a key, at about 33 bytes each.
	maxReplayRecords = 16
	replayPrefix     = "\xffreplay\xff"
)

// AddReplayRecord returns o with a replay record of op, or o itself if op is not among its recent operations.
func (o *Object) AddReplayRecord(op OpID) *Object {
	version, isRecent := o.Find(op)
	if !isRecent {
		return o
	}

	next := *o
	next.addPins([]Operation{{Stamp: version.Stamp, Op: op.replayID()}})
	return &next
}

func (op OpID) replayID() (id OpID) {
	n := copy(id[:], replayPrefix)
	subtle.XORBytes(id[n:], op[:n], op[n:])
	return id
}

func isReplayRecord(pin Operation) bool { return string(pin.Op[:len(replayPrefix)]) == replayPrefix }

func (o *Object) hasReplayRecord(op OpID) bool {
	return o != nil && len(o.Pins) > 0 && o.IsPinned(op.replayID())
}

// FindReplayRecord returns the timestamp of the earliest version of op that has left a replay record.
func (o *Object) FindReplayRecord(op OpID) (_ Stamp, found bool) {
	if o == nil {
		return 0, false
	}
	for _, pin := range slices.Backward(o.Pins) {
		if pin.Op == op.replayID() {
			return pin.Stamp, true
		}
	}
	return 0, false
}

// CountPins returns the number of pins, without the replay records.
func (o *Object) CountPins() (count int) {
	if o == nil {
		return 0
	}
	for _, pin := range o.Pins {
		if !isReplayRecord(pin) {
			count++
		}
	}
	return count
}

// trimReplayRecords returns pins without the replay records beyond the newest maxReplayRecords.
func trimReplayRecords(pins []Operation) []Operation {
	if len(pins) <= maxReplayRecords || !slices.ContainsFunc(pins, isReplayRecord) {
		return pins
	}

	records := 0
	return slices.DeleteFunc(slices.Clone(pins), func(pin Operation) bool {
		if !isReplayRecord(pin) {
			return false
		}
		records++
		return records > maxReplayRecords
	})
}

package api

import (
	"crypto/sha256"
	"hash/crc32"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/replication/request"
)

const (
	// maxValueSlots and maxSlotBytes bound a client's memory to 32 MiB per feed.
	maxValueSlots = 1024
	maxSlotBytes  = 32 << 10
	// minSlotBytes is the size below which a value is a small part of its event.
	minSlotBytes = 64
)

// valueSlots has a hash of the value in each slot of a feed's client. Like the dynamic table of HPACK, it belongs to one
// response, so the node knows what the client has. See wire.ValueSlots.
type valueSlots map[int][sha256.Size]byte

// omitRepeatedValue gives the event of a change a slot if its value expires, and may therefore be renewed. It removes the
// value from the event if the slot already has it.
func (slots valueSlots) omitRepeatedValue(event *wire.Change, change request.Event) {
	if event.Sibling == nil || event.Expires.IsZero() {
		return
	}
	data := change.Value.Siblings[0].Data
	if len(data) < minSlotBytes || len(data) > maxSlotBytes {
		return
	}

	event.Slot = 1 + int(crc32.ChecksumIEEE([]byte(change.Key))%maxValueSlots)
	sum := sha256.Sum256(data)
	if slots[event.Slot] == sum {
		event.Value = nil
		event.Sibling.Base64 = nil
	}
	slots[event.Slot] = sum
}

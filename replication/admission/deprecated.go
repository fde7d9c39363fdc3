package admission

import (
	"time"

	"github.com/hengedb/henge/storage/clock"
)

// This file keeps the names that earlier releases exported.

// Deprecated: Use [MemoryBudget].
type Room = MemoryBudget

// Deprecated: Use [NewMemoryBudget].
func NewRoom(capacity int64, onChange func(by int64)) *MemoryBudget {
	return NewMemoryBudget(capacity, onChange)
}

// Deprecated: Use [MemoryBudget.Capacity].
func (b *MemoryBudget) Most() int64 { return b.Capacity() }

// Deprecated: Use [MemoryBudget.Shortages].
func (b *MemoryBudget) Short() int64 { return b.Shortages() }

// Deprecated: Use [Reservation].
type Share = Reservation

// Deprecated: Use [Reservation.SetWait].
func (r *Reservation) Bear(slot *Slot, c clock.Clock, maxWait time.Duration) {
	r.SetWait(slot, c, maxWait)
}

// Deprecated: Use [Slot].
type Seat = Slot

// Deprecated: Use [Slot.Yield].
func (s *Slot) Stall() { s.Yield() }

// Deprecated: Use [Slot.Release].
func (s *Slot) Leave() { s.Release() }

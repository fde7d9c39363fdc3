package model

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/history"
)

// replayHistory is a put with a deadline of five seconds, further puts, a replay of the first, and a read that returns
// that one again.
type replayHistory struct {
	first     Operation
	laterPuts int
	readAt    time.Duration
	faults    []evidence.Fault
}

func (h replayHistory) model(bucket string) *Model {
	var r Recorder
	record := func(o Operation) {
		o.Bucket, o.Key = bucket, "k"
		o.Ended = o.Began + time.Millisecond
		o.Outcome = history.OK
		o.Quorums = StrongQuorums
		r.ops = append(r.ops, &o)
	}

	// The later puts come so late that no other allowance lets the first one replace them.
	put := h.first
	put.LastDelivery = put.LastSent + time.Millisecond
	for i := range int64(1 + h.laterPuts) {
		put.F = history.Put
		put.ID = fmt.Sprint("n=", i)
		put.IsBlind = true
		put.ExpiresAt = Never
		if bucket == BasketBucket {
			put.F = history.Update
			put.Edit = &DocumentEdit{Sets: map[string]int64{"n": i}}
		}
		record(put)
		put = Operation{Began: seconds(138 + float64(i)/10)}
	}
	record(Operation{F: history.Get, Began: h.readAt, Shown: []Version{{ID: "n=0", Expires: Never}}})
	return New(&r, Options{Nodes: 3, Replicas: 3, Faults: h.faults})
}

// A replay may undo later writes only if each condition of its allowance holds.
func TestAllowances_RevivedReplay(t *testing.T) {
	allClocks := func(from, to, offset float64) []evidence.Fault { return slices.Repeat(clockFault(from, to, offset), 3) }
	both := []string{BasketBucket, SiblingsBucket}

	for name, tc := range map[string]struct {
		buckets   []string
		change    func(*replayHistory)
		isExcused bool
	}{
		"clocks step back": {both, func(*replayHistory) {}, true},
		"clocks that were ahead are corrected": {both, func(h *replayHistory) {
			h.faults = allClocks(50, 110, 37)
			h.first.LastDeadline += seconds(37)
		}, true},
		"right clocks":               {both, func(h *replayHistory) { h.faults = nil }, false},
		"one clock steps back":       {both, func(h *replayHistory) { h.faults = h.faults[:1] }, false},
		"clocks step ahead":          {both, func(h *replayHistory) { h.faults = allClocks(110, 200, 37) }, false},
		"clocks were always behind":  {both, func(h *replayHistory) { h.faults = allClocks(0, 200, -37) }, false},
		"step is undone in time":     {both, func(h *replayHistory) { h.faults = allClocks(110, 120, -37) }, false},
		"after the revived deadline": {both, func(h *replayHistory) { h.first.LastSent = seconds(143) }, false},
		"delayed, but not replayed":  {both, func(h *replayHistory) { h.first.IsReplayed = false }, false},
		"key remembers the write":    {both, func(h *replayHistory) { h.laterPuts = 3 }, false},
		"read before the replay":     {[]string{BasketBucket}, func(h *replayHistory) { h.readAt = seconds(139.5) }, false},
		"linearizable key":           {[]string{RegisterBucket}, func(*replayHistory) {}, false},
	} {
		for _, bucket := range tc.buckets {
			h := replayHistory{
				first:     Operation{Began: seconds(100), IsReplayed: true, LastDeadline: seconds(105), LastSent: seconds(140)},
				laterPuts: 10, readAt: seconds(150), faults: allClocks(110, 200, -37),
			}
			tc.change(&h)

			m := h.model(bucket)
			_, report := m.Check(nil)
			isCounted := m.CountExcused()[string(revivedReplay)] == 1
			if isInvalid := report.Valid() == checker.Invalid; isInvalid == tc.isExcused || isCounted != tc.isExcused {
				t.Errorf("%s, in %s: counted is %t, and the verdict is %s:\n%v", name, bucket, isCounted, report.Valid(), report)
			}
		}
	}
}

package report

import (
	"fmt"
	"slices"
	"time"

	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/history"
)

// Dimensions of the timeline in pixels, and the limit on the operations drawn.
const (
	timelineWidth = 1160
	laneHeight    = 24
	laneLabel     = 90
	headerHeight  = 24
	minBarWidth   = 4 // keeps short operations visible
	maxBars       = 600
)

// timeline is the layout of a Gantt-style chart of the operations on one key. It has one row (lane) per client and one
// per node affected by a fault.
type timeline struct {
	Width, Height int
	Left, Bottom  int
	Lanes         []timelineLane
	Bands         []timelineBar // full-height shaded bands, one per fault
	Bars          []timelineBar
	Ticks         []axisTick
	More          int // number of operations that are not drawn because they exceed maxBars

	from, to time.Duration
}

type timelineLane struct {
	Y    int
	Name string
}

type timelineBar struct {
	X, Y, W, H int
	Class      string // CSS class: ok, fail, info, down or degraded
	Colour     string // set only for the bands that show faults
	Text       string // tooltip
	Label      string // text drawn above the bar
	Marked     bool
}

type axisTick struct {
	X    int
	Text string
}

// newTimeline lays out the chart for the anomaly explanation s, over its time range plus a small margin on each side.
// It returns nil if s has no rows or no key.
func newTimeline(run evidence.Run, s *Story) *timeline {
	if len(s.Rows) == 0 || s.key == "" {
		return nil
	}
	margin := max((s.to-s.from)/10, 20*time.Millisecond)
	t := &timeline{Width: timelineWidth, Left: laneLabel, from: max(s.from-margin, 0), to: s.to + margin}

	var pairs []history.Pair
	clients := make(map[int]bool)
	for _, p := range run.History.Pairs() {
		isOnKey := p.Invoke.Bucket == s.bucket && p.Invoke.Key == s.key
		if isOnKey && p.End.T >= t.from && p.Invoke.T <= t.to {
			pairs = append(pairs, p)
			clients[p.Invoke.Process] = true
		}
	}

	// Create the lanes first, so that they are ordered by client and not by first operation.
	for _, process := range sortedKeys(clients) {
		t.laneY(clientName(process))
	}

	for _, p := range pairs {
		marked := slices.ContainsFunc(s.Rows, func(r Row) bool { return r.Marked && r.Index == p.Invoke.Index })
		if !marked && len(t.Bars) >= maxBars {
			t.More++
			continue
		}
		b := t.newBar(p.Invoke.T, p.End.T, t.laneY(clientName(p.Invoke.Process)))
		b.Class = string(p.End.Type)
		b.Text = formatSeconds(p.Invoke.T) + " " + describeOperation(p)
		b.Marked = marked
		if marked {
			b.Label = string(p.Invoke.F) + " " + p.Invoke.Value
		}
		t.Bars = append(t.Bars, b)
	}

	t.addFaults(run.Faults)

	for i := range 7 {
		at := t.from + (t.to-t.from)*time.Duration(i)/6
		t.Ticks = append(t.Ticks, axisTick{t.timeToX(at), fmt.Sprintf("%.3f s", at.Seconds())})
	}
	return t
}

func clientName(process int) string { return fmt.Sprintf("client %d", process) }

// laneY returns the y coordinate of the chart row with the given name, adding the row if necessary.
func (t *timeline) laneY(name string) (y int) {
	if i := slices.IndexFunc(t.Lanes, func(l timelineLane) bool { return l.Name == name }); i >= 0 {
		return t.Lanes[i].Y
	}
	y = headerHeight + len(t.Lanes)*laneHeight
	t.Lanes = append(t.Lanes, timelineLane{y, name})
	return y
}

// timeToX returns the x coordinate of a time, clamped to the timeline's range.
func (t *timeline) timeToX(at time.Duration) int {
	part := float64(min(max(at, t.from), t.to)-t.from) / float64(t.to-t.from)
	return laneLabel + int(part*(timelineWidth-laneLabel-10))
}

func (t *timeline) newBar(from, to time.Duration, lane int) timelineBar {
	return timelineBar{X: t.timeToX(from), W: max(t.timeToX(to)-t.timeToX(from), minBarWidth), Y: lane + 5, H: laneHeight - 10}
}

// addFaults draws each fault on the timeline chart as a full-height band, plus a bar in the row of each affected node.
func (t *timeline) addFaults(faults []evidence.Fault) {
	colours := faultBands(faults)
	for i, f := range faults {
		if f.To < t.from || f.From > t.to {
			continue
		}
		for _, node := range f.Nodes {
			b := t.newBar(f.From, f.To, t.laneY("node "+node))
			b.Class = "degraded"
			b.Text = f.Text
			b.Label = f.Kind
			if f.Down {
				b.Class = "down"
			}
			t.Bars = append(t.Bars, b)
		}
		t.Bands = append(t.Bands, timelineBar{X: t.timeToX(f.From), W: max(t.timeToX(f.To)-t.timeToX(f.From), 1), Colour: colours[i].Colour, Text: f.Text})
	}

	// The height of the bands is known only now, because the faults may have added lanes.
	t.Bottom = headerHeight + len(t.Lanes)*laneHeight
	t.Height = t.Bottom + 20
	for i := range t.Bands {
		t.Bands[i].Y = headerHeight
		t.Bands[i].H = t.Bottom - headerHeight
	}
}

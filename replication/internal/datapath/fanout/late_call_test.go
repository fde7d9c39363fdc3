package fanout

import (
	"testing"
	"time"
)

const ms = time.Millisecond

var (
	silentNode     = nodeLoad{sinceResponse: time.Hour}
	busyNode       = nodeLoad{sinceResponse: 99 * ms}
	backloggedNode = nodeLoad{isQueueing: true}
)

// Only a node that is overdue, and either silent or slower than its peers, is marked down.
func TestLateCall_Report(t *testing.T) {
	paused := func(pause, timeout time.Duration) nodeLoad {
		return nodeLoad{isSaturated: true, sinceResponse: pause, timeout: timeout}
	}

	for name, tc := range map[string]struct {
		call LateCall
		want Report
	}{
		"silent":                   {LateCall{nodeLoad: silentNode, IsOverdue: true}, ReportDown},
		"tight deadline":           {LateCall{nodeLoad: silentNode, peersHaveRoom: true}, ReportSuspect},
		"expensive call":           {LateCall{nodeLoad: silentNode, IsOverdue: true, expectsSlow: true}, ReportNothing},
		"busy":                     {LateCall{nodeLoad: busyNode, IsOverdue: true}, ReportSuspect},
		"busy, others have room":   {LateCall{nodeLoad: busyNode, IsOverdue: true, peersHaveRoom: true}, ReportDown},
		"pause":                    {LateCall{sinceResponse: 100 * ms, IsOverdue: true}, ReportDown},
		"saturated, pause":         {LateCall{nodeLoad: paused(299*ms, 100*ms), IsOverdue: true}, ReportSuspect},
		"saturated, long pause":    {LateCall{nodeLoad: paused(300*ms, 100*ms), IsOverdue: true}, ReportDown},
		"saturated, distant pause": {LateCall{nodeLoad: paused(399*ms, 200*ms), IsOverdue: true}, ReportSuspect},
	} {
		if got := tc.call.Decide().Report; got != tc.want {
			t.Errorf("%s: got report %d, want %d", name, got, tc.want)
		}
	}
}

// A request keeps its slot only while its node has, or may turn out to have, a backlog.
func TestLateCall_YieldsSlot(t *testing.T) {
	burst := nodeLoad{isSaturated: true, sinceResponse: time.Hour}
	stalled := &LateCoordinator{HasAccepted: true, SinceWrite: progressTimeout}
	progressing := &LateCoordinator{HasAccepted: true}

	for name, tc := range map[string]struct {
		call LateCall
		want bool
	}{
		"silent":                    {LateCall{nodeLoad: silentNode, isProbing: true, wasJustUp: true}, true},
		"silent behind a queue":     {LateCall{isQueueing: true, sinceResponse: time.Hour}, true},
		"backlog":                   {LateCall{nodeLoad: backloggedNode, age: time.Hour}, false},
		"slow fsyncs":               {LateCall{nodeLoad: busyNode}, true},
		"large call":                {LateCall{isLarge: true}, false},
		"busy, probe pending":       {LateCall{nodeLoad: busyNode, isProbing: true}, false},
		"burst":                     {LateCall{nodeLoad: burst, isProbing: true, wasJustUp: true, age: busyTimeout - 1}, false},
		"burst, old call":           {LateCall{nodeLoad: burst, isProbing: true, wasJustUp: true, age: busyTimeout}, true},
		"burst, node long down":     {LateCall{nodeLoad: burst, isProbing: true}, true},
		"burst, probe answered":     {LateCall{nodeLoad: burst, wasJustUp: true}, true},
		"coordinator, recent call":  {LateCall{nodeLoad: backloggedNode, Coordinator: stalled, age: progressTimeout - 1}, false},
		"coordinator has stalled":   {LateCall{nodeLoad: backloggedNode, Coordinator: stalled, age: progressTimeout}, true},
		"coordinator progresses":    {LateCall{nodeLoad: backloggedNode, Coordinator: progressing, age: progressTimeout}, false},
		"coordinator's slow fsyncs": {LateCall{nodeLoad: busyNode, Coordinator: progressing}, true},
	} {
		if got := tc.call.Decide().YieldsSlot; got != tc.want {
			t.Errorf("%s: yields: %t, want %t", name, got, tc.want)
		}
	}
}

// A coordinator that has accepted a write is awaited beyond the time of the failover, but never beyond the deadline.
func TestLateCall_MaxWait(t *testing.T) {
	for name, tc := range map[string]struct {
		coordinator LateCoordinator
		want        time.Duration
	}{
		"not accepted":   {LateCoordinator{RoundTrip: 80 * ms}, 50 * ms},
		"progressing":    {LateCoordinator{HasAccepted: true, SinceWrite: progressTimeout - 1}, 300 * ms},
		"stalled":        {LateCoordinator{HasAccepted: true, SinceWrite: progressTimeout}, 50 * ms},
		"long link":      {LateCoordinator{HasAccepted: true, SinceWrite: time.Hour, RoundTrip: 80 * ms}, 130 * ms},
		"very long link": {LateCoordinator{HasAccepted: true, SinceWrite: time.Hour, RoundTrip: 400 * ms}, 300 * ms},
	} {
		tc.coordinator.UntilFailover = 50 * ms
		tc.coordinator.UntilDeadline = 300 * ms
		if got := (LateCall{Coordinator: &tc.coordinator}).Decide().MaxWait; got != tc.want {
			t.Errorf("%s: waits for %v, want %v", name, got, tc.want)
		}
	}
}

package output

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// Layout writes the partition count of each node, the membership changes that are staged but not yet applied, and the
// progress of any rebalance.
func Layout(w io.Writer, l request.Layout) error {
	partitions := make([]int, len(l.Nodes))
	for _, row := range l.Replicas {
		for _, i := range row {
			if i >= 0 && i < len(partitions) { // bounds check, because the node index comes from the network
				partitions[i]++
			}
		}
	}

	rows := [][]string{{"NAME", "UP", "PARTITIONS", "HTTP", "ID"}}
	for i, n := range l.Nodes {
		rows = append(rows, []string{n.Name, yesNo(n.Up), fmt.Sprint(partitions[i]), orDash(n.HTTP), n.ID.String()})
	}
	lines := []string{fmt.Sprintf("cluster state %s, %d partitions", formatStateName(l.Document), l.Partitions), ""}
	lines = append(lines, paintStates(w, Align(rows), "UP")...)

	switch {
	case l.Change != nil:
		lines = append(lines, "", "layout change in progress since cluster state version "+fmt.Sprint(l.Change.Applied)+":")
		lines = append(lines, stepLines(l.Change.Steps)...)
	default:
		lines = append(lines, "", "no layout change in progress")
	}
	for _, name := range l.Left {
		lines = append(lines, name+" has left and may be switched off")
	}
	if len(l.Staged) > 0 {
		lines = append(append(lines, "", "staged:"), stepLines(l.Staged)...)
	}
	if l.Change != nil {
		lines = append(lines, changeLines(l.Change)...)
	}
	return Lines(w, lines)
}

// Plan writes what the staged membership changes would do if they were applied.
func Plan(w io.Writer, p request.Plan) error {
	rows := [][]string{{"NAME", "ZONE", "WEIGHT", "BEFORE", "AFTER", "GAINS", "LOSES", "RECEIVES", "SENDS", "FREE", ""}}
	for _, n := range p.Nodes {
		going := map[ring.Going]string{ring.Leaves: "leaving", ring.Expelled: "expelled"}[n.Going]
		rows = append(rows, []string{
			n.Name, orDash(n.Zone), fmt.Sprint(n.Weight), fmt.Sprint(n.Before), fmt.Sprint(n.After), fmt.Sprint(n.Gains), fmt.Sprint(n.Loses),
			request.Size(n.BytesIn).String(), request.Size(n.BytesOut).String(), sizeOrUnknown(n.Free), going,
		})
	}
	lines := append([]string{fmt.Sprintf("plan %s, based on cluster state %s:", p.Hash, formatStateName(p.Document))}, stepLines(p.Steps)...)
	lines = append(append(lines, ""), Align(rows)...)
	lines = append(lines,
		"",
		fmt.Sprintf("data to move: %d replicas of %d partitions, about %s, in about %s at the current rate", p.Moves, p.Partitions, request.Size(p.Bytes).String(), p.Time.Round(time.Second)),
		fmt.Sprintf("deviation from each node's fair share of partitions: %s before, %s after", formatBalance(p.Before), formatBalance(p.After)),
		fmt.Sprintf("during the change: at least %s of each partition %s online, in %s",
			humanize.Count(p.LowestReplicas, "replica"), humanize.Plural(p.LowestReplicas, "is", "are"), humanize.Count(p.LowestZones, "zone")),
	)
	if before, after := p.ReplicationBefore, p.ReplicationAfter; before != after {
		lines = append(lines,
			fmt.Sprintf("replicas of each key: %d before, %d after", before.Replicas, after.Replicas),
			fmt.Sprintf("disk use of all nodes: about %s before, %s after", request.Size(before.Bytes), request.Size(after.Bytes)),
			fmt.Sprintf("failed replicas that a majority quorum tolerates: %d before, %d after", before.Tolerates, after.Tolerates),
		)
	}
	if !p.Survives {
		lines = append(lines, "after the change: one node failure blocks layout, bucket and settings changes, but not reads and writes")
	}
	for _, text := range p.Warnings {
		lines = append(lines, "WARNING: "+text)
	}
	for _, text := range p.Refusals {
		lines = append(lines, "REJECTED: "+text)
	}
	return Lines(w, lines)
}

func formatBalance(b request.Balance) string { return fmt.Sprintf("%+.1f to %+.1f", b.Low, b.High) }

func stepLines(steps []request.LayoutStep) []string {
	lines := make([]string, 0, len(steps))
	for _, s := range steps {
		lines = append(lines, "  "+formatStep(s))
	}
	return lines
}

// formatStep formats one step of a layout change.
func formatStep(s request.LayoutStep) string {
	if s.Verb == ring.VerbReplicas {
		return fmt.Sprintf("%s %d", s.Verb, s.Replicas)
	}

	words := []string{string(s.Verb), Key(s.Node)}
	if s.Expel {
		words = append(words, "(expelled)")
	}
	if s.AllowFewerCopies {
		words = append(words, "(fewer copies allowed)")
	}
	if s.With != "" {
		words = append(words, "with", Key(s.With))
	}
	if s.Weight != 0 {
		words = append(words, fmt.Sprintf("weight=%d", s.Weight))
	}
	if s.Zone != nil {
		words = append(words, "zone="+Key(*s.Zone))
	}
	return strings.Join(words, " ")
}

// formatStateName formats a cluster state version, or "-" if there is none.
func formatStateName(name ring.Name) string {
	if name.IsZero() {
		return "-"
	}
	return name.String()
}

// sizeOrUnknown formats a size in bytes, where 0 means unknown.
func sizeOrUnknown(n int64) string {
	if n == 0 {
		return "?"
	}
	return request.Size(n).String()
}

// changeLines describes a layout change: its progress per node, what it is waiting for, and which nodes must stay up.
func changeLines(c *request.ChangeStatus) []string {
	lines := append([]string{"", ChangeText(c)}, c.Waiting...)

	rows := [][]string{{"NAME", "DONE", "TOTAL", "RECEIVED", "EXPECTED", "SENT", "RATE", "ETA", ""}}
	for _, n := range c.Nodes {
		received, expected := "-", "-"
		if !receivesNothing(n) {
			received = request.Size(n.Moved).String()
			expected = sizeOrUnknown(n.Bytes)
		}
		rows = append(rows, []string{
			n.Name, fmt.Sprint(n.Done), fmt.Sprint(n.Partitions), received, expected,
			request.Size(n.Sent).String(), request.Size(n.Rate).String() + "/s", timeLeftCell(n), stateCell(n),
		})
	}
	if len(c.Nodes) > 0 {
		lines = append(append(lines, ""), Align(rows)...)
	}

	var stay []string
	for _, n := range c.Nodes {
		if n.Going == ring.Leaves {
			stay = append(stay, "do not switch off "+n.Name+" yet: "+stayReason(n))
		}
	}
	if stay != nil {
		lines = append(lines, "")
	}
	return append(lines, stay...)
}

// ChangeText summarizes the progress of a layout change in one line.
func ChangeText(c *request.ChangeStatus) string {
	parts := []string{fmt.Sprintf("%d of %d partitions done", c.Phases[ring.PhaseSteady], c.Partitions)}
	for _, phase := range request.Phases() {
		if n := c.Phases[phase]; n > 0 && phase != ring.PhaseSteady {
			parts = append(parts, fmt.Sprintf("%d in %s", n, phase))
		}
	}
	text := strings.Join(parts, ", ")
	if c.Reverting {
		text += "; reverting"
	}
	return text
}

// NodeText summarizes one node's rebalancing progress in one line.
func NodeText(n request.ChangeNode) string {
	if n.Silent {
		return "unresponsive"
	}

	// Omit the figures that are zero or not known yet.
	parts := []string{fmt.Sprintf("%d of %d partitions", n.Done, n.Partitions)}
	if n.Moved > 0 || n.Bytes > 0 {
		text := request.Size(n.Moved).String()
		if n.Bytes > 0 {
			text += " of about " + request.Size(n.Bytes).String()
		}
		parts = append(parts, text)
	}
	if n.Sent > 0 {
		parts = append(parts, request.Size(n.Sent).String()+" sent")
	}
	if n.Rate > 0 {
		parts = append(parts, request.Size(n.Rate).String()+"/s")
	}
	if n.Left > 0 {
		parts = append(parts, "about "+timeLeftCell(n)+" left")
	}
	return strings.Join(parts, ", ")
}

// receivesNothing reports whether a node receives no data in a layout change, because it only sends data or is not
// involved.
func receivesNothing(n request.ChangeNode) bool {
	return !n.Silent && n.Bytes == 0 && n.Moved == 0 && (n.Going != "" || n.Holds > 0 || n.Partitions == 0)
}

func timeLeftCell(n request.ChangeNode) string {
	switch {
	case receivesNothing(n), n.Left == 0 && n.Done == n.Partitions && !n.Silent:
		return "-"
	case n.Left == 0:
		return "?"
	}
	return max(n.Left.Round(time.Second), time.Second).String()
}

func stateCell(n request.ChangeNode) string {
	text := map[ring.Going]string{ring.Leaves: "leaving", ring.Expelled: "expelled"}[n.Going]
	if n.Silent {
		text = strings.TrimPrefix(text+", unresponsive", ", ")
	}
	return text
}

// stayReason explains why a leaving node must stay up.
func stayReason(n request.ChangeNode) string {
	parts := []string{humanize.Count(n.Holds, "partition"), humanize.Count(n.Leftovers, "object"), humanize.Count(n.Hints, "hint")}
	if n.Leftovers >= request.MaxLeftovers {
		parts[1] += " or more"
	}
	parts = slices.DeleteFunc(parts, func(part string) bool { return strings.HasPrefix(part, "0 ") })
	switch {
	case n.Silent:
		return "it is unresponsive, so it may still hold data"
	case len(parts) == 0:
		return "the cluster has not yet confirmed that it is empty"
	}
	return "it still has " + strings.Join(parts, ", ") + " to hand off"
}

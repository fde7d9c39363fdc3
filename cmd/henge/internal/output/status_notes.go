package output

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/internal/feature/diagnosis"
	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// formatLevelNotes explains what keeps the cluster from upgrading to the newest format level, the version of its wire
// and disk formats.
func (s *Status) formatLevelNotes() []string {
	if reason := s.Views[0].Status.HeldBack; reason != "" {
		return []string{reason}
	}
	return nil
}

// layoutChangeNotes reports a layout change in progress and the nodes that must stay up for it.
func (s *Status) layoutChangeNotes() []string {
	first := s.Views[0].Status
	if !first.Changing {
		return nil
	}
	var leave []string
	for _, m := range first.Members {
		if m.Going == ring.Leaves && m.Health == healthUp { // leaving nodes that are down are reported by the diagnosis
			leave = append(leave, m.Name)
		}
	}
	if leave == nil {
		return []string{"a layout change is in progress (henge layout show)"}
	}
	slices.Sort(leave)
	return []string{"a layout change is in progress: do not switch off " + strings.Join(leave, ", ") + " yet"}
}

// forcedLayoutNotes reports a past "henge layout force", with which an operator bypassed consensus to continue without
// a permanently failed majority of the nodes. It also lists the nodes that keep copies of the cluster states that the
// forced state superseded.
func (s *Status) forcedLayoutNotes() []string {
	f := s.Views[0].Status.Forced
	if f == nil {
		return nil
	}
	names := make(map[ring.NodeID]string)
	for _, m := range s.Views[0].Status.Members {
		names[m.ID] = m.Name
	}
	lost := make([]string, len(f.Lost))
	for i, id := range f.Lost {
		lost[i] = cmp.Or(names[id], id.String())
	}
	parts := []string{fmt.Sprintf("layout forced on %s from cluster state %s without %s",
		time.UnixMilli(f.At).UTC().Format(time.RFC3339), formatStateName(f.From), strings.Join(lost, ", "))}
	for _, v := range s.respondingViews() {
		if len(v.Status.Aside) > 0 {
			parts = append(parts, fmt.Sprintf("%s keeps superseded cluster states (%d): %s", v.Name, len(v.Status.Aside), strings.Join(v.Status.Aside, ", ")))
		}
	}
	return append([]string{strings.Join(parts, "; ")}, s.orphanedBucketNotes()...)
}

// orphanedBucketNotes lists the nodes that store keys of buckets that are missing from the cluster state. This happens
// when a bucket was created in a cluster state that "henge layout force" later superseded.
func (s *Status) orphanedBucketNotes() []string {
	var lines []string
	for _, v := range s.respondingViews() {
		for _, b := range v.Status.Kept {
			lines = append(lines, fmt.Sprintf("%s keeps %d keys of bucket %s, which only the losing side created: create the bucket to recover them", v.Name, b.Keys, Key(b.Name)))
		}
	}
	return lines
}

// hintNotes reports each node's hinted handoff backlog.
func (s *Status) hintNotes() []string {
	var lines, unresponsive []string
	for _, v := range s.sortedViews() {
		if v.Status == nil {
			unresponsive = append(unresponsive, v.Name)
			continue
		}
		h := v.Status.Hints
		if h.Count == 0 {
			continue
		}

		var pending []string
		for _, t := range h.Targets {
			pending = append(pending, fmt.Sprintf("%d for %s", t.Count, cmp.Or(t.Name, t.Node.String())))
		}
		lines = append(lines, fmt.Sprintf("hints: pending on %s: %s, oldest %s",
			v.Name, humanize.List(pending), h.Oldest.Round(time.Second)))
	}

	// "None" is claimed only if every node has responded.
	if lines == nil && unresponsive == nil {
		return []string{"hints: none pending"}
	}
	if unresponsive != nil {
		lines = append(lines, fmt.Sprintf("hints: unknown for %s (no response)", humanize.List(unresponsive)))
	}
	return lines
}

// quarantineNotes reports partitions that a node has quarantined (taken out of service to rebuild them from other
// replicas), and their old data that is still on disk.
func (s *Status) quarantineNotes() []string {
	var lines []string
	for _, v := range s.respondingViews() {
		a := v.Status.SetAside
		if a.Fenced > 0 {
			lines = append(lines, fmt.Sprintf("rebuilding: %s counts as down for %d quarantined partitions until they are rebuilt", v.Name, a.Fenced))
		}
		if a.Sets > 0 {
			lines = append(lines, fmt.Sprintf("quarantine: %s keeps %d objects and %d hints (%d bytes): henge salvage list --url %s",
				v.Name, a.Objects, a.Hints, a.Bytes, humanize.ShellCommand(v.URL)))
		}
	}
	return lines
}

// pausedWorkNotes lists the nodes whose background work is paused.
func (s *Status) pausedWorkNotes() []string {
	var lines []string
	for _, v := range s.respondingViews() {
		g := v.Status.Governor
		if g == nil {
			continue
		}
		var paused []string
		for _, c := range g.Classes {
			if c.Paused {
				paused = append(paused, c.Class)
			}
		}
		if paused != nil {
			lines = append(lines, fmt.Sprintf("paused: %s on %s (henge governor resume)", strings.Join(paused, ", "), v.Name))
		}
	}
	return lines
}

// antiEntropyNotes lists the nodes that have key ranges to sync with replicas that missed writes.
func (s *Status) antiEntropyNotes() []string {
	var lines []string
	for _, v := range s.respondingViews() {
		if d := v.Status.Dirty; d.Segments > 0 {
			lines = append(lines, fmt.Sprintf("anti-entropy: %s has %d key %s to sync with replicas that missed writes, oldest %s",
				v.Name, d.Segments, humanize.Plural(d.Segments, "range", "ranges"), d.Oldest.Round(time.Second)))
		}
	}
	return lines
}

// gcNotes reports what is blocking tombstone garbage collection, with one line for each reason.
func (s *Status) gcNotes() []string {
	blocked := make(map[string][]string)
	for _, v := range s.respondingViews() {
		if d := v.Status.Deletes; d != nil {
			for _, reason := range d.Waiting {
				blocked[reason] = append(blocked[reason], v.Name)
			}
		}
	}
	var lines []string
	for _, reason := range slices.Sorted(maps.Keys(blocked)) {
		lines = append(lines, fmt.Sprintf("garbage collection is blocked on %s: %s (henge status --deletes)", humanize.List(blocked[reason]), reason))
	}
	return lines
}

// problemNotes lists members that are down, unresponsive, not ready or open to unauthenticated access, and duplicate names.
func (s *Status) problemNotes() []string {
	var lines []string
	first := s.Views[0].Status
	health := make(map[ring.NodeID]request.MemberStatus)
	for _, m := range first.Members {
		health[m.ID] = m
	}

	for _, v := range s.sortedViews() {
		switch m := health[v.ID]; {
		case v.Error == "":
		case m.Health == healthUp:
			lines = append(lines, fmt.Sprintf("no status from %s: %s", v.Name, v.Error))
		case m.Health == healthLeaving: // a member that shut down gracefully needs no note: the member table shows it as stopped
		case m.Cause != "" && m.Cause != request.CauseRefused: // no note needed: the health verdict already says why the member is down
		case m.Reason != "":
			lines = append(lines, fmt.Sprintf("%s is %s: %s", v.Name, m.Health, shortReason(m.Reason)))
		}
	}

	waiting := s.groupedNotes("not ready", func(v *request.Status) []string { return []string{diagnosis.NotReadyReason(v.Waiting)} })
	if first.Document.IsZero() || first.Expelled {
		waiting = nil // the diagnosis or an alarm already says why the node is not ready
	}
	return slices.Concat(lines, waiting, s.duplicateNameNotes(), s.groupedNotes("INSECURE", func(v *request.Status) []string { return []string{v.Exposed} }))
}

// shortReason strips the addresses from an "unreachable" reason, leaving the final cause.
func shortReason(reason string) string {
	if strings.HasPrefix(reason, "unreachable: ") {
		return reason[strings.LastIndex(reason, ": ")+2:]
	}
	return reason
}

// groupedNotes extracts messages from each node's status with the given function. It returns one line for each distinct
// non-empty message, with the label and the names of the nodes that report that message.
func (s *Status) groupedNotes(label string, messages func(*request.Status) []string) []string {
	nodes := make([]request.NodeView, len(s.Views))
	for i, v := range s.Views {
		nodes[i] = v.NodeView
	}
	lines := diagnosis.GroupByMessage(nodes, messages)
	for i := range lines {
		lines[i] = label + ": " + lines[i]
	}
	return lines
}

func (s *Status) duplicateNameNotes() []string {
	var lines []string
	members := make(map[string]int)
	for _, m := range s.Views[0].Status.Members {
		if members[m.Name]++; members[m.Name] == 2 {
			lines = append(lines, fmt.Sprintf("several members are named %s: use their IDs in commands", m.Name))
		}
	}
	return lines
}

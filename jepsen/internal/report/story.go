package report

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/history"
)

// Limits on the rows in the explanation of an anomaly (a Story), because too many obscure the cause.
const (
	maxPrecedingWrites   = 2  // writes to the key before the operation that the anomaly is about
	maxVisibilityChanges = 8  // times at which the anomaly's value appeared in responses or disappeared from them
	maxConcurrentWrites  = 8  // writes in flight at each time that the anomaly's value appeared or disappeared
	maxFaultRows         = 14 // rows for the starts and ends of faults
)

// storyBuilder explains the anomalies of one run.
type storyBuilder struct {
	run         evidence.Run
	pairs       []history.Pair
	pairByOp    map[int]int    // maps the history index of an invocation or completion to its index in storyBuilder.pairs
	explainedBy map[int]string // by operation: the checker whose section of the report already explains it
}

func newStoryBuilder(run evidence.Run) *storyBuilder {
	sb := &storyBuilder{run: run, pairs: run.History.Pairs(), pairByOp: make(map[int]int), explainedBy: make(map[int]string)}
	for i, p := range sb.pairs {
		sb.pairByOp[p.Invoke.Index] = i
		sb.pairByOp[p.End.Index] = i
	}
	return sb
}

// buildStory explains the earliest anomaly in c, since later ones are often its consequences.
func (sb *storyBuilder) buildStory(c checker.Result) *Story {
	first := slices.MinFunc(c.Anomalies, func(a, b checker.Anomaly) int { return cmp.Compare(sb.firstOpIndex(a), sb.firstOpIndex(b)) })
	s := &Story{Headline: first.Text, bucket: first.Bucket, key: first.Key}
	if first.Key != "" {
		s.Headline = fmt.Sprintf("key %s/%s: %s", first.Bucket, first.Key, first.Text)
	}

	marked := make(map[int]bool)
	var values []string // values returned by the anomaly's operations
	for _, i := range first.Ops {
		if at, known := sb.pairByOp[i]; known {
			marked[at] = true
			values = append(values, sb.pairs[at].End.Values...)
		}
	}

	// Several checkers often report the same operation, which is explained only once.
	shown := maps.Clone(marked)
	var lastChange time.Duration
	if subject, ok := sb.subjectPair(marked); ok {
		if earlier := sb.explainedBy[subject]; earlier != "" {
			s.Headline += fmt.Sprintf(" (explained under %q)", earlier)
			return s
		}
		sb.explainedBy[subject] = c.Checker

		var related []int
		related, lastChange = sb.relatedPairs(subject, values)
		for _, at := range related {
			shown[at] = true
		}
	}

	// If only a final read shows that a value has disappeared, the faults before that read are the likely cause.
	sb.addOperationRows(s, shown, marked)
	s.to = max(s.to, lastChange)
	sb.addFaultRows(s)
	return s
}

// firstOpIndex returns the history index of an anomaly's first operation, by which anomalies are sorted. Anomalies
// without operations sort last.
func (sb *storyBuilder) firstOpIndex(a checker.Anomaly) int {
	if len(a.Ops) == 0 {
		return len(sb.run.History)
	}
	return a.Ops[0]
}

// subjectPair returns the operation that an anomaly is about: its first write, or its first operation if it has no
// write.
func (sb *storyBuilder) subjectPair(marked map[int]bool) (pairIndex int, ok bool) {
	indexes := sortedKeys(marked)
	if len(indexes) == 0 {
		return 0, false
	}
	first := slices.IndexFunc(indexes, func(at int) bool { return sb.pairs[at].Invoke.Writes() })
	return indexes[max(first, 0)], true
}

// relatedPairs returns the operations on the same key that help explain an anomalous operation: the writes just before
// it, those concurrent with it, and those that wrote one of the given values. If the anomalous operation is a write, it
// adds the reads between which its value appeared or disappeared, and the writes in flight at those times.
// lastChange is when the last of those reads completed.
func (sb *storyBuilder) relatedPairs(subject int, values []string) (list []int, lastChange time.Duration) {
	o := sb.pairs[subject]
	var onKey []int // operations on the anomalous operation's key, in completion order
	for i, p := range sb.pairs {
		if p.Invoke.Bucket == o.Invoke.Bucket && p.Invoke.Key == o.Invoke.Key {
			onKey = append(onKey, i)
		}
	}
	slices.SortStableFunc(onKey, func(a, b int) int { return cmp.Compare(sb.pairs[a].End.Index, sb.pairs[b].End.Index) })

	addWrites := func(limit int, match func(history.Pair) bool) {
		var found []int
		for _, at := range onKey {
			if p := sb.pairs[at]; p.Invoke.Writes() && match(p) {
				found = append(found, at)
			}
		}
		list = append(list, found[max(0, len(found)-limit):]...)
	}

	addWrites(maxPrecedingWrites, func(p history.Pair) bool { return p.End.Type == history.OK && p.End.T < o.Invoke.T })
	addWrites(maxConcurrentWrites, func(p history.Pair) bool { return slices.Contains(values, p.Invoke.Value) })

	// The operation itself counts as a change, so that the writes concurrent with it are included.
	changes := []visibilityChange{{subject, subject}}
	if o.Invoke.Writes() {
		changes = append(changes, sb.visibilityChanges(subject, onKey)...)
	}
	for _, change := range changes[max(0, len(changes)-maxVisibilityChanges):] {
		from, to := sb.pairs[change.last].Invoke.T, sb.pairs[change.first].End.T
		addWrites(maxConcurrentWrites, func(p history.Pair) bool { return p.End.T >= from && p.Invoke.T <= to })
		list = append(list, change.last, change.first)
		lastChange = to
	}
	return list, lastChange
}

// visibilityChange marks where a value appeared in responses or disappeared from them. It holds the last operation
// before the change and the first operation after it, both as indexes in storyBuilder.pairs.
type visibilityChange struct{ last, first int }

// visibilityChanges returns the points at which the value written by the given operation appeared in, or disappeared
// from, the responses to reads and writes.
func (sb *storyBuilder) visibilityChanges(subject int, onKey []int) (list []visibilityChange) {
	w := sb.pairs[subject].Invoke
	last := subject
	shown := false
	begun := false

	for _, at := range onKey {
		p := sb.pairs[at]

		// The put's own acknowledgement counts as a response that shows its value.
		acknowledged := at == subject && p.End.Type == history.OK && w.F == history.Put
		read := p.End.Type == history.OK && (p.End.F == history.Get || len(p.End.Values) > 0)
		if !read && !acknowledged || p.Invoke.T < w.T {
			continue
		}
		shows := acknowledged || slices.Contains(p.End.Values, w.Value)
		if shows != shown {
			list = append(list, visibilityChange{last: last, first: at})
		} else if !begun && !shows && at != subject {
			continue // no response has shown the written value yet
		}
		last = at
		shown = shows
		begun = begun || shows
	}
	return list
}

// addOperationRows appends the given operations to the anomaly explanation s, in invocation order. The reads at the end
// of a run do not extend the explanation's time range, because they may come long after the anomaly.
func (sb *storyBuilder) addOperationRows(s *Story, shown, marked map[int]bool) {
	for _, at := range slices.Sorted(maps.Keys(shown)) {
		p := sb.pairs[at]
		if len(s.Rows) == 0 {
			s.from, s.to = p.Invoke.T, p.Invoke.T
		}
		if p.Invoke.Session != history.Final {
			s.to = max(s.to, p.End.T)
		}
		s.Rows = append(s.Rows, Row{
			T: p.Invoke.T, Text: describeOperation(p), Marked: marked[at], Broken: activeFaults(sb.run.Faults, p.Invoke.T), Index: p.Invoke.Index,
		})
	}
}

// addFaultRows adds a row to the anomaly explanation s for each fault that starts or ends within its time range,
// keeping only the last maxFaultRows.
func (sb *storyBuilder) addFaultRows(s *Story) {
	if len(s.Rows) == 0 {
		return
	}

	var rows []Row
	for _, f := range sb.run.Faults {
		if f.From >= s.from && f.From <= s.to {
			rows = append(rows, Row{T: f.From, Text: f.Text, Fault: true, Index: -1})
		}
		if f.To > f.From && f.To >= s.from && f.To <= s.to {
			rows = append(rows, Row{T: f.To, Text: "ended: " + f.Text, Fault: true, Index: -1})
		}
	}

	// Keep the latest events, which are the closest to the anomaly.
	slices.SortStableFunc(rows, byTime)
	if more := len(rows) - maxFaultRows; more > 0 {
		rows = rows[more:]
		rows[0].Text += fmt.Sprintf(" (%d earlier fault events omitted)", more)
	}
	s.Rows = append(s.Rows, rows...)
	slices.SortStableFunc(s.Rows, byTime)
}

func byTime(a, b Row) int { return cmp.Compare(a.T, b.T) }

// describeOperation formats an operation's invocation, completion and per-replica results on one line.
func describeOperation(p history.Pair) string {
	var b strings.Builder
	o := &p.Invoke
	strict := ""
	if o.Strict {
		strict = " (strict)"
	}
	switch o.F {
	case history.Put:
		fmt.Fprintf(&b, "client %d puts %q%s at %s", o.Process, o.Value, strict, o.Node)
	case history.Delete:
		fmt.Fprintf(&b, "client %d deletes (as %q)%s at %s", o.Process, o.Value, strict, o.Node)
	case history.Renew, history.Update, history.Lock, history.Admin:
		fmt.Fprintf(&b, "client %d: %s %q%s at %s", o.Process, o.F, o.Value, strict, o.Node)
	case history.Get, history.Fault:
		what := "reads"
		if o.Session == history.Final {
			what = "reads from all replicas (final read)"
		}
		fmt.Fprintf(&b, "client %d %s%s at %s", o.Process, what, strict, o.Node)
	}

	switch {
	case o.Blind:
		b.WriteString(", without a context")
	case o.Writes() && len(o.Saw) == 0:
		b.WriteString(", having seen no values")
	case o.Writes():
		fmt.Fprintf(&b, ", having seen %s", quoteValues(o.Saw))
	}
	if o.Expires > 0 {
		fmt.Fprintf(&b, ", expiring at %s", formatSeconds(o.Expires))
	}
	if o.Detail != "" {
		fmt.Fprintf(&b, " (%s)", o.Detail)
	}

	b.WriteString("; ")
	b.WriteString(describeCompletion(p))
	if len(p.End.Parts) > 0 {
		fmt.Fprintf(&b, " [%s]", strings.Join(p.End.Parts, ", "))
	}
	return b.String()
}

func describeCompletion(p history.Pair) string {
	latency := (p.End.T - p.Invoke.T).Round(10 * time.Microsecond)
	switch {
	case p.End.Index == p.Invoke.Index:
		return "never completed"
	case p.End.Type == history.Fail:
		return fmt.Sprintf("failed after %v (%s)", latency, p.End.Err)
	case p.End.Type == history.Info:
		return fmt.Sprintf("indeterminate after %v (%s)", latency, p.End.Err)
	case p.Invoke.F == history.Get:
		return fmt.Sprintf("ok after %v: %s", latency, quoteValues(p.End.Values))
	case len(p.End.Values) > 0:
		return fmt.Sprintf("ok after %v: the key now holds %s", latency, quoteValues(p.End.Values))
	}
	return fmt.Sprintf("ok after %v", latency)
}

func quoteValues(values []string) string {
	if len(values) == 0 {
		return "nothing"
	}
	list := make([]string, len(values))
	for i, v := range values {
		list[i] = fmt.Sprintf("%q", v)
	}
	return strings.Join(list, " and ")
}

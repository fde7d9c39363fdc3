package output

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// Explanation writes a key's position on the ring, its versions on each node, and what reads would return.
func Explanation(w io.Writer, e request.Explanation) error {
	return Lines(w, slices.Concat(explanationHeader(e), wrapLines(summaryLines(e.Summary)),
		[]string{"", "preference list:"}, Align(preferenceTable(e)),
		[]string{"", "stored versions:"}, Align(replicaTable(e)), wrapLines(replicaErrors(e)),
		[]string{"", "what a read would return now:"}, Align(readTable(e, func(dot string) string { return dot })), wrapLines(readErrors(e))))
}

func explanationHeader(e request.Explanation) []string {
	lines := []string{fmt.Sprintf("%s in %s: position %s, partition %d, segment %d, cluster state %s",
		Key(e.Key), e.Bucket, e.Position, e.Partition, e.Segment, e.Document)}
	if ring.HasPartitionKeys(e.Bucket) {
		partitionKey, _, _ := strings.Cut(e.Key, "/")
		lines = append(lines, fmt.Sprintf("partition key %s: all its keys have these replicas", Key(partitionKey)))
	}
	if e.KeyHash != "" {
		lines = append(lines, "key hash in logs and traces: "+e.KeyHash)
	}
	if e.Phase != ring.PhaseSteady {
		lines = append(lines, fmt.Sprintf("the partition is in phase %s of a layout change", e.Phase))
	}
	return lines
}

func preferenceTable(e request.Explanation) [][]string {
	rows := [][]string{{"#", "NAME", "ZONE", "WEIGHT", "ROLE", "HEALTH", "ID", ""}}
	for i, n := range e.Preference {
		rows = append(rows, []string{fmt.Sprint(i + 1), n.Name, orDash(n.Zone), fmt.Sprint(n.Weight), string(n.Role), n.Health, n.Node.String(), roleChange(e, n)})
	}
	return rows
}

// roleChange describes how a layout change in progress affects the node's role for the key.
func roleChange(e request.Explanation, n request.PreferenceNode) string {
	switch {
	case slices.Contains(e.Next, n.Node):
		return "replica after the change"
	case slices.Contains(e.Former, n.Node):
		return "former replica"
	case len(e.Next) > 0 && n.Role == request.Primary:
		return "replica until the change"
	}
	return ""
}

func replicaTable(e request.Explanation) [][]string {
	rows := [][]string{{"NAME", "ROLE", "RESULT", "VALUE", "TIMESTAMP", "DOT", "DIGEST", "HINT"}}
	for _, r := range e.Replicas {
		first := []string{r.Name, string(r.Role), string(r.Result)}
		last := []string{orDash(r.Digest), describeHint(e, r.Hint)}
		if r.Result != request.ResultOK && r.Result != request.ResultSame {
			rows = append(rows, slices.Concat(first, []string{"unknown", "-", "-"}, last))
			continue
		}
		rows = append(rows, siblingRows(first, r.Siblings, last)...)
		if r.Hint != nil && len(r.Hint.Siblings) > 0 {
			rows = append(rows, siblingRows([]string{"", "", "in hint"}, r.Hint.Siblings, []string{"", ""})...)
		}
	}
	return rows
}

// replicaErrors returns the details that would make replicaTable too wide.
func replicaErrors(e request.Explanation) (lines []string) {
	for _, r := range e.Replicas {
		if r.Detail != "" {
			lines = append(lines, r.Name+": "+r.Detail)
		}
	}
	return lines
}

// readErrors returns the details that would make readTable too wide.
func readErrors(e request.Explanation) (lines []string) {
	for _, a := range e.Answers {
		if a.Error != "" {
			lines = append(lines, fmt.Sprintf("r=%d: %s", a.R, a.Error))
		}
	}
	return lines
}

// siblingRows returns one table row for each sibling that a node stores. The leading and trailing cells describe the
// node, and are filled in only in the first row.
func siblingRows(first []string, siblings []request.SiblingState, last []string) [][]string {
	if len(siblings) == 0 {
		return [][]string{slices.Concat(first, []string{"nothing", "-", "-"}, last)}
	}
	var rows [][]string
	for i, s := range siblings {
		if i > 0 {
			first, last = []string{"", "", ""}, []string{"", ""}
		}
		rows = append(rows, slices.Concat(first, []string{describeSibling(s), s.Modified.UTC().Format(time.RFC3339Nano), s.Dot}, last))
	}
	return rows
}

func describeSibling(s request.SiblingState) string {
	text := fmt.Sprintf("%d bytes", s.Size)
	if s.Tombstone {
		text = "tombstone"
	} else if !s.Shown {
		text += ", not shown"
	}
	if !s.Expires.IsZero() {
		text += ", expires " + s.Expires.UTC().Format(time.RFC3339Nano)
	}
	return text
}

// describeHint lists the targets and age of the hint that a node stores for the key.
func describeHint(e request.Explanation, h *request.HintState) string {
	if h == nil {
		return "-"
	}
	text := "for " + nodeNames(e, h.Targets)
	if len(h.Noted) > 0 {
		text += ", held by " + nodeNames(e, h.Noted)
	}
	return fmt.Sprintf("%s, %s old", text, h.Age.Round(time.Millisecond))
}

// nodeNames lists nodes by name, or by ID if they are not in the preference list.
func nodeNames(e request.Explanation, ids []ring.NodeID) string {
	var out []string
	for _, id := range ids {
		name := id.String()
		for _, n := range e.Preference {
			if n.Node == id {
				name = n.Name
			}
		}
		out = append(out, name)
	}
	return strings.Join(out, ", ")
}

func readTable(e request.Explanation, label func(dot string) string) [][]string {
	hasSilentNode := slices.ContainsFunc(e.Replicas, func(r request.ReplicaState) bool {
		return r.Result != request.ResultOK && r.Result != request.ResultSame
	})

	rows := [][]string{{"R", "RETURNS", "COMPLETE"}}
	for _, a := range e.Answers {
		finds := ""
		for _, dot := range a.Values {
			finds += ", " + label(dot)
		}
		switch {
		case a.Error != "":
			finds = "an error"
		case !a.Found:
			finds = "nothing"
		}

		complete := yesNo(a.Complete)
		if a.Complete && hasSilentNode {
			complete = "unknown" // that node may have a later version
		}
		rows = append(rows, []string{fmt.Sprint(a.R), strings.TrimPrefix(finds, ", "), complete})
	}
	return rows
}

// explanationWidth is the width of an explanation on a terminal.
const explanationWidth = 100

// versionTable numbers the distinct versions of a key, so that other tables can say "v1" instead of repeating a dot.
type versionTable struct {
	rows   [][]string
	labels map[string]string // by dot, and by sibling ID
}

// add numbers the versions that are new, and returns the labels of all.
func (t *versionTable) add(siblings []request.SiblingState) string {
	var labels []string
	for _, s := range siblings {
		if t.labels[s.Dot] == "" {
			label := fmt.Sprint("v", len(t.rows))
			actor, decimal, _ := strings.Cut(s.Dot, ":")
			counter, _ := strconv.ParseUint(decimal, 10, 64) // if it is malformed, the value is shown without a label
			t.labels[s.Dot], t.labels[fmt.Sprintf("%s-%x", actor, counter)] = label, label
			t.rows = append(t.rows, []string{label, s.Modified.UTC().Format(time.RFC3339Nano), describeSibling(s)})
		}
		labels = append(labels, t.labels[s.Dot])
	}
	return cmp.Or(strings.Join(labels, ", "), "nothing")
}

// CompactExplanation is the form of Explanation for a terminal. It fits in 100 columns, and shows the key's values
// instead of node IDs, dots and digests.
func CompactExplanation(w io.Writer, e request.Explanation) error {
	versions := versionTable{rows: [][]string{{"VERSION", "MODIFIED", "CONTENT"}}, labels: map[string]string{}}
	nodes := [][]string{{"NAME", "ZONE", "ROLE", "HEALTH", "STORES"}}
	var notes []string

	// Describe the nodes first, because that numbers the versions to which the other parts refer.
	for _, n := range e.Preference {
		stores := "-"
		if i := slices.IndexFunc(e.Replicas, func(r request.ReplicaState) bool { return r.Node == n.Node }); i >= 0 {
			r := e.Replicas[i]
			stores = versions.add(r.Siblings)
			if r.Result != request.ResultOK && r.Result != request.ResultSame {
				stores = "unknown"
				notes = append(notes, strings.TrimSuffix(fmt.Sprintf("%s: %s: %s", n.Name, r.Result, shortReason(r.Detail)), ": "))
			}
			if r.Hint != nil {
				notes = append(notes, n.Name+": hint "+describeHint(e, r.Hint))
			}
			if r.Hint != nil && len(r.Hint.Siblings) > 0 {
				stores = strings.TrimPrefix(stores+"; ", "nothing; ") + versions.add(r.Hint.Siblings) + " in a hint"
			}
		}

		if change := roleChange(e, n); change != "" {
			notes = append(notes, n.Name+": "+change)
		}
		nodes = append(nodes, []string{n.Name, orDash(n.Zone), string(n.Role), n.Health, stores})
	}

	lines := wrapLines(slices.Concat(explanationHeader(e), summaryLines(e.Summary)))
	lines = append(lines, contentLines(e.Summary, versions.labels)...)
	if hasDocument(e.Summary) { // its versions are entries, which the fields have replaced
		return Lines(w, slices.Concat(clipLines(lines), []string{"", "preference list:"},
			paintStates(w, clipLines(Align(withoutLastColumn(nodes))), "HEALTH"), clipLines(wrapLines(notes))))
	}
	if len(versions.rows) > 1 {
		lines = append(append(lines, ""), Align(versions.rows)...)
	}

	reads := readTable(e, func(dot string) string { return cmp.Or(versions.labels[dot], dot) })
	return Lines(w, slices.Concat(
		clipLines(lines), []string{"", "preference list:"}, paintStates(w, clipLines(Align(nodes)), "HEALTH"), clipLines(wrapLines(notes)),
		[]string{"", "what a read would return now:"}, paintStates(w, clipLines(Align(reads)), "COMPLETE"), clipLines(wrapLines(readErrors(e)))))
}

// clipLines splits texts into lines, and truncates those to explanationWidth.
func clipLines(texts []string) (lines []string) {
	for line := range strings.Lines(strings.Join(texts, "\n")) {
		lines = append(lines, previewValue([]byte(strings.TrimSuffix(line, "\n")), explanationWidth-1))
	}
	return lines
}

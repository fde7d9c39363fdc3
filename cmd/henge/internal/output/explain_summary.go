package output

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/replication/request"
)

// summaryLines returns the sentences of a key's summary, which may be nil.
func summaryLines(s *request.KeySummary) []string {
	if s == nil {
		return nil
	}
	lines := []string{"", s.Text}
	for _, replica := range s.Behind {
		lines = append(lines, replica.Text)
	}
	return append(lines, s.Reads)
}

func hasDocument(s *request.KeySummary) bool {
	return s != nil && (s.State == request.KeyDocument || len(s.Fields) > 0)
}

// contentLines shows a key's values and those that only outdated replicas have, or else the fields of its document. labels
// names the versions by sibling ID.
func contentLines(s *request.KeySummary, labels map[string]string) []string {
	if s == nil || len(s.Values)+len(s.Behind) == 0 {
		return nil
	}
	if hasDocument(s) {
		return slices.Concat([]string{""}, Align(fieldTable(s.Fields)), conflictLines(s.Conflicts))
	}

	lines := []string{""}
	var shown []string
	add := func(kind string, values []request.ValueState) {
		for _, v := range values {
			if slices.Contains(shown, v.ID) {
				continue
			}
			shown = append(shown, v.ID)

			text := previewValue(v.Data, explanationWidth)
			if len(v.Data) < v.Size {
				text = fmt.Sprintf("(%d bytes)", v.Size)
			}
			lines = append(lines, strings.TrimSpace(kind+" "+labels[v.ID])+": "+text)
			for _, name := range slices.Sorted(maps.Keys(v.Meta)) {
				lines = append(lines, "  meta "+previewValue([]byte(name+"="+v.Meta[name]), explanationWidth))
			}
		}
	}
	add("value", s.Values)
	for _, replica := range s.Behind {
		add("outdated", replica.Values)
	}
	return lines
}

// The widths of the columns of fieldTable that hold users' text.
const (
	fieldPathWidth  = 26
	fieldValueWidth = 36
)

// fieldTable has a row for each field, followed by one for each replica on which it differs.
func fieldTable(fields []request.FieldState) [][]string {
	row := func(name string, v request.FieldValue, text string) []string {
		expires := "-"
		if !v.Expires.IsZero() {
			expires = v.Expires.UTC().Format(time.RFC3339)
		}
		return []string{previewValue([]byte(name), fieldPathWidth), cmp.Or(v.Type, "absent"), orDash(previewValue([]byte(text), fieldValueWidth)), expires}
	}

	rows := [][]string{{"FIELD", "TYPE", "VALUE", "EXPIRES"}}
	for _, f := range fields {
		rows = append(rows, row(f.Path, f.FieldValue, f.JSON))
		for _, replica := range f.Behind {
			var elements []string
			if len(replica.Missing) > 0 {
				elements = append(elements, "lacks "+strings.Join(replica.Missing, ", "))
			}
			if len(replica.Extra) > 0 {
				elements = append(elements, "still has "+strings.Join(replica.Extra, ", "))
			}
			rows = append(rows, row("  on "+replica.Name, replica.FieldValue, cmp.Or(strings.Join(elements, "; "), replica.JSON)))
		}
	}
	return rows
}

// conflictLines lists the values that have lost to a concurrent write.
func conflictLines(conflicts []request.FieldConflict) []string {
	if len(conflicts) == 0 {
		return nil
	}

	rows := [][]string{{"CONFLICT IN", "HIDDEN VALUE"}}
	for _, conflict := range conflicts {
		for _, value := range conflict.Values[min(1, len(conflict.Values)):] {
			rows = append(rows, []string{previewValue([]byte(conflict.Path), fieldPathWidth), previewValue([]byte(value), fieldValueWidth)})
		}
	}
	return append([]string{""}, Align(rows)...)
}

func withoutLastColumn(rows [][]string) [][]string {
	narrowed := make([][]string, len(rows))
	for i, row := range rows {
		narrowed[i] = row[:len(row)-1]
	}
	return narrowed
}

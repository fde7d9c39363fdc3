package indexterm

import (
	"slices"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/formatlevel"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
)

// An index of level 9 reads each form as its instant, in values and in bounds. An older index keeps rejecting it.
func TestTime_Layouts(t *testing.T) {
	older := indexOf("v:time")
	newer := Parse(ring.Era{}, ring.Index{Fields: older.Fields, Level: formatlevel.TimeLayouts})
	entriesOf := func(ix *Index, text string) []string { return ix.Entries("k", objectOf(`{"v":"`+text+`"}`)) }

	for text, instant := range map[string]string{
		"2026-03-01 10:00:00+00":          "2026-03-01T10:00:00Z",
		"2026-11-02 09:30:00.12-03":       "2026-11-02T12:30:00.12Z",
		"1880-01-01 00:53:28+00:53:28":    "1880-01-01T00:00:00Z",
		"2009-04-01T00:00:00.000-0700":    "2009-04-01T07:00:00Z",
		"2026-03-01 10:00:00.000000+0000": "2026-03-01T10:00:00Z",
		"2026-03-01T10:00":                "2026-03-01T10:00:00Z",
		"2026-03-01 10:00":                "2026-03-01T10:00:00Z",
		"2026-03-01T10:00+01:00":          "2026-03-01T09:00:00Z",
		"2026-03-01T10:00+01":             "2026-03-01T09:00:00Z",
		"2026-03-01T10:00+0530":           "2026-03-01T04:30:00Z",
		"2026-12-01T09:30Z":               "2026-12-01T09:30:00Z",
	} {
		if got, want := entriesOf(newer, text), entriesOf(older, instant); len(got) != 1 || !slices.Equal(got, want) {
			t.Errorf("%s has the entries %q, want %q", text, got, want)
		}
		if got, err := newer.Select(nil, Range{From: text}); !slices.Equal(got.Ranges, must.Get(older.Select(nil, Range{From: instant}))(t).Ranges) {
			t.Errorf("from %s selects %+v, %v", text, got, err)
		}

		_, err := older.Select(nil, Range{From: text})
		if got := entriesOf(older, text); got != nil || err == nil || !strings.Contains(err.Error(), "recreate") {
			t.Errorf("%s in an older index: entries %q, error %v", text, got, err)
		}
	}

	for _, text := range []string{"3/1/2026", "2026-03-01T10", "2026-03-01 10:00:00 CET", "2026-03-01T10:00 01:00"} {
		if got := entriesOf(newer, text); got != nil {
			t.Errorf("%s has the entries %q", text, got)
		}
	}
}

// An error advises %2B only if that would help, and escapes the names of fields.
func TestSelect_Errors(t *testing.T) {
	for text, lacksPlus := range map[string]bool{"2026-03-01 10:00:00 01:00": true, "1 March": false} {
		_, err := indexOf("v:time").Select(nil, Range{From: text})
		if err == nil || strings.Contains(err.Error(), "%2B") != lacksPlus {
			t.Errorf("from %s: %v", text, err)
		}
	}

	_, err := indexOf("a\x1b[2J").Select([]string{"1", "2"}, Range{})
	if err == nil || !strings.Contains(err.Error(), `a\x1b[2J`) {
		t.Errorf("too many conditions: %q", err)
	}
}

// Package isotime parses the forms of ISO 8601 that databases, languages and HTML forms write.
package isotime

import (
	"strings"
	"time"

	"github.com/hengedb/henge/internal/formatlevel"
)

// Layout is one way to write a time.
type Layout struct {
	text string
	// Level is the ring.Index.Level from which an index reads the layout. Index entries are stored, so a new layout needs
	// a new format level.
	Level int
}

// HasOffset reports whether the layout includes an offset from UTC.
func (l Layout) HasOffset() bool { return strings.Contains(l.text, "Z") }

// IsDate reports whether the layout lacks a time of day.
func (l Layout) IsDate() bool { return l.text == time.DateOnly }

// layouts is sorted by level, so that a text which fits several keeps its meaning. Seconds may have a fraction.
var layouts = []Layout{
	{time.RFC3339, 0},
	{"2006-01-02T15:04:05", 0},
	{time.DateOnly, 0},
	{"2006-01-02T15:04:05Z07", formatlevel.TimeLayouts},       // PostgreSQL
	{"2006-01-02T15:04:05Z0700", formatlevel.TimeLayouts},     // cqlsh, MongoDB and strftime
	{"2006-01-02T15:04:05Z07:00:00", formatlevel.TimeLayouts}, // PostgreSQL, for a date before its zone had standard time
	{"2006-01-02T15:04", formatlevel.TimeLayouts},             // HTML forms
	{"2006-01-02T15:04Z07:00", formatlevel.TimeLayouts},       // Java, which omits seconds that are zero
	{"2006-01-02T15:04Z07", formatlevel.TimeLayouts},
	{"2006-01-02T15:04Z0700", formatlevel.TimeLayouts},
}

// Parse returns the instant that text denotes, and its layout. A time without an offset is in UTC.
func Parse(text string) (_ time.Time, _ Layout, ok bool) {
	// Reject most other texts early, because each error of time.Parse copies its input.
	if len(text) < len(time.DateOnly) || text[len("2006")] != '-' {
		return time.Time{}, Layout{}, false
	}

	text = strings.ToUpper(strings.Replace(text, " ", "T", 1)) // RFC 3339 allows both variants, and SQL uses the space
	for _, layout := range layouts {
		if t, err := time.Parse(layout.text, text); err == nil {
			return t, layout, true
		}
	}
	return time.Time{}, Layout{}, false
}

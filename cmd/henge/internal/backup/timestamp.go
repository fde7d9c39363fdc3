package backup

import (
	"fmt"
	"strings"
	"time"

	"github.com/hengedb/henge/internal/isotime"
)

// fileTimeLayout is the timestamp in the name of a data file.
const fileTimeLayout = "20060102T150405.000Z"

// FormatTime formats a restore point in local time, in a form that ParseSelector accepts. The UTC offset is
// omitted if it is zero.
func FormatTime(t time.Time) string {
	return strings.TrimSuffix(t.Local().Format("2006-01-02T15:04:05.000Z07:00"), "Z")
}

// Selector chooses a restore point by time. The zero Selector chooses the newest.
type Selector struct {
	at time.Time
	// asUTC is set if the user's time had no UTC offset. It is that time interpreted as UTC instead of local time,
	// because it may have been copied from FormatTime's output on a machine in UTC.
	asUTC time.Time
}

// SelectTime returns the Selector for t.
func SelectTime(t time.Time) Selector { return Selector{at: t} }

// ParseSelector parses an RFC 3339 time or the timestamp of a data file. A space may replace the T, and the seconds
// and the offset are optional. Without an offset the time is local.
func ParseSelector(text string) (Selector, error) {
	normalized := strings.Replace(strings.TrimSpace(text), " ", "T", 1)
	if t, err := time.Parse(fileTimeLayout, normalized); err == nil {
		return Selector{at: t}, nil
	}

	t, layout, ok := isotime.Parse(normalized)
	switch {
	case !ok || layout.IsDate():
		return Selector{}, fmt.Errorf("invalid time %q: want a restore point from \"henge backup list DIR\", or a time such as 2026-12-20T18:00:00Z", text)
	case layout.HasOffset():
		return Selector{at: t}, nil
	}
	local := time.Date(t.Year(), t.Month(), t.Day(), t.Hour(), t.Minute(), t.Second(), t.Nanosecond(), time.Local)
	return Selector{at: local, asUTC: t}, nil
}

// resolve returns the time by which the files to restore must have ended; zero means no limit.
//
// Commands identify a backup by its start time, so a time that matches the start or end of a backup selects that whole
// backup. Any other time selects only the files that had ended by then, because a backup that was still running may
// contain later writes.
func (s Selector) resolve(m *Manifest) time.Time {
	for _, t := range []time.Time{s.at, s.asUTC} {
		if t.IsZero() {
			continue
		}
		if end, ok := m.endOfBackupAt(t); ok {
			return end
		}
	}
	return s.at
}

package ring

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Level is the newest format level that this release supports. One number covers the formats of the cluster state, of
// data on disk and of messages between nodes.
//
// A release that changes one of these formats raises it by one. During a rolling upgrade all members write the older
// format, which is the Format of the cluster state.
const Level = 10

// FirstLevel is the format level of release 0.1.0, whose nodes do not report which format level they support.
const FirstLevel = 1

// LevelOf returns the highest format level that a member has reported.
func (st *State) LevelOf(id NodeID) int { return max(st.Levels[id], FirstLevel) }

// Behind returns the members that have not reported support for a format level.
func (st *State) Behind(level int) []Member {
	return slices.DeleteFunc(slices.Clone(st.Members), func(m Member) bool { return st.LevelOf(m.ID) >= level })
}

// NamesOf joins the members' names with commas, using the ID for a member without a name.
func NamesOf(members []Member) string {
	names := make([]string, len(members))
	for i, m := range members {
		names[i] = cmp.Or(m.Name, m.ID.String())
	}
	return strings.Join(names, ", ")
}

// HasHoldLevel reports whether Settings.HoldLevel, the operator's cap on the cluster's format level, can be trusted. A
// node of release 0.1.0 drops fields that it does not know when it edits the cluster state, including the cap and
// State.Levels. If State.Levels is missing, a zero cap may therefore be a lost setting instead of "no cap".
func (st *State) HasHoldLevel() bool { return st.Levels != nil || st.Settings.HoldLevel != 0 }

// WithLevels returns the next cluster state, with the format levels that members have reported, or nil if nothing
// changes. The cluster's format level becomes the highest that all members support, capped by the setting hold_level.
// It never decreases.
//
// hold is the last known value of hold_level. It is restored if a 0.1.0 node has dropped the setting; see HasHoldLevel.
func (st *State) WithLevels(reported map[NodeID]int, hold int) (*State, error) {
	if err := st.Editable(); err != nil {
		return nil, err
	}

	levels := make(map[NodeID]int, len(st.Members))
	format := Level
	for _, m := range st.Members {
		level := max(reported[m.ID], FirstLevel)
		if reported[m.ID] == 0 { // the member is down, so keep the format level that it last reported
			level = st.LevelOf(m.ID)
		}
		levels[m.ID] = level
		format = min(format, level)
	}

	// Apply the operator's cap, but never go below the level at which data may already have been written.
	if st.HasHoldLevel() {
		hold = st.Settings.HoldLevel
	}
	if hold > 0 {
		format = min(format, hold)
	}
	format = max(format, st.Format)
	if format == st.Format && maps.Equal(levels, st.Levels) {
		return nil, nil
	}

	return st.nextVersion(func(next *State) {
		next.Format = format
		next.Levels = levels
		next.Settings.HoldLevel = hold
	})
}

// checkHold validates the setting hold_level, which caps the cluster's format level. It rejects a format level that is
// unknown or below the current one.
func (st *State) checkHold(level int) error {
	if level < 0 || level > Level {
		return fmt.Errorf("hold_level %d: want 0 for no limit, or %d to %d", level, FirstLevel, Level)
	}
	if level > 0 && level < st.Format {
		return fmt.Errorf("hold_level %d: the cluster is already at format level %d, which cannot be lowered", level, st.Format)
	}
	return nil
}

// checkLevel returns ErrLevel, with the reason, if the cluster is below the format level that a feature requires.
func (st *State) checkLevel(level int, what string) error {
	if st.Format >= level {
		return nil
	}
	if behind := st.Behind(level); len(behind) > 0 {
		return fmt.Errorf("%w: %s requires format level %d, which these members have not reported: %s", ErrLevel, what, level, NamesOf(behind))
	}
	return fmt.Errorf("%w: %s requires format level %d, but the cluster is at level %d; check the setting hold_level", ErrLevel, what, level, st.Format)
}

// ErrLevel means that a feature requires a higher format level than the cluster has.
var ErrLevel = errors.New("a node must be upgraded first")

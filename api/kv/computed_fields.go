package kv

import (
	"reflect"
	"slices"
	"strconv"
	"time"
)

// A MarshalJSON can compute a member from the clock, such as "active", and omit it once it is false. The stored member then
// looks like an unknown one, and would stay true forever. Reflection does not show what such a method can write, and we
// cannot turn back its clock, so we move the times in the stored value forward instead, and see what it writes then.

// maxProbedTimes bounds the cost for a value with a long list of times, of which the latest are the likeliest to matter.
const maxProbedTimes = 8

// storedTime is a part of a stored value that looks like a time.
type storedTime struct {
	*jsonNode
	at   time.Time
	unit time.Duration // of a Unix time; 0 for a string
}

// findComputed marks the unknown members of encoded as known if the marshaller of t has written them at an earlier time.
func (f unknownFinder) findComputed(t reflect.Type, stored, encoded *jsonNode) {
	if len(encoded.unknownMembers) == 0 {
		return
	}
	times := appendTimes(nil, stored)
	if len(times) == 0 {
		return
	}

	// Probe just before and after each time, and a year before the first.
	slices.SortFunc(times, func(a, b storedTime) int { return b.at.Compare(a.at) })
	moments := []time.Time{times[len(times)-1].at.AddDate(-1, 0, 0)}
	for _, latest := range times[:min(len(times), maxProbedTimes)] {
		moments = append(moments, latest.at.Add(-5*time.Second), latest.at.Add(5*time.Second))
	}

	for _, moment := range moments {
		shift := time.Since(moment)
		replacements := make(map[*jsonNode]string)
		for _, s := range times {
			replacements[s.jsonNode] = s.format(s.at.Add(shift))
		}
		text, isEncoded := roundTrip(t, stored.appendReplacing(nil, replacements)).(string)
		if !isEncoded {
			continue
		}

		written := parseTree([]byte(text)).members()
		for _, member := range encoded.unknownMembers {
			f.isKnown[member] = f.isKnown[member] || written[member.name] != nil
		}
	}
}

// appendTimes appends the strings in n that follow RFC 3339, and the integers that can be Unix times from 1999 to 2096.
func appendTimes(times []storedTime, n *jsonNode) []storedTime {
	switch {
	case n.isString():
		if at, err := time.Parse(time.RFC3339, unquote(n.text)); err == nil && !at.IsZero() {
			times = append(times, storedTime{n, at, 0})
		}
	case n.isNumber():
		count, _ := strconv.ParseInt(string(n.text), 10, 64) // 0 or the limit for any other number
		for _, unit := range []time.Duration{time.Second, time.Millisecond, time.Microsecond, time.Nanosecond} {
			if seconds := count / int64(time.Second/unit); 9e8 <= seconds && seconds < 4e9 {
				times = append(times, storedTime{n, time.Unix(0, count*int64(unit)), unit})
			}
		}
	}

	for _, child := range n.children {
		times = appendTimes(times, child)
	}
	return times
}

// format returns the JSON of another time in the notation of s.
func (s storedTime) format(at time.Time) string {
	if s.unit == 0 {
		return strconv.Quote(at.Format(time.RFC3339Nano))
	}
	return strconv.FormatInt(at.UnixNano()/int64(s.unit), 10)
}

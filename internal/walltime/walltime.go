// Package walltime shifts the wall clock reading of a time.Time without changing its monotonic reading, which package
// time cannot do. This simulates a clock step by an operator, an NTP daemon or a suspend. It is used by tests and by
// the testing flag "henge serve --clock-offset".
package walltime

import (
	"time"
	"unsafe"
)

// nanosMask selects the nanoseconds in the first word of a time.Time. If the time has a monotonic reading, the bits
// above them count seconds.
const nanosMask = 1<<30 - 1

// Set returns t with its wall clock reading shifted by offset. t must have a monotonic reading, which is preserved.
func Set(t time.Time, offset time.Duration) time.Time {
	word := (*uint64)(unsafe.Pointer(&t))
	nanos := time.Duration(*word&nanosMask) + offset%time.Second
	offset -= offset % time.Second
	switch {
	case nanos < 0:
		nanos = nanos + time.Second
		offset = offset - time.Second
	case nanos >= time.Second:
		nanos = nanos - time.Second
		offset = offset + time.Second
	}
	*word = *word&^nanosMask + uint64(offset/time.Second)<<30 + uint64(nanos)
	return t
}

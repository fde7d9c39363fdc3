package trace

import (
	"encoding/binary"
	"encoding/hex"
	"math/rand/v2"
	"strings"
)

// The length of a traceparent and the offsets of its fields (W3C Trace Context, version 00):
//
//	00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01
//	│  └ trace ID, 32 digits            └ span ID, 16    └ flags
//	└ version
const (
	traceparentLen = 55
	traceIDStart   = 3
	traceIDEnd     = 35
	spanIDEnd      = 52
)

// Begin returns the traceparent of a new, unsampled trace, with IDs drawn from rand.
func Begin(rand func() uint64) string { return newTraceparent("", rand, "-00") }

// Sampled returns a sampled traceparent with a new span ID in the same trace as parent. If parent is invalid, it starts
// a new trace.
func Sampled(parent string) string {
	if !Valid(parent) {
		return newTraceparent("", rand.Uint64, "-01")
	}
	return newTraceparent(ID(parent), rand.Uint64, "-01")
}

// newTraceparent returns a traceparent with a random span ID. The trace ID is random too if traceID is empty.
func newTraceparent(traceID string, rand func() uint64, flags string) string {
	b := append(make([]byte, 0, traceparentLen), "00-"...)
	if b = append(b, traceID...); traceID == "" {
		b = appendID(appendID(b, rand()), rand())
	}
	return string(append(appendID(append(b, '-'), rand()), flags...))
}

// appendID appends n as 16 hexadecimal digits. It sets the lowest bit, because an all-zero ID is invalid.
func appendID(b []byte, n uint64) []byte {
	var raw [8]byte
	binary.BigEndian.PutUint64(raw[:], n|1)
	return hex.AppendEncode(b, raw[:])
}

// ID returns the trace ID of traceparent, which must be valid, as 32 hexadecimal digits.
func ID(traceparent string) string { return traceparent[traceIDStart:traceIDEnd] }

// isSampled reports whether traceparent is valid and has the sampled flag, the lowest bit of its flags.
func isSampled(traceparent string) bool {
	return len(traceparent) >= traceparentLen && strings.IndexByte("13579bdf", traceparent[traceparentLen-1]) >= 0 && Valid(traceparent)
}

// parseIDs returns the IDs of a valid traceparent, or zeros for an empty one.
func parseIDs(traceparent string) (trace [16]byte, span [8]byte) {
	if traceparent != "" {
		_, _ = hex.Decode(trace[:], []byte(ID(traceparent))) // cannot fail for a valid traceparent
		_, _ = hex.Decode(span[:], []byte(traceparent[traceIDEnd+1:spanIDEnd]))
	}
	return trace, span
}

// Valid reports whether s is a well-formed traceparent of version 00, or of a later version that starts with the same
// fields.
func Valid(s string) bool {
	if len(s) < traceparentLen || s[2] != '-' || s[traceIDEnd] != '-' || s[spanIDEnd] != '-' || s[:2] == "ff" {
		return false
	}
	if len(s) > traceparentLen && (s[:2] == "00" || s[traceparentLen] != '-') || len(s) > 2*traceparentLen {
		return false
	}
	trace := ID(s)
	span := s[traceIDEnd+1 : spanIDEnd]
	return isLowerHex(s[:2]) && isLowerHex(trace) && isLowerHex(span) && isLowerHex(s[spanIDEnd+1:traceparentLen]) &&
		strings.Trim(trace, "0") != "" && strings.Trim(span, "0") != "" && !strings.ContainsFunc(s[traceparentLen:], isNotVisibleASCII)
}

func isLowerHex(s string) bool { return strings.Trim(s, "0123456789abcdef") == "" }

func isNotVisibleASCII(r rune) bool { return r <= ' ' || r > '~' }

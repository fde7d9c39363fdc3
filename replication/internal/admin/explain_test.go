//go:build long

package admin

import "testing"

func FuzzDecodeInspection(f *testing.F) {
	f.Add([]byte("\x02{}"))
	f.Add([]byte("\x12{\"object_bytes\":1}x"))
	f.Fuzz(func(_ *testing.T, b []byte) { _, _ = decodeInspection(b) })
}

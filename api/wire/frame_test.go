package wire_test

import (
	"bytes"
	"errors"
	"testing"

	"github.com/hengedb/henge/api/wire"
)

func encodeFrame(id uint32, flag bool, data string) []byte {
	return append(wire.Frame{ID: id, Flag: flag, Data: []byte(data)}.AppendHeader(nil), data...)
}

func TestFrame_Encoding(t *testing.T) {
	for want, made := range map[string][]byte{
		"\x00\x00\x00\x03\x00\x00\x00\x07abc": encodeFrame(7, false, "abc"),
		"\x00\x00\x00\x00\x80\x00\x00\x07":    encodeFrame(7, true, ""),
		"\x00\x00\x00\x01\x00\x00\x00\x01a":   encodeFrame(1<<31+1, false, "a"),
	} {
		if string(made) != want {
			t.Errorf("%q, want %q", made, want)
		}
	}
	if _, _, err := wire.ReadFrame([]byte("\x00\x02\x00\x00\x00\x00\x00\x00")); !errors.Is(err, wire.ErrFrame) {
		t.Errorf("frame with 128 KiB of data: got %v, want ErrFrame", err)
	}
}

// FuzzFrame checks that a decoded frame encodes to the same bytes, and that a partial frame is never returned.
func FuzzFrame(f *testing.F) {
	f.Add([]byte("\x00\x00\x00\x03\x80\x00\x00\x07abcd"))
	f.Add([]byte("\x00\x01\xff\xf8\x00\x00\x00\x00"))
	f.Add([]byte("\xff\xff\xff\xff\xff\xff\xff\xff"))
	f.Fuzz(func(t *testing.T, b []byte) {
		read, size, err := wire.ReadFrame(b)
		if err != nil || size == 0 {
			return
		}
		if size > len(b) || size > wire.MaxFrame || !bytes.Equal(encodeFrame(read.ID, read.Flag, string(read.Data)), b[:size]) {
			t.Fatalf("%q decoded as %+v with size %d", b, read, size)
		}
		if _, short, err := wire.ReadFrame(b[:size-1]); short != 0 || err != nil {
			t.Fatalf("%q without its last byte decoded with size %d, error %v", b, short, err)
		}
	})
}

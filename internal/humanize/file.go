package humanize

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"unicode/utf16"
)

// maxFileBytes is far larger than any secret, token or certificate chain.
const maxFileBytes = 1 << 20

// ReadFile reads a small text file and returns it as UTF-8 without a byte order mark. The file may be UTF-8, or UTF-16
// with a byte order mark, which is what Windows PowerShell writes.
func ReadFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // read-only
	raw, err := io.ReadAll(io.LimitReader(f, maxFileBytes+1))
	if err != nil {
		return nil, err
	}
	if len(raw) > maxFileBytes {
		return nil, fmt.Errorf("%s is larger than %d bytes: check that it is the right file", path, maxFileBytes)
	}
	return decodeBOM(raw), nil
}

// decodeBOM converts raw to UTF-8 according to its byte order mark, and strips the mark.
func decodeBOM(raw []byte) []byte {
	var order binary.ByteOrder
	switch {
	case bytes.HasPrefix(raw, []byte("\xff\xfe")):
		order = binary.LittleEndian
	case bytes.HasPrefix(raw, []byte("\xfe\xff")):
		order = binary.BigEndian
	default:
		return bytes.TrimPrefix(raw, []byte("\xef\xbb\xbf"))
	}
	units := make([]uint16, len(raw)/2-1)
	for i := range units {
		units[i] = order.Uint16(raw[2*i+2:])
	}
	return []byte(string(utf16.Decode(units)))
}

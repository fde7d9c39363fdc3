package wire

import (
	"encoding/binary"
	"errors"
)

// Upgrade is the request that switches a connection to Henge's multiplexing protocol (see [Frame]), and Upgraded is the
// response of a node that supports it. Other servers treat Upgrade as an ordinary request. A node accepts only these
// exact bytes, so a connection through a proxy that rewrites the request stays on HTTP.
//
// The token names the encoding of [Call] and [Reply]. A client and a node with different tokens use plain HTTP.
const (
	Upgrade  = "GET /livez HTTP/1.1\r\nHost: henge\r\nConnection: Upgrade\r\nUpgrade: henge/2\r\n\r\n"
	Upgraded = "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: henge/2\r\n\r\n"
)

// Frame is the unit of Henge's own multiplexing protocol, which is unrelated to HTTP/2. It carries a [Call], or part of a
// [Reply]. Replies can arrive in any order. The header is big-endian:
//
//	0           4                            8
//	| data size | flag (1 bit), ID (31 bits) | data
type Frame struct {
	ID uint32
	// Flag on a request means that the client sends nothing more until it has the response. On a response it means that
	// the response continues in a later Frame with the same ID.
	Flag bool
	Data []byte
}

const (
	// MaxFrame is the maximum encoded size of a [Frame], including its 8-byte header.
	MaxFrame = 128 << 10
	// MaxHead is the maximum size of an encoded [Call] without its value. Larger calls must use plain HTTP.
	MaxHead = 16 << 10

	frameHeaderSize = 8
	frameFlag       = 1 << 31
)

// ErrFrame is returned by [ReadFrame] for a [Frame] larger than MaxFrame.
var ErrFrame = errors.New("frame too large")

// AppendHeader appends the header of f to dst. Only the low 31 bits of f.ID are used.
func (f Frame) AppendHeader(dst []byte) []byte {
	flagAndID := f.ID &^ frameFlag
	if f.Flag {
		flagAndID |= frameFlag
	}
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(f.Data)))
	return binary.BigEndian.AppendUint32(dst, flagAndID)
}

// AppendCall appends a [Frame] with the given ID and flag that carries m. Like [Call.Append], it returns dst unchanged and
// false if the call must be sent over HTTP.
func AppendCall(dst []byte, id uint32, flag bool, m *Call) (_ []byte, ok bool) {
	start := len(dst)
	out, ok := m.Append(Frame{}.AppendHeader(dst))
	if !ok || len(out)-start > MaxFrame {
		return dst, false
	}

	// Overwrite the header, now that the size is known.
	Frame{ID: id, Flag: flag, Data: out[start+frameHeaderSize:]}.AppendHeader(out[:start])
	return out, true
}

// ReadFrame decodes the [Frame] at the start of b. f.Data aliases b. size includes the 8-byte header, and is 0 if b
// does not yet contain the whole Frame.
func ReadFrame(b []byte) (f Frame, size int, err error) {
	if len(b) < frameHeaderSize {
		return f, 0, nil
	}
	dataSize := binary.BigEndian.Uint32(b)
	flagAndID := binary.BigEndian.Uint32(b[4:])
	if dataSize > MaxFrame-frameHeaderSize {
		return f, 0, ErrFrame
	}
	if size = frameHeaderSize + int(dataSize); size > len(b) {
		return f, 0, nil
	}
	return Frame{ID: flagAndID &^ frameFlag, Flag: flagAndID&frameFlag != 0, Data: b[frameHeaderSize:size:size]}, size, nil
}

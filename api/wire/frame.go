package wire

import (
	"encoding/binary"
	"errors"
)

// Upgrade is the request that switches a connection to Henge's multiplexing protocol (see [Frame]), and Upgraded is the
// response of a node that supports it. Other servers treat Upgrade as an ordinary request. A node accepts only these
// exact bytes, so a connection through a proxy that rewrites the request stays on HTTP.
const (
	Upgrade  = "GET /livez HTTP/1.1\r\nHost: henge\r\nConnection: Upgrade\r\nUpgrade: henge\r\n\r\n"
	Upgraded = "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: henge\r\n\r\n"
)

// NotPlain is the body of the 400 response to a [Frame] whose request the node cannot parse without net/http. The node
// executes no part of that request, and the client resends it as plain HTTP. Clients compare the text, so it must not
// change.
const NotPlain = "the frame does not hold one plain request: send it as HTTP\n"

// Frame is the unit of Henge's own multiplexing protocol, which is unrelated to HTTP/2. It carries a request, or part
// of a response, and Data contains the bytes that HTTP/1.1 would send. Responses can arrive in any order. The header is
// big-endian:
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
	// MaxHead is the maximum size of the request line and headers in a [Frame]. Larger requests must use plain HTTP.
	MaxHead = 16 << 10

	frameHeaderSize = 8
	frameFlag       = 1 << 31
)

// ErrFrame is returned by [ReadFrame] for a [Frame] larger than MaxFrame.
var ErrFrame = errors.New("frame too large")

// AppendFrame appends an encoded [Frame] to dst, calling appendData to append its payload. Only the low 31 bits of id
// are used.
func AppendFrame(dst []byte, id uint32, flag bool, appendData func([]byte) []byte) []byte {
	if id &^= frameFlag; flag {
		id |= frameFlag
	}
	begin := len(dst)
	dst = appendData(binary.BigEndian.AppendUint32(append(dst, 0, 0, 0, 0), id))
	binary.BigEndian.PutUint32(dst[begin:], uint32(len(dst)-begin-frameHeaderSize))
	return dst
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

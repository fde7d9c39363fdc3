package streaming

import (
	"encoding/binary"

	"github.com/hengedb/henge/replication/internal/codec"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// Format is the wire encoding of a request and its page. The formats date from the first release and must not change.
type Format byte

// The wire formats for transferring a partition's objects or digests. The values of FormatDigests and FormatObjects are
// also the first byte of their requests.
const (
	FormatRange   Format = 1 // requests the objects between two ring positions
	FormatDigests Format = 2 // per-key digests in a set of segments, the key ranges of Merkle leaves
	FormatObjects Format = 3 // objects for a list of keys
	FormatFull    Format = 4 // encodes rows with key, digest and object, for messages that have their own header
)

// EncodeRequest encodes a page request.
func (f Format) EncodeRequest(req *Request) []byte {
	var b []byte
	if f != FormatRange {
		b = append(b, byte(f))
	}
	b = binary.AppendUvarint(b, uint64(req.Partition))
	switch f {
	case FormatRange:
		b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, uint64(req.First)), uint64(req.Last))
	case FormatDigests:
		b = append(b, req.Segments[:]...)
	default:
		for _, k := range req.Keys {
			b = codec.AppendKey(b, k)
		}
		return b
	}
	return codec.AppendKey(b, req.After)
}

// DecodeRequest is the inverse of EncodeRequest.
func (f Format) DecodeRequest(body []byte) (*Request, error) {
	r := codec.NewReader(body, ErrMalformed)
	r.Check(f == FormatRange || r.Byte() == byte(f))
	req := &Request{Partition: ring.Partition(r.Uvarint(1 << 31)), Digests: f == FormatDigests}

	switch f {
	case FormatRange:
		req.First, req.Last = ring.Position(r.Uint64()), ring.Position(r.Uint64())
		r.Check(req.First <= req.Last)
	case FormatDigests:
		req.Segments = &Segments{}
		copy(req.Segments[:], r.Take(len(req.Segments)))
	default:
		req.Keys = []storage.Key{}
		for r.More() {
			req.Keys = append(req.Keys, r.Key())
			r.Check(len(req.Keys) <= MaxPageRows)
		}
		return req, r.End()
	}

	// A request for a range ends with its cursor.
	req.After = r.Key()
	return req, r.End()
}

// EncodePage encodes a page.
func (f Format) EncodePage(p *Page) []byte {
	var b []byte
	if f == FormatRange {
		b = appendBool(b, p.Unreadable)
	}
	if f != FormatObjects {
		b = appendBool(b, p.More)
	}
	return f.AppendRows(b, p.Rows)
}

// DecodePage is the inverse of EncodePage. The returned objects alias body.
func (f Format) DecodePage(body []byte) (p Page, err error) {
	r := codec.NewReader(body, ErrMalformed)
	if f == FormatRange {
		p.Unreadable = readBool(&r)
	}
	if f != FormatObjects {
		p.More = readBool(&r)
	}
	p.Rows = f.ReadRows(&r)
	return p, r.End()
}

// AppendRows appends the rows to b, with only the fields that the format includes.
func (f Format) AppendRows(b []byte, rows []Row) []byte {
	var object []byte
	for _, row := range rows {
		if f != FormatObjects {
			b = codec.AppendKey(b, row.Key)
		}
		if f == FormatDigests || f == FormatFull {
			b = append(b, row.Digest[:]...)
		}
		if f != FormatDigests {
			object = row.Object.Append(object[:0])
			b = codec.Append(b, object)
		}
	}
	return b
}

// ReadRows decodes rows until the end of the message. Errors are reported through r.
func (f Format) ReadRows(r *codec.Reader) (rows []Row) {
	for r.More() {
		r.Check(len(rows) < MaxPageRows || f == FormatFull && len(rows) < MaxPageScale*MaxPageRows)
		var row Row
		if f != FormatObjects {
			row.Key = r.Key()
		}
		if f == FormatDigests || f == FormatFull {
			copy(row.Digest[:], r.Take(len(row.Digest)))
		}
		if f != FormatDigests {
			row.Object = r.Object()
			r.Check(f != FormatRange || row.Object != nil)
		}
		rows = append(rows, row)
	}
	return rows
}

func appendBool(b []byte, v bool) []byte {
	if v {
		return append(b, 1)
	}
	return append(b, 0)
}

func readBool(r *codec.Reader) bool {
	b := r.Byte()
	r.Check(b <= 1)
	return b == 1
}

package client

import (
	"bytes"
	"encoding/base64"

	"github.com/hengedb/henge/replication/request"
)

// parsePlainEntry parses the usual wire.Line of a listing: at most one sibling, without metadata, and with the fields in
// the order in which nodes send them. It reports false for any other line, which needs encoding/json. With
// encoding/json/v2 in its place, a node and its client together need 14 to 18 % more CPU to list 1,000 values of 1 KiB,
// and 8 % more for 20.
func parsePlainEntry(line []byte) (entry request.Entry, isPlain bool) {
	p := lineParser{rest: line}
	entry.Key = string(p.readField(`{"key":"`))
	entry.Value.Context = request.Context(p.readField(`,"context":"`))
	entry.Value.ETag = string(p.readField(`,"etag":"`))

	cursorName := `,"cursor":"`
	if id := p.readField(`,"siblings":[{"id":"`); id != nil {
		sibling, err := p.readSibling(id)
		if err != nil {
			return entry, false
		}
		entry.Value.Siblings = []request.Sibling{sibling}
		cursorName = `}],"cursor":"`
	}

	entry.Cursor = string(p.readField(cursorName))
	return entry, entry.Key != "" && entry.Cursor != "" && string(p.rest) == "}\n"
}

// lineParser reads fields in a fixed order. It does not advance past one that it cannot read, so the rest of the line
// shows any failure.
type lineParser struct{ rest []byte }

func (p *lineParser) readSibling(id []byte) (s request.Sibling, err error) {
	s.ID = string(id)
	s.ContentType = string(p.readField(`,"content_type":"`))
	if err := s.Modified.UnmarshalText(p.readField(`,"last_modified":"`)); err != nil {
		return s, err
	}
	if expires := p.readField(`,"expires_at":"`); expires != nil {
		if err := s.Expires.UnmarshalText(expires); err != nil {
			return s, err
		}
	}

	if encoded := p.readField(`,"base64":"`); encoded != nil {
		s.Data, err = base64.StdEncoding.AppendDecode([]byte{}, encoded)
	} else {
		s.Data = bytes.Clone(p.readField(`,"value":"`))
	}
	s.Size = len(s.Data)
	return s, err
}

// readField returns the string that follows prefix, which may alias the line. It returns nil if the line does not
// continue with prefix, or if the string escapes anything but quotes and backslashes.
func (p *lineParser) readField(prefix string) []byte {
	rest, isFound := bytes.CutPrefix(p.rest, []byte(prefix))
	if !isFound {
		return nil
	}
	if end := bytes.IndexByte(rest, '"'); end >= 0 && bytes.IndexByte(rest[:end], '\\') < 0 {
		p.rest = rest[end+1:]
		return rest[:end]
	}

	text := make([]byte, 0, len(rest))
	for i := 0; i+1 < len(rest); i++ {
		switch rest[i] {
		case '"':
			p.rest = rest[i+1:]
			return text
		case '\\':
			i++
			if rest[i] != '"' && rest[i] != '\\' {
				return nil
			}
		}
		text = append(text, rest[i])
	}
	return nil
}

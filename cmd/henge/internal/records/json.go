package records

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/hengedb/henge/internal/humanize"
)

// jsonDecoder decodes a stream of JSON objects.
type jsonDecoder struct {
	values *valueReader
	decode func(object []byte) (Record, error) // converts one object
}

// Next returns the next object as a record.
func (d *jsonDecoder) Next() (Record, error) {
	o, err := d.values.next()
	if err != nil {
		return Record{}, err
	}
	record, err := d.decode(o.value)
	if err != nil {
		return Record{}, &BadRecord{Line: d.values.line, Raw: o.raw, Reason: err}
	}
	record.Line = d.values.line
	record.Raw = o.raw
	return record, nil
}

// keyFieldDecoder returns a decode function that stores the whole object as the value and takes the key from field.
func keyFieldDecoder(field string) func(object []byte) (Record, error) {
	return func(object []byte) (Record, error) {
		parts, err := extractKey(object, field)
		if err == nil {
			err = rejectBase64Export(object)
		}
		return Record{keyParts: parts, Value: object, ContentType: JSONType}, err
	}
}

// extractKey returns the parts of a JSON object's key, one for each path in a comma-separated list.
func extractKey(object []byte, path string) ([]string, error) {
	raw, err := lookupField(object, path)
	if first, rest, several := strings.Cut(path, ","); err != nil && several {
		one, err := extractKey(object, first)
		others, oerr := extractKey(object, rest)
		return append(one, others...), cmp.Or(err, oerr)
	}
	if err != nil {
		return nil, err
	}

	part, err := decodeKeyPart(raw, path)
	return []string{part}, err
}

// decodeKeyPart returns the text of a key field. It must be a string or a number; numbers keep their original notation.
func decodeKeyPart(raw json.RawMessage, path string) (string, error) {
	var key string
	if hasLoneSurrogate(raw) {
		return "", fmt.Errorf("field %q cannot be used as the key: %w", path, errLoneSurrogate)
	}
	if err := json.Unmarshal(raw, &key); err == nil && string(raw) != "null" {
		if key == "" { // overlong keys are left for the cluster to reject
			return "", fmt.Errorf("field %q is empty", path)
		}
		return key, nil
	}

	var number json.Number
	if err := json.Unmarshal(raw, &number); err != nil || string(raw) == "null" {
		return "", fmt.Errorf("field %q is neither a string nor a number%s", path, nestedKeyHint(raw, path))
	}
	return number.String(), nil
}

var errNoObject = errors.New("not a JSON object")

// valueReader splits input into JSON objects. They may be one per line, span several lines, or be elements of an array.
// Unlike json.Decoder, it resynchronizes after a malformed object.
type valueReader struct {
	text       *lookaheadBuffer
	line       int  // first line of the object that next returned last
	begun      bool // past the start of the input
	inList     bool // the input begins with an array
	openLists  int  // arrays of records that have not been closed yet
	isExport   bool // the input is in the export format
	sawObject  bool // at least one well-formed object has been read
	onePerLine bool // the first object was on one line, so all are assumed to be
	indent     int  // indentation of the line on which the current object starts
}

// jsonObject is the text of one record.
type jsonObject struct {
	raw   []byte // original input
	value []byte // compacted if raw spans several lines
}

// next returns the next object, whose bytes the caller owns. It returns a *BadRecord for input that is not an object.
func (v *valueReader) next() (jsonObject, error) {
	// Descend into the arrays that enclose the records.
	first, err := v.skipSeparators()
	for err == nil && first == '[' && (!v.begun || v.inList && v.opensNestedList()) {
		v.begun, v.inList = true, true
		v.openLists++
		v.text.discard(1)
		first, err = v.skipSeparators()
	}
	if errors.Is(err, io.EOF) && v.openLists > 0 {
		return jsonObject{}, fmt.Errorf("the JSON array does not end: the input is truncated at line %d", v.text.line)
	}
	if err != nil {
		return jsonObject{}, err
	}

	// Find the end of the object, or of the malformed text in its place.
	v.begun = true
	v.line = v.text.line
	var n int
	if first == '{' || first == '[' && v.inList {
		n, err = v.scanObject()
	} else {
		n, err = v.text.lineEnd(0)
		err = cmp.Or(err, errNoObject)
	}
	switch {
	case errors.Is(err, errLimit) && (v.inList || bytes.Contains(v.text.unread()[:n], []byte{v.text.newline})):
		// The next line need not begin a record, and resuming there could import nested objects as records.
		return jsonObject{}, fmt.Errorf("line %d: %w; the rest of the input was not read", v.line, err)
	case errors.Is(err, errLimit):
		v.text.discardLine()
		return jsonObject{}, &BadRecord{Line: v.line, Reason: err}
	case err != nil && !errors.Is(err, errNoObject):
		return jsonObject{}, err
	}

	// Consume it even if it is invalid, so that the next call continues after it.
	raw := bytes.TrimRight(v.text.consume(n), " \t\r\n")
	if err == nil {
		err = v.text.checkText(raw)
	}
	o := jsonObject{raw: raw, value: raw}
	if err == nil {
		o.value, err = compactMultiline(raw)
		err = humanize.JSONError(err)
	}
	if err != nil {
		v.closeLists(bytes.Count(raw, []byte("]")) - bytes.Count(raw, []byte("["))) // the skipped text may end the array
		return jsonObject{}, &BadRecord{Line: v.line, Raw: raw, Reason: err}
	}

	v.onePerLine = v.onePerLine || !v.sawObject && !bytes.ContainsAny(raw, "\r\n")
	v.sawObject = true
	return o, nil
}

func (v *valueReader) closeLists(n int) { v.openLists -= max(0, min(n, v.openLists)) }

// compactMultiline compacts JSON that spans several lines and returns single-line JSON unchanged.
func compactMultiline(raw []byte) ([]byte, error) {
	if !bytes.ContainsAny(raw, "\r\n") {
		return raw, nil
	}
	var line bytes.Buffer
	err := json.Compact(&line, raw)
	return line.Bytes(), err
}

// opensNestedList reports whether the '[' at the current position, inside a top-level JSON array, starts a nested array
// of records, as in [[{...}]]. If it instead starts an array of scalars, as in [[1, 2]], that array is reported as one
// malformed record.
func (v *valueReader) opensNestedList() bool {
	for at := 1; ; at++ {
		for at == len(v.text.unread()) {
			if at > pageSize || !v.text.fill() {
				return true
			}
		}
		switch c := v.text.unread()[at]; c {
		case ' ', '\t', '\r', '\n':
		default:
			return c == '{' || c == '[' || c == ']'
		}
	}
}

// skipSeparators consumes whitespace, commas and closing brackets between objects, and returns the next byte without
// consuming it.
func (v *valueReader) skipSeparators() (byte, error) {
text:
	for lineBegins := false; ; {
		for i, c := range v.text.unread() {
			switch {
			case c == '\n', c == '\r':
				v.indent, lineBegins = 0, true
			case c == ' ', c == '\t':
				if lineBegins {
					v.indent++
				}
			case c == ',':
				lineBegins = false
			case c == ']' && v.inList:
				lineBegins = false
				v.closeLists(1)
			default:
				v.text.discard(i)
				if v.text.discardBOM() {
					continue text
				}
				return c, nil
			}
		}

		// The buffer held only separators.
		v.text.discard(len(v.text.unread()))
		if !v.text.fill() {
			return 0, v.text.err
		}
	}
}

// scanObject returns the length of the object at the current position. With errNoObject, it returns the length of the
// malformed text to skip, and with errLimit the length that it has scanned.
func (v *valueReader) scanObject() (int, error) {
	n := objectScanner{indent: v.indent, onePerLine: v.onePerLine, column: -1}
	for at := 0; ; {
		for i, c := range v.text.unread()[at:] {
			if n.quoted && !n.escaped && c > '"' && c != '\\' { // most bytes of most records; saves a call
				continue
			}
			switch n.step(c, at+i) {
			case scanEnd:
				return v.checkTrailer(at + i + 1)
			case scanNextObject:
				return v.malformedLength(at + i)
			case scanTooDeep:
				return at + i, errTooDeep
			case scanTooWide:
				// An exported value may have any width: it must be restorable, and is not split into members.
				isValue := func(o openBracket) bool { return bytes.HasSuffix(v.text.unread()[:o.offset], []byte(`"json":`)) }
				if !v.isExport || !slices.ContainsFunc(n.open, isValue) {
					return at + i, errTooManyMembers
				}
			}
		}

		// The object continues beyond the buffer.
		at = len(v.text.unread())
		switch {
		case at > v.text.limit:
			return at, tooLongError(v.text.limit)
		case v.text.fill():
		case errors.Is(v.text.err, io.EOF):
			return v.malformedLength(at)
		default:
			return 0, v.text.err
		}
	}
}

// checkTrailer checks what follows the n-byte JSON object at the current position. It returns n if the object is
// followed by a line ending, a separator or another object. Otherwise the record is malformed, and it returns
// errNoObject and the length up to the end of the line.
func (v *valueReader) checkTrailer(n int) (int, error) {
	for at := n; ; at++ {
		for at == len(v.text.unread()) {
			if at-n > pageSize || !v.text.fill() {
				return n, nil
			}
		}

		switch c := v.text.unread()[at]; c {
		case ' ', '\t':
		case '\r', '\n', '{', ',':
			return n, nil
		default:
			if c == ']' && v.inList {
				return n, nil
			}
			end, err := v.text.lineEnd(at)
			return end, cmp.Or(err, errNoObject)
		}
	}
}

// malformedLength returns how many bytes to skip when the next n bytes of input do not form a JSON object. If the input
// has one record per line, only the first line is skipped, so that the following lines are parsed independently.
func (v *valueReader) malformedLength(n int) (int, error) {
	if end := bytes.IndexByte(v.text.unread()[:n], v.text.newline); v.onePerLine && end >= 0 {
		n = end + 1
	}
	return n, errNoObject
}

// objectScanner finds the end of one object by tracking brackets and strings.
type objectScanner struct {
	open       []openBracket
	quoted     bool
	escaped    bool
	last       byte // last significant byte
	column     int  // indentation of the current line; -1 after its first token
	indent     int  // indentation of the object's first line
	onePerLine bool // each object is expected on a single line
}

// openBracket is an object or array that has not been closed yet.
type openBracket struct {
	bracket        byte
	offset, commas int
}

// scanResult is the result of objectScanner.step.
type scanResult int

const (
	scanContinue   scanResult = iota
	scanEnd                   // the byte ends the object
	scanNextObject            // the current object is truncated, and the byte starts a new record
	scanTooDeep
	scanTooWide
)

// step advances the scanner by the byte c at the given offset.
func (n *objectScanner) step(c byte, offset int) scanResult {
	switch {
	case c == '\n', c == '\r': // JSON strings cannot span lines
		n.quoted = false
		n.escaped = false
		n.column = 0
	case n.escaped:
		n.escaped = false
	case n.quoted:
		n.escaped = c == '\\'
		n.quoted = c != '"'
	case c == ' ', c == '\t':
		if n.column >= 0 {
			n.column++
		}
	default:
		if c == '{' && n.startsNextObject() {
			return scanNextObject
		}

		n.last, n.column = c, -1
		switch c {
		case '"':
			n.quoted = true
		case ',':
			inner := &n.open[len(n.open)-1]
			inner.commas++
			if inner.commas == maxMembers {
				return scanTooWide
			}
		case '{', '[':
			n.open = append(n.open, openBracket{bracket: c, offset: offset})
			if len(n.open) > maxDepth {
				return scanTooDeep
			}
		case '}', ']':
			n.open = n.open[:len(n.open)-1]
			if len(n.open) == 0 {
				return scanEnd
			}
		}
	}
	return scanContinue
}

// startsNextObject reports whether a '{' starts the next record rather than a nested object: either the grammar allows
// no value here, or it starts a line that is indented no deeper than the current record.
func (n *objectScanner) startsNextObject() bool {
	if len(n.open) == 0 {
		return false
	}
	list := n.open[len(n.open)-1].bracket == '['
	fits := n.last == ':' || list && slices.Contains([]byte("[,"), n.last)
	return !fits || n.column >= 0 && n.column <= n.indent && (!list || n.onePerLine)
}

// errLoneSurrogate rejects strings with an unpaired UTF-16 surrogate. They all decode to U+FFFD, so distinct keys or
// values would collide.
var errLoneSurrogate = errors.New("it contains an unpaired surrogate escape (half a character)")

// hasLoneSurrogate reports whether the JSON text raw contains a \u escape for an unpaired surrogate.
func hasLoneSurrogate(raw []byte) bool {
	for {
		_, rest, found := bytes.Cut(raw, []byte{'\\'})
		if !found || len(rest) == 0 {
			return false
		}
		raw = rest[1:]
		first := parseUnicodeEscape(rest)
		if !utf16.IsSurrogate(first) {
			continue
		}
		after, found := bytes.CutPrefix(rest[5:], []byte{'\\'})
		if !found || utf16.DecodeRune(first, parseUnicodeEscape(after)) == utf8.RuneError {
			return true
		}
		raw = after[5:]
	}
}

// parseUnicodeEscape parses the "uXXXX" that follows a backslash. It returns 0 for any other escape.
func parseUnicodeEscape(raw []byte) rune {
	if len(raw) < 5 || raw[0] != 'u' {
		return 0
	}
	code, err := strconv.ParseUint(string(raw[1:5]), 16, 16)
	if err != nil {
		return 0
	}
	return rune(code)
}

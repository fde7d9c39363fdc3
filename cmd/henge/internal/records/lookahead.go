package records

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"
)

// Record errors that apply to all formats.
var (
	errNotUTF8     = errors.New("not UTF-8")
	errUndecodable = errors.New("contains a character that is invalid in the file's encoding")
)

// lookaheadBuffer buffers the input from the start of the next record. A decoder can look ahead as far as it needs and
// then consume only the bytes of that record, which lets it resynchronize after malformed input.
//
//	 consumed │ next record │ lookahead │ not yet read
//	──────────┴─────────────┴───────────┴──────────────
//	         from         from+n     len(buf)
type lookaheadBuffer struct {
	r       io.Reader
	buf     []byte
	from    int
	line    int   // line number of the first unconsumed byte
	newline byte  // \n, or \r if the first line ends with a bare CR
	limit   int   // maximum size of a record in bytes
	err     error // sticky read error

	converted bool // the input was transcoded to UTF-8
}

// checkText returns an error if raw contains invalid or undecodable characters.
func (w *lookaheadBuffer) checkText(raw []byte) error {
	switch {
	case !utf8.Valid(raw):
		return errNotUTF8
	case w.converted && bytes.ContainsRune(raw, utf8.RuneError):
		return errUndecodable
	}
	return nil
}

// pageSize is the size of a read. maxNewlineScan limits the search for the first line ending.
const (
	pageSize       = 64 << 10
	maxNewlineScan = 2 * pageSize
)

// newLookaheadBuffer reads up to the first line ending to detect the newline convention.
func newLookaheadBuffer(r io.Reader) *lookaheadBuffer {
	w := &lookaheadBuffer{r: r, line: 1, newline: '\n', limit: maxRecordBytes}
	for at := 0; at < maxNewlineScan; {
		i := bytes.IndexAny(w.buf[at:], "\r\n")
		if i < 0 {
			at = len(w.buf)
		} else if at += i; w.buf[at] == '\n' || at+1 < len(w.buf) {
			if w.buf[at] == '\r' && w.buf[at+1] != '\n' {
				w.newline = '\r'
			}
			return w
		}
		if !w.fill() {
			return w
		}
	}
	return w
}

// unread returns the buffered bytes that have not been consumed.
func (w *lookaheadBuffer) unread() []byte { return w.buf[w.from:] }

// fill reads more input. It returns false at the end of the input or on an error, which is then in w.err.
func (w *lookaheadBuffer) fill() bool {
	if w.err != nil {
		return false
	}
	if len(w.buf) == cap(w.buf) {
		size := max(pageSize, 2*len(w.unread()))
		if size >= w.limit { // just enough to find that a record is too long
			size = max(w.limit, len(w.unread())) + pageSize
		}
		w.buf = append(make([]byte, 0, size), w.unread()...) // reallocate: parsed rows still alias the old buffer
		w.from = 0
	}
	n, err := w.r.Read(w.buf[len(w.buf):cap(w.buf)])
	w.buf = w.buf[:len(w.buf)+n]
	w.err = err
	return n > 0 || err == nil
}

// lineEnd returns the end of the line that begins at the given offset, including its line ending, which the last line
// may lack. Both offsets are relative to the first unconsumed byte. The error is io.EOF, a read error, or
// errLimit if the line ends beyond the size limit of a record.
func (w *lookaheadBuffer) lineEnd(start int) (int, error) {
	for at := start; ; {
		if i := bytes.IndexByte(w.unread()[at:], w.newline); i >= 0 {
			return at + i + 1, nil
		}
		at = len(w.unread())
		switch {
		case at > w.limit:
			return 0, tooLongError(w.limit)
		case w.fill():
		case errors.Is(w.err, io.EOF) && at > start:
			return at, nil
		default:
			return 0, w.err
		}
	}
}

// consume advances past the next n bytes and returns them. It copies only a short record, so that it does not keep a
// much larger buffer alive; buffered bytes are never overwritten.
func (w *lookaheadBuffer) consume(n int) []byte {
	taken := w.unread()[:n:n]
	if n < cap(w.buf)/2 {
		taken = bytes.Clone(taken)
	}
	w.discard(n)
	return taken
}

// discard advances past the next n bytes.
func (w *lookaheadBuffer) discard(n int) {
	w.line += bytes.Count(w.unread()[:n], []byte{w.newline})
	w.from += n
}

// discardBOM skips a BOM at the current position, as found in concatenated files, and reports whether there was one.
func (w *lookaheadBuffer) discardBOM() bool {
	for len(w.unread()) < len(byteOrderMark) && bytes.HasPrefix([]byte(byteOrderMark), w.unread()) && w.fill() {
	}
	if !bytes.HasPrefix(w.unread(), []byte(byteOrderMark)) {
		return false
	}
	w.discard(len(byteOrderMark))
	return true
}

// discardLine skips the current line without buffering all of it.
func (w *lookaheadBuffer) discardLine() {
	for {
		if i := bytes.IndexByte(w.unread(), w.newline); i >= 0 {
			w.discard(i + 1)
			return
		}
		w.discard(len(w.unread()))
		if !w.fill() {
			return
		}
	}
}

func trimNewline(line []byte) []byte { return bytes.TrimRight(line, "\r\n") }

// MaxLine limits the size of a line in the export format, and of a top-level JSON object that contains records. It fits
// the largest value in base64 with its metadata.
const MaxLine = 128 << 20

// These limits are checked while a record is read, because its parsed form can be a hundred times its size.
const (
	maxRecordBytes   = 64 << 20  // a CSV row or JSON object; the largest value that a cluster can be configured to accept
	maxImportColumns = 65_536    // four times the limit of common spreadsheets
	maxMembers       = 1_000_000 // fields of one JSON object, or elements of one array
	maxDepth         = 10_000    // nesting of JSON objects and arrays, as in encoding/json
	maxPathDepth     = 16        // nesting between a top-level object and its records; each level parses the text again
)

var (
	errLimit          = errors.New("limit exceeded")
	errTooManyColumns = fmt.Errorf("%w: more than %d columns", errLimit, maxImportColumns)
	errTooManyMembers = fmt.Errorf("%w: a JSON object or array has more than %d members", errLimit, maxMembers)
	errTooDeep        = fmt.Errorf("%w: JSON is nested more than %d levels deep", errLimit, maxDepth)
	errPathTooDeep    = fmt.Errorf("%w: the records are nested more than %d levels deep", errLimit, maxPathDepth)
)

func tooLongError(limit int) error { return fmt.Errorf("%w: longer than %d MiB", errLimit, limit>>20) }

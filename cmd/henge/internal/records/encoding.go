package records

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"github.com/klauspost/compress/gzip"
	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/ianaindex"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
	"golang.org/x/text/transform"
)

// textReader reads an input as decompressed UTF-8 without a byte order mark (BOM).
type textReader struct {
	*bufio.Reader
	needsBOM  bool // the input had a BOM or was transcoded, so the --failed file needs a UTF-8 BOM
	converted bool // transcoded; U+FFFD indicates undecodable bytes
}

// byteOrderMark is the UTF-8 BOM, which spreadsheets often write.
const byteOrderMark = "\xef\xbb\xbf"

// dosEOF is the Ctrl-Z that some DOS tools, such as "copy a+b", append to a file.
const dosEOF = "\x1a"

// Read implements io.Reader and strips dosEOF at the end of the input.
func (t *textReader) Read(p []byte) (int, error) {
	n, err := t.Reader.Read(p)
	if n > 0 && p[n-1] == dosEOF[0] {
		if _, none := t.Peek(1); errors.Is(none, io.EOF) {
			n = len(bytes.TrimRight(p[:n], dosEOF))
		}
	}
	return n, err
}

// encodingBOMs maps BOMs to encodings. UTF-32 comes first, because its little-endian BOM starts with that of UTF-16.
var encodingBOMs = []struct {
	mark string
	enc  encoding.Encoding
}{
	{"\xff\xfe\x00\x00", utf32.UTF32(utf32.LittleEndian, utf32.UseBOM)},
	{"\x00\x00\xfe\xff", utf32.UTF32(utf32.BigEndian, utf32.UseBOM)},
	{"\xff\xfe", unicode.UTF16(unicode.LittleEndian, unicode.UseBOM)},
	{"\xfe\xff", unicode.UTF16(unicode.BigEndian, unicode.UseBOM)},
}

// newTextReader detects compression and encoding from the first bytes of r. It does not wait for a full buffer, because
// a pipe may deliver the rest much later. name is the encoding given by the user, if any.
func newTextReader(r io.Reader, name string) (*textReader, error) {
	in, prefix := peekPrefix(r)
	if bytes.HasPrefix(prefix, []byte("\x1f\x8b")) {
		// This reader takes a third of the CPU of compress/gzip, in which a restore of large values spent a third of its own.
		unpacked, err := gzip.NewReader(in)
		if err != nil {
			return nil, fmt.Errorf("decompress gzip: %w", err)
		}
		in, prefix = peekPrefix(unpacked)
	}
	if err := rejectNonText(prefix); err != nil {
		return nil, err
	}

	// A byte order mark takes precedence over the encoding that the user named.
	if bytes.HasPrefix(prefix, []byte(byteOrderMark)) {
		_, err := in.Discard(len(byteOrderMark))
		return &textReader{Reader: in, needsBOM: true}, err
	}

	enc, err := detectEncoding(prefix, name)
	if err != nil {
		return nil, err
	}
	if enc == unicode.UTF8 {
		return &textReader{Reader: in}, nil
	}
	in = bufio.NewReaderSize(transform.NewReader(in, enc.NewDecoder()), pageSize)
	return &textReader{Reader: in, needsBOM: true, converted: true}, nil
}

// peekPrefix wraps r in a buffered reader and returns the first available bytes without consuming them.
func peekPrefix(r io.Reader) (*bufio.Reader, []byte) {
	in := bufio.NewReaderSize(r, pageSize)
	_, _ = in.Peek(4)                   // the next read reports any error
	prefix, _ := in.Peek(in.Buffered()) // cannot fail
	return in, prefix
}

// detectEncoding returns the encoding indicated by a BOM, or else the named one. With neither, it assumes UTF-16 if
// every other byte is zero, and UTF-8 otherwise.
func detectEncoding(prefix []byte, name string) (encoding.Encoding, error) {
	for _, m := range encodingBOMs {
		if bytes.HasPrefix(prefix, []byte(m.mark)) {
			return m.enc, nil
		}
	}

	if name != "" {
		if enc, err := htmlindex.Get(name); err == nil {
			return enc, nil
		}
		if enc, err := ianaindex.IANA.Encoding(name); err == nil && enc != nil {
			return enc, nil
		}
		return nil, fmt.Errorf("unknown encoding %q: want a name such as utf-8, utf-16, windows-1252, ibm850 or shift_jis", name)
	}

	if len(prefix) >= 4 {
		switch zero := [4]bool{prefix[0] == 0, prefix[1] == 0, prefix[2] == 0, prefix[3] == 0}; zero {
		case [4]bool{false, true, false, true}:
			return unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM), nil
		case [4]bool{true, false, true, false}:
			return unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM), nil
		}
	}
	return unicode.UTF8, nil
}

// Check reads the whole input and fails if it cannot be decompressed or is invalid in the detected encoding. If
// o.Encoding is set, invalid characters are instead reported per record by the decoder.
func Check(r io.Reader, o Options) error {
	t, err := newTextReader(r, o.Encoding)
	if err != nil {
		return err
	}

	for lines := (lineCount{}); ; {
		chunk, readErr := t.Peek(t.Size())
		n, err := len(chunk), error(nil)
		if o.Encoding == "" {
			n, err = t.checkChunk(chunk, &lines)
		}

		// A character that is cut off at the end of a chunk stays in the buffer for the next one.
		switch atEnd := errors.Is(readErr, io.EOF); {
		case atEnd && n < len(chunk):
			return encodingError(lines.currentLine(), t.converted)
		case atEnd:
			return nil
		case err != nil || readErr != nil:
			return cmp.Or(err, readErr)
		}
		_, _ = t.Discard(n) // cannot fail, because the bytes are buffered
	}
}

// checkChunk returns the length of the valid text at the start of chunk, and counts its lines. An incomplete character
// at the end is not an error.
func (t *textReader) checkChunk(chunk []byte, lines *lineCount) (n int, err error) {
	// Decoding each character would take a tenth of the CPU of an import of large values.
	if !t.converted && utf8.Valid(chunk) {
		n = len(chunk)
	}
	for n < len(chunk) {
		c, size := utf8.DecodeRune(chunk[n:])
		if c == utf8.RuneError && (size == 1 || t.converted) {
			break
		}
		n += size
	}
	lines.lf += bytes.Count(chunk[:n], []byte{'\n'})
	lines.cr += bytes.Count(chunk[:n], []byte{'\r'})
	if utf8.FullRune(chunk[n:]) {
		return n, encodingError(lines.currentLine(), t.converted)
	}
	return n, nil
}

// lineCount counts lines with LF, CRLF or CR endings.
type lineCount struct{ lf, cr int }

func (l *lineCount) currentLine() int { return 1 + max(l.lf, l.cr) }

func encodingError(line int, converted bool) error {
	if converted {
		return fmt.Errorf("line %d has an invalid UTF-16 character: name the encoding with --encoding to skip such records", line)
	}
	return fmt.Errorf("line %d is not UTF-8: name the encoding of the file, for example --encoding windows-1252", line)
}

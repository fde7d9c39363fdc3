package records

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// JSONType is the content type of values made from NDJSON and CSV.
const JSONType = "application/json"

// keySeparator joins the parts of a composite key.
const keySeparator = "/"

// Record is one key and value to be stored.
type Record struct {
	Line        int    // first line in the input, starting at 1
	Raw         []byte // original input, without the final newline
	Key         string
	Value       []byte
	ContentType string
	Meta        map[string]string
	Expires     time.Time // zero if the record specifies no expiry
	FieldExpiry []byte    // see request.Sibling.FieldExpiry
	Deleted     bool      // the record deletes the key
	At          time.Time // time of the change; backups only
	Siblings    []Record  // set instead of Value if there are several; their Key is empty
}

// BadRecord is the error for a malformed record. Decoding can continue after it.
type BadRecord struct {
	Line   int
	Raw    []byte // original input; nil if it was too long to keep
	Reason error
}

// Error returns the line number and the reason.
func (e *BadRecord) Error() string { return fmt.Sprintf("line %d: %v", e.Line, e.Reason) }

// Unwrap returns the reason.
func (e *BadRecord) Unwrap() error { return e.Reason }

// Decoder is a stream of records. If Next returns a *BadRecord, the caller may continue with the next record. Any other
// error is final, and io.EOF marks the regular end of the input.
type Decoder interface {
	Next() (Record, error)
}

// Format is a file format for import or export.
type Format string

// Supported formats.
const (
	NDJSON Format = "ndjson"
	CSV    Format = "csv"
	Export Format = "export"
	Values Format = "values" // export only, because it has no keys
)

// Formats returns the names of the import formats.
func Formats() []string { return []string{string(NDJSON), string(CSV), string(Export)} }

// OutFormats returns the names of the export formats.
func OutFormats() []string {
	return []string{string(Export), string(CSV), string(NDJSON), string(Values)}
}

// Options describes an input. The format, delimiter and encoding are detected if they are not set.
type Options struct {
	Format    Format // if empty, detected from Name and the content
	Name      string // file name
	Key       string // key field, or a comma-separated list; in JSON, dotted paths
	Records   string // dotted path to the records in JSON; "." is the top level
	Delimiter string // CSV delimiter; if empty, detected from the header
	Encoding  string // encoding name; if empty, detected from the first bytes

	Backslashes  bool         // in CSV, a backslash escapes the next character
	ExpiresField string       // field that holds each record's expiry; in JSON, a dotted path
	Notify       func(string) // receives warnings about the input; optional
}

func (o Options) notifyf(format string, args ...any) {
	if o.Notify != nil {
		o.Notify(fmt.Sprintf(format, args...))
	}
}

// Input is an opened input.
type Input struct {
	Decoder
	Preamble []byte // BOM and CSV header, which must precede Record.Raw to import it again
}

// Open returns a decoder for r. In NDJSON and CSV, the key of each record comes from the field o.Key; if only o.Records
// is set, the member names of the object at that path are the keys. The export format includes the keys, so o.Key must
// be empty for it.
func Open(r io.Reader, o Options) (*Input, error) {
	switch {
	case o.Format != "" && !slices.Contains(Formats(), string(o.Format)):
		return nil, fmt.Errorf("format %q: want one of %v", o.Format, Formats())
	case o.Format == Export && o.Key != "":
		return nil, fmt.Errorf("records in the export format carry their key: omit the key field %q", o.Key)
	case o.Format == Export && o.ExpiresField != "":
		return nil, fmt.Errorf("records in the export format carry their expiry: omit the expiry field %q", o.ExpiresField)
	case o.Records != "" && (o.Format == Export || o.Format == CSV):
		return nil, fmt.Errorf("the records path %q applies only to JSON, but the format is %s", o.Records, o.Format)
	case o.Format != Export && o.Key == "" && o.Records == "":
		return nil, errors.New("name the field that holds the key with --key; if the names in a JSON object are the keys, leave --key out and add --records . instead; read a file of henge export with --format export")
	}
	t, err := newTextReader(r, o.Encoding)
	if err == nil && o.Encoding == "" {
		prefix, _ := t.Peek(max(1, t.Buffered())) // a pipe may not have more yet; the next read reports any error
		_, err = t.checkChunk(prefix, &lineCount{})
	}
	if err != nil {
		return nil, err
	}
	in, err := newInput(t, &o)
	if err == nil && t.needsBOM {
		in.Preamble = slices.Concat([]byte(byteOrderMark), in.Preamble)
	}
	if err == nil && o.ExpiresField != "" {
		in.Decoder = &expiryDecoder{Decoder: in.Decoder, field: o.ExpiresField}
	}
	return in, err
}

// newInput selects the decoder for the given or detected format. For CSV, it sets o.ExpiresField to the header's spelling.
func newInput(t *textReader, o *Options) (*Input, error) {
	text := newLookaheadBuffer(t)
	text.converted = t.converted
	if o.Format == Export || o.Records != "" {
		text.limit = MaxLine
	}
	if o.Format == Export {
		return &Input{Decoder: &jsonDecoder{values: &valueReader{text: text, isExport: true}, decode: decodeLine}}, nil
	}
	if o.Records != "" {
		return &Input{Decoder: &pathDecoder{values: &valueReader{text: text}, path: strings.TrimPrefix(o.Records, "."), key: o.Key, notifyf: o.notifyf}}, nil
	}
	sure := o.Format == CSV || o.Format == "" && (o.Delimiter != "" || o.Backslashes)
	if sure || o.Format == "" && !looksLikeJSON(text.unread()) {
		d, err := newCSVDecoder(text, *o)
		switch {
		case err == nil && o.ExpiresField != "":
			at := findColumn(d.names, o.ExpiresField)
			if at < 0 {
				return nil, missingKeyError(o.ExpiresField, d.names)
			}
			o.ExpiresField = d.names[at]
			fallthrough
		case err == nil:
			return &Input{Decoder: d, Preamble: d.preamble}, nil
		case sure || hasTableExtension(o.Name) || errors.Is(err, errLimit):
			return nil, err
		}
	}
	return &Input{Decoder: &jsonDecoder{values: &valueReader{text: text}, decode: keyFieldDecoder(o.Key)}}, nil
}

// looksLikeJSON reports whether text starts with a JSON object or an array of objects.
func looksLikeJSON(text []byte) bool { return beginsJSON.Match(text) }

var beginsJSON = regexp.MustCompile(`^\s*(\{\s*["}]|\[\s*[\[{\]])`)

func hasTableExtension(name string) bool {
	name = strings.TrimSuffix(strings.ToLower(name), ".gz")
	return slices.Contains([]string{".csv", ".tsv", ".tab"}, filepath.Ext(name))
}

// expiryDecoder sets each record's expiry from a field of its JSON value.
type expiryDecoder struct {
	Decoder
	field            string
	present, missing bool // some record had the field, or lacked it
}

// Next returns the next record. At the end, it fails if no record had the field, whose name is then probably misspelled.
func (d *expiryDecoder) Next() (Record, error) {
	r, err := d.Decoder.Next()
	if errors.Is(err, io.EOF) && d.missing && !d.present {
		return r, fmt.Errorf("no record has the expiry field %q: correct --expires-field and import the file again", d.field)
	}
	if err != nil {
		return r, err
	}
	raw, absent := lookupField(r.Value, d.field)
	if absent != nil {
		d.missing = true
		return r, nil //nolint:nilerr // as in DynamoDB, a record need not have an expiry
	}
	if date, err := lookupField(raw, "$date"); err == nil { // MongoDB's canonical form has two type wrappers
		raw = date
	}
	d.present = true
	if r.Expires, err = parseExpiry(strings.TrimSpace(cellText(raw))); err != nil {
		return Record{}, &BadRecord{Line: r.Line, Raw: r.Raw, Reason: fmt.Errorf("expiry field %q: %w", d.field, err)}
	}
	return r, nil
}

// parseExpiry parses Unix time in seconds or milliseconds, or a timestamp with a zone. It returns the zero time for an
// empty or null field. It rejects numbers before the year 2001, which are probably TTLs, and times without a zone,
// because a wrong guess would silently drop records as expired.
func parseExpiry(text string) (time.Time, error) {
	switch n, _ := strconv.ParseFloat(text, 64); {
	case text == "", strings.HasPrefix(strings.Join(strings.Fields(text), ""), `{"NULL":`): // DynamoDB's null
		return time.Time{}, nil
	case n >= 1e9 && n < 1e11:
		return time.UnixMilli(int64(n * 1000)).UTC(), nil
	case n >= 1e12 && n < 1e14:
		return time.UnixMilli(int64(n)).UTC(), nil
	}
	for _, zone := range []string{"Z07:00", "Z0700", "Z07"} { // RFC 3339, cqlsh, psql
		if t, err := time.Parse("2006-01-02T15:04:05"+zone, strings.Replace(text, " ", "T", 1)); err == nil && t.Unix() > 0 {
			return t, nil
		}
	}
	return time.Time{}, fmt.Errorf("invalid time %.40q: want Unix seconds or milliseconds, or a time with a zone, such as 2026-01-02T15:04:05Z", text)
}

package records

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// JSONType is the content type of values made from NDJSON and CSV.
const JSONType = "application/json"

// Record is one key and value to be stored.
type Record struct {
	Line         int    // first line in the input, starting at 1
	Raw          []byte // original input, without the final newline
	Key          string
	Value        []byte
	ContentType  string
	Meta         map[string]string
	Expires      time.Time // zero if the record specifies no expiry
	NeverExpires bool      // the record overrides the default TTL with no expiry
	FieldExpiry  []byte    // see request.Sibling.FieldExpiry
	Deleted      bool      // the record deletes the key
	At           time.Time // time of the change; backups and siblings only
	Siblings     []Record  // set instead of Value if there are several; their Key is empty

	keyParts []string // the values of the key fields, until keyDecoder joins them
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
	Verbatim     bool         // in CSV, every row after the header is data, and its fields are stored as they are
	DynamoDB     bool         // the JSON records are items of DynamoDB, which are stored as plain JSON
	ExpiresField string       // field that holds each record's expiry; in JSON, a dotted path
	Notify       func(string) // receives warnings about the input; optional

	Columns []string // names for the columns of a CSV file that has no header

	// These change how the key fields are written in the key. The value keeps them as they are.
	EscapeSlashes bool              // percent-encode '/' and '%'
	Pad           map[string]int    // by key field, the digits to which its numbers are padded
	Dates         map[string]string // by key field, the order of its dates: mdy, dmy or ymd

	HasPartitionKeys bool // the target bucket has partition keys, so warn of keys that partition or sort wrongly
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

	pages *pathDecoder // nil without Options.Records
}

// NextPageField returns the field with which the last page of an input that has been read refers to a further page, or "".
func (in *Input) NextPageField() string {
	if in.pages == nil {
		return ""
	}
	return in.pages.nextPage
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
		return nil, errors.New("read a file of henge export with --format export; for any other, name the field that holds the key with --key; if the names in a JSON object are the keys, leave --key out and add --records . instead")
	case len(o.Columns) > 0 && (o.Records != "" || o.Format != "" && o.Format != CSV):
		return nil, errors.New("--columns applies only to CSV")
	case o.Verbatim && (o.Records != "" || o.DynamoDB || o.Format != "" && o.Format != CSV):
		return nil, errors.New("--verbatim applies only to CSV")
	case o.DynamoDB && (len(o.Columns) > 0 || o.Format != "" && o.Format != NDJSON):
		return nil, errors.New("--dynamodb applies only to JSON")
	}
	if err := o.validateKeyFormat(); err != nil {
		return nil, err
	}

	// Reject a wrong encoding before any record is read.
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
	if err == nil && o.Format != Export {
		in.Decoder = &keyDecoder{Decoder: in.Decoder, opts: o, digits: map[string]int{}, hasWarned: map[keyWarning]bool{}}
	}
	if err == nil && o.ExpiresField != "" {
		in.Decoder = &expiryDecoder{Decoder: in.Decoder, field: o.ExpiresField, notifyf: o.notifyf}
	}
	if err == nil && o.DynamoDB { // last, because the expiry depends on the type of its attribute
		in.Decoder = dynamoDBDecoder{in.Decoder}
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
		values := &valueReader{text: text, isExport: true}
		return &Input{Decoder: &jsonDecoder{values: values, decode: warnOfConsulExport(values, o.notifyf)}}, nil
	}
	if o.Records != "" {
		pages := &pathDecoder{values: &valueReader{text: text}, path: strings.TrimPrefix(o.Records, "."), key: o.Key}
		return &Input{Decoder: pages, pages: pages}, nil
	}

	// Try CSV first. Unless the input is known to be a table, a failure falls back to JSON.
	sure := o.Format == CSV || o.Format == "" && (o.Delimiter != "" || o.Backslashes || o.Verbatim || len(o.Columns) > 0)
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

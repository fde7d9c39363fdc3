package records

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"
)

// maxColumns is the column limit of common spreadsheets. Values with more distinct field names than this are not
// tabular.
const maxColumns = 16384

// Omissions is the set of the things that a flat format has dropped, and that an import of the file would not restore.
// Each is a phrase for the user.
type Omissions map[string]bool

// AddAttributes adds the attributes of a line that no flat format has.
func (o Omissions) AddAttributes(line Line) {
	if !line.Expires.IsZero() || line.FieldExpiry != nil {
		o["expiry times"] = true
	}
	if len(line.Meta) > 0 {
		o["metadata"] = true
	}
}

// Convert rewrites an export as CSV or NDJSON for other programs. It reads the export twice, because the header must
// list every column and even the last record can add one. The export must not contain siblings. Convert adds to omitted
// what the format drops of the values.
func Convert(w io.Writer, export io.ReadSeeker, format Format, omitted Omissions) error {
	c := tableSchema{known: map[string]bool{}, omitted: omitted}
	if err := forEachRecord(export, c.addFields); err != nil {
		return err
	}
	c.addKeyColumn()

	if _, err := export.Seek(0, io.SeekStart); err != nil {
		return err
	}
	out := bufio.NewWriterSize(w, pageSize)
	write := func(r Record) error { return c.writeJSONRecord(out, r) }
	if format == CSV {
		write = func(r Record) error { return c.writeCSVRecord(out, r) }
		if err := writeRow(out, c.names); err != nil {
			return err
		}
	}
	return cmp.Or(forEachRecord(export, write), out.Flush()) // Flush repeats the error of a write
}

func forEachRecord(export io.Reader, f func(Record) error) error {
	in, err := Open(export, Options{Format: Export})
	if err != nil {
		return err
	}
	for {
		r, err := in.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = f(r)
		}
		if err != nil {
			return err
		}
	}
}

// tableSchema collects the field names of all records, in order of first appearance.
type tableSchema struct {
	names     []string
	known     map[string]bool
	begun     bool
	keyFields []string // fields whose value has equalled the key in every record so far
	key       string   // name of the extra key column; empty if a field already holds the key
	omitted   Omissions
}

// jsonMember is a field of an object or, without a name, an element of an array.
type jsonMember struct {
	name   string
	json   json.RawMessage
	offset int // byte offset of the value within the enclosing JSON
}

// recordFields returns the fields of r's value if it is a JSON object. Any other value becomes a single field named
// "value" or "base64".
func recordFields(r Record) []jsonMember {
	isJSON := json.Valid(r.Value) && utf8.Valid(r.Value)
	if isJSON {
		if members, kind := splitJSON(r.Value); kind == '{' {
			return members
		}
	}
	switch {
	case isJSON && r.ContentType == JSONType:
		return []jsonMember{{name: "value", json: r.Value}}
	case utf8.Valid(r.Value):
		return []jsonMember{{name: "value", json: quoteJSON(string(r.Value))}}
	}
	return []jsonMember{{name: "base64", json: quoteJSON(base64.StdEncoding.EncodeToString(r.Value))}}
}

// splitJSON returns the members of a JSON object or array in order, and its opening bracket. For any other input the
// bracket is 0.
func splitJSON(raw []byte) ([]jsonMember, json.Delim) {
	dec := json.NewDecoder(bytes.NewReader(raw))
	begin, err := dec.Token()
	kind, isGroup := begin.(json.Delim)
	if err != nil || !isGroup {
		return nil, 0
	}

	members := []jsonMember{}
	for dec.More() {
		var m jsonMember
		if kind == '{' {
			name, err := dec.Token()
			text, isText := name.(string)
			if err != nil || !isText {
				return nil, 0
			}
			m.name = text
		}

		if dec.Decode(&m.json) != nil {
			return nil, 0
		}
		m.offset = int(dec.InputOffset()) - len(m.json)
		m.json = raw[m.offset:][:len(m.json)] // alias raw, so that the decoder's copy can be freed
		members = append(members, m)
	}
	return members, kind
}

func (c *tableSchema) addFields(r Record) error {
	var keyFields []string
	for _, m := range recordFields(r) {
		if m.offset == 0 { // the field stands for the whole value
			c.omitted["the form of values that are not JSON objects"] = true
		}
		if !c.known[m.name] {
			c.known[m.name] = true
			c.names = append(c.names, m.name)
		}
		if (!c.begun || slices.Contains(c.keyFields, m.name)) && m.name != "" && cellText(m.json) == r.Key {
			keyFields = append(keyFields, m.name)
		}
	}
	if len(c.names) > maxColumns {
		return fmt.Errorf("the values have more than %d distinct fields, too many for a table: use another format", maxColumns)
	}
	c.begun, c.keyFields = true, keyFields
	return nil
}

// addKeyColumn adds a column for the key, unless some field holds the key in every record.
func (c *tableSchema) addKeyColumn() {
	if len(c.keyFields) > 0 {
		return
	}
	for c.key = "key"; c.known[c.key]; {
		c.key = "_" + c.key
	}
	c.names = slices.Insert(c.names, 0, c.key)
}

func (c *tableSchema) writeJSONRecord(w io.Writer, r Record) error {
	members := recordFields(r)
	if c.key != "" {
		members = slices.Insert(members, 0, jsonMember{name: c.key, json: quoteJSON(r.Key)})
	}

	line := []byte{'{'}
	for i, m := range members {
		if i > 0 {
			line = append(line, ',')
		}
		line = append(append(line, quoteJSON(m.name)...), ':')
		line = append(line, m.json...)
	}

	// Stored values may span several lines, which NDJSON does not allow.
	var compact bytes.Buffer
	if err := json.Compact(&compact, append(line, '}')); err != nil {
		return err
	}
	compact.WriteByte('\n')
	_, err := compact.WriteTo(w)
	return err
}

func (c *tableSchema) writeCSVRecord(w io.Writer, r Record) error {
	texts := map[string]string{c.key: r.Key}
	for _, m := range recordFields(r) {
		texts[m.name] = cellText(m.json)
		if m.json[0] != '"' {
			c.omitted["the types of fields that are not strings"] = true
		}
	}

	cells := make([]string, len(c.names))
	for i, name := range c.names {
		var isPresent bool
		cells[i], isPresent = texts[name]
		if !isPresent {
			c.omitted["the difference between missing and empty fields"] = true
		}
	}
	return writeRow(w, cells)
}

// cellText returns the CSV cell for a JSON value: strings unquoted, null as empty, anything else as JSON.
func cellText(raw json.RawMessage) string {
	var text string
	if json.Unmarshal(raw, &text) == nil { // also succeeds for null
		return text
	}
	return string(raw)
}

// writeRow writes one CSV row. It also quotes cells with surrounding whitespace or with any common delimiter, because
// readers guess the delimiter.
func writeRow(w io.Writer, cells []string) error {
	quotesAll := isAmbiguousRow(strings.Join(cells, ","))
	var line strings.Builder
	for i, cell := range cells {
		if i > 0 {
			line.WriteByte(',')
		}
		cell = escapeFormula(cell)
		if quotesAll || strings.ContainsAny(cell, "\",;|\t\r\n") || strings.TrimSpace(cell) != cell {
			cell = `"` + strings.ReplaceAll(cell, `"`, `""`) + `"`
		}
		line.WriteString(cell)
	}
	line.WriteByte('\n')
	_, err := io.WriteString(w, line.String())
	return err
}

// isAmbiguousRow reports whether import could take a row without quotes for something else: an unclosed quote, the start of
// a concatenated file, or the rule or footer of a table.
func isAmbiguousRow(row string) bool {
	if strings.Contains(row, "\n") || strings.HasPrefix(row, byteOrderMark) {
		return true
	}
	return tableRule.MatchString(row) || tableFooter.MatchString(row)
}

package records

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hengedb/henge/internal/isotime"
	"github.com/hengedb/henge/replication/request"
)

// expiryDecoder sets each record's expiry from a field of its JSON value.
type expiryDecoder struct {
	Decoder
	field   string
	notifyf func(format string, args ...any)

	present, missing bool // some record had the field, or lacked it
	warnedRounded    bool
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

	raw, absent := findField(r.Value, d.field)
	if absent != nil {
		d.missing = true
		return r, nil //nolint:nilerr // as in DynamoDB, a record need not have an expiry
	}
	d.present = true

	expires, err := d.parseField(raw, r.Line)
	if err != nil {
		return Record{}, &BadRecord{Line: r.Line, Raw: r.Raw, Reason: fmt.Errorf("expiry field %q: %w", d.field, err)}
	}

	// The cluster rejects a time beyond the longest TTL, and such a time is meant as "never".
	if time.Until(expires) > request.MaxTTL {
		r.NeverExpires = true
	} else {
		r.Expires = expires
	}
	return r, nil
}

// never is the time that stands for a record that does not expire. The zero time leaves that to the default TTL.
var never = time.Date(9999, 12, 31, 0, 0, 0, 0, time.UTC)

// parseField returns the time in the value of an expiry field.
func (d *expiryDecoder) parseField(raw json.RawMessage, line int) (time.Time, error) {
	dynamoType := dynamoDBTypeOf(raw)
	raw = unwrapTyped(raw)
	if date, err := lookupField(raw, "$date"); err == nil { // MongoDB's canonical form has two type wrappers
		raw = date
	}
	text := strings.TrimSpace(cellText(raw))

	switch {
	case dynamoType == "NULL":
		return time.Time{}, nil
	case dynamoType == "N", strings.HasSuffix(d.field, ".N"):
		return parseDynamoDBExpiry(text), nil
	case dynamoType != "": // DynamoDB ignores a TTL attribute of any other type
		return never, nil
	}

	if !d.warnedRounded && roundedNumber.MatchString(text) {
		d.warnedRounded = true
		d.notifyf("warning: line %d: a spreadsheet seems to have rounded the expiry %s, so records may expire months early or late; format the column as text and save the file again", line, text)
	}
	return parseExpiry(text)
}

// dynamoDBTypeOf returns the type of a DynamoDB attribute such as {"N":"1"}, or "" for any other JSON value.
func dynamoDBTypeOf(raw json.RawMessage) string {
	var attribute map[string]json.RawMessage
	if raw[0] != '{' || json.Unmarshal(raw, &attribute) != nil || len(attribute) != 1 {
		return ""
	}
	for _, name := range []string{"N", "S", "B", "BOOL", "NULL", "M", "L", "NS", "SS", "BS"} {
		if attribute[name] != nil {
			return name
		}
	}
	return ""
}

// parseDynamoDBExpiry reads a number as DynamoDB does: always as Unix seconds, which expire an item only if they are at
// most five years in the past.
func parseDynamoDBExpiry(text string) time.Time {
	seconds, err := strconv.ParseFloat(text, 64)
	isInRange := seconds >= float64(time.Now().AddDate(-5, 0, 0).Unix()) && seconds < float64(never.Unix())
	if err != nil || !isInRange {
		return never
	}
	return time.UnixMilli(int64(seconds * 1000)).UTC()
}

// neverPattern matches the usual ways to write that a record does not expire: words, 0 and -1, the zero and maximum
// dates of databases and languages, the last day of the year 9999 in seconds or milliseconds, and the largest numbers.
var neverPattern = regexp.MustCompile(`^(?i:never|none|\+?inf(inity)?|0(\.0+)?|-1(\.0+)?|` +
	`(0000-00-00|0001-01-01|9999-12-31)([T ].*)?|1970-01-01[T ]00:00:00(\.0+)?(Z|\+00(:?00)?)?|` +
	`253402[23]\d{5}(\d{3})?|9{10,}|9223372036854775807|18446744073709551615)$`)

// parseExpiry parses Unix time in seconds or milliseconds, or a timestamp with a zone. It returns the zero time for an
// empty or null field. It rejects numbers before the year 2001, which are probably TTLs, and times without a zone,
// because a wrong guess would silently drop records as expired.
func parseExpiry(text string) (time.Time, error) {
	switch n, _ := strconv.ParseFloat(text, 64); {
	case slices.Contains([]string{"", "NULL", `\N`}, strings.ToUpper(text)):
		return time.Time{}, nil
	case neverPattern.MatchString(text):
		return never, nil
	case n >= 1e9 && n < 1e11:
		return time.UnixMilli(int64(n * 1000)).UTC(), nil
	case n >= 1e12 && n < 1e14:
		return time.UnixMilli(int64(n)).UTC(), nil
	}

	if t, layout, ok := isotime.Parse(text); ok && layout.HasOffset() && t.Unix() > 0 {
		return t, nil
	}
	return time.Time{}, fmt.Errorf("invalid time %.40q: want Unix seconds or milliseconds, a time with a zone, such as 2026-01-02T15:04:05Z, or never", text)
}

package records

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/internal/humanize"
)

// ErrExportLine means that a file of "henge export" is imported as other JSON, which would store each value inside its line.
var ErrExportLine = errors.New("the record looks like a line of henge export; replace --key with --format export to store its value, " +
	"or add --format ndjson to store the whole line")

// keySeparator joins the parts of a composite key.
const keySeparator = "/"

// maxPadDigits is the precision of a number in DynamoDB.
const maxPadDigits = 38

var (
	slashEscapes = strings.NewReplacer("%", "%25", "/", "%2F")

	// dateLayouts maps the values of Options.Dates to layouts for time.Parse, after dateSeparators has been applied.
	dateLayouts    = map[string]string{"mdy": "1/2/2006", "dmy": "2/1/2006", "ymd": "2006/1/2"}
	dateSeparators = strings.NewReplacer("-", "/", ".", "/")

	// unsortableDate matches a date that ends with its year, or whose month or day lacks its leading zero.
	unsortableDate = regexp.MustCompile(`^(\d\d?[-/.]\d\d?[-/.]\d{4}|\d\d?/\d\d?/\d\d|\d{4}[-/.](\d[-/.]\d\d?|\d\d[-/.]\d))( |$)`)

	// roundedNumber matches a long number as a spreadsheet saves it, with only its first few digits. A part of a composite
	// key matches too.
	roundedNumber = regexp.MustCompile(`(^|/)\d([.,]\d{1,8})?E\+\d\d($|/)`)
)

// validateKeyFormat checks the options that change how key fields are written.
func (o Options) validateKeyFormat() error {
	if o.EscapeSlashes && o.Key == "" {
		return errors.New("--escape-slashes applies only to the fields of --key")
	}

	fields := strings.Split(o.Key, ",")
	for field, digits := range o.Pad {
		if !slices.Contains(fields, field) || digits < 1 || digits > maxPadDigits {
			return fmt.Errorf("--pad %s=%d: want a field of --key %q, and 1 to %d digits", field, digits, o.Key, maxPadDigits)
		}
	}
	for field, order := range o.Dates {
		if !slices.Contains(fields, field) || dateLayouts[order] == "" {
			return fmt.Errorf("--date-order %s=%s: want a field of --key %q, and mdy, dmy or ymd", field, order, o.Key)
		}
		if o.Pad[field] != 0 {
			return fmt.Errorf("field %q has both --pad and --date-order: omit one", field)
		}
	}
	return nil
}

// keyDecoder joins the key fields of each record, and warns of keys that are probably not what the user wants.
type keyDecoder struct {
	Decoder
	opts      Options
	digits    map[string]int // by key field, the digits before the decimal point of its first number
	hasWarned map[keyWarning]bool
	// isFormatChecked is set once a record has been compared with the export format. One suffices, because decoding all
	// of them twice would slow down the import.
	isFormatChecked bool
}

// keyWarning identifies a warning that is given only for the first line to which it applies.
type keyWarning struct{ field, format string }

// Next returns the next record with its key.
func (d *keyDecoder) Next() (Record, error) {
	r, err := d.Decoder.Next()
	if err != nil {
		return r, err
	}

	if r.keyParts != nil {
		r.Key, err = d.buildKey(r.Line, r.keyParts)
		r.keyParts = nil
	}
	if err != nil {
		return Record{}, &BadRecord{Line: r.Line, Raw: r.Raw, Reason: err}
	}

	// Skip a large record, whose copies would raise the peak of memory.
	if !d.isFormatChecked && d.opts.Format == "" && len(r.Raw) <= pageSize {
		d.isFormatChecked = true
		if _, err := decodeLine(r.Raw); err == nil {
			return Record{}, fmt.Errorf("line %d: %w", r.Line, ErrExportLine)
		}
	}

	if strings.Contains(r.Key, "E+") && roundedNumber.MatchString(r.Key) {
		d.warnOnce(r.Line, "", "a spreadsheet seems to have rounded the key %.40q; format the column as text and save the file again", r.Key)
	}
	return r, nil
}

// buildKey formats the parts in place, and joins them.
func (d *keyDecoder) buildKey(line int, parts []string) (_ string, err error) {
	for i, field := range strings.SplitN(d.opts.Key, ",", len(parts)) { // the last name may contain commas
		text := parts[i]
		switch {
		case d.opts.Pad[field] != 0:
			parts[i], err = padNumber(text, d.opts.Pad[field])
		case d.opts.Dates[field] != "":
			parts[i], err = formatDate(text, d.opts.Dates[field])
		case d.opts.HasPartitionKeys && i > 0:
			d.checkSortKey(line, field, text)
		case d.opts.HasPartitionKeys && (len(parts) > 1 || unsortableDate.MatchString(text)): // a lone field is a whole key
			d.checkPartitionKey(line, field, text)
		}
		if err != nil {
			return "", fmt.Errorf("key field %q: %w", field, err)
		}

		if d.opts.EscapeSlashes {
			parts[i] = slashEscapes.Replace(parts[i])
		}
	}
	return strings.Join(parts, keySeparator), nil
}

func (d *keyDecoder) checkPartitionKey(line int, field, text string) {
	if partitionKey, _, hasSlash := strings.Cut(text, keySeparator); hasSlash && !d.opts.EscapeSlashes {
		d.warnOnce(line, field, "field %q contains a slash, so the partition key of %.40q is only %.40q; add --escape-slashes", field, text, partitionKey)
	}
}

func (d *keyDecoder) checkSortKey(line int, field, text string) {
	digits := countWholeDigits(strings.TrimPrefix(text, "-"))
	switch {
	case digits == 0 && unsortableDate.MatchString(text):
		d.warnOnce(line, field, "field %q has dates such as %.40q, which do not sort by time; add --date-order %s=mdy, dmy or ymd, whichever the file uses",
			field, text, humanize.ShellCommand(field))
	case digits == 0:
	case text[0] == '-':
		d.warnOnce(line, field, "field %q has negative numbers such as %.40s, which do not sort by value in a key; query them with a secondary index", field, text)
	case d.digits[field] == 0:
		d.digits[field] = digits
	case d.digits[field] != digits:
		d.warnOnce(line, field, "field %q has numbers of different lengths, which sort as text (10 before 9); "+
			"add --pad %s=DIGITS if they are integers, or query them with a secondary index", field, humanize.ShellCommand(field))
	}
}

func (d *keyDecoder) warnOnce(line int, field, format string, args ...any) {
	if warning := (keyWarning{field, format}); !d.hasWarned[warning] {
		d.hasWarned[warning] = true
		d.opts.notifyf("warning: line %d: %s", line, fmt.Sprintf(format, args...))
	}
}

func isDigits(text string) bool { return text != "" && strings.Trim(text, "0123456789") == "" }

// countWholeDigits returns the digits before the decimal point, or 0 if text is not an unsigned decimal number.
func countWholeDigits(text string) int {
	whole, fraction, hasFraction := strings.Cut(text, ".")
	if !isDigits(whole) || hasFraction && !isDigits(fraction) {
		return 0
	}
	return len(whole)
}

// padNumber rejects a decimal point, because 1.010 may mean 1010, and "4.5/a" would sort before "4/a".
func padNumber(text string, width int) (string, error) {
	if !isDigits(text) || len(text) > width {
		return "", fmt.Errorf("cannot pad %.40q: want at most %d digits, without a sign or separators", text, width)
	}
	return strings.Repeat("0", width-len(text)) + text, nil
}

// formatDate rewrites a date, with or without a time of day, in ISO 8601.
func formatDate(text, order string) (string, error) {
	normalized := dateSeparators.Replace(strings.ToUpper(text))
	if date, err := time.Parse(dateLayouts[order], normalized); err == nil {
		return date.Format(time.DateOnly), nil
	}

	for _, clock := range []string{" 15:04", " 15:04:05", " 3:04 PM", " 3:04:05 PM"} {
		if date, err := time.Parse(dateLayouts[order]+clock, normalized); err == nil && date.Nanosecond() == 0 {
			return date.Format("2006-01-02T15:04:05"), nil
		}
	}
	example := time.Date(2026, time.January, 31, 0, 0, 0, 0, time.UTC).Format(dateLayouts[order])
	return "", fmt.Errorf("%.40q is not a date in the order %s, such as %s or %[3]s 14:30:00", text, order, example)
}

package output

import (
	"cmp"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"text/tabwriter"
	"unicode"
	"unicode/utf8"

	"github.com/hengedb/henge/cmd/henge/internal/records"
	"github.com/hengedb/henge/internal/humanize"
)

// Format is an output format. It implements pflag.Value.
type Format string

// The output formats.
const (
	Human Format = "human"
	JSON  Format = "json"
)

// Formats returns the names of all formats.
func Formats() []string { return []string{string(Human), string(JSON)} }

// String returns the format's name.
func (f *Format) String() string { return string(*f) }

// Type returns the type name that help texts show.
func (f *Format) Type() string { return "format" }

// Set accepts one of Formats.
func (f *Format) Set(s string) error {
	if s != string(Human) && s != string(JSON) {
		return fmt.Errorf("want one of %s", strings.Join(Formats(), ", "))
	}
	*f = Format(s)
	return nil
}

// Printer writes results to Out in the selected format.
type Printer struct {
	Out    io.Writer
	Format Format
	Color  bool // Out is a terminal that shows colors
}

// Result prints v as JSON, or calls human to print it as text.
func (p Printer) Result(v any, human func(w io.Writer) error) error {
	if p.Format == JSON {
		return records.Encode(p.Out, v)
	}
	if p.Color {
		return human(colorWriter{p.Out})
	}
	return human(p.Out)
}

// linePart matches a color of paint, another escape character, or the text between them.
var linePart = regexp.MustCompile(`\x1b\[(?:0|3[1-3])m|\x1b|[^\x1b]+`)

// Lines writes each line followed by a newline. It escapes unprintable characters other than the colors of paint, because
// the names of nodes and zones, for example, are free text.
func Lines(w io.Writer, lines []string) error {
	_, hasColors := w.(colorWriter)
	escape := func(part string) string {
		if hasColors && strings.HasPrefix(part, "\x1b[") {
			return part
		}
		return Escape(part)
	}

	for _, line := range lines {
		if _, err := fmt.Fprintln(w, linePart.ReplaceAllStringFunc(line, escape)); err != nil {
			return err
		}
	}
	return nil
}

// Table writes rows as aligned columns.
func Table(w io.Writer, rows [][]string) error { return Lines(w, Align(rows)) }

// Align formats rows as lines with aligned columns and no trailing spaces. It escapes unprintable characters,
// including the tabs and line breaks with which a cell could forge a column or a row.
func Align(rows [][]string) []string {
	var b strings.Builder // writes to a Builder cannot fail
	t := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	for _, row := range rows {
		_, _ = fmt.Fprintln(t, escapeAndJoin(row, "\t"))
	}
	_ = t.Flush()
	var lines []string
	for line := range strings.Lines(b.String()) {
		lines = append(lines, strings.TrimRight(line, " \n"))
	}
	return lines
}

// Key formats a key for display. Anything but printable text is quoted, so that a key cannot inject terminal escapes or
// line breaks.
func Key(key string) string {
	plain := key != "" && utf8.ValidString(key) && !strings.HasPrefix(key, `"`) &&
		!strings.ContainsFunc(key, func(r rune) bool { return !unicode.IsPrint(r) })
	if plain {
		return key
	}
	return strconv.Quote(key)
}

// Escape escapes the unprintable characters of a message, other than its line breaks. The message may quote text that a
// client has chosen, such as a lock's holder.
func Escape(message string) string { return escapeAndJoin(strings.Split(message, "\n"), "\n") }

func escapeAndJoin(parts []string, separator string) string {
	escaped := make([]string, len(parts))
	for i, part := range parts {
		escaped[i] = humanize.EscapeUnprintable(part)
	}
	return strings.Join(escaped, separator)
}

func orDash(s string) string { return cmp.Or(s, "-") }

func yesNo(ok bool) string {
	if ok {
		return "yes"
	}
	return "no"
}

const terminalWidth = 80

// unbreakable matches a word or a whole henge command, which could not be pasted if it were split across lines.
var unbreakable = regexp.MustCompile(`\(?henge [a-z].*?(?:[,;:)]+(?:\s|$)|$)|\S+`)

// wrapText wraps text to terminalWidth and indents the continuation lines.
func wrapText(text string) string {
	// A command counts as one word, unless it is too long for any line.
	var words []string
	for _, part := range unbreakable.FindAllString(text, -1) {
		part = strings.TrimSpace(part)
		if utf8.RuneCountInString(part) > terminalWidth-2 {
			words = append(words, strings.Fields(part)...)
		} else {
			words = append(words, part)
		}
	}

	var b strings.Builder
	at := 0
	for _, word := range words {
		n := utf8.RuneCountInString(word)
		switch {
		case at == 0:
		case at+1+n > terminalWidth:
			b.WriteString("\n  ")
			at = 2
		default:
			b.WriteByte(' ')
			at++
		}
		b.WriteString(word)
		at += n
	}
	return b.String()
}

// wrapLines wraps each line in place.
func wrapLines(lines []string) []string {
	for i, line := range lines {
		lines[i] = wrapText(line)
	}
	return lines
}

// ANSI colors.
const (
	red    = "\x1b[31m"
	green  = "\x1b[32m"
	yellow = "\x1b[33m"
)

// colorWriter marks a writer as a terminal that shows colors.
type colorWriter struct{ io.Writer }

// paint colors text if w shows colors.
func paint(w io.Writer, color, text string) string {
	if _, ok := w.(colorWriter); !ok {
		return text
	}
	return color + text + "\x1b[0m"
}

// stateColor returns the color for a node's state, or for the answer to a yes-or-no question about health.
func stateColor(state string) string {
	switch {
	case state == healthUp, state == "yes":
		return green
	case strings.HasPrefix(state, "up, "), strings.HasPrefix(state, "stopped"), state == healthLeaving:
		return yellow
	}
	return red
}

// paintStates colors the column with the given title in the lines that Align returned. Coloring the cells instead would
// break the alignment, because escape sequences would count toward the column's width.
func paintStates(w io.Writer, lines []string, title string) []string {
	before, _, _ := strings.Cut(lines[0], title)
	at := utf8.RuneCountInString(before)
	for i, line := range lines {
		if runes := []rune(line); i > 0 && at < len(runes) {
			state, _, _ := strings.Cut(string(runes[at:]), "  ")
			lines[i] = string(runes[:at]) + paint(w, stateColor(state), state) + string(runes[at:])[len(state):]
		}
	}
	return lines
}

package output

import (
	"bytes"
	"io"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// Colors mark the states, and change nothing else.
func TestColor_KeepsLayout(t *testing.T) {
	for name, c := range map[string]struct {
		write func(io.Writer) error
		want  []string
	}{
		"status": {sampleStatus().WriteText, []string{yellow + "All keys", green + "up\x1b", yellow + "up, not ready\x1b", red + "down since 03:04\x1b"}},
		"layout": {func(w io.Writer) error { return Layout(w, sampleLayout()) }, []string{green + "yes\x1b", red + "no\x1b"}},
	} {
		var plain, colored bytes.Buffer
		must.Do(t, Printer{Out: &plain}.Result(nil, c.write))
		must.Do(t, Printer{Out: &colored, Color: true}.Result(nil, c.write))
		if stripped := regexp.MustCompile("\x1b\\[\\d+m").ReplaceAllString(colored.String(), ""); stripped != plain.String() {
			t.Errorf("%s without its colors:\n%s\nwant\n%s", name, stripped, &plain)
		}
		for _, want := range c.want {
			if !strings.Contains(colored.String(), want) {
				t.Errorf("%s lacks %q:\n%s", name, want, &colored)
			}
		}
	}
}

// A document is shown by its fields, each followed by the replicas on which it differs.
func TestCompactExplanation_Document(t *testing.T) {
	e := sampleExplanation()
	e.Summary.State = request.KeyDocument
	e.Summary.Text = "The key has a document with 2 fields."
	e.Summary.Behind = []request.OutdatedReplica{{Name: "n1", Text: "n1 is behind: 2 fields differ."}}
	e.Summary.Fields = []request.FieldState{
		{Path: "code\x1b", Type: "string", JSON: `"X"`, Expires: sampleTime},
		{Path: "tags", Type: "set", JSON: `["a","b"]`, Behind: []request.OutdatedField{
			{Name: "n1", Type: "set", JSON: `["a","c"]`, Missing: []string{`"b"`}, Extra: []string{`"c"`}},
		}},
		{Path: "note", Behind: []request.OutdatedField{{Name: "n1", Type: "number", JSON: "1"}}},
	}

	var b bytes.Buffer
	must.Do(t, CompactExplanation(&b, e))
	checkGolden(t, "explain-document.txt", b.Bytes())
}

func TestCompactExplanation_FitsWidth(t *testing.T) {
	var b bytes.Buffer
	e := sampleExplanation()
	must.Do(t, CompactExplanation(&b, e))
	checkGolden(t, "explain-terminal.txt", b.Bytes())

	long := strings.Repeat("é", 300)
	e.Key, e.Preference[0].Name, e.Replicas[1].Detail, e.Answers[2].Error = long, long[:120], long, long
	e.Summary.Text, e.Summary.Values[0].Data = long, []byte(long)
	must.Do(t, CompactExplanation(&b, e))
	for line := range strings.SplitSeq(b.String(), "\n") {
		if n := utf8.RuneCountInString(line); n > explanationWidth {
			t.Errorf("%d columns: %s", n, line)
		}
	}
}

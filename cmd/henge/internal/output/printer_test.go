package output

import (
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
)

// Lines passes on only the colors that paint has added, and a cell of a table cannot forge a row or a column.
func TestLines_EscapesFreeText(t *testing.T) {
	var out strings.Builder
	w := colorWriter{&out}
	must.Do(t, Lines(w, []string{paint(w, green, "up") + " n\x1b[2J\u202e1"}))
	must.Do(t, Table(w, [][]string{{"a\tb\nc", red}}))
	must.Do(t, Lines(&out, []string{red}))

	want := green + "up\x1b[0m" + ` n\x1b[2J\u202e1` + "\n" + `a\tb\nc  \x1b[31m` + "\n" + `\x1b[31m` + "\n"
	if out.String() != want {
		t.Errorf("got %q, want %q", out.String(), want)
	}
}

package records

import (
	"bytes"
	"encoding/csv"
	"math/rand/v2"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
)

// A cell that is enclosed in apostrophes is stored as it is, without a message, in a header, a key or another field.
func TestCSV_KeepsEnclosedCells(t *testing.T) {
	for _, cell := range []string{"'@home'", "'-'", "'-5'", "'='", "'+49 30 1'", "'@bob's'", "'@bob''s'", "'@a 'b' c'", "'@a 'b''", "''@home''"} {
		for _, quote := range []string{"", `"`} {
			field := quote + cell + quote
			got, messages := readTable(t, "id,"+field+"\n"+field+","+field+"\n", Options{Key: "id"})
			if want := []map[string]string{{"id": cell, cell: cell}}; !reflect.DeepEqual(got, want) || messages != nil {
				t.Errorf("%s: got %q with the messages %q", field, got, messages)
			}
		}
	}

	if got, _ := readTable(t, "id,a\n1,'@home' \n", Options{Key: "id"}); got[0]["a"] != "'@home' " {
		t.Errorf("a padded cell became %q", got[0]["a"])
	}
}

// These are the cells of release 0.14.0, of which only enclosed ones are now read differently.
func TestCSV_ReadsReleasedEscapes(t *testing.T) {
	for _, value := range []string{"=1+1", "@home", "'@home", "'@home'", "''@home'", "='Sheet 1'", "=A1&'x'", "- it's 'x'", "@bob's", "@home' ", "=''"} {
		got, _ := readTable(t, "id,a\n1,\"'"+value+"\"\n", Options{Key: "id"})
		if got[0]["a"] != value {
			t.Errorf("%q came back as %q", value, got[0]["a"])
		}
	}
}

// Awkward cells come back from an export exactly, and none begins a formula there.
func TestCSV_AwkwardCellsRoundTrip(t *testing.T) {
	random := rand.New(rand.NewPCG(seeds.Next(t), 0))
	pieces := []string{"'", "'", "'", "'", `\`, `\`, "=", "+", "-", "@", "\t", "\r", " ", `"`, ",", "a", "5", "é"}
	draw := func() string {
		var cell strings.Builder
		for range random.IntN(7) {
			cell.WriteString(pieces[random.IntN(len(pieces))])
		}
		return cell.String()
	}

	table := [][]string{{"id", "@a'", "'@b'"}}
	for range seeds.Count(t, 50_000) {
		table = append(table, []string{"@" + draw(), draw(), draw()})
	}
	var file bytes.Buffer
	for _, cells := range table {
		must.Do(t, writeRow(&file, cells))
	}

	got, _ := readTable(t, file.String(), Options{Key: "id"})
	want := objectsOf(table)
	if len(got) != len(want) {
		t.Fatalf("got %d of %d rows", len(got), len(want))
	}
	for i := range want {
		if !reflect.DeepEqual(got[i], want[i]) {
			t.Fatalf("%q came back as %q", want[i], got[i])
		}
	}

	formula, number := regexp.MustCompile(`^[=+\-@\t\r]`), regexp.MustCompile(`^-5+$`)
	for _, cells := range must.Get(csv.NewReader(&file).ReadAll())(t) {
		for _, cell := range cells {
			if formula.MatchString(cell) && !number.MatchString(cell) {
				t.Fatalf("a spreadsheet would evaluate %q", cell)
			}
		}
	}
}

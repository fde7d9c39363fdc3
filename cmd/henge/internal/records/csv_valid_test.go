package records

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"errors"
	"io"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/property"
)

// readTable returns the rows of a CSV file as objects, and all warnings and errors.
func readTable(t rapid.TB, file string, o Options) (rows []map[string]string, messages []string) {
	t.Helper()
	o.Notify = func(text string) { messages = append(messages, text) }
	in, err := Open(strings.NewReader(file), o)
	for err == nil || errors.As(err, new(*BadRecord)) {
		if err != nil {
			messages = append(messages, err.Error())
		}
		var r Record
		if r, err = in.Next(); err != nil {
			continue
		}

		var row map[string]string
		if err := json.Unmarshal(r.Value, &row); err != nil || r.Key != row[o.Key] {
			t.Fatalf("got the key %q for %s, and the error %v", r.Key, r.Value, err)
		}
		rows = append(rows, row)
	}

	if !errors.Is(err, io.EOF) {
		messages = append(messages, err.Error())
	}
	return rows, messages
}

// drawTable returns a header with the column "id" and rows with a key, whose cells provoke every guess of the decoder.
func drawTable(t *rapid.T, delimiter string) (table [][]string) {
	names := rapid.SliceOfNDistinct(rapid.SampledFrom([]string{"a", "b", " c", "d ", "e,f", "'=g", "h\ni"}), 0, 3, rapid.ID).Draw(t, "names")
	keyColumn := rapid.IntRange(0, len(names)).Draw(t, "key column")
	header := slices.Insert(names, keyColumn, "id")
	table = append(table, header)

	rowLike := strings.Repeat("x"+delimiter, len(header)-1) + "x\n"
	pieces := rapid.SampledFrom([]string{
		"x", "id", "a", delimiter, "\n", "\r\n", `"`, " ", "'", "@", "\t", ";", `\`, "---", "(2 rows)", byteOrderMark, "é", rowLike, rowLike + rowLike + rowLike,
	})
	for range rapid.IntRange(1, 8).Draw(t, "rows") {
		var row []string
		for i := range header {
			minPieces := 0
			if i == keyColumn {
				minPieces = 1
			}
			row = append(row, strings.Join(rapid.SliceOfN(pieces, minPieces, 4).Draw(t, "cell"), ""))
		}
		table = append(table, row)
	}
	return table
}

func objectsOf(table [][]string) (rows []map[string]string) {
	for _, cells := range table[1:] {
		row := make(map[string]string)
		for i, name := range table[0] {
			row[name] = cells[i]
		}
		rows = append(rows, row)
	}
	return rows
}

// Any table that encoding/csv writes is read unchanged with Verbatim. Without it, a message names that option if anything differs.
func TestCSV_ReadsValidFiles(t *testing.T) {
	if !must.IsLong(t) {
		property.SetDefault(t, "rapid.checks", "500")
	}
	property.Check(t, func(t *rapid.T) {
		delimiter := rapid.SampledFrom([]rune{',', ';', '\t', '|'}).Draw(t, "delimiter")
		table := drawTable(t, string(delimiter))
		var file bytes.Buffer
		w := csv.NewWriter(&file)
		w.Comma = delimiter
		if err := w.WriteAll(table); err != nil {
			t.Fatal(err)
		}

		// The header of a single column does not show its delimiter.
		o := Options{Key: "id"}
		if len(table[0]) == 1 {
			o.Delimiter = string(delimiter)
		}
		want := objectsOf(table)
		got, messages := readTable(t, file.String(), o)
		if !reflect.DeepEqual(got, want) && !strings.Contains(strings.Join(messages, "\n"), "--verbatim") {
			t.Fatalf("%q: got %q with the messages %q, want %q", &file, got, messages, want)
		}

		o.Verbatim = true
		if got, messages := readTable(t, file.String(), o); !reflect.DeepEqual(got, want) || messages != nil {
			t.Fatalf("%q, verbatim: got %q with the messages %q, want %q", &file, got, messages, want)
		}
	})
}

// Import reads the rows of an export unchanged without Verbatim, which would keep the apostrophes before formulas.
func TestCSV_ReadsExportedRows(t *testing.T) {
	for _, table := range [][][]string{
		{{"id", "a"}, {byteOrderMark + "k", "x"}, {"k", "y"}},
		{{"a", "id"}, {byteOrderMark, "k"}},
		{{"id"}, {"(2 rows)"}, {"3 rows selected."}},
		{{"id", "a"}, {":--", ":-:"}},
		{{"id", "a"}, {"k", "x,x\nx,x\nx,x\nx,x\nx,x\nx"}},
	} {
		var file bytes.Buffer
		for _, cells := range table {
			must.Do(t, writeRow(&file, cells))
		}

		got, messages := readTable(t, file.String(), Options{Key: "id"})
		if want := objectsOf(table); !reflect.DeepEqual(got, want) || messages != nil {
			t.Errorf("%q: got %q with the messages %q, want %q", &file, got, messages, want)
		}
	}
}

// Fields of several lines are read as such. Only many lines that all look like rows are rejected, and none becomes a record.
func TestCSV_LinesThatLookLikeRows(t *testing.T) {
	const header = "id,address,email\n"
	for name, c := range map[string]keyCase{
		"postal address":    {header + "1,\"12 High Street\nSpringfield, IL 62701\",a@example.org\n", Options{}, "1", nil},
		"three lines":       {"a,b,id\nx,\"Flat 2\nMill Lane, York, UK\nNorth, YO1\",r1\n", Options{}, "r1", nil},
		"two rows":          {header + "1,a,\"x\n2,b,12\"\n3,c,d\n", Options{}, "1 3", []string{"warning: lines 2 to 3 are stored as one record"}},
		"three rows":        {header + "1,a,\"x\n2,b,y\n3,c,12\"\n4,d,e\n", Options{}, "4", []string{"line 2: each of the 3 lines"}},
		"verbatim":          {header + "1,a,\"x\n2,b,y\n3,c,12\"\n", Options{Verbatim: true}, "1", nil},
		"all quoted":        {header + "\"1\",\"a\",\"x\n2,b,y\n3,c,12\"\n", Options{}, "1", nil},
		"apostrophe":        {header + "1,'@home',x\n2,'=1,y\n", Options{}, "1 2", []string{"line 3: removing the apostrophe"}},
		"part of tar magic": {header + "1," + strings.Repeat("x", 257-len(header+"1,m")) + "mustard,x\n", Options{}, "1", nil},
		"part of Parquet's": {"PAR1,id\nx,1\n", Options{}, "1", nil},
	} {
		c.options.Key = "id"
		t.Run(name, c.run)
	}
}

package records

import (
	"errors"
	"io"
	"strings"
	"testing"
)

// keyCase is an input, with its keys and the beginnings of all its warnings and errors.
type keyCase struct {
	input    string
	options  Options
	keys     string
	messages []string
}

func (c keyCase) run(t *testing.T) {
	var keys, messages []string
	c.options.Notify = func(message string) { messages = append(messages, message) }
	in, err := Open(strings.NewReader(c.input), c.options)
	for err == nil {
		var r Record
		r, err = in.Next()
		if errors.As(err, new(*BadRecord)) {
			messages = append(messages, err.Error())
			err = nil
		} else if err == nil {
			keys = append(keys, r.Key)
		}
	}
	if !errors.Is(err, io.EOF) {
		messages = append(messages, err.Error())
	}

	if got := strings.Join(keys, " "); got != c.keys || len(messages) != len(c.messages) {
		t.Fatalf("got %q with %q, want %q with %q", got, messages, c.keys, c.messages)
	}
	for i, want := range c.messages {
		if !strings.HasPrefix(messages[i], want) {
			t.Errorf("got %q, want %q", messages[i], want)
		}
	}
}

// By default the fields are joined unchanged, with one warning for the first line that partitions or sorts wrongly.
func TestKey_Warnings(t *testing.T) {
	partitioned := Options{Key: "a,b", HasPartitionKeys: true}
	lone := Options{Key: "a", HasPartitionKeys: true}
	dynamoDB := `{"a":{"S":"x"},"b":{"N":"9.5"}}` + "\n" + `{"a":{"S":"x"},"b":{"N":"10"}}`

	for name, c := range map[string]keyCase{
		"slash":           {"a,b\nR,7\nR/D,8\nR/E,9", partitioned, "R/7 R/D/8 R/E/9", []string{`warning: line 3: field "a" contains a slash`}},
		"lone date":       {"a\nann/1\n3/2/2025", lone, "ann/1 3/2/2025", []string{`warning: line 3: field "a" contains a slash`}},
		"numbers":         {"a,b\nx,9\nx,10\nx,100", partitioned, "x/9 x/10 x/100", []string{`warning: line 3: field "b" has numbers`}},
		"typed numbers":   {dynamoDB, partitioned, "x/9.5 x/10", []string{`warning: line 2: field "b" has numbers`}},
		"negative":        {"a,b\nx,1\nx,-2", partitioned, "x/1 x/-2", []string{`warning: line 3: field "b" has negative`}},
		"year last":       {"a,b\nx,1/5/2026\nx,1/16/2026", partitioned, "x/1/5/2026 x/1/16/2026", []string{`warning: line 2: field "b" has dates`}},
		"short month":     {"a,b\nx,2026-10-05\nx,2026-9-05", partitioned, "x/2026-10-05 x/2026-9-05", []string{`warning: line 3: field "b" has dates`}},
		"sortable":        {"a,b\n9,07\n10,10\n11,1.2.10", partitioned, "9/07 10/10 11/1.2.10", nil},
		"ordinary bucket": {"a,b\nR/D,9\nR,10", Options{Key: "a,b"}, "R/D/9 R/10", nil},
	} {
		t.Run(name, c.run)
	}
}

// The options yield distinct keys that sort by value, and reject a record for which they cannot.
func TestKey_Options(t *testing.T) {
	pad := func(field string, digits int) Options { return Options{Key: "a,b", Pad: map[string]int{field: digits}} }
	dates := func(order string) Options { return Options{Key: "a", Dates: map[string]string{"a": order}} }

	for name, c := range map[string]keyCase{
		"escape":        {"a,b\nR/D,9\nR,D/9\nR%2FD,9", Options{Key: "a,b", EscapeSlashes: true}, "R%2FD/9 R/D%2F9 R%252FD/9", nil},
		"pad":           {"a,b\n1,9\n1,10\n1,100", pad("b", 3), "1/009 1/010 1/100", nil},
		"cannot pad":    {"a,b\n1,1000\n1,-1\n1,1.5\n1,2", pad("b", 3), "1/002", []string{`line 2: key field "b": cannot pad`, "line 3", "line 4"}},
		"unknown field": {"a,b,c", pad("c", 3), "", []string{"--pad c=3: want a field of --key"}},
		"no digits":     {"a,b", pad("b", 0), "", []string{"--pad b=0"}},
		"month first":   {"a\n1/5/2026\n12/1/2026 8:26 pm", dates("mdy"), "2026-01-05 2026-12-01T20:26:00", nil},
		"day first":     {"a\n01.05.2026\n1-5-2026 8:26:07", dates("dmy"), "2026-05-01 2026-05-01T08:26:07", nil},
		"year first":    {"a\n2026/5/1", dates("ymd"), "2026-05-01", nil},
		"not a date":    {"a\n16/1/2026\n1/5/26", dates("mdy"), "", []string{`line 2: key field "a": "16/1/2026" is not a date`, "line 3"}},
		"unknown order": {"a", dates("us"), "", []string{"--date-order a=us"}},
	} {
		t.Run(name, c.run)
	}
}

// With named columns, the first row is a record. Without them, a file that seems to lack its header is reported.
func TestCSV_WithoutHeader(t *testing.T) {
	const rows = "1,ann,4.50\n2,bob,1.10\n"
	columns := []string{"id", " name", "amount"}
	named := Options{Key: "name", Columns: columns}

	for name, c := range map[string]keyCase{
		"commas":          {rows, named, "ann bob", nil},
		"semicolons":      {"1;ann;4,50;\n2;bob;1,10;\n", named, "ann bob", nil},
		"empty last":      {"1\tann\t\n", named, "ann", nil},
		"empty file":      {"", named, "", nil},
		"has its header":  {"id,name,amount\n" + rows, named, "ann bob", []string{"line 1: skipping blank rows and repeated headers"}},
		"too few names":   {rows, Options{Key: "id", Columns: columns[:2]}, "", []string{"--columns names 2 fields, but line 1 has 3"}},
		"long row":        {rows + "3,eve,1,2\n", named, "ann bob", []string{"line 3: 4 fields, but --columns names 3"}},
		"short first row": {"3,eve\n" + rows, Options{Key: "name", Columns: columns, Delimiter: ","}, "eve ann bob", nil},
		"unknown key":     {rows, Options{Key: "sku", Columns: columns}, "", []string{`--columns names no field "sku"`}},
		"JSON":            {"{}", Options{Key: "id", Columns: columns, Format: NDJSON}, "", []string{"--columns applies only to CSV"}},
		"key as position": {rows, Options{Key: "1"}, "2", []string{"warning: line 1 is used as the header"}},
		"refusal":         {rows, Options{Key: "id", Format: CSV}, "", []string{`the first row names no field "id"; it names ["1" "ann" "4.50"]; ` + columnsHint}},
	} {
		t.Run(name, c.run)
	}
}

// Without a header, a first row that fits several delimiters causes a warning that names the remedy.
func TestCSV_AmbiguousDelimiter(t *testing.T) {
	const amounts = "1;4,50\n2;3,10\n"
	const warning = `warning: line 1 fits --columns with both "," and `
	columns := []string{"id", "amount"}
	named := Options{Key: "id", Columns: columns}

	for name, c := range map[string]keyCase{
		"decimal commas": {amounts, named, "1;4 2;3", []string{
			warning + `";" as the delimiter; using ","; if that is wrong, delete the imported keys and add --delimiter ";"`,
		}},
		"tab":        {"1\tSmith, Ann\n", named, "1\tSmith", []string{warning + `"\t"`, "line 1: removing spaces"}},
		"explicit":   {amounts, Options{Key: "id", Columns: columns, Delimiter: ";"}, "1 2", nil},
		"sep line":   {"sep=;\n" + amounts, named, "1 2", nil},
		"one column": {"1\n2\n", Options{Key: "id", Columns: columns[:1]}, "1 2", nil},
	} {
		t.Run(name, c.run)
	}
}

// A file of henge export that is imported with --key is rejected, even after jq has reformatted it.
func TestKey_RejectsExport(t *testing.T) {
	byKey := Options{Key: "key"}
	rejection := []string{"line 1: the record looks like a line of henge export"}
	for name, c := range map[string]keyCase{
		"text":         {`{"key":"a","value":"x"}` + "\n" + `{"key":"b","base64":"AP8="}`, byKey, "", rejection},
		"nested key":   {`{"key":"a","json":{"sku":"s"},"content_type":"application/json"}`, Options{Key: "json.sku"}, "", rejection},
		"reformatted":  {"[{\n  \"json\": 1,\n  \"key\": \"a\"\n}]", byKey, "", rejection},
		"named format": {`{"key":"a","value":"x"}`, Options{Key: "key", Format: NDJSON}, "a", nil},
		"other fields": {`{"key":"a","value":"x","note":""}`, byKey, "a", nil},
		"no value":     {`{"key":"a"}`, byKey, "a", nil},
		"table":        {"key,value\na,x", byKey, "a", nil},
	} {
		t.Run(name, c.run)
	}
}

package records

import (
	"bytes"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/google/go-cmp/cmp"

	"github.com/hengedb/henge/replication/request"
)

// convertExport exports the given key-value pairs and converts the export to format.
func convertExport(t *testing.T, format Format, keys ...[2]string) string {
	t.Helper()
	var export, out bytes.Buffer
	for _, k := range keys {
		kind := JSONType
		if !strings.HasPrefix(k[1], "{") && !strings.HasPrefix(k[1], "[") {
			kind = "text/plain"
		}
		value := request.Value{Siblings: []request.Sibling{{Data: []byte(k[1]), ContentType: kind}}}
		if err := Encode(&export, LineOf(request.Entry{Key: k[0], Value: value})); err != nil {
			t.Fatal(err)
		}
	}
	if err := Convert(&out, bytes.NewReader(export.Bytes()), format, Omissions{}); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

func TestConvert_Formats(t *testing.T) {
	cases := map[string]struct {
		keys        [][2]string
		csv, ndjson string
	}{
		"key is a field": {
			[][2]string{{"1", `{"n":1,"id":"1"}`}, {"2", `{"id":"2","in":{"a":[true]},"no":null}`}},
			"n,id,in,no\n1,1,,\n,2,\"{\"\"a\"\":[true]}\",\n",
			`{"n":1,"id":"1"}` + "\n" + `{"id":"2","in":{"a":[true]},"no":null}` + "\n",
		},
		"extra key column": {
			[][2]string{{"1", `{"n":1}`}, {"2", `{"key":"x"}`}, {"3", "text"}, {"4", "\x00\xff"}, {"5", "[1]"}},
			"_key,n,key,value,base64\n1,1,,,\n2,,x,,\n3,,,text,\n4,,,,AP8=\n5,,,[1],\n",
			`{"_key":"1","n":1}` + "\n" + `{"_key":"2","key":"x"}` + "\n" + `{"_key":"3","value":"text"}` + "\n" +
				`{"_key":"4","base64":"AP8="}` + "\n" + `{"_key":"5","value":[1]}` + "\n",
		},
		"nothing": {nil, "key\n", ""},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			if diff := cmp.Diff(c.csv, convertExport(t, CSV, c.keys...)); diff != "" {
				t.Errorf("CSV (-want +got):\n%s", diff)
			}
			if diff := cmp.Diff(c.ndjson, convertExport(t, NDJSON, c.keys...)); diff != "" {
				t.Errorf("NDJSON (-want +got):\n%s", diff)
			}
		})
	}
}

func TestConvert_EscapesFormulasReversibly(t *testing.T) {
	texts := []string{
		"=1+1", "+49 30 1", "-5", "-5+1", "@SUM(A1)", "\t=1", "\r=1", "'=1", "''-x", "'quoted'", "'", "", " a ", `12"`, `"`,
		"a,b;c|d", "two\r\nlines", "=\"a\nb\"", "'-5", "sep=;",
	}
	var keys [][2]string
	for _, text := range texts {
		key := "k" + text
		keys = append(keys, [2]string{key, `{"id":` + string(quoteJSON(key)) + `,"text":` + string(quoteJSON(text)) + "}"})
	}
	keys = append(keys, [2]string{"=k ", `{"id":"=k ","text":"x"}`})
	table := convertExport(t, CSV, keys...)
	for row := range strings.Lines(table) {
		for cell := range strings.SplitSeq(row, ",") {
			if cell = strings.TrimLeft(cell, `"`); strings.HasPrefix(cell, "=") || strings.HasPrefix(cell, "@") || strings.HasPrefix(cell, "+") {
				t.Errorf("%q is a formula", cell)
			}
		}
	}
	good, bad := decodeAll(t, CSV, "id", table)
	if len(good) != len(keys) || bad != nil {
		t.Fatalf("%d of %d records, bad %q", len(good), len(keys), bad)
	}
	for i, r := range good {
		if r.Key != keys[i][0] || string(r.Value) != keys[i][1] {
			t.Errorf("%q %s reads back as %q %s", keys[i][0], keys[i][1], r.Key, r.Value)
		}
	}
}

func FuzzTableRoundTrip(f *testing.F) {
	f.Add("k", "=1+1")
	f.Add(" 'k", "a\r\n\"b\"")
	f.Fuzz(func(t *testing.T, key, text string) {
		if strings.TrimSpace(key) == "" || !utf8.ValidString(key) || !utf8.ValidString(text) || strings.Count(text+key, "\n") > 2 {
			return // a field with many lines can be mistaken for rows
		}
		value := `{"id":` + string(quoteJSON(key)) + `,"text":` + string(quoteJSON(text)) + "}"
		table := convertExport(t, CSV, [2]string{key, value}, [2]string{"k", `{"id":"k","text":"x"}`})
		good, bad := decodeAll(t, CSV, "id", table)
		if len(good) != 2 || good[0].Key != key || string(good[0].Value) != value {
			t.Fatalf("%q reads back as %+v, bad %q; want %s", table, good, bad, value)
		}
	})
}

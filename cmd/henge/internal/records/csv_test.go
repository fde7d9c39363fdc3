package records

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// The decoder accepts the CSV variants that people, spreadsheets and other programs produce.
func TestCSV_Dialects(t *testing.T) {
	const pear = `{"id":"2","name":"pear"}`
	cases := map[string]struct {
		input string
		want  []string
	}{
		"semicolons":                      {"id;name\n1;a, b\n2;pear\n", []string{`{"id":"1","name":"a, b"}`, pear}},
		"tabs":                            {"id\tname\n1\ta;b\n2\tpear\n", []string{`{"id":"1","name":"a;b"}`, pear}},
		"bars":                            {"id|name\n2|pear\n", []string{pear}},
		"sep line":                        {"sep=;\r\nid;name\r\n2;pear\r\n", []string{pear}},
		"sep line with unusual delimiter": {"\"sep=~\"\nid~name\n2~pear\n", []string{pear}},
		"CR line endings":                 {"id,name\r1,\"a\nb\"\r2,pear\r", []string{`{"id":"1","name":"a\nb"}`, pear}},
		"CRLF inside a field":             {"id,name\r\n1,\"a\r\nb\"\r\n2,pear\r\n", []string{`{"id":"1","name":"a\r\nb"}`, pear}},
		"short and blank rows":            {"\n\nid,name\n1\n,\n  \n\n2,pear", []string{`{"id":"1","name":""}`, pear}},
		"trailing commas":                 {"id,name,,\n1,a,,\n2,pear,,\n", []string{`{"id":"1","name":"a"}`, pear}},
		"an inch mark":                    {"id,name\n1,pipe 12\" long\n2,pear\n", []string{`{"id":"1","name":"pipe 12\" long"}`, pear}},
		"an inch mark in quotes":          {"id,name\n1,\"pipe 12\" long\"\n2,pear\n", []string{`{"id":"1","name":"pipe 12\" long"}`, pear}},
		"spaces around names and keys":    {" id ,name\n 1 , a \n2,pear\n", []string{`{"id":"1","name":" a "}`, pear}},
		"space after each comma":          {"id, name\n1, a \n2, pear\n", []string{`{"id":"1","name":"a "}`, pear}},
		"a comma in a quoted name":        {"\"id\";\"a,b\"\n2;pear\n", []string{`{"id":"2","a,b":"pear"}`}},
		"title rows":                      {"Prices; all\n# of May\n\nid;name\n2;pear\n", []string{pear}},
		"a title in a padded row":         {"Prices;;\r\n;;\r\nid;name;\r\n2;pear;\r\n", []string{pear}},
		"CR inside a field":               {"id,name\r1,\"a\rb\"\r2,pear\r", []string{`{"id":"1","name":"a\rb"}`, pear}},
		"one column":                      {"id\r\n1\r\n2", []string{`{"id":"1"}`, `{"id":"2"}`}},
		"key column in upper case":        {"ID,name\n2,pear\n", []string{`{"ID":"2","name":"pear"}`}},
		"spaces around quotes":            {"id, name\n1, \"a, b\" \n2,pear\n", []string{`{"id":"1","name":"a, b"}`, pear}},
		"multi-line field":                {"id,name\n1,\"a\n\nb, c\nd\"\n2,pear\n", []string{`{"id":"1","name":"a\n\nb, c\nd"}`, pear}},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			records, bad := decodeAll(t, "", "id", c.input)
			var got []string
			for _, r := range records {
				got = append(got, string(r.Value))
			}
			if diff := cmp.Diff(c.want, got); diff != "" || bad != nil {
				t.Errorf("bad %q, values (-want +got):\n%s", bad, diff)
			}
		})
	}
}

// A multi-line field may be in any column and may contain delimiters.
func TestCSV_MultilineFields(t *testing.T) {
	for _, row := range []string{"\"x\ny\",1,b\n", "\"x\ny, z\",1,b\n", "a,1,\"x, y, z\nv\"\n", "\"a\n\nb\",1,\"c\nd\"\n", "x,1,\"y\nz\"\n"} {
		if good, bad := decodeAll(t, CSV, "ID", "note,id,n\n"+row); len(good) != 1 || good[0].Key != "1" || bad != nil {
			t.Errorf("%q: records %+v, bad %q", row, good, bad)
		}
	}
	for _, rows := range []string{"\"a,1,x\nb,2,y\nc\",3,z\n", "a,1,\"x\nb,2,y\nc,3,12\"\n"} {
		if good, bad := decodeAll(t, CSV, "id", "note,id,n\n"+rows); len(good) != 0 || len(bad) != 1 {
			t.Errorf("%q: records %+v, bad %q", rows, good, bad)
		}
	}
}

func TestCSV_ExplicitDelimiter(t *testing.T) {
	for delimiter, want := range map[string]string{"": `{"id":"1","a|b":"2|3"}`, "|": `{"id,a":"1,2","b":"3"}`} {
		key := map[string]string{"": "id", "|": "b"}[delimiter]
		in, err := Open(strings.NewReader("id,a|b\n1,2|3\n"), Options{Format: CSV, Key: key, Delimiter: delimiter})
		if err != nil {
			t.Fatal(err)
		}
		if r, err := in.Next(); err != nil || string(r.Value) != want {
			t.Errorf("%q: %s, %v; want %s", delimiter, r.Value, err, want)
		}
	}
	if _, err := Open(strings.NewReader("id\n"), Options{Format: CSV, Key: "id", Delimiter: "ab"}); err == nil {
		t.Error("Open accepted a two-character delimiter")
	}
}

func TestCSV_ThirdPartyExports(t *testing.T) {
	const mark = "\xef\xbb\xbf"
	for name, tc := range map[string]struct {
		input, key string
		want       []string
	}{
		"TSV with literal quotes": {"id\tsong\n3\t\"all\"\n1\t\"Heroes\" (live)\n2\t\"Open\n4\tplain\n", "id", []string{
			`2 3 {"id":"3","song":"\"all\""}`, `3 1 {"id":"1","song":"\"Heroes\" (live)"}`, `4 2 {"id":"2","song":"\"Open"}`, `5 4 {"id":"4","song":"plain"}`,
		}},
		"TSV from a spreadsheet": {"id\tsong\n1\t\"a, b\"\n2\t\"say \"\"hi\"\"\"\n3\t\"two\nlines\"\n", "id", []string{
			`2 1 {"id":"1","song":"a, b"}`, `3 2 {"id":"2","song":"say \"hi\""}`, `4 3 {"id":"3","song":"two\nlines"}`,
		}},
		"TSV with all fields quoted":     {"\"id\"\t\"song\"\n\"1\"\t\"all\"\n", "id", []string{`2 1 {"id":"1","song":"all"}`}},
		"TSV with an empty quoted field": {"id\tn\tm\n1\t\"\"\tx\n2\t\"two\nlines\"\ty\n", "id", []string{`2 1 {"id":"1","n":"","m":"x"}`, `3 2 {"id":"2","n":"two\nlines","m":"y"}`}},
		"columns without a name": {"sku,name,,price,,note\nA-1,apple,,3,,red\nA-2,pear,x,5,,\n", "sku", []string{
			`2 A-1 {"sku":"A-1","name":"apple","price":"3","note":"red"}`, `3 A-2 {"sku":"A-2","name":"pear","column3":"x","price":"5","note":""}`,
		}},
		"a column without a name at the end":  {"id,name,\n1,a,x\n2,b,\n", "id", []string{`2 1 {"id":"1","name":"a","column3":"x"}`, `3 2 {"id":"2","name":"b"}`}},
		"a key without a name":                {",name\n0,apple\n1,pear\n", "column1", []string{`2 0 {"":"0","name":"apple"}`, `3 1 {"":"1","name":"pear"}`}},
		"DOS EOF marker":                      {"id,name\r\n1,a\r\n\x1a", "id", []string{`2 1 {"id":"1","name":"a"}`}},
		"DOS EOF marker after the last field": {"id,name\r\n1,a\x1a\x1a", "id", []string{`2 1 {"id":"1","name":"a"}`}},
		"concatenated files":                  {mark + "id,name\n1,a\n" + mark + "id,name\n2,b\n" + mark + "\"id\",\"name\"\n3,c\n", "id", []string{`2 1 {"id":"1","name":"a"}`, `4 2 {"id":"2","name":"b"}`, `6 3 {"id":"3","name":"c"}`}},
		"BOM in the middle":                   {"id,name\n1,a\n" + mark + "2,b\n", "id", []string{`2 1 {"id":"1","name":"a"}`, `3 2 {"id":"2","name":"b"}`}},
		"composite key": {"day,share,price\n5, A ,1\n5,B,2\n6,,3\n", "share,day", []string{
			`2 A/5 {"day":"5","share":"A","price":"1"}`, `3 B/5 {"day":"5","share":"B","price":"2"}`, "line 4: the key is empty",
		}},
		"value equal to the column name": {"word\nid\nword\n", "word", []string{`2 id {"word":"id"}`, `3 word {"word":"word"}`}},
	} {
		t.Run(name, func(t *testing.T) {
			if diff := cmp.Diff(tc.want, describeRecords(t, tc.input, Options{Key: tc.key})); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
}

// The decoder switches to literal quotes even if the first evidence for them comes after the initial buffer.
func TestCSV_LiteralQuotesDetectedLate(t *testing.T) {
	var input strings.Builder
	input.WriteString("id\tsong\n")
	for i := range 20_000 {
		fmt.Fprintf(&input, "%d\t\"a, b\"\n", i)
	}
	input.WriteString("x\t\"Heroes\" (live)\ny\t\"a, b\"\n")
	good, bad := decodeAll(t, "", "id", input.String())
	if len(good) != 20_002 || bad != nil {
		t.Fatalf("%d records, bad %q", len(good), bad)
	}
	for at, want := range map[int]string{0: `{"id":"0","song":"a, b"}`, 20_000: `{"id":"x","song":"\"Heroes\" (live)"}`, 20_001: `{"id":"y","song":"\"a, b\""}`} {
		if got := string(good[at].Value); got != want {
			t.Errorf("record %d: %s, want %s", at, got, want)
		}
	}
}

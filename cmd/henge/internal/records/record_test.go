package records

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// decodeAll returns the valid records of input and the error messages of the invalid ones.
func decodeAll(t *testing.T, format Format, key, input string) (good []Record, bad []string) {
	t.Helper()
	return drainDecoder(t, must.Get(Open(strings.NewReader(input), Options{Format: format, Key: key}))(t))
}

func drainDecoder(t *testing.T, dec Decoder) (good []Record, bad []string) {
	t.Helper()
	for {
		record, err := dec.Next()
		var passed *BadRecord
		switch {
		case errors.Is(err, io.EOF):
			return good, bad
		case errors.As(err, &passed):
			bad = append(bad, passed.Error())
		case err != nil:
			t.Fatal(err)
		default:
			good = append(good, record)
		}
	}
}

func TestDecode_SkipsBadRecords(t *testing.T) {
	cases := map[string]struct {
		format Format
		key    string
		input  string
		good   []string // each is "line key value"
		bad    []string
	}{
		"NDJSON line is the value": {
			format: NDJSON, key: "id",
			input: "{\"id\":\"a\",\"n\": 1}\n\n  {\"id\":\"b\"}\r\n{\"id\":\"c\"}",
			good:  []string{`1 a {"id":"a","n": 1}`, `3 b {"id":"b"}`, `4 c {"id":"c"}`},
		},
		"numeric key keeps its notation": {
			format: NDJSON, key: "id", input: `{"id":9007199254740993}`,
			good: []string{`1 9007199254740993 {"id":9007199254740993}`},
		},
		"BOM before the first line": {
			format: NDJSON, key: "id", input: "\xef\xbb\xbf{\"id\":\"a\"}\n",
			good: []string{`1 a {"id":"a"}`},
		},
		"errors include the line number": {
			format: NDJSON, key: "id",
			input: "[1]\n{\"other\":1}\n{\"id\":null}\n{\"id\":{}}\n{\"id\":\"\"}\n\n{\"id\":\n{\"id\":\"ok\"}\n",
			good:  []string{`8 ok {"id":"ok"}`},
			bad: []string{
				"line 1: not a JSON object",
				`line 2: no field "id"`,
				`line 3: field "id" is neither a string nor a number`,
				`line 4: field "id" is neither a string nor a number`,
				`line 5: field "id" is empty`,
				"line 7: not a JSON object",
			},
		},
		"CSV row becomes an object": {
			format: CSV, key: "id",
			input: "name,id,note\r\n\"Ann, B.\",1,\"two\nlines <&>\"\r\nBob,2,\"say \"\"hi\"\"\"\r\n",
			good: []string{
				`2 1 {"name":"Ann, B.","id":"1","note":"two\nlines <&>"}`,
				`4 2 {"name":"Bob","id":"2","note":"say \"hi\""}`,
			},
		},
		"BOM before a quoted header": {
			format: CSV, key: "id", input: "\xef\xbb\xbf\"id\"\na\n", good: []string{`2 a {"id":"a"}`},
		},
		"decoding continues after a bad row": {
			format: CSV, key: "id",
			input: "id,n\na,1,2\n,3\n\"b\" c,4\nd,5\n",
			good:  []string{`5 d {"id":"d","n":"5"}`},
			bad: []string{
				"line 2: 3 fields, but the first row names 2", "line 3: the key is empty",
				`line 4: stray quote inside a quoted field (escape it as "")`,
			},
		},
		"export format": {
			format: Export,
			input: `{"key":"a","value":"x\n","content_type":"text/plain","meta":{"by":"me"}}` + "\n" +
				`{"key_base64":"/w==","base64":"AAE="}` + "\n" + `{"key":"j","json":null}` + "\n",
			good: []string{"1 a x\n", "2 \xff \x00\x01", "3 j null"},
		},
		"malformed export lines": {
			format: Export,
			input: "7\n" + `{"key":"a"}` + "\n" + `{"value":"x"}` + "\n" + `{"key":"a","key_base64":"/w==","value":"x"}` + "\n" +
				`{"key":"a","value":"x","base64":"AAE="}` + "\n" + `{"key":"a","siblings":[{"id":"1"},{"id":"2"}]}` + "\n",
			bad: []string{
				"line 1: not a JSON object", "line 2: want exactly one of json, value and base64",
				"line 3: want exactly one of key and key_base64", "line 4: want exactly one of key and key_base64",
				"line 5: want exactly one of json, value and base64", "line 6: sibling 1: want exactly one of json, value and base64",
			},
		},
		"empty input": {format: NDJSON, key: "id"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			records, bad := decodeAll(t, c.format, c.key, c.input)
			var good []string
			for _, r := range records {
				good = append(good, strings.Join([]string{string(rune('0' + r.Line)), r.Key, string(r.Value)}, " "))
			}
			if diff := cmp.Diff(c.good, good); diff != "" {
				t.Errorf("records (-want +got):\n%s", diff)
			}
			if diff := cmp.Diff(c.bad, bad); diff != "" {
				t.Errorf("bad records (-want +got):\n%s", diff)
			}
		})
	}
}

// Encoding invalid UTF-8 as JSON would silently change the key, so the row is rejected with its original bytes.
func TestCSV_RejectsInvalidUTF8(t *testing.T) {
	d, err := Open(strings.NewReader("id\nM\xfcller\n"), Options{Format: CSV, Key: "id", Encoding: "utf-8"})
	if err != nil {
		t.Fatal(err)
	}
	_, err = d.Next()
	if bad, ok := errors.AsType[*BadRecord](err); !ok || string(bad.Raw) != "M\xfcller" {
		t.Errorf("%+v, %v", bad, err)
	}
}

func TestOpen_InvalidInput(t *testing.T) {
	cases := map[string]struct {
		format     Format
		key, input string
		want       string
	}{
		"no key field":              {NDJSON, "", "", "with --key"},
		"a key field for an export": {Export, "id", "", "carry their key"},
		"an unknown format":         {"xml", "id", "", "want one of"},
		"a CSV without a header":    {CSV, "id", "", "first row"},
		"a header without the key":  {CSV, "id", "a,b\n", `no field "id"`},
		"a Redis snapshot":          {"", "id", "REDIS0010\xfa", "Redis snapshot"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			_, err := Open(strings.NewReader(c.input), Options{Format: c.format, Key: c.key})
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("error %v, want one with %q", err, c.want)
			}
		})
	}
}

func TestDecode_SkipsOversizedLine(t *testing.T) {
	input := io.MultiReader(
		strings.NewReader(`{"id":"a"}`+"\n"), io.LimitReader(endlessReader{}, maxRecordBytes+pageSize), strings.NewReader("\n"+`{"id":"b"}`))
	dec := must.Get(Open(input, Options{Format: NDJSON, Key: "id"}))(t)
	first, err := dec.Next()
	if err != nil || first.Key != "a" {
		t.Fatalf("first record %q, %v", first.Key, err)
	}
	var bad *BadRecord
	if _, err := dec.Next(); !errors.As(err, &bad) || bad.Line != 2 {
		t.Fatalf("second record: %v, want a bad record in line 2", err)
	}
	last, err := dec.Next()
	if err != nil || last.Key != "b" || last.Line != 3 {
		t.Fatalf("third record %q in line %d, %v", last.Key, last.Line, err)
	}
}

func TestCSV_UnclosedQuoteAffectsOneRow(t *testing.T) {
	var input strings.Builder
	input.WriteString("id,name,note\n")
	for i := range 500 {
		quote := ""
		if i == 9 {
			quote = `"`
		}
		fmt.Fprintf(&input, "k%d,%sapple,red\n", i, quote)
	}
	for name, end := range map[string]string{
		"no later quote": "", "later quoted field": "z,\"a, b\",c\n", "later inch mark": "z,x,12\"\n",
	} {
		t.Run(name, func(t *testing.T) {
			good, bad := decodeAll(t, CSV, "id", input.String()+end)
			if len(good) != 499+strings.Count(end, "\n") || !cmp.Equal(bad, []string{"line 11: unclosed quote"}) {
				t.Errorf("%d records, bad %q", len(good), bad)
			}
		})
	}
}

// The lines after a malformed quote may be the rest of that field, and are not imported as rows.
func TestCSV_RejectsRestOfUnclosedField(t *testing.T) {
	good, bad := decodeAll(t, CSV, "id", "id,a,b\n1,\"he said \"yes, and\nwent\",x\n2,y,z\n3,short\n")
	if len(good) != 2 || good[0].Key != "2" || good[1].Key != "3" || len(bad) != 2 {
		t.Errorf("records %+v, bad %q", good, bad)
	}
}

// endlessReader returns an infinite line.
type endlessReader struct{}

func (endlessReader) Read(p []byte) (int, error) {
	return copy(p, bytes.Repeat([]byte("x"), len(p))), nil
}

func TestExport_RoundTrip(t *testing.T) {
	values := map[string]request.Sibling{
		"text":             {ContentType: "text/plain", Data: []byte("a\nb <&> \u2028")},
		"nothing":          {Data: []byte{}},
		"bytes":            {ContentType: "application/octet-stream", Data: []byte{0, 0xff}},
		"compact JSON":     {ContentType: JSONType, Data: []byte(`{"a":[1,"<&>\u2028"]}`)},
		"JSON with blanks": {ContentType: JSONType, Data: []byte(`{ "a": 1 }`)},
		"JSON null":        {ContentType: JSONType, Data: []byte("null")},
		"invalid JSON":     {ContentType: JSONType, Data: []byte("{")},
		"with an expiry":   {ContentType: "text/plain", Data: []byte("x"), Expires: time.UnixMilli(4e12 + 1).UTC()},
		"with metadata":    {ContentType: "text/plain", Data: []byte("x"), Meta: map[string]string{"by": "me"}},
	}
	for name, s := range values {
		t.Run(name, func(t *testing.T) {
			roundTrip(t, "key \u2028 "+name, s)
			roundTrip(t, "\xff"+name, s)
		})
	}
}

// Even the largest value fits within MaxLine, whatever it contains, while short text stays readable.
func TestExport_Base64ForHeavilyEscapedText(t *testing.T) {
	for _, text := range []string{"\x00", "\n", "\"", "\u2028"} {
		short, long := []byte(strings.Repeat(text, 100)), bytes.Repeat([]byte(text), request.MaxValue/len(text))
		if b := BlobOf(short, "text/plain"); b.Value == nil {
			t.Errorf("100 times %q is exported as %+v", text, b)
		}
		var line bytes.Buffer
		if err := Encode(&line, Line{Key: wire.KeyOf("k"), Blob: BlobOf(long, "text/plain")}); err != nil || line.Len() > MaxLine-request.MaxMeta {
			t.Errorf("%d times %q: a line of %d bytes, %v", len(long), text, line.Len(), err)
		}
	}
}

// roundTrip checks that a value survives export and import.
func roundTrip(t *testing.T, key string, s request.Sibling) {
	t.Helper()
	var b bytes.Buffer
	must.Do(t, Encode(&b, LineOf(request.Entry{Key: key, Value: request.Value{Siblings: []request.Sibling{s}}})))
	if bytes.Count(b.Bytes(), []byte("\n")) != 1 {
		t.Fatalf("more than one line: %q", b.String())
	}
	records, bad := decodeAll(t, Export, "", b.String())
	if len(records) != 1 || bad != nil {
		t.Fatalf("%q reads as %v, bad %v", b.String(), records, bad)
	}
	got := records[0]
	if got.Key != key || !bytes.Equal(got.Value, s.Data) || got.ContentType != s.ContentType || !cmp.Equal(got.Meta, s.Meta) || !got.Expires.Equal(s.Expires) {
		t.Errorf("%q reads back as %+v", b.String(), got)
	}
}

func FuzzExportRoundTrip(f *testing.F) {
	f.Add("k", []byte("v"), "text/plain")
	f.Add("\xff", []byte(`{"a":1}`), JSONType)
	f.Fuzz(func(t *testing.T, key string, data []byte, contentType string) {
		if key == "" || strings.ToValidUTF8(contentType, "") != contentType {
			return
		}
		roundTrip(t, key, request.Sibling{ContentType: contentType, Data: data})
	})
}

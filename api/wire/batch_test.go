package wire

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/request"
)

func TestParseBatch_ErrorNamesItem(t *testing.T) {
	const first = `{"put":"a","value":"x","ttl":"30d"}` + "\n"
	for line, want := range map[string]string{
		`[1]`:                                "item 1: bad value: got an array, want an object",
		`{"put":"b","value":null}`:           "item 1: bad value: a put needs exactly one of value and base64",
		`{"put":"b"}`:                        "item 1: bad value: a put needs exactly one of value and base64",
		`{"put":"b","value":"","base64":""}`: "item 1: bad value: a put needs exactly one of value and base64",
		`{"put":5}`:                          `item 1: bad value: field "put": got a number, want a string`,
		`{"get":"b","meta":{"a":5}}`:         `item 1: bad value: field "meta": got a number, want a string`,
		`{"get":"b","meta":{` + strings.Repeat(`"a":"",`, 1<<15) + `"a":""}}`: "item 1: bad value: the metadata has 229384 bytes of JSON",
		`{"put":"b","vlaue":"x"}`:  `item 1: bad value: unknown field "vlaue"`,
		`{"put":"b","value":"x"`:   "item 1: bad value: unexpected end of JSON",
		`{"put":"b","delete":"b"}`: "item 1: bad value: want exactly one of get, put, merge and delete",
	} {
		if _, err := ParseBatch([]byte(first + line)); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%.80s: %v, want %q", line, err, want)
		}
	}
	if items, err := ParseBatch([]byte(first + `{"put":"b","value":""}{"put":"c","base64":""}`)); err != nil || len(items) != 3 || items[0].Write.TTL != 720*time.Hour {
		t.Errorf("%+v, %v", items, err)
	}
}

// ParseBatch has the results and errors of a plain loop over encoding/json, and its items do not alias the body.
func FuzzParseBatch(f *testing.F) {
	const usual = `{"put":"a","value":"v","content_type":"text/plain","ttl":"1h","operation":"op"}
{"put":"b","base64":"AP8=","if_none_match":"*"}
{"put":"c","base64":""}
{"get":"d"}
`
	for _, line := range []string{
		`{"put":"a","value":"x\"y"}`, `{"put":"a\\","value":"\u00e9"}`, `{"put":"a","put":"b","value":""}`, `{"put":"a"}`,
		`{"put":"a","base64":"AP8"}`, `{"put":"a","base64":"AP\/8"}`, "{\"put\":\"a\",\"base64\":\"AP\r8=\"}",
		"{\"put\":\"a\",\"base64\":\"AP\n8=\"}", "{\"put\":\"\xff\",\"value\":\"\"}", "{\"put\":\"a\",\"value\":\"\t\"}",
		`{"put":"a","value":"v","ttl":"soon"}`, `{"put":"a","value":"v",}`, `{"put":"a","value":"v","colour":"red"}`, `{"put":"a`,
		`{"get":""}`, `{"get":"a","put":"a","value":""}`, `{"get":"a\"b"}`, `null`, `,`, `]`, `{"get":5,}`,
		`{"PUT":"a","Value":"\ud800"}`, `{"put":"a","value":"","contenttype":"a/b"}`, `{"put":"a","base64":[0,255]}`,
		`{"put":"a","base64":"AP\n8="}`, `{"put":"a","value":"","ttl":"1h","ttl":null,"meta":{"a":"b"},"meta":{"c":"d"}}`,
		`{"merge":"a","update":{"inc": {"n":1}}}`, `{"put":"a","value":"","expires_at":"2100-01-02T3:04:05,5Z"}`,
	} {
		f.Add(usual + line + "\n" + usual)
	}
	f.Add(strings.Repeat(`{"put":"a","value":""}`+"\n", request.MaxBatch+1))

	f.Fuzz(func(t *testing.T, body string) {
		buffer := []byte(body)
		got, gotErr := ParseBatch(buffer)
		if string(buffer) != body {
			t.Errorf("the body was changed to %q", buffer)
		}
		clear(buffer)

		want, wantErr := parseWithEncodingJSON(body)

		// Edits are functions, so compare their encodings.
		for _, items := range [][]request.Item{got, want} {
			for i := range items {
				if items[i].Edits != nil {
					encoded, err := request.EncodeEdits(items[i].Edits...)
					items[i].Value = fmt.Appendf(items[i].Value, "%s %v", encoded, err)
					items[i].Edits = nil
				}
			}
		}
		if !reflect.DeepEqual(got, want) || fmt.Sprint(gotErr) != fmt.Sprint(wantErr) {
			t.Errorf("got %+v, %v\nwant %+v, %v", got, gotErr, want, wantErr)
		}
	})
}

func parseWithEncodingJSON(body string) ([]request.Item, error) {
	d := json.NewDecoder(strings.NewReader(body))
	d.DisallowUnknownFields()
	for items := []request.Item{}; ; {
		var line boundedItem
		if err := d.Decode(&line); errors.Is(err, io.EOF) {
			return items, nil
		} else if err != nil {
			return nil, fmt.Errorf("item %d: %w: %w", len(items), request.ErrBadValue, humanize.JSONError(err))
		}

		line.BatchItem.Meta = line.Meta
		item, err := line.Request()
		if err == nil {
			err = request.CheckBatch(len(items) + 1)
		}
		if err != nil {
			return nil, fmt.Errorf("item %d: %w", len(items), err)
		}
		items = append(items, item)
	}
}

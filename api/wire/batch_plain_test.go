package wire

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/hengedb/henge/replication/request"
)

const plainItems = `{"put":"a","value":"v","content_type":"text/plain","ttl":"1h","operation":"op"}
{"put":"b","base64":"AP8=","if_none_match":"*"}
{"put":"c","base64":""}
{"get":"d"}
`

func TestParsePlainItems_StopsAtUnusualLine(t *testing.T) {
	const unusual = `{"delete":"a"}` + "\n" + plainItems
	items, rest := parsePlainItems(nil, []byte(plainItems+unusual))
	if len(items) != 4 || string(rest) != unusual {
		t.Errorf("parsed %d items, and left %q", len(items), rest)
	}
}

// ParseBatch has the same result with and without the shortcut.
func FuzzParsePlainItems(f *testing.F) {
	for _, line := range []string{
		`{"put":"a","value":"x\"y"}`, `{"put":"a\\","value":"\u00e9"}`, `{"put":"a","put":"b","value":""}`, `{"put":"a"}`,
		`{"put":"a","base64":"AP8"}`, `{"put":"a","base64":"AP\/8"}`, "{\"put\":\"a\",\"base64\":\"AP\r8=\"}",
		"{\"put\":\"a\",\"base64\":\"AP\n8=\"}", "{\"put\":\"\xff\",\"value\":\"\"}", "{\"put\":\"a\",\"value\":\"\t\"}",
		`{"put":"a","value":"v","ttl":"soon"}`, `{"put":"a","value":"v",}`, `{"put":"a","value":"v","colour":"red"}`, `{"put":"a`,
		`{"get":""}`, `{"get":"a","put":"a","value":""}`, `{"get":"a\"b"}`,
	} {
		f.Add(plainItems + line + "\n" + plainItems)
	}
	f.Add(strings.Repeat(`{"put":"a","value":""}`+"\n", request.MaxBatch+1))

	f.Fuzz(func(t *testing.T, body string) {
		got, gotErr := ParseBatch([]byte(body))
		want, wantErr := decodeItems([]request.Item{}, []byte(body), 0)
		if !reflect.DeepEqual(got, want) || fmt.Sprint(gotErr) != fmt.Sprint(wantErr) {
			t.Errorf("got %+v, %v\nwant %+v, %v", got, gotErr, want, wantErr)
		}
	})
}

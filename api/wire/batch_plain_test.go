package wire

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/hengedb/henge/replication/request"
)

const plainPuts = `{"put":"a","value":"v","content_type":"text/plain","ttl":"1h","operation":"op"}
{"put":"b","base64":"AP8=","if_none_match":"*"}
{"put":"c","base64":""}
`

func TestParsePlainPuts_StopsAtUnusualLine(t *testing.T) {
	const unusual = `{"get":"a"}` + "\n" + plainPuts
	items, rest := parsePlainPuts(nil, []byte(plainPuts+unusual))
	if len(items) != 3 || string(rest) != unusual {
		t.Errorf("parsed %d items, and left %q", len(items), rest)
	}
}

// ParseBatch has the same result with and without the shortcut.
func FuzzParsePlainPuts(f *testing.F) {
	for _, line := range []string{
		`{"put":"a","value":"x\"y"}`, `{"put":"a\\","value":"\u00e9"}`, `{"put":"a","put":"b","value":""}`, `{"put":"a"}`,
		`{"put":"a","base64":"AP8"}`, `{"put":"a","base64":"AP\/8"}`, "{\"put\":\"a\",\"base64\":\"AP\r8=\"}",
		"{\"put\":\"a\",\"base64\":\"AP\n8=\"}", "{\"put\":\"\xff\",\"value\":\"\"}", "{\"put\":\"a\",\"value\":\"\t\"}",
		`{"put":"a","value":"v","ttl":"soon"}`, `{"put":"a","value":"v",}`, `{"put":"a","value":"v","colour":"red"}`, `{"put":"a`,
	} {
		f.Add(plainPuts + line + "\n" + plainPuts)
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

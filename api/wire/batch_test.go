package wire

import (
	"strings"
	"testing"
	"time"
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

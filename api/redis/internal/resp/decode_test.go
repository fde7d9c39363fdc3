package resp

import (
	"bufio"
	"bytes"
	"reflect"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
)

func encodeRESP3(t *testing.T, reply any) []byte {
	t.Helper()
	var encoded bytes.Buffer
	w := bufio.NewWriter(&encoded)
	Encode(w, reply, true)
	must.Do(t, w.Flush())
	return encoded.Bytes()
}

// Every type of reply survives the round trip, and no prefix of its encoding is accepted.
func TestDecode_InvertsEncode(t *testing.T) {
	reply := []any{nil, -7, Status("OK"), Error("ERR no"), []byte("a\r\nb"), []byte{}, []any{}, Fields{[]byte("f"), []any{1}}}
	encoded := encodeRESP3(t, reply)
	if got := must.Get(Decode(encoded))(t); !reflect.DeepEqual(got, reply) {
		t.Errorf("decoded %#v", got)
	}

	for size := range len(encoded) {
		if got, err := Decode(encoded[:size]); err == nil {
			t.Errorf("%q was decoded as %#v", encoded[:size], got)
		}
	}
}

// Whatever Decode accepts, Encode can write in a form that it accepts too.
func FuzzDecode(f *testing.F) {
	for _, seed := range []string{"*2\r\n:1\r\n$1\r\na\r\n", "%1\r\n+a\r\n_\r\n", "-ERR\r\n", "$9\r\na\r\n", "*99999999999\r\n"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, input []byte) {
		if reply, err := Decode(input); err == nil {
			must.Get(Decode(encodeRESP3(t, reply)))(t)
		}
	})
}

package output

import (
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// Clients choose the keys, so those must not reach an administrator's terminal unescaped.
func TestTop_QuotesKeys(t *testing.T) {
	var out strings.Builder
	keys := []request.TopKey{{Bucket: "b", Key: "\x1b[2J\n", Share: 0.2}, {Bucket: "b", BinaryKey: []byte{0xff}}}
	must.Do(t, Top(&out, request.Top{Keys: keys, Missing: []string{"n2"}}))
	for _, want := range []string{`"\x1b[2J\n"`, `"\xff"`, "20.0%", "no sample from n2"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the output lacks %s:\n%s", want, &out)
		}
	}
}

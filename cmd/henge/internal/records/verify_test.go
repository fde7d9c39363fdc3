package records

import (
	"testing"
	"time"

	"github.com/hengedb/henge/replication/request"
)

// A document may be spelled differently, but must have the same contents. Other values must have the same bytes.
func TestLedger_ComparesDocumentsAsJSON(t *testing.T) {
	const written = `{"b": 9007199254740993, "\u0061": [1,2]}`
	for read, isEqual := range map[string]bool{
		`{"a":[1,2],"b":9007199254740993}`:       true,
		`{"a":[1,2],"b":9007199254740992}`:       false,
		`{"a":[2,1],"b":9007199254740993}`:       false,
		`{"a":[1,2]}`:                            false,
		`{"a":[1,2],"b":9007199254740993} extra`: false,
	} {
		for _, l := range []*Ledger{{Documents: true}, {}} {
			l.recordAck("k", []byte(written), time.Time{})
			value := request.Value{Siblings: []request.Sibling{{Data: []byte(read)}}}
			if got := l.Matches("k", value); got != (isEqual && l.Documents) {
				t.Errorf("%s with Documents=%t: got %t", read, l.Documents, got)
			}
		}
	}
}

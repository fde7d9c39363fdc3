package checker

import (
	"strings"
	"testing"

	"github.com/hengedb/henge/jepsen/internal/history"
)

// doubleGrantBySaw runs DoubleGrant with each write conditional on the values that it saw.
func doubleGrantBySaw(h history.History) Result {
	for i := range h {
		h[i].Condition = strings.Join(h[i].Saw, ",")
	}
	return DoubleGrant(h)
}

func TestDoubleGrant(t *testing.T) {
	runCases(t, doubleGrantBySaw, map[string]struct {
		script string
		want   Verdict
	}{
		"one winner":               {"put a ok\nput b saw=a ok\nput c saw=a fail", Valid},
		"indeterminate loser":      {"put a ok\nput b saw=a ok\nput c saw=a info", Valid},
		"two winners":              {"put a ok\nput b saw=a ok\nput c saw=a ok", Invalid},
		"a put and a delete":       {"put a ok\nput b saw=a ok\ndelete c saw=a ok", Invalid},
		"different versions":       {"put a ok\nput b saw=a ok\nput c saw=b ok", Unknown},
		"different keys":           {"put b saw=a ok\nput c saw=a key=k2 ok", Unknown},
		"writes without condition": {"put a ok\nput b ok", Unknown},
	})
}

func TestDoubleGrant_CountsWinners(t *testing.T) {
	stats := doubleGrantBySaw(parseScript(t, "put b saw=a ok\nput c saw=a fail\nput d saw=b info\nput e saw=b fail\nput f saw=d ok")).Stats
	if stats["races"] != 2 || stats["won"] != 1 {
		t.Errorf("got %v, want 2 races of which 1 was won", stats)
	}
}

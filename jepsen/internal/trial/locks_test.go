//go:build linux && long

package trial

import (
	"strings"
	"testing"

	"github.com/hengedb/henge/jepsen/internal/checker"
)

func TestCheckLockTokens_Verdicts(t *testing.T) {
	for tokens, want := range map[string]checker.Verdict{
		"9 9 10 12 12": checker.Valid,
		"9 10 9 10":    checker.Invalid,
		"9 9 9 9":      checker.Invalid,
		"9 9 x":        checker.Invalid,
	} {
		if got := checkLockTokens(strings.Fields(tokens)); got.Valid != want {
			t.Errorf("%s: %v, want %s", tokens, got, want)
		}
	}
}

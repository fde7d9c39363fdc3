//go:build long

package cli

import (
	"strings"
	"testing"

	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/evidence"
)

// A run without faults says so, because its verdict would otherwise seem to cover them.
func TestPrintOutcome_NoFaults(t *testing.T) {
	for _, faults := range [][]evidence.Fault{nil, {{Kind: "kill"}}} {
		var out strings.Builder
		printOutcome(&out, evidence.Run{Report: checker.Report{{Checker: "lost", Valid: checker.Valid}}, Faults: faults})
		if strings.Contains(out.String(), "no faults were injected") != (len(faults) == 0) {
			t.Errorf("with the faults %v, the output is:\n%s", faults, out.String())
		}
	}
}

package formatlevel

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// The changelog has one item for each gate, under the heading of that gate's level.
func TestGates_ListedInChangelog(t *testing.T) {
	changelog, err := os.ReadFile("../../CHANGELOG.md")
	if err != nil {
		t.Fatal(err)
	}

	fixes := map[int][]string{}
	for _, g := range gates() {
		fixes[g.level] = append(fixes[g.level], g.fix)
	}

	for level, want := range fixes {
		heading := fmt.Sprintf("### Fixes that wait for format level %d", level)
		_, section, _ := strings.Cut(string(changelog), heading)
		section, _, _ = strings.Cut(section, "\n#")
		if got := strings.Count(section, "\n- "); got != len(want) {
			t.Errorf("CHANGELOG.md has %d items under %q, want one for each of:\n%s", got, heading, strings.Join(want, "\n"))
		}
	}
}

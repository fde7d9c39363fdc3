package ring_test

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/formatlevel"
	"github.com/hengedb/henge/ring"
)

// Every gate has this release's level, because none outlasts the release that has added it.
func TestGates_HaveCurrentLevel(t *testing.T) {
	all := formatlevel.WaitingFixes(0)
	if !slices.Equal(formatlevel.WaitingFixes(ring.MinLevel), all) || formatlevel.WaitingFixes(ring.Level) != nil {
		t.Errorf("some of these gates are not at level %d:\n%s", ring.Level, strings.Join(all, "\n"))
	}
}

// The changelog has one item for each gate, under the heading of this release's level. Without gates, it has none.
func TestGates_ListedInChangelog(t *testing.T) {
	changelog, err := os.ReadFile("../CHANGELOG.md")
	if err != nil {
		t.Fatal(err)
	}

	heading := fmt.Sprintf("### Fixes that wait for format level %d", ring.Level)
	_, section, _ := strings.Cut(string(changelog), heading)
	section, _, _ = strings.Cut(section, "\n#")
	want := formatlevel.WaitingFixes(ring.MinLevel)
	if got := strings.Count(section, "\n- "); got != len(want) {
		t.Errorf("CHANGELOG.md has %d items under %q, want %d:\n%s", got, heading, len(want), strings.Join(want, "\n"))
	}
}

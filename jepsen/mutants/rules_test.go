package mutants

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
)

const (
	docsDir = "../../docs"
	// mapTitle is the section of protocol.md that links to the rules in other files.
	mapTitle = "Where the other rules are"
)

var (
	mapEntry     = regexp.MustCompile(`(?m)^\*\*\[([^]]+)\]\(([^)#]+)`)
	numberedItem = regexp.MustCompile(`(?m)^(?: ?(\d+)\. |\*\*(R\d+), )`)
	citedItem    = regexp.MustCompile(`^rule (\d+),`)
	commentMark  = regexp.MustCompile(`(?m)^// ?`)
)

// Every rule has a mutant, and every mutant names a rule that is stated where docs/protocol.md says that it is.
func TestMutants_CoverEveryRule(t *testing.T) {
	rules := readRules(t)
	names := slices.Sorted(maps.Keys(rules))
	rows := allMutants(t)

	for _, name := range names {
		if !slices.ContainsFunc(rows, func(m Mutant) bool { return m.Breaks == name }) {
			t.Errorf("no mutant breaks %q", name)
		}
	}

	for _, m := range rows {
		items, exists := rules[m.Breaks]
		if !exists {
			t.Errorf("%s: docs/protocol.md neither states nor links to %q, only %q", m.At, m.Breaks, names)
			continue
		}
		if cited := citedItem.FindStringSubmatch(m.Rule); cited != nil && !slices.Contains(items, cited[1]) {
			t.Errorf("%s: %q has no rule %s, only %q", m.At, m.Breaks, cited[1], items)
		}
	}
}

// readRules returns the names by which a mutant can identify a rule, each with the numbers of its items. A name is the
// title of a section in lower case, except in the sections whose items each need a mutant, such as "law 1".
func readRules(t *testing.T) map[string][]string {
	t.Helper()
	itemPrefixes := map[string]string{"Laws": "law ", "The coordinator of a key": "coordinator ", "Replication rules": ""}

	rules := make(map[string][]string)
	for title, text := range readSections(t) {
		var items []string
		for _, match := range numberedItem.FindAllStringSubmatch(text, -1) {
			items = append(items, match[1]+match[2])
		}

		prefix, isItemized := itemPrefixes[title]
		if !isItemized {
			rules[strings.ToLower(title)] = items
			continue
		}
		for _, item := range items {
			rules[prefix+item] = nil
		}
	}
	return rules
}

// readSections returns the sections of docs/protocol.md by title, with the sections that its map links to in place of
// the map.
func readSections(t *testing.T) map[string]string {
	t.Helper()
	sections := splitSections(readDoc(t, "protocol.md"), "## ")
	entries := mapEntry.FindAllStringSubmatch(sections[mapTitle], -1)
	delete(sections, mapTitle)

	for _, entry := range entries {
		title, path := entry[1], entry[2]
		text := readDoc(t, path)

		// The title is a heading of a package comment, the title of a whole page, or that of a page's section.
		section, exists := splitSections(text, "# ")[title]
		if !exists {
			section, exists = splitSections(text, "## ")[title]
		}
		if !exists {
			t.Errorf("docs/protocol.md links to %s, which has no section %q", path, title)
		}
		sections[title] = section
	}
	return sections
}

// readDoc returns the text of a page or of a doc.go, whose path is relative to the directory docs.
func readDoc(t *testing.T, path string) string {
	t.Helper()
	text := string(must.Get(os.ReadFile(filepath.Join(docsDir, path)))(t))
	return commentMark.ReplaceAllString(text, "")
}

// splitSections returns the text below each heading that begins with marker, by the heading's title.
func splitSections(text, marker string) map[string]string {
	sections := make(map[string]string)
	for _, section := range strings.Split("\n"+text, "\n"+marker)[1:] {
		title, body, _ := strings.Cut(section, "\n")
		sections[title] = body
	}
	return sections
}

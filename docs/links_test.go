// Package docs tests the links of the manual.
package docs

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/hengedb/henge/internal/testutil/must"
)

// repositoryURL begins the links that work outside a checkout, as those of alerts and error messages must.
const repositoryURL = "https://github.com/hengedb/henge/blob/main/"

var (
	codeBlock    = regexp.MustCompile("(?ms)^ *```.*?^ *```")
	codeSpan     = regexp.MustCompile("`[^`\n]+`")
	markdownLink = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading      = regexp.MustCompile(`(?m)^#+ (.+)$`)
	punctuation  = regexp.MustCompile(`[^\pL\pN _-]`)

	// pageMention matches a page of the manual that a comment, a message or an alert names.
	pageMention = regexp.MustCompile(`\bdocs/[\w/-]+\.md(?:#[\w-]+)?`)

	sourceExtensions = []string{".go", ".js", ".json", ".py", ".service", ".yaml", ".yml"}
)

// Every link from a Markdown file into the repository, and every mention of a page in the sources, has a target.
func TestLinks_Resolve(t *testing.T) {
	checked, broken := checkLinks(t, os.DirFS(".."))
	for _, link := range broken {
		t.Error(link)
	}
	if checked < 500 {
		t.Errorf("found only %d links; do the patterns still match their format?", checked)
	}
}

func TestLinks_ReportsMissingTargets(t *testing.T) {
	const dir = "docs/" // keeps TestLinks_Resolve from finding the mentions below
	repository := fstest.MapFS{
		dir + "a.md": {Data: []byte("# A node's `--name`\n## Twice\n## Twice\n```sh\n# comment [x](code.md)\n```\n" +
			"[1](#a-nodes---name) [2](#twice-1) [3](../main.go) [4](https://example.com/x.md) `[5](span.md)`\n" +
			"[6](b.md) [7](#comment) [8](" + repositoryURL + "c.md)\n")},
		"main.go": {Data: []byte("// See " + dir + "a.md#twice and " + dir + "a.md#thrice.\n")},
	}
	want := []string{
		dir + "a.md links to " + dir + "b.md, which does not exist",
		dir + "a.md links to " + dir + "a.md, which has no heading #comment",
		dir + "a.md links to c.md, which does not exist",
		"main.go links to " + dir + "a.md, which has no heading #thrice",
	}

	if _, got := checkLinks(t, repository); !slices.Equal(got, want) {
		t.Errorf("the broken links are %q, want %q", got, want)
	}
}

// checkLinks returns the number of links in a repository, and a description of each broken one.
func checkLinks(t *testing.T, repository fs.FS) (checked int, broken []string) {
	t.Helper()
	readText := func(name string) string { return string(must.Get(fs.ReadFile(repository, name))(t)) }
	anchors := map[string][]string{}

	for _, name := range listFiles(t, repository) {
		for _, link := range extractLinks(name, readText(name)) {
			checked++
			target, anchor, _ := strings.Cut(link, "#")
			if _, err := fs.Stat(repository, target); err != nil {
				broken = append(broken, fmt.Sprintf("%s links to %s, which does not exist", name, target))
				continue
			}
			if anchor == "" || path.Ext(target) != ".md" {
				continue
			}

			if anchors[target] == nil {
				anchors[target] = extractAnchors(readText(target))
			}
			if !slices.Contains(anchors[target], anchor) {
				broken = append(broken, fmt.Sprintf("%s links to %s, which has no heading #%s", name, target, anchor))
			}
		}
	}
	return checked, broken
}

// listFiles returns the Markdown and source files, without those of dependencies, builds and recorded releases.
func listFiles(t *testing.T, repository fs.FS) (names []string) {
	t.Helper()
	must.Do(t, fs.WalkDir(repository, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}

		if entry.IsDir() {
			isHidden := name != "." && strings.HasPrefix(entry.Name(), ".")
			if isHidden || slices.Contains([]string{"dist", "node_modules", "testdata", "vendor"}, entry.Name()) {
				return fs.SkipDir
			}
			return nil
		}

		if ext := path.Ext(name); ext == ".md" || slices.Contains(sourceExtensions, ext) {
			names = append(names, name)
		}
		return nil
	}))
	return names
}

// extractLinks returns the links from a file into the repository, relative to its root.
func extractLinks(name, text string) (links []string) {
	if path.Ext(name) != ".md" {
		return pageMention.FindAllString(text, -1)
	}

	prose := codeSpan.ReplaceAllString(codeBlock.ReplaceAllString(text, ""), "")
	for _, match := range markdownLink.FindAllStringSubmatch(prose, -1) {
		link := match[1]
		switch {
		case strings.HasPrefix(link, repositoryURL):
			links = append(links, strings.TrimPrefix(link, repositoryURL))
		case strings.HasPrefix(link, "#"):
			links = append(links, name+link)
		case !strings.Contains(link, ":"):
			links = append(links, path.Join(path.Dir(name), link))
		}
	}
	return links
}

// extractAnchors returns the anchors that GitHub gives to the headings of a page.
func extractAnchors(page string) (anchors []string) {
	seen := map[string]int{}
	for _, match := range heading.FindAllStringSubmatch(codeBlock.ReplaceAllString(page, ""), -1) {
		words := punctuation.ReplaceAllString(strings.ToLower(match[1]), "")
		anchor := strings.ReplaceAll(words, " ", "-")

		repeats := seen[anchor]
		seen[anchor]++
		if repeats > 0 {
			anchor = fmt.Sprintf("%s-%d", anchor, repeats)
		}
		anchors = append(anchors, anchor)
	}
	return anchors
}

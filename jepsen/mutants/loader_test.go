package mutants

import (
	"embed"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"
)

//go:embed testdata/*.txt
var definitionFiles embed.FS

// rowPattern matches the definition of one mutant, in the format described in the package comment.
var rowPattern = regexp.MustCompile(`^mutant: (.+)
breaks: (.+?): (.+)
file: (.+)
((?:-.*\n)+)((?:\+.*\n)*)catcher: (\.\S*) (Test\S+)((?: \S+=\S*)*)
(?:says: (.+)\n)?(?:quick: (yes)\n)?$`)

// diffMarkers matches the - or + that begins each line of a mutant's original and mutated source.
var diffMarkers = regexp.MustCompile(`(?m)^[-+]`)

// Table returns all of Henge's mutants.
func Table() ([]Mutant, error) { return Load(definitionFiles) }

// Load parses the files testdata/*.txt in files. If a row is malformed or a name is used twice, it returns an error
// that wraps ErrFormat and starts with the file and line.
func Load(files fs.FS) ([]Mutant, error) {
	names, err := fs.Glob(files, "testdata/*.txt")
	if err != nil {
		return nil, err
	}

	var all []Mutant
	for _, name := range names {
		raw, err := fs.ReadFile(files, name)
		if err != nil {
			return nil, err
		}
		rows, err := parseRows(name, string(raw))
		if err != nil {
			return nil, err
		}

		// Names must be unique across all files, because they select mutants and identify their results.
		for _, m := range rows {
			if i := slices.IndexFunc(all, func(other Mutant) bool { return other.Name == m.Name }); i >= 0 {
				return nil, fmt.Errorf("%s: %w: the mutant at %s is also named %q", m.At, ErrFormat, all[i].At, m.Name)
			}
			all = append(all, m)
		}
	}
	return all, nil
}

func parseRows(file, text string) (rows []Mutant, err error) {
	line := 1
	for block := range strings.SplitSeq(strings.TrimRight(text, "\n"), "\n\n") {
		at := fmt.Sprintf("%s:%d", file, line)
		line += strings.Count(block, "\n") + 2
		if strings.HasPrefix(block, "#") {
			continue
		}
		f := rowPattern.FindStringSubmatch(block + "\n")
		if f == nil {
			return nil, fmt.Errorf("%s: %w: want the fields in the order shown in doc_test.go, followed by a blank line", at, ErrFormat)
		}
		rows = append(rows, Mutant{
			At: at, Name: f[1], Breaks: f[2], Rule: f[3], File: f[4], Old: stripDiffMarkers(f[5]), New: stripDiffMarkers(f[6]),
			Package: f[7], Run: f[8], Env: strings.Fields(f[9]), Want: f[10], Quick: f[11] != "",
		})
	}
	return rows, nil
}

func stripDiffMarkers(lines string) string {
	return diffMarkers.ReplaceAllString(strings.TrimSuffix(lines, "\n"), "")
}

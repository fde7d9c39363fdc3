package mutants

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// Mutant is a deliberate bug, together with its catcher: the test that must detect it.
type Mutant struct {
	At   string // "file:line" in testdata where this mutant is defined
	Name string // short description of the bug

	Breaks string // a law or rule that docs/protocol.md states or links to, such as "law 1" or "R3"
	Rule   string // the violated property, in one sentence

	File string // relative to the module root
	Old  string // the source text to replace; must occur exactly once in File
	New  string

	Package string   // package of the test that must catch the bug, as an argument to go test
	Run     string   // name of the test that must catch the bug, without regexp anchors
	Env     []string // environment variables for the catching test, as "NAME=value"
	Want    string   // must appear in the catching test's output; default "--- FAIL: " followed by Run

	Quick bool // the mutant is cheap enough to be tried in every run of the test suite
}

// Errors for a mutant that is invalid or was not caught.
var (
	ErrFormat   = errors.New("invalid mutant definition")
	ErrText     = errors.New("old text must occur exactly once and differ from the new text")
	ErrBuild    = errors.New("does not compile")
	ErrSurvived = errors.New("survived")
	ErrMissed   = errors.New("catcher failed, but not with the expected output")
	ErrControl  = errors.New("fails without a mutant")
)

func (m Mutant) expectedOutput() string {
	if m.Want != "" {
		return m.Want
	}
	return "--- FAIL: " + m.Run + " "
}

// Source returns the mutated contents of m.File in the module at root. It returns ErrText if the mutant no longer
// applies.
func (m Mutant) Source(root string) ([]byte, error) {
	raw, err := os.ReadFile(filepath.Join(root, filepath.FromSlash(m.File)))
	if err != nil {
		return nil, err
	}
	if n := strings.Count(string(raw), m.Old); n != 1 || m.Old == m.New {
		return nil, fmt.Errorf("%s: %w: %d occurrences of %q", m.File, ErrText, n, m.Old)
	}
	return []byte(strings.Replace(string(raw), m.Old, m.New, 1)), nil
}

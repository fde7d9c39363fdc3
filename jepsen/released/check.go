package released

import (
	"errors"
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// release is the flag that makes Check extend the lists of released interfaces. It is registered in every test binary
// that imports this package.
var release = flag.Bool("release", false, "add this version's interfaces to the lists in jepsen/released")

// Check verifies backward compatibility. The named list has one line per released flag, route, field or metric, and the
// test fails for each line that is missing from the given lines, which describe this version. With the flag -release,
// Check adds the given lines to the list instead.
func Check(t testing.TB, list string, current []string) {
	t.Helper()
	path, err := listPath(list)
	if err != nil {
		t.Fatal(err)
	}

	// Only a release may create a list.
	raw, err := os.ReadFile(path)
	if err != nil && (!*release || !errors.Is(err, os.ErrNotExist)) {
		t.Fatal(err)
	}
	listed := strings.Split(strings.TrimSpace(string(raw)), "\n")

	if *release {
		all := slices.Concat(listed, current)
		slices.Sort(all)
		text := strings.TrimSpace(strings.Join(slices.Compact(all), "\n")) + "\n"
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}

	for _, line := range Missing(listed, current) {
		t.Errorf("released interface was removed or changed: %s", line)
	}
}

// Missing returns the lines of the first list that are not in the second.
func Missing(listed, current []string) []string {
	present := make(map[string]bool, len(current))
	for _, line := range current {
		present[line] = true
	}
	return slices.DeleteFunc(slices.Clone(listed), func(line string) bool { return present[line] })
}

// listPath returns the path of a list of released interfaces. It starts from the module root, because each test runs in
// its own package's directory.
func listPath(list string) (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return filepath.Join(dir, "jepsen", "released", "lists", list+".txt"), nil
		}
		parent := filepath.Dir(dir)
		if parent == dir {
			return "", errors.New("cannot find go.mod above the working directory")
		}
		dir = parent
	}
}

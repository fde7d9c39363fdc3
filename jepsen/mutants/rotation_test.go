package mutants

import (
	"hash/crc32"
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/hengedb/henge/internal/testutil/must"
)

// The number of mutants that HENGE_MUTANTS=rotate runs with ordinary tests and with simulations. Each takes up to a
// minute of CPU time.
const (
	rotationSize           = 4
	simulationRotationSize = 2
)

func isCaughtBySimulation(m Mutant) bool { return m.Package == "./jepsen/internal/sim" }

// usesChance matches the source of a test that draws random input or lets goroutines race.
var usesChance = regexp.MustCompile(`\b(property|rapid|seeds|rand)\.|\.Go\(`)

// eligibleForRotation leaves out the quick mutants, which run anyway, and those that could survive by chance.
// Simulations stay in, because their input comes from fixed seeds.
func eligibleForRotation(t *testing.T, root string, rows []Mutant) []Mutant {
	t.Helper()
	return slices.DeleteFunc(slices.Clone(rows), func(m Mutant) bool {
		return m.Quick || !isCaughtBySimulation(m) && usesChance.MatchString(catcherSource(t, root, m))
	})
}

// rotate returns the mutants of one turn, which always includes some that need a simulation.
func rotate(rows []Mutant, turn int) []Mutant {
	var ordinary, simulated []Mutant
	for _, m := range rows {
		if isCaughtBySimulation(m) {
			simulated = append(simulated, m)
		} else {
			ordinary = append(ordinary, m)
		}
	}
	return append(pickEvenly(ordinary, rotationSize, turn), pickEvenly(simulated, simulationRotationSize, turn)...)
}

// pickEvenly returns count rows for a turn. They are evenly spaced, because neighbours tend to be equally slow to build.
func pickEvenly(rows []Mutant, count, turn int) (selected []Mutant) {
	turns := (len(rows) + count - 1) / count
	for i := range count {
		selected = append(selected, rows[(turn%turns+i*turns)%len(rows)])
	}
	return selected
}

// hashSources returns a number that depends on all Go files. Unlike the commit hash, it is available without git.
func hashSources(t *testing.T, files fs.FS) int {
	t.Helper()
	hash := crc32.NewIEEE()
	must.Do(t, fs.WalkDir(files, ".", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
		case d.IsDir() && path != "." && strings.HasPrefix(d.Name(), "."):
			return fs.SkipDir
		case strings.HasSuffix(path, ".go"):
			_, err = hash.Write(must.Get(fs.ReadFile(files, path))(t))
		}
		return err
	}))
	return int(hash.Sum32() >> 1)
}

// Consecutive turns reach every eligible mutant, and no turn has a mutant twice.
func TestRotation_ReachesEveryEligibleMutant(t *testing.T) {
	every := allMutants(t)
	eligible := eligibleForRotation(t, moduleRoot(t), every)
	if len(eligible) < len(every)/2 {
		t.Fatalf("only %d of %d mutants are eligible", len(eligible), len(every))
	}
	for surplus := range rotationSize {
		rows, reached := eligible[surplus:], make(map[string]bool)
		for turn := range len(rows)/rotationSize + 1 {
			names := make(map[string]bool)
			for _, m := range rotate(rows, 1000+turn) {
				names[m.Name], reached[m.Name] = true, true
			}
			if len(names) != rotationSize+simulationRotationSize {
				t.Errorf("turn %d of %d mutants selects %v", turn, len(rows), names)
			}
		}
		if len(reached) != len(rows) {
			t.Errorf("the rotation reaches %d of %d mutants", len(reached), len(rows))
		}
	}
	t.Logf("%d of %d mutants are eligible", len(eligible), len(every))
}

func TestRotation_LeavesOutRandomizedCatchers(t *testing.T) {
	got := eligibleForRotation(t, moduleRoot(t), []Mutant{
		{Package: "./jepsen/internal/sim", Run: "TestSimulation_Swarm"},
		{Package: "./storage/causal", Run: "TestJoin_IsSemilattice"},
		{Package: "./storage", Run: "TestRecall_NeverStale"},
		{Package: "./jepsen/mutants", Run: "TestLoad_ParsesAllFields"},
	})
	if len(got) != 2 || got[0].Package != "./jepsen/internal/sim" || got[1].Package != "./jepsen/mutants" {
		t.Errorf("eligible: %+v", got)
	}
}

func TestRotation_DependsOnlyOnSources(t *testing.T) {
	files := fstest.MapFS{"a/a.go": {Data: []byte("package a")}}
	first := hashSources(t, files)
	files[".cache/b.go"], files["log"] = files["a/a.go"], files["a/a.go"]
	if hashSources(t, files) != first {
		t.Error("files other than the sources changed the hash")
	}
	files["a/a.go"] = &fstest.MapFile{Data: []byte("package b")}
	if hashSources(t, files) == first {
		t.Error("an edit did not change the hash")
	}
}

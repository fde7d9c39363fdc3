// Package mutants implements mutation testing: it introduces deliberate bugs into Henge and checks that tests catch them.
//
// Every law and rule that docs/protocol.md states or links to has at least one mutant, which is a small source change
// that violates it. Each mutant names its catcher, the test that must fail.
//
//	 source tree            scratch directory              catcher
//	┌───────────┐  Old─►New  ┌──────────────┐  go test -c  ┌────────────┐
//	│ File      │ ─────────► │ mutated.go   │ ───────────► │ binary     │ must fail and
//	│ unchanged │            │ overlay.json │   -overlay   │ -test.run  │ print Want
//	└───────────┘            └──────────────┘              └────────────┘
//
// Mutants are compiled with go build -overlay, so production code needs no hooks or build tags, and the source tree is
// never modified. The catcher runs in a scratch directory with a copy of its package's testdata, and any files that it
// writes, such as failing seeds, are discarded.
//
// Building takes much longer than most catchers, so the suite builds each test binary only once, with all selected
// mutants. Each mutated function then has both bodies, and an environment variable selects the one that runs. Only a
// mutant outside any function body needs its own build.
//
// # Conditions
//
// The suite fails unless all of the following hold for each mutant:
//
//   - Old occurs exactly once in File. When that code changes, the mutant must be updated.
//   - The mutant compiles.
//   - The catcher fails, and its output contains Want: the name of the failing test, or a checker's verdict such as
//     "lost: invalid". A panic or a timeout does not count.
//   - The catcher passes without the mutant.
//
// A catcher runs at the default test level first, and at the full level only if it does not catch the mutant there, or
// if its row sets variables. The control run without the mutant is at the level that has caught it.
//
// # Running
//
//	go test ./jepsen/mutants                        check that all mutants apply
//	HENGE_LONG=1 go test ./jepsen/mutants           also run the quick ones
//	HENGE_MUTANTS=all go test -v ./jepsen/mutants   run all mutants and print a table of results
//	HENGE_MUTANTS=hint go test -v ./jepsen/mutants  run those whose names contain "hint"; a|b matches either
//
// CI runs HENGE_MUTANTS=rotate: six mutants, chosen by a hash of the Go sources, two of which need a simulation. It
// prints the rotate:N that selects them again. Mutants whose catcher has random input or racing goroutines are left to
// ".ci/run release", which runs all. So are those that need the combined simulation, whose control run takes minutes.
//
// If HENGE_MUTANT_RECORDS names a directory, as it does in CI, each caught mutant is recorded there. It is not tried again
// until its row, or a file of its catcher's test binary or testdata changes.
//
// TestMutants_FoundBySimulation runs the selected mutants against HENGE_MUTANT_SEEDS seeds of the combined simulation
// instead of their catchers, or of the preset that HENGE_MUTANT_TEST names.
//
// # File format
//
// The files testdata/*.txt define the mutants, one per row. Rows are separated by a blank line:
//
//	mutant: context ignored
//	breaks: law 1: a write supersedes only the siblings that its client has seen
//	file: storage/causal/object.go
//	-!seen.Context.Covers(o.Siblings[i].Dot)
//	+!o.Context.Covers(o.Siblings[i].Dot)
//	catcher: ./jepsen/combined TestSimulation_Swarm HENGE_SEED=1
//	says: lost: invalid
//	quick: yes
//
// Lines that start with - are the old text, and lines that start with + are the new text. Each may be part of a line,
// or several lines including their tabs. Without + lines, the old text is deleted. Assignments after the catcher's name
// set its environment. The last two fields are optional: "says" sets Want, and "quick" includes the mutant in every
// run.
//
// The "breaks" field identifies a rule by its number, such as "law 1", "coordinator 1" or "R1", or else by the title of
// its section in lower case. That section is in docs/protocol.md, or in the package comment or page to which the map at
// the end of that page links. The description may begin with the number of an item in the section, as in "indexes: rule
// 7, a page has one row per key". TestMutants_CoverEveryRule checks that both exist.
//
// # Adding a mutant
//
// Every new rule needs a mutant. Write the smallest plausible mistake, name the cheapest test that should catch it, and
// run that mutant alone. If it survives, a test is missing.
//
// For a bug that appears only in a whole cluster, use a simulation as the catcher, as in the example: give a seed that
// triggers the bug, and the checker's verdict. If a later code change stops that seed from triggering it, run the
// mutant with HENGE_SEEDS=100 to find another.
package mutants

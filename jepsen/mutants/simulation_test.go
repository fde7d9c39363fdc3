package mutants

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strconv"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
)

// The combined simulation finds each mutant in HENGE_MUTANTS within HENGE_MUTANT_SEEDS seeds, starting at HENGE_FROM.
// This measures the simulation, which unlike a catcher has no schedule that was written for the bug.
func TestMutants_FoundBySimulation(t *testing.T) {
	if os.Getenv("HENGE_MUTANT_SEEDS") == "" {
		t.Skip("set HENGE_MUTANTS and HENGE_MUTANT_SEEDS; a seed takes seconds")
	}
	count := must.Get(strconv.Atoi(os.Getenv("HENGE_MUTANT_SEEDS")))(t)
	first := must.Get(strconv.Atoi(cmp.Or(os.Getenv("HENGE_FROM"), "1")))(t)

	root := moduleRoot(t)
	rows := selectMutants(t, root, allMutants(t))
	if len(rows) == 0 {
		t.Fatal("HENGE_MUTANTS matches no mutant")
	}
	for i := range rows {
		rows[i].Package = "./jepsen/combined"
		rows[i].Run = cmp.Or(os.Getenv("HENGE_MUTANT_TEST"), "TestSimulation_Combined")
		rows[i].Want = ": invalid"
	}
	batch := must.Get(newBatch(root, t.TempDir(), rows))(t)

	for _, m := range rows {
		t.Run(m.Name, func(t *testing.T) {
			t.Parallel()
			for seed := first; seed < first+count; seed++ {
				m.Env = []string{fmt.Sprint("HENGE_SEED=", seed)}
				err := batch.try(t.Context(), m, t.TempDir())
				if errors.Is(err, ErrSurvived) {
					continue
				}

				// The seed proves nothing if it fails without the mutant too.
				if errors.Is(err, ErrControl) {
					t.Error(err)
					continue
				}
				must.Do(t, err)
				t.Logf("found by seed %d, after %d seeds", seed, seed-first+1)
				return
			}
			t.Errorf("survived %d seeds from %d", count, first)
		})
	}
}

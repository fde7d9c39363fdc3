package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
)

// Every store returns what was put, so that none is measured doing less than the others.
func TestEmbedded_StoresKeepValues(t *testing.T) {
	for _, sys := range embeddedSystems() {
		t.Run(sys.name, func(t *testing.T) {
			store := must.Get(sys.embed(t.Context(), t.TempDir()))(t)
			defer func() { must.Do(t, store.Close()) }()
			for _, key := range []string{"b", "c", "a"} {
				must.Do(t, store.Put(t.Context(), key, []byte("value of "+key)))
			}

			must.Do(t, store.Get(t.Context(), "a"))
			if store.Get(t.Context(), "missing") == nil {
				t.Error("the get of a missing key succeeded")
			}

			var values []string
			must.Do(t, store.Scan(t.Context(), func(value []byte) { values = append(values, string(value)) }))
			if want := []string{"value of a", "value of b", "value of c"}; !slices.Equal(values, want) {
				t.Errorf("scanned %q, want %q", values, want)
			}
		})
	}
}

// The table has a row for every load on every store.
func TestEmbedded_MeasuresEveryLoad(t *testing.T) {
	must.SkipUnlessLong(t)
	out := t.TempDir()
	must.Do(t, run(t.Context(), []string{"-embedded", "-keys", "64", "-seconds", "0.02", "-warm-up", "0", "-rounds", "1", "-dir", t.TempDir(), "-out", out}))

	table := string(must.Get(os.ReadFile(filepath.Join(out, "embedded.md")))(t))
	for _, sys := range embeddedSystems() {
		if rows := strings.Count(table, "\n| "+sys.name+" |"); rows != 5 {
			t.Errorf("%s has %d rows, want 5:\n%s", sys.name, rows, table)
		}
	}
}

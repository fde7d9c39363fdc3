package config_test

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/hengedb/henge/cmd/henge/internal/config"
	"github.com/hengedb/henge/internal/testutil/must"
)

// No file overrides the command line or the environment, a rejected file is named, and a quoted value arrives unchanged.
func FuzzApply(f *testing.F) {
	for _, seed := range []string{"log-name: 1.10\ncount: 1e3\nwait: 2m\non: true\njoin: [a:1, b:2]\n", "join: &a [*a]\n", "<<: {count: 4}\nwait:\n", "- a\n", "join:\n- {a: b}\n-\n"} {
		f.Add(seed)
	}
	path := filepath.Join(f.TempDir(), "henge.yaml")
	f.Fuzz(func(t *testing.T, text string) {
		apply := func(file string) (got flagValues, err error) {
			must.Do(t, os.WriteFile(path, []byte(file), 0o600))
			fs := newFlagSet(&got)
			must.Do(t, fs.Parse([]string{"--config", path, "--on=false"}))
			err = config.Apply(fs, []string{"HENGE_WAIT=0s"}, func(string) {})
			return got, err
		}
		if got, err := apply(text); got.On || got.Wait != 0 || err != nil && !strings.Contains(err.Error(), path) {
			t.Errorf("got %+v, %v", got, err)
		}
		want := strings.ToValidUTF8(text, "?")
		if got, err := apply("log-name: " + strconv.QuoteToASCII(want)); err != nil || got.Name != want {
			t.Errorf("log-name is %q, %v; want %q", got.Name, err, want)
		}
	})
}

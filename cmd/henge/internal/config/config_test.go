package config_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/spf13/pflag"

	"github.com/hengedb/henge/cmd/henge/internal/config"
	"github.com/hengedb/henge/internal/testutil/must"
)

type flagValues struct {
	Name  string
	Count int
	Wait  time.Duration
	On    bool
	Join  []string
}

func newFlagSet(into *flagValues) *pflag.FlagSet {
	fs := pflag.NewFlagSet("test", pflag.ContinueOnError)
	fs.String(config.FileFlag, "", "")
	fs.StringVar(&into.Name, "log-name", "default", "")
	fs.IntVar(&into.Count, "count", 3, "")
	fs.DurationVar(&into.Wait, "wait", time.Second, "")
	fs.BoolVar(&into.On, "on", false, "")
	fs.StringSliceVar(&into.Join, "join", nil, "")
	return fs
}

func writeConfig(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "henge.yaml")
	must.Do(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func TestApply_Precedence(t *testing.T) {
	cases := map[string]struct {
		args []string
		env  []string
		yaml string
		want flagValues
	}{
		"defaults only": {
			want: flagValues{Name: "default", Count: 3, Wait: time.Second},
		},
		"file overrides defaults": {
			yaml: "log-name: file\ncount: 7\nwait: 2m\non: true\njoin: [a:1, b:2]\n",
			want: flagValues{Name: "file", Count: 7, Wait: 2 * time.Minute, On: true, Join: []string{"a:1", "b:2"}},
		},
		"environment overrides file": {
			env:  []string{"HENGE_LOG_NAME=env", "HENGE_JOIN=c:3,d:4", "OTHER_COUNT=9"},
			yaml: "log-name: file\ncount: 7\njoin: [a:1]\n",
			want: flagValues{Name: "env", Count: 7, Wait: time.Second, Join: []string{"c:3", "d:4"}},
		},
		"command line overrides both": {
			args: []string{"--log-name", "flag", "--join", "e:5"},
			env:  []string{"HENGE_LOG_NAME=env", "HENGE_JOIN=c:3"},
			yaml: "log-name: file\njoin: [a:1]\ncount: 7\n",
			want: flagValues{Name: "flag", Count: 7, Wait: time.Second, Join: []string{"e:5"}},
		},
		"flag set to its default overrides environment": {
			args: []string{"--count", "3"},
			env:  []string{"HENGE_COUNT=9"},
			want: flagValues{Name: "default", Count: 3, Wait: time.Second},
		},
		"null in the file is unset": {
			yaml: "log-name:\ncount: 7\njoin: ~\n",
			want: flagValues{Name: "default", Count: 7, Wait: time.Second},
		},
		"empty variable is unset": {
			env:  []string{"HENGE_COUNT="},
			yaml: "count: 7\n",
			want: flagValues{Name: "default", Count: 7, Wait: time.Second},
		},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			var got flagValues
			fs := newFlagSet(&got)
			must.Do(t, fs.Parse(c.args))
			env := c.env
			if c.yaml != "" {
				env = append(slices.Clone(env), "HENGE_CONFIG="+writeConfig(t, c.yaml))
			}
			must.Do(t, config.Apply(fs, env, failOnWarning(t)))
			if diff := cmp.Diff(c.want, got); diff != "" {
				t.Errorf("settings (-want +got):\n%s", diff)
			}
		})
	}
}

func TestApply_StringsAreVerbatim(t *testing.T) {
	for _, text := range []string{"1.10", "010", "07", "1e3", "0x1F", "1_000", "2026-12-20", "yes", "No", "true", "+5", ".5", "12:30", ".inf"} {
		want := flagValues{Name: text, Count: 3, Wait: time.Second, Join: []string{text, text}}
		sources := map[string]struct{ args, env []string }{
			"command line": {args: []string{"--log-name", text, "--join", text, "--join", text}},
			"environment":  {env: []string{"HENGE_LOG_NAME=" + text, "HENGE_JOIN=" + text + "," + text}},
			"file":         {env: []string{"HENGE_CONFIG=" + writeConfig(t, "log-name: "+text+"\njoin: ["+text+", "+text+"]\n")}},
			"quoted":       {env: []string{"HENGE_CONFIG=" + writeConfig(t, "log-name: '"+text+"'\njoin:\n- \""+text+"\"\n- "+text+"\n")}},
			"alias":        {env: []string{"HENGE_CONFIG=" + writeConfig(t, "log-name: &a "+text+"\njoin: [*a, *a]\n")}},
		}
		for name, source := range sources {
			t.Run(name+" "+text, func(t *testing.T) {
				var got flagValues
				fs := newFlagSet(&got)
				must.Do(t, errors.Join(fs.Parse(source.args), config.Apply(fs, source.env, failOnWarning(t))))
				if diff := cmp.Diff(want, got); diff != "" {
					t.Errorf("settings (-want +got):\n%s", diff)
				}
			})
		}
	}
}

func TestApply_YAMLNumbersAndBooleans(t *testing.T) {
	for text, want := range map[string]int{"7": 7, "010": 8, "0o17": 15, "0x1F": 31, "1_000": 1000, "1e3": 1000, "16.0": 16, "-5": -5, "'7'": 7} {
		var got flagValues
		if err := config.Apply(newFlagSet(&got), []string{"HENGE_CONFIG=" + writeConfig(t, "count: "+text+"\n")}, failOnWarning(t)); err != nil || got.Count != want {
			t.Errorf("count: %s is %d, want %d; %v", text, got.Count, want, err)
		}
	}
	for _, text := range []string{"true", "True", "1", "t"} {
		var got flagValues
		if err := config.Apply(newFlagSet(&got), []string{"HENGE_CONFIG=" + writeConfig(t, "on: "+text+"\nwait: 1m30s\n")}, failOnWarning(t)); err != nil || !got.On || got.Wait != 90*time.Second {
			t.Errorf("on: %s is %v, want true; wait %v, want 1m30s; %v", text, got.On, got.Wait, err)
		}
	}
}

func TestApply_Errors(t *testing.T) {
	cases := map[string]struct {
		env  []string
		yaml string
		want []string
	}{
		"unknown key":              {yaml: "cuont: 7\nlog:\n  name: x\n", want: []string{`"cuont"`, `"log" is not a setting`}},
		"mapping for a scalar":     {yaml: "count:\n  most: 7\n", want: []string{"henge.yaml: count", "mapping"}},
		"nested list":              {yaml: "join: [[a, b]]\n", want: []string{"henge.yaml: join", "item 1"}},
		"fractional integer":       {yaml: "count: 1.5\n", want: []string{"henge.yaml: count", `"1.5"`}},
		"duplicate key":            {yaml: "count: 7\ncount: 8\n", want: []string{"henge.yaml", "line 2"}},
		"config key in the file":   {yaml: "config: other.yaml\n", want: []string{`"config"`}},
		"wrong type in the file":   {yaml: "count: many\n", want: []string{"henge.yaml: count", `"many"`}},
		"list for a scalar":        {yaml: "count: [1, 2]\n", want: []string{"henge.yaml: count", "list"}},
		"empty list item":          {yaml: "join:\n- a:1\n-\n", want: []string{"henge.yaml: join", "item 2"}},
		"wrong type in a variable": {env: []string{"HENGE_WAIT=soon"}, want: []string{"HENGE_WAIT", `"soon"`}},
		"top-level list":           {yaml: "- count\n", want: []string{"henge.yaml", "one setting per line"}},
		"text for an integer":      {env: []string{"HENGE_COUNT=x"}, want: []string{"HENGE_COUNT", "must be an integer"}},
		"integer overflow":         {env: []string{"HENGE_COUNT=99999999999999999999"}, want: []string{"HENGE_COUNT", "of smaller magnitude"}},
		"text for a boolean":       {env: []string{"HENGE_ON=x"}, want: []string{"HENGE_ON", "must be true or false"}},
		"invalid YAML":             {yaml: "count: [", want: []string{"henge.yaml"}},
		"missing file":             {env: []string{"HENGE_CONFIG=/nowhere/at/all.yaml"}, want: []string{"/nowhere/at/all.yaml"}},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			var got flagValues
			env := c.env
			if c.yaml != "" {
				env = append(slices.Clone(env), "HENGE_CONFIG="+writeConfig(t, c.yaml))
			}
			err := config.Apply(newFlagSet(&got), env, failOnWarning(t))
			if err == nil {
				t.Fatal("no error")
			}
			if strings.Contains(err.Error(), "strconv") || strings.Contains(err.Error(), "cannot construct") {
				t.Errorf("%q exposes Go internals", err)
			}
			for _, want := range c.want {
				if !strings.Contains(err.Error(), want) {
					t.Errorf("%q does not mention %s", err, want)
				}
			}
		})
	}
}

func TestUnknownVariables_ListsUnmatched(t *testing.T) {
	var s flagValues
	got := config.UnknownVariables([]string{"HENGE_COUNT=1", "HENGE_CUONT=1", "HENGE_LOG_NAME=x", "HENGE_EMPTY=", "PATH=/bin", "HENGE_A=1"}, newFlagSet(&s))
	if want := []string{"HENGE_A", "HENGE_CUONT"}; !slices.Equal(got, want) {
		t.Errorf("unknown variables %v, want %v", got, want)
	}
}

func failOnWarning(t *testing.T) func(string) {
	return func(warning string) { t.Errorf("unexpected warning: %s", warning) }
}

// Settings after a second --- are ignored, which must not happen silently. Markers around one document are harmless.
func TestApply_WarnsOfLaterDocuments(t *testing.T) {
	for text, want := range map[string]int{
		"count: 1\n":                         0,
		"---\ncount: 1\n...\n":               0,
		"count: 1\n---\n# nothing\n":         0,
		"count: 1\n---\non: true\n":          1,
		"count: 1\n---\n---\non: true\n":     1,
		"count: 1\n---\non: [unterminated\n": 1,
	} {
		var got flagValues
		warnings := 0
		must.Do(t, config.Apply(newFlagSet(&got), []string{"HENGE_CONFIG=" + writeConfig(t, text)}, func(string) { warnings++ }))
		if warnings != want || got.Count != 1 || got.On {
			t.Errorf("%q: got %+v and %d warnings, want only the count and %d", text, got, warnings, want)
		}
	}
}

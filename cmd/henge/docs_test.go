package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
)

// readManualPage returns the contents of a file in docs.
func readManualPage(t *testing.T, name string) string {
	t.Helper()
	raw := must.Get(os.ReadFile(filepath.Join("..", "..", "docs", name)))(t)
	return string(raw)
}

// The help describes every cluster setting, and the defaults that it states are those of a new cluster.
func TestSettingsHelp_MatchesCluster(t *testing.T) {
	s := startNode(t)
	var names []string
	shown := s.run(exit.OK, "settings", "show").out
	help := s.run(exit.OK, "settings", "set", "--help").out
	for _, e := range settingDescriptions() {
		names = append(names, e.name)
		if !slices.ContainsFunc(strings.Split(help, "\n"), func(line string) bool {
			return strings.HasPrefix(line, e.name+" ") && strings.Contains(line, " "+e.defaultValue+" ") && strings.HasSuffix(line, e.description)
		}) {
			t.Errorf("the help does not describe %s:\n%s", e.name, help)
		}
		if !slices.ContainsFunc(strings.Split(shown, "\n"), func(line string) bool {
			return strings.HasPrefix(line, e.name+" ") && (strings.HasSuffix(line, " "+e.defaultValue) || strings.HasSuffix(line, "("+e.defaultValue+")"))
		}) {
			t.Errorf("henge settings show disagrees with the help that %s defaults to %s:\n%s", e.name, e.defaultValue, shown)
		}
	}
	if slices.Sort(names); !slices.Equal(names, settingNames()) {
		t.Errorf("settingDescriptions covers %v, want %v", names, settingNames())
	}
}

// commandLine matches a henge invocation in a code block or inline code of the manual.
var commandLine = regexp.MustCompile("(?m)(?:^ *|`|\\$\\()henge ([a-z][^`|&#)\\n]*)")

// Every invocation in the manual uses a command and flags that exist.
func TestManual_CommandsExist(t *testing.T) {
	pages := must.Get(filepath.Glob(filepath.Join("..", "..", "docs", "*.md")))(t)
	found := 0
	for _, name := range append(pages, filepath.Join("..", "..", "README.md")) {
		raw := must.Get(os.ReadFile(name))(t)
		for _, line := range commandLine.FindAllStringSubmatch(strings.ReplaceAll(string(raw), "\\\n", " "), -1) {
			found++
			root := (&app{}).rootCommand()
			cmd, args, err := root.Find(strings.Fields(line[1]))
			if err == nil {
				err = cmd.ParseFlags(args)
			}
			if rest := cmd.Flags().Args(); err == nil && cmd.HasSubCommands() && len(rest) > 0 && cmd.ValidateArgs(rest) != nil {
				err = fmt.Errorf("%s has no command %s", cmd.CommandPath(), rest[0])
			}
			if err != nil {
				t.Errorf("%s: henge %s: %v", filepath.Base(name), line[1], err)
			}
		}
	}
	if found < 50 {
		t.Errorf("found only %d invocations in the manual; does commandLine still match its format?", found)
	}
}

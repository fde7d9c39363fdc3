package clihelp

import (
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/hengedb/henge/internal/testutil/must"
)

// The help of a subcommand shows its own and its inherited boolean flags without a value.
func TestOmitBoolSyntax_Subcommand(t *testing.T) {
	root := &cobra.Command{Use: "root"}
	root.PersistentFlags().Bool("inherited", false, "description")
	child := &cobra.Command{Use: "child", Run: func(*cobra.Command, []string) {}}
	child.Flags().Bool("own", false, "description")
	root.AddCommand(child)
	OmitBoolSyntax(root)

	var help strings.Builder
	root.SetOut(&help)
	root.SetArgs([]string{"child", "--help"})
	must.Do(t, root.Execute())

	if flags := regexp.MustCompile(`--(own|inherited) +description`).FindAllString(help.String(), -1); len(flags) != 2 {
		t.Errorf("the help shows %d of 2 flags without a value:\n%s", len(flags), &help)
	}
}

package main

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/hengedb/henge/cmd/henge/internal/config"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
)

// Every command with a flag that narrows its work names the variable that has set it.
func TestConfiguredFlags_EveryBound(t *testing.T) {
	var visit func(cmd *cobra.Command)
	visit = func(cmd *cobra.Command) {
		for _, flag := range []string{"prefix", "from", "before", "limit", "cursor", "since", "index", "eq", "partition"} {
			if cmd.Flags().Lookup(flag) != nil && !affectsData(strings.Fields(cmd.CommandPath())[1], flag) {
				t.Errorf("%s does not name %s", cmd.CommandPath(), config.EnvVar(flag))
			}
		}
		for _, sub := range cmd.Commands() {
			visit(sub)
		}
	}
	visit((&app{}).rootCommand())

	s := startNode(t)
	s.run(exit.OK, "bucket", "set", "default", "--changes")
	s.run(exit.OK, "put", "a", "v")
	environ := []string{"HENGE_PREFIX=a", "HENGE_BEFORE=b"}
	for _, command := range []string{"keys", "export"} {
		wantContains(t, command, s.runWithEnv(environ, "", command).err, "using --prefix=a (HENGE_PREFIX)", "using --before=b (HENGE_BEFORE)")
	}
	wantContains(t, "watch", s.runWithEnv(environ, "", "watch", "default", "--since", "start", "--limit", "1").err, "using --prefix=a (HENGE_PREFIX)")
}

func TestConfig_SizeLimit(t *testing.T) {
	file := writeTempFile(t, "large.yaml", strings.Repeat("# comment\n", 110_000))
	wantContains(t, "the error", testShell{t: t}.run(exit.Usage, "version", "--config", file).err, "large.yaml is larger than")
}

// Finalizing names the cluster, and needs no reply.
func TestUpgradeFinalize_NamesCluster(t *testing.T) {
	s := startNode(t)
	if got, want := s.run(exit.OK, "upgrade", "finalize").err, "cluster: "+s.url+" (HENGE_URL)\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

package main

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
)

func wantOmits(t *testing.T, what, got string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if strings.Contains(got, part) {
			t.Errorf("%s: %q contains %q", what, got, part)
		}
	}
}

// A range in the environment or the configuration file neither replaces the key of a delete, nor makes that key optional.
func TestDelete_ConfiguredRange(t *testing.T) {
	s := startNode(t)
	s.run(exit.OK, "put", "shop/ann", "v")
	s.run(exit.OK, "put", "other/x", "v")

	for flag, value := range map[string]string{"prefix": "shop/", "from": "a", "before": "z"} {
		variable := "HENGE_" + strings.ToUpper(flag)
		file := writeTempFile(t, "cli.yaml", flag+": "+value)
		for source, entry := range map[string]string{variable: variable + "=" + value, file: "HENGE_CONFIG=" + file} {
			withKey := s.runWithEnv([]string{entry}, "", "delete", "other/x", "--yes")
			bare := s.runWithEnv([]string{entry}, "", "delete", "--yes")
			if withKey.code != exit.Usage || bare.code != exit.Usage {
				t.Errorf("%s: exit code %d with a key and %d without, want %d", entry, withKey.code, bare.code, exit.Usage)
			}
			wantContains(t, entry, withKey.err, source)
		}
	}

	s.wantValue("default", "shop/ann", "v")
	s.wantValue("default", "other/x", "v")
}

// In JSON mode, a note is a line of JSON. Reads, connection flags and the bucket of a put get none.
func TestConfiguredFlags_Notes(t *testing.T) {
	s := startNode(t)
	environ := []string{"HENGE_BUCKET=carts", "HENGE_TTL=30m", "HENGE_TIMEOUT=10s", "HENGE_SYNC=true"}
	for _, args := range [][]string{{"put", "k", "v"}, {"get", "k"}, {"keys"}, {"status"}} {
		if result := s.runWithEnv(environ, "", args...); result.code != exit.OK || result.err != "" {
			t.Errorf("%s: exit code %d, standard error %q", args[0], result.code, result.err)
		}
	}

	const want = `{"note":"using --sync=true (HENGE_SYNC)"}` + "\n" + `{"note":"using --ttl=30m (HENGE_TTL)"}` + "\n"
	if got := s.runWithEnv(environ, "", "bucket", "set", "carts", "--owner", "shop", "--output", "json").err; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// Every question names the cluster, and the variable that has selected it.
func TestConfirm_NamesCluster(t *testing.T) {
	s := startNode(t)
	s.run(exit.OK, "put", "k", "v", "--bucket", "carts")
	s.run(exit.OK, "index", "create", "by-name", "name", "--bucket", "carts")

	for _, args := range [][]string{
		{"bucket", "drop", "carts"},
		{"delete", "--prefix", "k", "--bucket", "carts"},
		{"index", "drop", "by-name", "--bucket", "carts"},
		{"salvage", "discard", "--set", "1"},
		{"layout", "force", "--lost", "n2"},
	} {
		wantContains(t, args[0], s.runStdin(exit.Failure, "no\n", args...).err, "cluster: "+s.url+" (HENGE_URL)\n")
	}
	wantContains(t, "flag", s.runStdin(exit.Failure, "no\n", "bucket", "drop", "carts", "--url", s.url).err, "cluster: "+s.url+"\n")
}

// A restore warns if it would write another cluster's keys to a bucket that has some, also in a dry run.
func TestRestore_WarnsOfOtherCluster(t *testing.T) {
	const warning = "is from another cluster"
	staging, production := startNode(t), startNode(t)
	dir := t.TempDir()
	staging.run(exit.OK, "put", "k", "staging")
	staging.run(exit.OK, "backup", dir)

	wantOmits(t, "same cluster", staging.run(exit.OK, "restore", dir, "--replace").err, warning)
	wantOmits(t, "empty target", production.run(exit.OK, "restore", dir, "--replace").err, warning)
	wantOmits(t, "catch-up", production.run(exit.OK, "restore", dir, "--catch-up").err, warning)

	production.run(exit.OK, "put", "k", "production")
	wantContains(t, "dry run", production.run(exit.OK, "restore", dir, "--replace", "--dry-run").err, warning, production.url)
	production.wantValue("default", "k", "production")
	wantContains(t, "restore", production.run(exit.OK, "restore", dir, "--replace").err, warning, production.url)
	production.wantValue("default", "k", "staging")
}

// Only a change that gives clients without a token more rights is warned of.
func TestSettingsSet_WarnsOfWiderAccess(t *testing.T) {
	s := startNode(t)
	asRoot := "--token=" + strings.TrimSpace(s.run(exit.OK, "token", "create", "root", "--can", "admin").out)
	for _, step := range []struct {
		setting string
		isWider bool
	}{
		{"anonymous=all", false}, {"anonymous=read", false}, {"anonymous=none", false}, {"anonymous=metrics", true},
		{"auto_buckets=off", false}, {"anonymous=metrics", false}, {"anonymous=default", true},
	} {
		if got := s.run(exit.OK, "settings", "set", step.setting, asRoot).err; strings.Contains(got, "now more open") != step.isWider {
			t.Errorf("%s: standard error is %q", step.setting, got)
		}
	}
}

func TestTokenRotate_WarnsOfEndedOverlap(t *testing.T) {
	const warning = "ended the overlap"
	s := startNode(t)
	s.run(exit.OK, "token", "create", "web", "--can", "metrics")
	s.run(exit.OK, "token", "create", "other", "--can", "metrics")

	wantOmits(t, "first", s.run(exit.OK, "token", "rotate", "web", "--overlap", "24h").err, warning)
	wantOmits(t, "another token", s.run(exit.OK, "token", "rotate", "other").err, warning)
	wantContains(t, "second", s.run(exit.OK, "token", "rotate", "web").err, warning)
	wantOmits(t, "after one without an overlap", s.run(exit.OK, "token", "rotate", "web").err, warning)
}

// A word that looks like a subcommand names a directory only if that exists.
func TestBackup_GuessedSubcommand(t *testing.T) {
	s := startNode(t)
	t.Chdir(t.TempDir())
	for _, word := range []string{"status", "help"} {
		wantContains(t, word, s.run(exit.Usage, "backup", word).err, "has no command", "./"+word)
		if _, err := os.Stat(word); err == nil {
			t.Errorf("the directory %s has been created", word)
		}
	}

	s.run(exit.OK, "backup", "./status")
	s.run(exit.OK, "backup", "status")
}

// An owner cannot control the terminal or forge a line, wherever it is shown. Values, JSON and --null are unchanged.
func TestOwner_Escaped(t *testing.T) {
	const owner, escaped = "a\x1b[2J\nb", `a\x1b[2J\nb`
	s := startNode(t)
	dir := t.TempDir()
	s.run(exit.OK, "bucket", "create", "carts", "--owner", owner, "--require-context")
	s.run(exit.OK, "backup", dir)

	show := func(args ...string) {
		t.Helper()
		result := s.tryRun("no\n", args...)
		wantContains(t, args[1], result.out+result.err, escaped)
		wantOmits(t, args[1], result.out+result.err, "\x1b")
	}
	show("bucket", "list")
	show("bucket", "show", "carts")
	show("bucket", "drop", "carts")
	show("put", "k", "v", "--bucket", "carts")
	wantContains(t, "JSON", s.run(exit.OK, "bucket", "show", "carts", "--output", "json").out, `"a\u001b[2J\nb"`)
	s.run(exit.OK, "bucket", "set", "carts", "--owner", "shop")
	show("restore", dir)

	s.run(exit.OK, "put", owner, owner)
	s.wantValue("default", owner, owner)
	wantContains(t, "--null", s.run(exit.OK, "keys", "--null").out, owner+"\x00")
	wantContains(t, "export", s.run(exit.OK, "export", "--format", "values").out, owner+"\n")
}

// An export whose conversion fails is not reported as complete.
func TestExport_FailedConversion(t *testing.T) {
	var fields []string
	for i := range 20000 {
		fields = append(fields, fmt.Sprintf(`"f%d":1`, i))
	}
	s := startNode(t)
	s.run(exit.OK, "put", "k", "{"+strings.Join(fields, ",")+"}", "--type", "application/json")

	for _, format := range []string{"human", "json"} {
		result := s.tryRun("", "export", "--format", "csv", "--output", format)
		if result.code == exit.OK || result.out != "" {
			t.Fatalf("exit code %d with %d bytes of output, want a failure without any", result.code, len(result.out))
		}
		wantOmits(t, format, result.err, ": complete", `"complete":true`)
	}
}

//go:build unix

package main

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/cmd/henge/internal/config"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
)

// bashShell runs scripts that call the real binary, in a directory of its own.
type bashShell struct {
	t   *testing.T
	dir string
	env []string
}

func newBashShell(t *testing.T, environ ...string) *bashShell {
	t.Helper()
	path := "PATH=" + filepath.Dir(hengeBinary(t)) + ":" + os.Getenv("PATH")
	return &bashShell{t: t, dir: t.TempDir(), env: append(environ, path)}
}

func (s *bashShell) command(script string) *exec.Cmd {
	cmd := exec.CommandContext(s.t.Context(), "bash", "-ec", script)
	cmd.Dir = s.dir
	cmd.Env = s.env
	return cmd
}

// tryRun runs a script, and accepts any exit code.
func (s *bashShell) tryRun(script string) commandResult {
	s.t.Helper()
	var out, errs strings.Builder
	cmd := s.command(script)
	cmd.Stdout, cmd.Stderr = &out, &errs
	if err := cmd.Run(); cmd.ProcessState == nil {
		s.t.Fatal(err)
	}
	return commandResult{code: exit.Code(cmd.ProcessState.ExitCode()), out: out.String(), err: errs.String()}
}

// run runs a script, and fails the test unless it exits with want.
func (s *bashShell) run(want exit.Code, script string) commandResult {
	s.t.Helper()
	result := s.tryRun(script)
	if result.code != want {
		s.t.Fatalf("%s\nexit code %d, want %d\n%s%s", script, result.code, want, result.out, result.err)
	}
	return result
}

// startSecuredCluster starts nodes with a secret. It returns a shell that connects to them, and the secret's file.
func startSecuredCluster(t *testing.T, nodes int, args ...string) (c *cluster.Cluster, s *bashShell, secretFile string) {
	t.Helper()
	dir := t.TempDir()
	c = cluster.Run(t, cluster.Options{Binary: hengeBinary(t), Nodes: nodes, Dir: dir, Secret: true, Args: args})
	secretFile = filepath.Join(dir, "henge.secret")
	return c, newBashShell(t, "HENGE_URL="+c.Nodes()[0].URL, "HENGE_SECRET_FILE="+secretFile), secretFile
}

// A user who moves from an open cluster to a secured one, and pastes every command that restore suggests, does not open
// the target. One who opens it on purpose is warned.
func TestRestore_AdviceKeepsClusterClosed(t *testing.T) {
	t.Parallel()
	c, s, _ := startSecuredCluster(t, 1, "--insecure") // so that plain_peers=on would open it
	trial := startNode(t)
	trial.run(exit.OK, "put", "ann", "v", "--bucket", "users")
	trial.run(exit.OK, "settings", "set", "transfer_mibps=7")
	trial.run(exit.OK, "backup", filepath.Join(s.dir, "trial"))

	for _, flags := range []string{"--replace --tokens", "--catch-up"} {
		advice := s.run(exit.OK, "henge restore trial "+flags).err
		wantContains(t, flags, advice, "warning: the backed-up cluster was more open")
		for _, command := range regexp.MustCompile(`henge settings set .*`).FindAllString(advice, -1) {
			wantOmits(t, command, s.run(exit.OK, command).err, "warning")
		}
	}
	wantContains(t, "settings", s.run(exit.OK, "henge settings show -o json").out, `"transfer_mibps":7`, `"plain_peers":false`, `"anonymous":"none"`)

	plainURL := strings.Replace(c.Nodes()[0].URL, "https:", "http:", 1)
	response := must.Get(http.DefaultClient.Do(must.Get(http.NewRequest(http.MethodDelete, plainURL+"/v1/buckets/users", nil))(t)))(t) //nolint:bodyclose // closed below
	must.Do(t, response.Body.Close())
	if response.StatusCode != http.StatusBadRequest {
		t.Errorf("a drop without TLS and without a token got %s", response.Status)
	}

	// The other direction still gets the stricter settings.
	s.run(exit.OK, "henge backup secured")
	wantContains(t, "stricter", trial.run(exit.OK, "restore", filepath.Join(s.dir, "secured")).err, "plain_peers=off", "anonymous=none")

	wantContains(t, "anonymous", s.run(exit.OK, "henge settings set anonymous=read").err, "now more open", "read instead of none")
	wantContains(t, "plain_peers", s.run(exit.OK, "henge settings set plain_peers=on").err, "now more open", "without the secret")
}

// An export leaves no copy of the bucket in the temporary directory if its reader goes away, or if it is killed.
func TestExport_LeavesNoSpool(t *testing.T) {
	t.Parallel()
	spools := t.TempDir()
	s := newBashShell(t, "TMPDIR="+spools)
	node := startNode(t)
	for i := range 8 { // more than a pipe holds
		node.run(exit.OK, "put", fmt.Sprint("k", i), `{"text":"`+strings.Repeat("x", 256<<10)+`"}`, "--type", "application/json")
	}

	for _, format := range []string{"csv", "ndjson"} {
		for _, sig := range []syscall.Signal{syscall.SIGPIPE, syscall.SIGKILL} {
			export := s.command("exec henge export --url " + node.url + " --format " + format)
			out := must.Get(export.StdoutPipe())(t)
			must.Do(t, export.Start())
			must.Get(bufio.NewReader(out).ReadByte())(t)
			if sig == syscall.SIGKILL {
				must.Do(t, export.Process.Kill())
			} else {
				must.Do(t, out.Close())
			}

			if err := export.Wait(); err == nil || !strings.Contains(err.Error(), sig.String()) {
				t.Errorf("%s: the export ended with %v, want %v", format, err, sig)
			}
			if left := must.Get(os.ReadDir(spools))(t); len(left) > 0 {
				t.Fatalf("%s, %v: the export has left %v", format, sig, left)
			}
		}
	}
}

// A token from a named pipe is kept, and a reload does not wait for the pipe's next writer.
func TestCredentials_NamedPipe(t *testing.T) {
	pipe := filepath.Join(t.TempDir(), "token")
	must.Do(t, syscall.Mkfifo(pipe, 0o600))
	go func() {
		if err := os.WriteFile(pipe, []byte("first"), 0o600); err != nil {
			t.Error(err)
		}
	}()

	opts := optionsFor(t, io.Discard, "--token-file", pipe)
	opts.Reload(io.EOF)
	if got := opts.TokenNow(); got != "first" {
		t.Errorf("the token is %q", got)
	}
}

// selectorCase is a command with one flag that selects what it affects.
type selectorCase struct {
	command     string // without the selector
	flag, value string
	changes     string // what it does to the data of newSelectorNode, as describeChanges reports it
	code        exit.Code
	prints      string // a regular expression for the standard output and error
	isSilent    bool   // there is no note if the flag is not on the command line
}

// selectorCases has every command that deletes or overwrites, with each of its selectors. The words in capitals are
// replaced; see TestSelectors_EverySource.
var selectorCases = []selectorCase{
	{command: "put a new", flag: "bucket", value: "other", changes: "other/a=new", isSilent: true},
	{command: "put a new", flag: "ttl", value: "1h", changes: "default/a=new(expires)", isSilent: true},
	{command: "put a new", flag: "expires-at", value: "2099-01-01T00:00:00Z", changes: "default/a=new(expires)"},
	{command: "put a new", flag: "context", value: "CONTEXT", changes: "default/a=live,new"},
	{command: "put a new", flag: "if-match", value: "0123", code: exit.Conflict},
	{command: "put a new", flag: "if-none-match", value: "*", code: exit.Conflict},
	{command: "merge a --set n=1", flag: "bucket", value: "docs", changes: `docs/a={"n":1}`, isSilent: true},
	{command: "delete a", flag: "bucket", value: "other", changes: "-other/a"},
	{command: "delete a", flag: "context", value: "CONTEXT"},
	{command: "delete a", flag: "if-match", value: "0123", code: exit.Conflict},
	{command: "delete a --yes", flag: "prefix", value: "b", code: exit.Usage, isSilent: true},
	{command: "delete a --yes", flag: "from", value: "b", code: exit.Usage, isSilent: true},
	{command: "delete a --yes", flag: "before", value: "c", code: exit.Usage, isSilent: true},
	{command: "delete --yes --prefix b", flag: "bucket", value: "other", changes: "-other/b"},
	{command: "delete --yes --from a", flag: "prefix", value: "a", changes: "-default/a"},
	{command: "delete --yes --before z", flag: "from", value: "b", changes: "-default/b"},
	{command: "delete --yes --from a", flag: "before", value: "b", changes: "-default/a"},
	{command: "import FLAT --key id", flag: "bucket", value: "other", changes: `other/a={"id":"a","to":"b"}`},
	{command: "import FLAT --key id", flag: "ttl", value: "1h", changes: `default/a={"id":"a","to":"b"}(expires)`},
	{command: "import FLAT", flag: "key", value: "to", changes: `default/b={"id":"a","to":"b"}`},
	{command: "import NESTED --key id", flag: "records", value: "second", changes: `default/b={"id":"b"}`},
	{command: "restore BACKUP --replace", flag: "bucket", value: "other", changes: "other/a=second other/b=second"},
	{command: "restore BACKUP --replace", flag: "prefix", value: "b", changes: "default/b=second other/b=second"},
	{command: "restore BACKUP --replace -b other", flag: "as", value: "default", changes: "default/a=second default/b=second"},
	{command: "restore BACKUP --replace -b other", flag: "at", value: "FIRST", changes: "other/a=first other/b=first"},
	{command: "restore BACKUP -b other", flag: "catch-up-from", value: "FIRST", changes: "other/a=second other/b=second"},
	{command: "restore BACKUP -b other", flag: "replace", value: "true", changes: "other/a=second other/b=second"},
	{command: "backup new", flag: "bucket", value: "other", prints: `\Aother: full backup.*\nsaved`},
	{command: "backup new", flag: "keep", value: "1h0m0s", prints: `saved in`},
	{command: "backup verify BACKUP", flag: "bucket", value: "other", prints: `the last backup of other`},
	{command: "export --out new", flag: "bucket", value: "other", prints: `exported 2 keys from other`},
	{command: "export --out new", flag: "prefix", value: "a", prints: `exported 1 key from`},
	{command: "export --out new", flag: "from", value: "b", prints: `exported 1 key from`},
	{command: "export --out new", flag: "before", value: "b", prints: `exported 1 key from`},
	{command: "export --out new", flag: "limit", value: "1", prints: `exported 1 key from`},
	{command: "verify --repair", flag: "bucket", value: "absent", code: exit.NotFound},
	{command: "bucket set other --owner shop", flag: "ttl", value: "30m", changes: "other:ttl=30m0s"},
	{command: "bucket create other --update", flag: "ttl", value: "30m", changes: "other:ttl=30m0s"},
	{command: "bucket drop other --yes", flag: "url", value: "URL", changes: "-other/a -other/b -other:index -other:ttl", isSilent: true},
	{command: "index drop by-id --yes", flag: "bucket", value: "other", changes: "-other:index"},
	{command: "token create web --can read", flag: "bucket", value: "other", prints: `\Ahenge_`},
	{command: "token create web --can metrics", flag: "ttl", value: "1h", prints: `\Ahenge_`},
	{command: "salvage discard --yes", flag: "set", value: "7", code: exit.Usage, prints: `no such quarantine set: 7`},
}

// newSelectorNode starts a node whose buckets default and other have an index, and the keys a and b with the given value.
func newSelectorNode(t *testing.T, value string) testShell {
	t.Helper()
	s := startNode(t)
	s.run(exit.OK, "bucket", "create", "docs", "--policy", "merge")
	s.putSelectorKeys(value)
	for _, bucket := range []string{"default", "other"} {
		s.run(exit.OK, "index", "create", "by-id", "id", "--bucket", bucket)
	}
	return s
}

func (s testShell) putSelectorKeys(value string) {
	for _, bucket := range []string{"default", "other"} {
		s.run(exit.OK, "put", "a", value, "--bucket", bucket)
		s.run(exit.OK, "put", "b", value, "--bucket", bucket)
	}
}

// snapshot returns the node's keys, and its buckets' TTLs and indexes.
func (s testShell) snapshot() map[string]string {
	t := s.t
	c := must.Get(client.New(client.Options{URLs: []string{s.url}}))(t)
	defer func() { must.Do(t, c.Close()) }()

	state := make(map[string]string)
	for _, b := range must.Get(c.Buckets(t.Context()))(t) {
		state[b.Name+":ttl"] = b.TTL
		for _, index := range must.Get(c.Indexes(t.Context(), b.Name))(t) {
			state[b.Name+":index"] += index.Name
		}

		for entry, err := range c.Bucket(b.Name).Scan(t.Context(), client.ScanOptions{Values: true}) {
			must.Do(t, err)
			var values []string
			for _, sibling := range entry.Value.Siblings {
				value := string(sibling.Data)
				if !sibling.Expires.IsZero() {
					value += "(expires)"
				}
				values = append(values, value)
			}
			slices.Sort(values)
			state[b.Name+"/"+entry.Key] = strings.Join(values, ",")
		}
	}
	return state
}

// describeChanges lists the entries that differ between two snapshots, those that are gone with a minus sign.
func describeChanges(before, after map[string]string) string {
	var changes []string
	for name := range before {
		if _, ok := after[name]; !ok {
			changes = append(changes, "-"+name)
		}
	}
	for name, value := range after {
		if value != before[name] {
			changes = append(changes, name+"="+value)
		}
	}
	slices.Sort(changes)
	return strings.Join(changes, " ")
}

// A selector has the same effect as a flag, a variable and an entry of the configuration file, and the last two get a
// note that names them.
func TestSelectors_EverySource(t *testing.T) {
	must.SkipUnlessLong(t)
	t.Parallel()

	backups := t.TempDir()
	source := newSelectorNode(t, "first")
	_, first, _ := strings.Cut(source.run(exit.OK, "backup", backups).out, "restore point ")
	source.putSelectorKeys("second")
	source.run(exit.OK, "backup", backups)
	placeholders := []string{
		"BACKUP", backups, "FIRST", strings.TrimSpace(first),
		"FLAT", writeTempFile(t, "flat.ndjson", `{"id":"a","to":"b"}`),
		"NESTED", writeTempFile(t, "nested.json", `{"first":[{"id":"a"}],"second":[{"id":"b"}]}`),
	}

	for _, tc := range selectorCases {
		for _, given := range []string{"flag", "variable", "file"} {
			t.Run(tc.command+"/"+tc.flag+"/"+given, func(t *testing.T) { tc.check(t, given, placeholders) })
		}
	}
}

func (tc selectorCase) check(t *testing.T, given string, placeholders []string) {
	// CONTEXT covers none of the values that the key a has in the end.
	node := newSelectorNode(t, "earlier")
	earlier := must.Get(node.bucketClient("default").Get(t.Context(), "a", client.ReadOptions{}))(t)
	node.putSelectorKeys("live")
	fill := strings.NewReplacer(append([]string{"CONTEXT", string(earlier.Context), "URL", node.url}, placeholders...)...).Replace

	s := newBashShell(t)
	if tc.flag != "url" {
		s.env = append(s.env, "HENGE_URL="+node.url)
	}
	script := "henge " + fill(tc.command)
	value := fill(tc.value)
	source := ""
	switch given {
	case "flag":
		script += " " + humanize.ShellCommand("--"+tc.flag+"="+value)
	case "variable":
		source = config.EnvVar(tc.flag)
		s.env = append(s.env, source+"="+value)
	case "file":
		file := writeTempFile(t, "cli.yaml", fmt.Sprintf("%s: %q\n", tc.flag, value))
		source = file + ": " + tc.flag
		script += " --config " + file
	}

	before := node.snapshot()
	result := s.run(tc.code, script)
	if got := describeChanges(before, node.snapshot()); got != tc.changes {
		t.Errorf("got the changes %q, want %q", got, tc.changes)
	}
	if !regexp.MustCompile(tc.prints).MatchString(result.out + result.err) {
		t.Errorf("%q does not match %q", result.out+result.err, tc.prints)
	}

	if source == "" || tc.isSilent {
		wantOmits(t, "standard error", result.err, "note: using")
		return
	}
	wantContains(t, "standard error", result.err, fmt.Sprintf("note: using %s (%s)\n", humanize.ShellCommand("--"+tc.flag+"="+value), source))
}

// The table has every destructive command, and every selector of each command that it has.
func TestSelectors_TableIsComplete(t *testing.T) {
	root := (&app{}).rootCommand()
	covered := make(map[*cobra.Command][]string)
	for _, tc := range selectorCases {
		cmd, _, err := root.Find(strings.Fields(tc.command))
		must.Do(t, err)
		covered[cmd] = append(covered[cmd], tc.flag, "url")
	}

	var visit func(cmd *cobra.Command)
	visit = func(cmd *cobra.Command) {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			isRelevant := isDestructive(cmd) || covered[cmd] != nil
			if isRelevant && isSelector(f.Name) && !slices.Contains(covered[cmd], f.Name) {
				t.Errorf("selectorCases lacks %s --%s", cmd.CommandPath(), f.Name)
			}
		})
		for _, sub := range cmd.Commands() {
			visit(sub)
		}
	}
	visit(root)
}

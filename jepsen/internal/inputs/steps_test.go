//go:build linux

package inputs

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
)

// checkout is a copy of this working tree in a repository of its own, without records.
type checkout struct {
	t    *testing.T
	root string
	env  []string
}

func newCheckout(t *testing.T) *checkout {
	t.Helper()
	must.SkipUnlessLong(t)
	c := &checkout{t: t, root: t.TempDir(), env: append(os.Environ(), "HENGE_CI_RECORDS="+t.TempDir(), "HENGE_CI_LOGS=")}

	tree := must.Get(Load(t.Context(), "../../.."))(t)
	for _, file := range tree.files {
		c.write(file, string(must.Get(os.ReadFile(filepath.Join(tree.root, file)))(t)))
	}
	c.run("git", "init", "--quiet")
	return c
}

func (c *checkout) write(file, text string) {
	c.t.Helper()
	path := filepath.Join(c.root, file)
	must.Do(c.t, os.MkdirAll(filepath.Dir(path), 0o700))
	must.Do(c.t, os.WriteFile(path, []byte(text), 0o700))
}

func (c *checkout) try(args ...string) (string, error) {
	cmd := exec.CommandContext(c.t.Context(), "env", args...)
	cmd.Dir = c.root
	cmd.Env = c.env
	output, err := cmd.CombinedOutput()
	return string(output), err
}

func (c *checkout) run(args ...string) string {
	c.t.Helper()
	output, err := c.try(args...)
	if err != nil {
		c.t.Fatalf("%v: %v\n%s", args, err, output)
	}
	return output
}

// Each kind of file is an input of exactly the steps that compile, run or read it.
func TestSteps_Inputs(t *testing.T) {
	c := newCheckout(t)

	// These are not inputs of the step that runs this test, so it must not depend on the names of real ones.
	c.write("jepsen/cluster/sample_test.go", "package cluster\n")
	c.write("jepsen/clients/sample_test.go", "package clients_test\n")
	all := strings.Fields(c.run(".ci/run", "due"))

	stepsOf := make(map[string][]string)
	for line := range strings.Lines(c.run(slices.Concat([]string{".ci/run", "inputs"}, all)...)) {
		step, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		stepsOf[file] = append(stepsOf[file], step)
	}

	except := func(steps string) string {
		rest := slices.DeleteFunc(slices.Clone(all), func(step string) bool { return slices.Contains(strings.Fields(steps), step) })
		return strings.Join(rest, " ")
	}
	const anyGoFile = "format platforms lint crlf default "
	anyPage := except("format platforms lint apidiff alerts faults sidebyside searches race_replication aging")

	for file, steps := range map[string]string{
		".ci/run":                            except(""),
		"go.sum":                             except(""),
		"storage/commit.go":                  except("alerts"),
		"cmd/henge/version.go":               except("alerts searches race_replication aging"),
		"api/client/bucket.go":               except("alerts race_replication"),
		"api/clients/js/src/update_queue.js": anyPage,
		"docs/deploy.md":                     anyPage,
		"docs/protocol.md":                   anyPage + " searches race_replication",
		"docs/deploy/alerts.yml":             anyPage + " alerts",

		"api/wire/wire_test.go":         anyGoFile + "long",
		"storage/open_test.go":          anyGoFile + "long mutants race",
		"jepsen/cluster/sample_test.go": anyGoFile + "processes",
		"jepsen/clients/sample_test.go": anyGoFile + "clients",
	} {
		got, want := slices.Sorted(slices.Values(stepsOf[file])), slices.Sorted(strings.FieldsSeq(steps))
		if !slices.Equal(got, want) {
			t.Errorf("%s is an input of\n%v, want\n%v", file, got, want)
		}
	}
}

// A pass is kept until an input or the Go version changes, and a failure is never forgotten. The step apidiff serves as
// the example, with a script that counts its runs and fails on request.
func TestSteps_PassIsKept(t *testing.T) {
	c := newCheckout(t)
	runs := filepath.Join(t.TempDir(), "runs")
	c.write(".ci/apidiff", "#!/bin/sh\necho >>"+runs+"\nexit ${STATUS:-0}\n")

	// A go command that reports another version.
	c.write("bin/go", "#!/bin/sh\n[ \"$2\" != GOVERSION ] || echo go1.99\nexec "+must.Get(exec.LookPath("go"))(t)+" \"$@\"\n")
	newerGo := "PATH=" + filepath.Join(c.root, "bin") + ":" + os.Getenv("PATH")

	for _, call := range []struct {
		name, newFile, variable string
		wantRuns                int
		wantSummary             string // empty if the call must fail
	}{
		{"failure", "", "STATUS=1", 1, ""},
		{"first pass", "", "STATUS=0", 2, "after 1 failed"},
		{"change of a test", "ring/new_test.go", "STATUS=0", 2, "after 1 failed or interrupted attempts, in an earlier call"},
		{"change of the product", "ring/new.go", "STATUS=0", 3, " s\n"},
		{"change of Go", "", newerGo, 4, " s\n"},
	} {
		if call.newFile != "" {
			c.write(call.newFile, "package ring\n")
		}

		output, err := c.try(call.variable, ".ci/run", "release", "apidiff")
		_, summary, _ := strings.Cut(output, "\napidiff ")
		if (err != nil) != (call.wantSummary == "") || !strings.Contains(summary, call.wantSummary) {
			t.Errorf("%s: got %v, want the summary %q:\n%s", call.name, err, call.wantSummary, output)
		}
		if got := len(must.Get(os.ReadFile(runs))(t)); got != call.wantRuns {
			t.Fatalf("%s: the step has run %d times, want %d", call.name, got, call.wantRuns)
		}
	}
}

// A script that is no longer executable makes its step due.
func TestHash_DependsOnMode(t *testing.T) {
	tree := writeTree(t, map[string]string{"run": ""})
	before := must.Get(tree.Hash(tree.files))(t)

	must.Do(t, os.Chmod(filepath.Join(tree.root, "run"), 0o700))
	if after := must.Get(tree.Hash(tree.files))(t); after == before {
		t.Error("a new mode does not change the hash")
	}
}

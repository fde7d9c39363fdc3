package integration

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
)

// readmeExamples holds the code of README.md, and the whole test under faults to which it links.
type readmeExamples struct {
	program  string     // a whole program with one node
	options  string     // replaces its call of Open
	replicas [][]string // the arguments of each replica
	labStart string     // the body of a test that calls runService
	labTest  string     // a whole test file, from docs/go.md
	failure  string     // an excerpt of its output
}

func readReadme(t *testing.T) readmeExamples {
	t.Helper()
	readme := string(must.Get(os.ReadFile("../../../README.md"))(t))
	blocks := regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(readme, -1)
	if len(blocks) != 3 {
		t.Fatalf("README.md has %d Go examples, but this file tests 3", len(blocks))
	}

	goPage := string(must.Get(os.ReadFile("../../../docs/go.md"))(t))
	lab := regexp.MustCompile("(?s)```go\n(package main\n.*?)```.*?```\n(--- FAIL.*?)\n```").FindStringSubmatch(goPage)
	if lab == nil {
		t.Fatal("docs/go.md shows no test with its failure")
	}

	examples := readmeExamples{program: blocks[0][1], options: blocks[1][1], labStart: blocks[2][1], labTest: lab[1], failure: lab[2]}
	for _, command := range regexp.MustCompile(`(?m)^go run \. (n\d .*)$`).FindAllStringSubmatch(readme, -1) {
		examples.replicas = append(examples.replicas, strings.Fields(command[1]))
	}
	return examples
}

// replicaProgram edits the first program as README instructs.
func (e readmeExamples) replicaProgram(t *testing.T) string {
	t.Helper()
	const (
		imports = "\t\"log\"\n"
		open    = "\tnode, err := henge.Open(ctx, \"data\", henge.Options{})\n"
		last    = "\tfmt.Println(\"apples:\", order.Value.Apples)\n"
	)
	for _, line := range []string{imports, open, last} {
		if strings.Count(e.program, line) != 1 {
			t.Fatalf("README's program does not have the line %q once", line)
		}
	}
	return strings.NewReplacer(imports, imports+"\"os\"\n", open, e.options, last, last+"select {}\n").Replace(e.program)
}

// buildProgram compiles the source of a main package against this module, and returns the executable's path.
func buildProgram(t *testing.T, source string) string {
	t.Helper()
	dir := t.TempDir()
	file, executable := filepath.Join(dir, "main.go"), filepath.Join(dir, "program.exe")
	must.Do(t, os.WriteFile(file, []byte(source), 0o600))
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-o", executable, file).CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	return executable
}

// README has no Go example that the tests below would miss.
func TestReadme_GoExamplesAreTested(t *testing.T) {
	examples := readReadme(t)
	examples.replicaProgram(t)
	if len(examples.replicas) != 3 {
		t.Errorf("README starts the replicas %q, want three", examples.replicas)
	}
}

// README's first program runs alone, and continues its count when it is run again.
func TestReadme_FirstProgram(t *testing.T) {
	must.SkipUnlessLong(t)
	executable, dir := buildProgram(t, readReadme(t).program), t.TempDir()

	for _, want := range []string{"apples: 1\n", "apples: 2\n"} {
		program := exec.CommandContext(t.Context(), executable)
		program.Dir = dir
		if out, err := program.CombinedOutput(); err != nil || string(out) != want {
			t.Fatalf("the program printed %q and ended with %v, want %q", out, err, want)
		}
	}
}

// With README's edits and commands, three replicas count together, and a restarted one continues.
func TestReadme_EmbeddedCluster(t *testing.T) {
	must.SkipUnlessLong(t)
	examples, dir := readReadme(t), t.TempDir()

	// README's ports from 7500 on are replaced with free ones.
	firstPort := must.Get(cluster.FreePorts(t.Context(), 3))(t)
	movePorts := func(text string) string {
		return regexp.MustCompile(`:75\d\d\b`).ReplaceAllStringFunc(text, func(port string) string {
			return fmt.Sprintf(":%d", firstPort+must.Get(strconv.Atoi(port[len(":75"):]))(t))
		})
	}
	executable := buildProgram(t, movePorts(examples.replicaProgram(t)))

	var replicas []*readmeReplica
	start := func(i int) *readmeReplica {
		return startReadmeReplica(t, executable, dir, strings.Fields(movePorts(strings.Join(examples.replicas[i], " "))))
	}
	for i := range examples.replicas {
		replicas = append(replicas, start(i))
	}

	// A replica's read may include the apples of the others, and the last one's includes all.
	highest := 0
	for _, replica := range replicas {
		highest = max(highest, replica.readApples(t))
	}
	if highest != 3 {
		t.Errorf("the highest count is %d, want 3", highest)
	}

	replicas[0].kill()
	if apples := start(0).readApples(t); apples != 4 {
		t.Errorf("the restarted replica counts %d apples, want 4", apples)
	}
}

// labStartFile completes README's excerpt of a test in the lab, which replaces the %s.
const labStartFile = `package main

import (
	"context"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/lab"
)

func runService(ctx context.Context, _ *henge.Node) { <-ctx.Done() }

func TestStart(t *testing.T) {
%s}
`

// The manual's test in the lab fails as shown when its replay command is run, and the same seed passes in a linearizable
// bucket. README's excerpt of such a test passes too.
func TestReadme_LabTest(t *testing.T) {
	must.SkipUnlessLong(t)
	examples, dir := readReadme(t), t.TempDir()

	corrected := strings.NewReplacer("TestSeats", "TestCorrected", "BucketSettings{}", "BucketSettings{Linearizable: true}").Replace(examples.labTest)
	seatsFile, correctedFile := filepath.Join(dir, "seats_test.go"), filepath.Join(dir, "corrected_test.go")
	must.Do(t, os.WriteFile(seatsFile, []byte(examples.labTest), 0o600))
	must.Do(t, os.WriteFile(correctedFile, []byte(corrected), 0o600))
	startFile := filepath.Join(dir, "start_test.go")
	must.Do(t, os.WriteFile(startFile, fmt.Appendf(nil, labStartFile, examples.labStart), 0o600))

	executable := filepath.Join(dir, "seats.exe")
	if out, err := exec.CommandContext(t.Context(), "go", "test", "-c", "-vet=off", "-o", executable, seatsFile, correctedFile, startFile).CombinedOutput(); err != nil {
		t.Fatalf("go test -c: %v\n%s", err, out)
	}

	run := func(pattern string) (string, error) {
		test := exec.CommandContext(t.Context(), executable, "-test.cpu=1", "-test.run="+pattern)
		test.Env = []string{"TMPDIR=" + dir} // the variables that select Henge's own seeds must not reach it
		out, err := test.CombinedOutput()
		return string(out), err
	}
	_, pattern, _ := strings.Cut(examples.failure, "-run ")
	pattern = strings.Trim(pattern, "'")
	if out, err := run(pattern); err == nil || !excerptPattern(examples.failure).MatchString(out) {
		t.Errorf("the test ended with %v and printed:\n%s\nbut docs/go.md shows:\n%s", err, out, examples.failure)
	}
	if out, err := run(strings.Replace(pattern, "TestSeats", "TestCorrected", 1)); err != nil || out != "PASS\n" {
		t.Errorf("with a linearizable bucket, the test ended with %v:\n%s", err, out)
	}
	if out, err := run(strings.Replace(pattern, "TestSeats", "TestStart", 1)); err != nil || out != "PASS\n" {
		t.Errorf("README's excerpt ended with %v:\n%s", err, out)
	}
}

// excerptPattern matches an output that has the lines of the excerpt in order. It accepts any virtual times, because
// they shift whenever a message between nodes changes. It omits the overlay, with which a build would take minutes.
func excerptPattern(excerpt string) *regexp.Regexp {
	const seconds = `^[0-9.]+s$`

	var pattern strings.Builder
	for line := range strings.Lines(strings.Replace(excerpt, "-overlay ...", "...", 1)) {
		for word := range strings.FieldsSeq(line) {
			switch {
			case word == "...":
				pattern.WriteString(`.*?`)
			case regexp.MustCompile(seconds).MatchString(word):
				pattern.WriteString(`\S+s\s+`)
			default:
				pattern.WriteString(regexp.QuoteMeta(word) + `\s+`)
			}
		}
		pattern.WriteString(`(?s:.*?)`)
	}
	return regexp.MustCompile(pattern.String())
}

// readmeReplica is a running process of the program that replicaProgram returns.
type readmeReplica struct {
	out  *bufio.Reader
	kill func()
}

func startReadmeReplica(t *testing.T, executable, dir string, args []string) *readmeReplica {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	process := exec.CommandContext(ctx, executable, args...)
	process.Dir = dir
	process.Stderr = t.Output()
	out := must.Get(process.StdoutPipe())(t)

	kill := func() {
		cancel()
		_ = process.Wait() // reports the signal
	}
	t.Cleanup(kill)
	must.Do(t, process.Start())
	return &readmeReplica{out: bufio.NewReader(out), kill: kill}
}

// readApples waits for the replica's count, and returns it.
func (r *readmeReplica) readApples(t *testing.T) (apples int) {
	t.Helper()
	if _, err := fmt.Fscanf(r.out, "apples: %d\n", &apples); err != nil {
		t.Fatalf("cannot read the replica's output: %v", err)
	}
	return apples
}

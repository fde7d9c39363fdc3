//go:build unix

package main

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hengedb/henge/cmd/henge/internal/dev"
	"github.com/hengedb/henge/internal/testutil/must"
)

// skippedLines matches commands that run until interrupted, and one that restores to a fixed date.
var skippedLines = regexp.MustCompile(`(?m)^.*(curl -N|--every|henge watch|henge serve|wait=30s|--at 20).*\n`)

// A reader follows the pages in order against one cluster, so every command must succeed verbatim and no page may break
// a later one.
func TestManual_CommandsRun(t *testing.T) {
	executable := hengeBinary(t)
	s, dir := startNode(t), t.TempDir()
	for name, text := range map[string]string{
		"prices.csv": "sku,price\napple,30\npear,50\n", "people.json": `[{"id":1,"name":"Ann"},{"id":2,"name":"Bob"}]`,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink(executable, filepath.Join(dir, "henge")); err != nil {
		t.Fatal(err)
	}
	prelude := "set -eo pipefail\nexport PATH=" + dir + ":$PATH HENGE_URL=" + s.url + "\nK=" + s.url + "/v1/buckets/carts/keys\n" +
		"curl() { command curl -sS --fail-with-body \"$@\"; }\nhenge put alice 'two apples' -b carts\nhenge put prod '{}' -b state\n"
	for _, name := range []string{"documents", "changes", "buckets", "http", "import-export", "backup", "operations", "security"} {
		page := readManualPage(t, name+".md")
		if name == "security" { // rotation_test.go runs the page's other commands, which need a secret
			page = manualSection(t, name+".md", "Tokens")
		}

		var lines strings.Builder
		for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(page, -1) {
			lines.WriteString(skippedLines.ReplaceAllString(block[1], ""))
		}
		script := strings.NewReplacer("http://127.0.0.1:7420", s.url, "/backups/", dir+"/backups/").Replace(lines.String())
		run := exec.CommandContext(t.Context(), "bash", "-xc", prelude+script)
		run.Dir = dir
		if out, err := run.CombinedOutput(); err != nil {
			t.Errorf("%s.md: %v\n%s", name, err, out)
		}
	}
}

// tutorialRunner runs the code blocks of a manual page in a temporary directory.
type tutorialRunner struct {
	t      *testing.T
	dir    string
	env    []string
	nodes  []dev.NodeInfo
	blocks []string // code blocks that have not run yet
}

// loadTutorial extracts the code blocks of a page and substitutes the addresses of d.
func (d *devProcess) loadTutorial(t *testing.T, name, executable string, basePort int) *tutorialRunner {
	t.Helper()
	module := must.Get(filepath.Abs(filepath.Join("..", "..")))(t)
	r := &tutorialRunner{t: t, dir: t.TempDir(), nodes: d.nodes}
	r.env = append(os.Environ(), "PATH="+filepath.Dir(executable)+":"+os.Getenv("PATH"), "HENGE_URL="+d.nodes[0].URL, "GOWORK=")
	if err := r.newCommand("go", "work", "init", module).Run(); err != nil { // resolve imports as if the directory were inside the repository
		t.Fatal(err)
	}
	manual := strings.NewReplacer("http://127.0.0.1:7420", d.nodes[0].URL, "henge dev start", fmt.Sprint("henge dev start --base-port ", basePort)).Replace(readManualPage(t, name))
	if inProse := regexp.MustCompile("`(henge \\w+|kill) [^`]*`").FindString(manual); inProse != "" {
		t.Errorf("the reader runs %s, but this test does not; put it into a code block", inProse)
	}
	for _, block := range regexp.MustCompile("(?s)```(?:sh|go)\n(.*?)```").FindAllStringSubmatch(manual, -1) {
		r.blocks = append(r.blocks, block[1])
	}
	return r
}

func (r *tutorialRunner) writeFile(name, text string) {
	r.t.Helper()
	must.Do(r.t, os.WriteFile(filepath.Join(r.dir, name), []byte(text), 0o600))
}

func (r *tutorialRunner) newCommand(name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(r.t.Context(), name, args...)
	cmd.Dir, cmd.Env, cmd.Stderr = r.dir, r.env, os.Stderr
	return cmd
}

// runScript runs shell commands and returns their standard output.
func (r *tutorialRunner) runScript(lines string) string {
	r.t.Helper()
	out, err := r.newCommand("bash", "-ec", lines).Output()
	if err != nil {
		r.t.Fatalf("%v: %s", err, out)
	}
	return string(out)
}

// nextBlock returns the next code block, with the current process IDs.
func (r *tutorialRunner) nextBlock() (block string) {
	r.t.Helper()
	if len(r.blocks) == 0 {
		r.t.Fatal("the page has no more code blocks")
	}
	block, r.blocks = r.blocks[0], r.blocks[1:]
	return strings.NewReplacer("PID2", fmt.Sprint(r.nodes[1].PID), "PID", fmt.Sprint(r.nodes[2].PID)).Replace(block)
}

// lineWaiter returns a function that waits for the next line of out that contains text.
func lineWaiter(t *testing.T, out io.Reader) func(text string) (line string) {
	lines := make(chan string, 1000)
	go func() {
		defer close(lines)
		for s := bufio.NewScanner(out); s.Scan(); {
			lines <- s.Text()
		}
	}()
	return func(text string) string {
		t.Helper()
		late := time.After(e2eTimeout)
		for {
			select {
			case line, more := <-lines:
				if !more {
					t.Fatalf("the program exited before printing %q", text)
				}
				if strings.Contains(line, text) {
					return line
				}
			case <-late:
				t.Fatalf("timed out waiting for output %q", text)
			}
		}
	}
}

// All commands of the tutorial run in order: the shop keeps selling while a node is down, picks up a price change, and
// its sales match the totals.
func TestManual_ShopExample(t *testing.T) {
	t.Parallel()
	executable := hengeBinary(t)
	port := freePorts(t, 3)
	d := startDev(t, executable, filepath.Join(t.TempDir(), "cluster"), 3, port)
	defer d.stop(os.Interrupt)
	r := d.loadTutorial(t, "shop.md", executable, port)
	r.runScript(r.nextBlock())
	r.env = append(r.env, "HENGE_TOKEN_FILE=root.token") // exported by the first block

	r.writeFile("shop.go", r.nextBlock())
	shop := r.newCommand("go", "run", "shop.go")
	shop.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // so that SIGINT reaches both go run and the program
	out := must.Get(shop.StdoutPipe())(t)
	must.Do(t, shop.Start())
	defer func() {
		if shop.ProcessState == nil { // the test failed before stopping it
			_ = syscall.Kill(-shop.Process.Pid, syscall.SIGKILL)
			_ = shop.Wait()
		}
	}()
	waitForLine := lineWaiter(t, out)
	waitForLine("apple:30")
	r.runScript(r.nextBlock())
	d.waitForEvent(dev.Died, "n3")
	waitForLine("apple:45")
	r.runScript(r.nextBlock())
	r.nodes[2].PID = d.waitForEvent(dev.Restarted, "n3").PID

	must.Do(t, syscall.Kill(-shop.Process.Pid, syscall.SIGINT))
	closed := waitForLine("closed")
	_ = shop.Wait() // go run exits with an error when interrupted
	sumSales := r.nextBlock()
	for _, customer := range []string{"alice", "bob"} {
		lines := strings.Fields(r.runScript(strings.ReplaceAll(sumSales, "alice", customer)))
		if sum := lines[len(lines)-1]; !regexp.MustCompile(fmt.Sprintf(`\b%s:%s\b`, customer, sum)).MatchString(closed) {
			t.Errorf("the sales of %s add up to %s, but the shop reported %s", customer, sum, closed)
		}
	}

	r.writeFile("orders.go", r.nextBlock())
	listed := r.runScript(r.nextBlock())
	if ids := regexp.MustCompile(`^(\w+)/\w+ open\n(\w+)/\w+ open\n$`).FindStringSubmatch(listed); ids == nil || ids[1] != ids[2] {
		t.Errorf("the open orders are %s", listed)
	}

	removal := fmt.Sprintf("henge dev remove n1 --base-port %d --token-file till.token 2>&1 || true", port)
	if got := r.runScript(removal); !strings.Contains(got, `the token "till" lacks the right admin`) {
		t.Errorf("henge dev remove does not use its token: %s", got)
	}

	// The script stops at an error, so the basket was written if it reaches the stock.
	defer func() { must.Do(t, syscall.Kill(d.nodes[1].PID, syscall.SIGCONT)) }()
	if got := r.runScript(r.nextBlock()); !strings.HasSuffix(got, "not confirmed\n") {
		t.Errorf("the minority side has confirmed a change of the stock: %s", got)
	}

	d.waitForEvent(dev.Died, "n3")
	r.runScript(r.nextBlock())
	if len(r.blocks) > 0 {
		t.Errorf("these code blocks have not run: %q", r.blocks)
	}
}

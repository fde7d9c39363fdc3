//go:build unix

package drill

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/replication/request"
)

// operatorShell runs henge commands on a node's network, as an operator logged in to its host would.
type operatorShell struct {
	cluster *cluster.Cluster
	network cluster.Network
	secret  func(at int) string // returns the path of a node's secret file
}

// statusAdvice is the part of "henge status -o json" that diagnoses problems and suggests remedies.
type statusAdvice struct {
	Verdict string
	All     bool `json:"all_served"`
	Why     string
	Todo    []request.Todo
}

// String formats the verdict, followed by one line per suggested step.
func (a statusAdvice) String() string {
	lines := []string{strings.TrimSpace(a.Verdict + " " + a.Why)}
	for _, step := range a.Todo {
		lines = append(lines, strings.TrimSpace("- "+step.Text+" "+step.Command))
	}
	return strings.Join(lines, "\n")
}

// hostDiskAdvice matches the advice about a disk that is low but still accepts puts. All nodes share the host's disk, so
// it says nothing about the drill.
var hostDiskAdvice = regexp.MustCompile(`(The disk of \S+ is (nearly full|filling up)|The largest buckets? on|On \S+, about)[^-]*`)

// isHealthy reports whether all keys are served and no action is suggested.
func (a statusAdvice) isHealthy() bool {
	return a.All && !slices.ContainsFunc(a.Todo, func(step request.Todo) bool { return !hostDiskAdvice.MatchString(step.Text) })
}

// findCommand returns the first suggested command that matches pattern, or "".
func (a statusAdvice) findCommand(pattern *regexp.Regexp) string {
	for _, step := range a.Todo {
		if step.Command != "" && pattern.MatchString(step.Command) {
			return step.Command
		}
	}
	return ""
}

// runLine runs a shell command line on the network of the node with the given index, and supplies the confirmation text
// on standard input.
func (p *operatorShell) runLine(ctx context.Context, at int, line, confirmation string) (out string, err error) {
	henge := p.cluster.Command(ctx)
	shell := exec.CommandContext(ctx, "sh", "-c", "henge() { "+humanize.ShellCommand(henge.Path)+` "$@"; }; `+line)
	var printed bytes.Buffer
	shell.Env = append(henge.Env, "HENGE_SECRET_FILE="+p.secret(at))
	shell.Stdin = strings.NewReader(confirmation + "\n")
	shell.Stdout = &printed
	shell.Stderr = &printed
	if err = p.network.Start(at, shell); err == nil {
		err = shell.Wait()
	}
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", line, err, &printed)
	}
	return printed.String(), err
}

// fetchStatus runs "henge status" against the node with the given index or, if that node is not running, against any
// other.
func (p *operatorShell) fetchStatus(ctx context.Context, at int) (a statusAdvice, err error) {
	line := "henge status -o json"
	if n := p.cluster.Nodes()[at]; n.Running() {
		line += " --pinned --url " + n.URL
	}
	out, err := p.runLine(ctx, at, line, "")
	if err == nil {
		err = json.Unmarshal([]byte(out), &a)
	}
	return a, err
}

// How often and for how long waitForStatus polls.
const (
	statusPollInterval = 250 * time.Millisecond
	statusTimeout      = 2 * time.Minute
)

// waitForStatus polls the status of the node with the given index until it satisfies the predicate. It returns the last
// status and whether that matched before the timeout.
func (p *operatorShell) waitForStatus(ctx context.Context, at int, match func(statusAdvice) bool) (a statusAdvice, matched bool, err error) {
	for began := time.Now(); time.Since(began) < statusTimeout; sleep(ctx, statusPollInterval) {
		if ctx.Err() != nil {
			return a, false, context.Cause(ctx)
		}
		if a, err = p.fetchStatus(ctx, at); err == nil && match(a) {
			return a, true, nil
		}
	}
	return a, false, err
}

//go:build linux && long

package clients

import (
	"bytes"
	"context"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/jepsen/internal/model"
)

const repositoryRoot = "../.."

// hangTimeout is far longer than any step takes, even on a busy machine.
const hangTimeout = 2 * time.Minute

func TestMain(m *testing.M) {
	if os.Getenv(goDriverVariable) != "" {
		log.Fatal(serveGoDriver(os.Args[1:]))
	}
	os.Exit(cluster.Main(m))
}

// scriptLanguage describes a client that runs in another process.
type scriptLanguage struct {
	directory              string // in api/clients
	interpreter, extension string
	requirements           string
	probe                  []string // arguments with which the interpreter fails unless the requirements are met
	source, installed      string   // the package, in the client's directory and relative to a script that imports it
}

var python = scriptLanguage{
	directory: "python", interpreter: "python3", extension: ".py", source: "henge", installed: "henge",
	requirements: "Python 3.11",
	probe:        []string{"-c", "from typing import Self"},
}

var scriptLanguages = map[string]scriptLanguage{
	"python":  python,
	"asyncio": python, // through henge.aio
	"js": {
		directory: "js", interpreter: "node", extension: ".mjs", source: ".", installed: "node_modules/henge-client",
		requirements: "Node.js 26",
		probe:        []string{"-e", "process.exitCode = Number(parseInt(process.versions.node) < 26)"},
	},
}

var allLanguages = []string{"go", "python", "asyncio", "js"}

func forEachLanguage(t *testing.T, test func(t *testing.T, language string)) {
	t.Helper()
	for _, language := range allLanguages {
		t.Run(language, func(t *testing.T) { test(t, language) })
	}
}

// forEachPackage runs a test for each package in api/clients.
func forEachPackage(t *testing.T, test func(t *testing.T, language string)) {
	t.Helper()
	must.SkipUnlessLong(t)
	for _, language := range []string{"python", "js"} {
		t.Run(language, func(t *testing.T) { test(t, language) })
	}
}

// scriptCommand returns a command that runs code in a directory from which it can import the language's package.
func scriptCommand(t testing.TB, language, code string, args ...string) *exec.Cmd {
	t.Helper()
	l := scriptLanguages[language]
	target := filepath.Join(repositoryRoot, "api", "clients", l.directory, l.source)
	if installed := os.Getenv("HENGE_CLIENTS"); installed != "" {
		target = filepath.Join(installed, l.installed)
	} else if err := exec.Command(l.interpreter, l.probe...).Run(); err != nil {
		t.Skipf("skipped: the %s client needs %s or later: %v", language, l.requirements, err)
	}

	// Copying the package, unlike linking it, also makes its files inputs of Go's test cache.
	dir := t.TempDir()
	copyPackage(t, filepath.Join(dir, l.installed), target)
	script := filepath.Join(dir, "script"+l.extension)
	must.Do(t, os.WriteFile(script, []byte(code), 0o600))

	ctx, cancel := context.WithTimeout(t.Context(), 4*hangTimeout)
	t.Cleanup(cancel)
	return exec.CommandContext(ctx, l.interpreter, append([]string{script}, args...)...)
}

// copyPackage copies a directory without any development tools that are installed in it.
func copyPackage(t testing.TB, to, from string) {
	t.Helper()
	must.Do(t, os.MkdirAll(to, 0o700))
	for _, entry := range must.Get(os.ReadDir(from))(t) {
		name := entry.Name()
		if !entry.IsDir() {
			must.Do(t, os.WriteFile(filepath.Join(to, name), []byte(readFile(t, from, name)), 0o600))
		} else if name != "node_modules" {
			copyPackage(t, filepath.Join(to, name), filepath.Join(from, name))
		}
	}
}

func readFile(t testing.TB, path ...string) string {
	t.Helper()
	return string(must.Get(os.ReadFile(filepath.Join(path...)))(t))
}

// output runs a command that must succeed, and returns its standard output.
func output(t testing.TB, cmd *exec.Cmd) string {
	t.Helper()
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %v\n%s%s", cmd, err, out, &stderr)
	}
	return string(out)
}

// bucketKinds has the flag with which startCluster creates each kind of bucket.
var bucketKinds = map[string]string{
	model.SiblingsBucket: "--policy=siblings",
	model.LWWBucket:      "--policy=lww",
	model.DocumentBucket: "--policy=merge",
	model.CounterBucket:  "--linearizable",
}

func startEmptyCluster(t testing.TB, options cluster.Options) *cluster.Cluster {
	t.Helper()
	must.SkipUnlessLong(t)
	options.Binary = os.Getenv("HENGE_BINARY")
	if options.Binary == "" {
		options.Binary = cluster.Built(t)
	}
	return cluster.Run(t, options)
}

// startCluster starts a cluster with the buckets in bucketKinds, and a proxy for each node.
func startCluster(t testing.TB, options cluster.Options) (*cluster.Cluster, []*proxy) {
	t.Helper()
	c := startEmptyCluster(t, options)
	var proxies []*proxy
	for _, n := range c.Nodes() {
		proxies = append(proxies, startProxy(t, n))
	}
	for name, flag := range bucketKinds {
		output(t, c.Command(t.Context(), "bucket", "create", name, flag, "--changes", "--url", proxies[0].url))
	}
	return c, proxies
}

//go:build linux && long

package clients

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/subprocess"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/jepsen/internal/model"
)

func findChromium(t *testing.T) string {
	t.Helper()
	must.SkipUnlessLong(t)
	program, err := exec.LookPath(cmp.Or(os.Getenv("HENGE_CHROMIUM"), "chromium"))
	if err != nil {
		t.Skip(err)
	}
	return program
}

// runInChromium runs the body of an async function on a page that has imported the package, and returns its result or error
// as text.
func runInChromium(t *testing.T, program, code string) string {
	t.Helper()
	const page = `<!doctype html><script type="module">
import { Bucket, Client } from './index.js'
async function run() { %s }
fetch('/result', { method: 'POST', body: await run().catch(String) })
</script>`
	results := make(chan string, 1)
	mux := http.NewServeMux()
	mux.Handle("/", http.FileServer(http.Dir(filepath.Join(repositoryRoot, "api", "clients", "js", "src"))))
	mux.HandleFunc("/page", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = fmt.Fprintf(w, page, code) // without the page, there is no result
	})
	mux.HandleFunc("/result", func(_ http.ResponseWriter, r *http.Request) {
		text, _ := io.ReadAll(r.Body) // a truncated result fails the test
		results <- string(text)
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)

	// The shell stops Chromium when its standard input closes, and removes the profile.
	args := []string{
		"-c", `dir=$(mktemp -d); "$@" --user-data-dir="$dir" & read _; kill $!; wait; rm -rf "$dir" || true`, "sh", program,
		"--headless", "--disable-gpu", "--disable-dev-shm-usage", "--no-first-run", "--disable-background-networking",
		"--log-level=3", "--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", server.URL + "/page",
	}
	if os.Geteuid() == 0 {
		args = append(args, "--no-sandbox") // Chromium refuses to start as root with its sandbox
	}
	child := must.Get(subprocess.Start(subprocess.Options{Path: "/bin/sh", Args: args}))(t)
	t.Cleanup(func() { must.Do(t, child.Stop(hangTimeout)) })

	select {
	case result := <-results:
		return result
	case <-time.After(2 * hangTimeout):
		return "no result in time"
	}
}

// A page on another origin, 100 ms away, makes 100 puts at once through the browser's six connections. Its repeated
// reads all reach the node, but share a preflight.
func TestBrowser_Burst(t *testing.T) {
	program := findChromium(t)
	_, proxies := startCluster(t, cluster.Options{Nodes: 1, Args: []string{"--web-host=127.0.0.1"}})

	var puts, status408, reads, readPreflights atomic.Int64
	intercept(t, proxies, func(r *http.Request, node http.RoundTripper) (*http.Response, error) {
		time.Sleep(50 * time.Millisecond)
		response, err := node.RoundTrip(r)
		time.Sleep(50 * time.Millisecond)

		switch {
		case err != nil:
		case response.StatusCode == http.StatusRequestTimeout:
			status408.Add(1)
		case r.Method == http.MethodPost:
			puts.Add(1)
		case r.Method == http.MethodGet && response.StatusCode == http.StatusOK:
			reads.Add(1)
		case r.Header.Get("Access-Control-Request-Method") == http.MethodGet:
			readPreflights.Add(1)
		}
		return response, err
	})

	result := runInChromium(t, program, fmt.Sprintf(`
const bucket = new Bucket(%q, %q, { timeout: 30_000 })
const began = performance.now()
await Promise.all(Array.from({ length: 100 }, (_, i) => bucket.put(i, i)))
const elapsed = performance.now() - began
for (let i = 0; i < 10; i++) await bucket.get(0)
return Math.round(elapsed) + 'ms'`, proxies[0].url, model.LWWBucket))
	if _, err := time.ParseDuration(result); err != nil {
		t.Errorf("the page failed: %s", result)
	}

	t.Logf("100 puts took %s and %d requests", result, puts.Load())
	if puts.Load() > 150 || status408.Load() > 0 {
		t.Errorf("want at most 150 requests and no status 408, which %d more received", status408.Load())
	}
	if reads.Load() < 10 || readPreflights.Load() > 1 {
		t.Errorf("10 gets caused %d full reads and %d preflights", reads.Load(), readPreflights.Load())
	}
}

// Five open streams leave one of a browser's connections for all other calls. With more, the error names that limit.
func TestBrowser_OpenStreams(t *testing.T) {
	program := findChromium(t)
	url := startEmptyCluster(t, cluster.Options{Nodes: 1, Args: []string{"--web-host=127.0.0.1"}}).Nodes()[0].URL

	// The page runs the scenario of Node.js, without the lines that only that needs.
	scenario, _, _ := strings.Cut(readFile(t, "testdata", "streams_test.mjs"), "// Only for Node.js")
	scenario = strings.Replace(scenario, "import { Bucket, Client } from 'henge-client'", "", 1)
	result := runInChromium(t, program, scenario+fmt.Sprintf(`
const bucket = await runBesideStreams(%q, { feeds: 4, scans: 1 })
for (let i = 0; i < 3; i++) await bucket.changes('start').next()`, url))
	if !strings.Contains(result, "are open, and over HTTP/1.1 a browser has 6 connections") {
		t.Errorf("the page returned: %s", result)
	}
}

// The package loads in the edge runtime of Next.js, and bypasses the cache of its fetch.
func TestBrowser_EdgeRuntime(t *testing.T) {
	must.SkipUnlessLong(t)
	output(t, scriptCommand(t, "js", readFile(t, "testdata", "edge_test.mjs")))
}

// A lock is kept during a burst of calls that would otherwise queue ahead of its renewals, for the browser's connections.
func TestBrowser_RenewalPassesBurst(t *testing.T) {
	program := findChromium(t)
	_, proxies := startCluster(t, cluster.Options{Nodes: 1, Args: []string{"--web-host=127.0.0.1"}})
	intercept(t, proxies, func(r *http.Request, node http.RoundTripper) (*http.Response, error) {
		time.Sleep(50 * time.Millisecond)
		return node.RoundTrip(r)
	})

	// Each bucket has its own send window.
	result := runInChromium(t, program, fmt.Sprintf(`
const client = new Client(%q)
const buckets = []
for (const name of 'abcd') buckets.push(await new Bucket(client, name).create({ policy: 'siblings' }))
const burst = () => Promise.all(Array.from({ length: 800 }, (_, i) => buckets[i %% 4].get(i)))
await buckets[0].lock('lock', burst, { ttl: '3s' })
return 'kept'`, proxies[0].url))
	if result != "kept" {
		t.Errorf("the page returned: %s", result)
	}
}

//go:build linux && long

package clients

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
)

// examples returns the code blocks of a page that are in the given language, with url in place of every node.
func examples(t *testing.T, page, language, url string) (blocks []string) {
	t.Helper()
	for _, match := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(readFile(t, repositoryRoot, page), -1) {
		blocks = append(blocks, regexp.MustCompile(`http://127\.0\.0\.1:\d+`).ReplaceAllString(match[1], url))
	}
	if len(blocks) == 0 {
		t.Fatalf("%s has no example in %s", page, language)
	}
	return blocks
}

// The examples of the Python README and of the clients' page run verbatim.
func TestExamples_Python(t *testing.T) {
	url := startEmptyCluster(t, cluster.Options{Nodes: 1}).Nodes()[0].URL
	readme := examples(t, "api/clients/python/README.md", "python", url)
	output(t, scriptCommand(t, "python", readme[0]))

	t.Run("Service", func(t *testing.T) {
		if err := exec.Command("python3", "-c", "import fastapi, uvicorn").Run(); err != nil && os.Getenv("HENGE_CLIENTS") == "" {
			t.Skipf("skipped: the service needs FastAPI and uvicorn: %v", err)
		}
		testService(t, scriptCommand(t, "python", readme[1]+"import os, uvicorn\nuvicorn.run(app, port=int(os.environ['PORT']))"))
	})
	output(t, scriptCommand(t, "python", strings.Join(examples(t, "docs/clients.md", "python", url), "")))
}

// The examples of the JavaScript README and of the clients' page run verbatim, the first also in CommonJS.
func TestExamples_JavaScript(t *testing.T) {
	url := startEmptyCluster(t, cluster.Options{Nodes: 1}).Nodes()[0].URL
	readme := examples(t, "api/clients/js/README.md", "js", url)
	output(t, scriptCommand(t, "js", readme[0]))
	t.Run("Service", func(t *testing.T) { testService(t, scriptCommand(t, "js", readme[1])) })
	output(t, scriptCommand(t, "js", strings.Join(examples(t, "docs/clients.md", "js", url), "")))

	const useSessions = `
		const { promisify } = await import('node:util')
		const call = (name, ...args) => promisify(methods[name])('id', ...args)
		const data = { cookie: { maxAge: 60000 }, user: 'alice' }
		await call('set', data)
		await call('touch', data)
		const { user } = await call('get')
		await call('destroy')
		await call('touch', data)
		console.log(user, await call('get'))`
	if got := output(t, scriptCommand(t, "js", readme[2]+useSessions)); got != "alice null\n" {
		t.Errorf("the session store returned %q", got)
	}

	t.Run("CommonJS", func(t *testing.T) {
		if os.Getenv("HENGE_CLIENTS") == "" {
			t.Skip("skipped: only the package that .ci/clients builds has CommonJS")
		}
		imports, body, _ := strings.Cut(readme[0], " from 'henge-client'")
		code := fmt.Sprintf("const%s = require('henge-client')\nasync function main() {%s}\nmain()", strings.TrimPrefix(imports, "import"), body)

		// Without the flag, Node.js would load the ES modules instead of the build that Jest needs.
		cmd := scriptCommand(t, "js", code)
		script := strings.TrimSuffix(cmd.Args[1], ".mjs") + ".cjs"
		must.Do(t, os.Rename(cmd.Args[1], script))
		cmd.Args = []string{cmd.Args[0], "--no-experimental-require-module", script}
		if got := output(t, cmd); !strings.Contains(got, "milk") {
			t.Errorf("the example printed %q", got)
		}
	})
}

// A README's service uses its three buckets, and exits on SIGINT although it is following a feed.
func testService(t *testing.T, cmd *exec.Cmd) {
	listener := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	address := listener.Addr().String()
	must.Do(t, listener.Close())
	cmd.Env = append(os.Environ(), "PORT="+strings.TrimPrefix(address, "127.0.0.1:"))
	cmd.Stderr = t.Output()
	must.Do(t, cmd.Start())
	defer func() {
		must.Do(t, cmd.Process.Signal(os.Interrupt))
		must.Do(t, cmd.Wait())
	}()

	send := func(method, path string) string {
		request := must.Get(http.NewRequestWithContext(t.Context(), method, "http://"+address+path, nil))(t)
		request.Close = true
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return err.Error()
		}
		defer func() { must.Do(t, response.Body.Close()) }()
		return fmt.Sprintf("%d %s", response.StatusCode, must.Get(io.ReadAll(response.Body))(t))
	}
	cluster.Eventually(t, hangTimeout, "the service listens", func() (bool, string) {
		got := send("GET", "/")
		return strings.HasPrefix(got, "404"), got
	})

	for _, step := range []struct{ method, path, want string }{
		{"PUT", "/carts/bob/a/tea", `200 {"lines":{"a":{"item":"tea","quantity":1}}}`},
		{"POST", "/sales/milk", "200 9"},
		{"POST", "/sales/tea", "409"},
		{"POST", "/report", `200 {"milk":9}`},
	} {
		if got := send(step.method, step.path); !strings.HasPrefix(got, step.want) {
			t.Errorf("%s %s returned %s, want %s", step.method, step.path, got, step.want)
		}
	}
}

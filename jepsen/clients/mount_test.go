//go:build linux && long

package clients

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"testing"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
)

// mountStyle is a way in which a program serves its node.
type mountStyle struct {
	option, prefix string // Options.PathPrefix, and the path of the clients' URLs
	mount          func(*henge.Node, *http.Server, *http.ServeMux)
}

var mountStyles = map[string]mountStyle{
	"mux": {mount: func(n *henge.Node, _ *http.Server, mux *http.ServeMux) { mux.Handle("/v1/", n.Handler()) }},
	"StripPrefix": {prefix: "/henge", mount: func(n *henge.Node, _ *http.Server, mux *http.ServeMux) {
		mux.Handle("/henge/", http.StripPrefix("/henge", n.Handler()))
	}},
	"Attach": {option: "/henge", prefix: "/henge", mount: func(n *henge.Node, server *http.Server, _ *http.ServeMux) { n.Attach(server) }},
}

// startMountedNodes returns the URLs of three nodes in programs that fail the test if they receive a request themselves.
func startMountedNodes(t *testing.T, style mountStyle) (urls []string) {
	const size = 3
	memory := henge.NewMemory(size)
	var nodes []*henge.Node
	for i := range size {
		mux := http.NewServeMux()
		mux.HandleFunc("/", func(_ http.ResponseWriter, r *http.Request) {
			// The Go client's request for the binary transport looks like a liveness probe, and has no credential.
			if r.RequestURI != "/livez" || r.Header.Get("Upgrade") == "" || r.Header.Get("Authorization") != "" {
				t.Errorf("the program has received %s %s", r.Method, r.RequestURI)
			}
		})
		server := httptest.NewUnstartedServer(mux)

		options := henge.Options{ClientAddr: server.Listener.Addr().String(), PathPrefix: style.option}
		node := must.Get(memory.Open(t.Context(), fmt.Sprint("n", i+1), options))(t)
		style.mount(node, server.Config, mux)
		server.Start()
		t.Cleanup(func() {
			must.Do(t, node.Close()) // first, because it ends the change feeds
			server.Close()
		})

		nodes = append(nodes, node)
		urls = append(urls, server.URL+style.prefix)
	}

	for _, node := range nodes {
		must.Do(t, node.Ready(t.Context()))
	}
	return urls
}

// Every client and the command work with mounted nodes, and send nothing to the routes of the programs.
func TestMount_AllClients(t *testing.T) {
	must.SkipUnlessLong(t)
	for name, style := range mountStyles {
		t.Run(name, func(t *testing.T) {
			urls := startMountedNodes(t, style)
			run := func(args ...string) string {
				return output(t, exec.CommandContext(t.Context(), cluster.Built(t), append(args, "--url", urls[0])...))
			}
			run("bucket", "create", "b", "--linearizable", "--changes")

			forEachLanguage(t, func(t *testing.T, language string) {
				d := startDriver(t, language, config{URLs: urls})
				key := language + "//../a b"
				d.ok(t, newCommand("put", "b", key, "v"))
				d.get("b", key).wantValues(t, "v")
				if listed := d.ok(t, newCommand("scan", "b", key, "")).Items; len(listed) != 1 {
					t.Errorf("the scan has %d keys, want 1", len(listed))
				}
				d.ok(t, newCommand("delete", "b", key, ""))
				d.get("b", key).wantValues(t)
			})

			// These commands connect to each member.
			run("put", "k", "v", "-b", "b")
			run("backup", t.TempDir())
			status := run("status", "-o", "json")
			for _, url := range urls {
				if !strings.Contains(status, `"`+url+`"`) {
					t.Errorf("the status lacks the URL %s", url)
				}
			}
		})
	}
}

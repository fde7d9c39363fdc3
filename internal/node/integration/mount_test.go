package integration

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/simnet"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/lab"
	"github.com/hengedb/henge/ring/secret"
	"github.com/hengedb/henge/storage/clock"
)

type plainResponse struct {
	status         int
	body, location string
}

// send sends a request without a body, as curl does. It follows no redirect.
func send(t *testing.T, c *http.Client, method, url string) plainResponse {
	t.Helper()
	response, err := c.Transport.RoundTrip(must.Get(http.NewRequestWithContext(t.Context(), method, url, http.NoBody))(t))
	must.Do(t, err)
	body, err := io.ReadAll(response.Body)
	must.Do(t, errors.Join(err, response.Body.Close()))
	return plainResponse{response.StatusCode, string(body), response.Header.Get("Location")}
}

// mountFunc adds a node to a server whose handler is mux.
type mountFunc func(node *henge.Node, server *http.Server, mux *http.ServeMux)

func attach(node *henge.Node, server *http.Server, _ *http.ServeMux) { node.Attach(server) }

func mountOnMux(node *henge.Node, _ *http.Server, mux *http.ServeMux) {
	mux.Handle("/v1/", node.Handler())
}

func stripPrefix(prefix string) mountFunc {
	return func(node *henge.Node, _ *http.Server, mux *http.ServeMux) {
		mux.Handle("/henge/", http.StripPrefix(prefix, node.Handler()))
	}
}

// serviceCopies serves each node of a cluster from a program's server at NAME:80, where the program has all other paths.
type serviceCopies struct {
	network *lab.Network
	servers []*http.Server
	serving sync.WaitGroup

	mu     sync.Mutex
	strays []string // the requests that the program's own handler has received
}

func startServiceCopies(t *testing.T, nodes []*henge.Node, mount mountFunc) *serviceCopies {
	s := &serviceCopies{network: lab.NewNetwork(1)}
	for i, node := range nodes {
		mux := http.NewServeMux()
		mux.HandleFunc("/", func(_ http.ResponseWriter, r *http.Request) {
			// The request for the binary transport looks like a liveness probe, and has no credential.
			if r.RequestURI == "/livez" && r.Header.Get("Upgrade") != "" && r.Header.Get("Authorization") == "" {
				return
			}

			s.mu.Lock()
			defer s.mu.Unlock()
			s.strays = append(s.strays, r.Method+" "+r.RequestURI)
		})
		server := &http.Server{Handler: mux, ReadHeaderTimeout: time.Minute}
		mount(node, server, mux)

		// Slow responses make the Go client ping the nodes.
		mounted := server.Handler
		server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			time.Sleep(10 * time.Millisecond)
			mounted.ServeHTTP(w, r)
		})

		listener := must.Get(s.network.Host(hostOf(i)).Listen(hostOf(i) + ":80"))(t)
		s.servers = append(s.servers, server)
		s.serving.Go(func() { _ = server.Serve(listener) }) // returns when closed
	}

	t.Cleanup(func() {
		for _, server := range s.servers {
			must.Do(t, server.Close())
		}
		s.serving.Wait()
		time.Sleep(time.Minute) // until the network's timers have fired
	})
	return s
}

// newClient returns a Go client with the default transport, which includes the binary one. The name "balancer" leads to n1.
func (s *serviceCopies) newClient(t *testing.T, url string) *client.Client {
	host := s.network.Host("client")
	network := &simnet.Network{
		Dial: func(ctx context.Context, address string) (net.Conn, error) {
			return host.Dial(ctx, strings.Replace(address, "balancer", "n1", 1))
		},
		IsIdleConnUsable: func(net.Conn) bool { return true },
	}
	c := must.Get(client.New(client.Options{URLs: []string{url}, HTTP: &http.Client{Transport: network}}))(t)
	t.Cleanup(func() { must.Do(t, c.Close()) })
	return c
}

// However a program mounts its nodes, a Go client with one seed survives that seed, and none of its requests reaches the
// program's own routes. The addresses from which the command and the console build their URLs have the prefix too.
func TestMount_Failover(t *testing.T) {
	for name, tc := range map[string]struct {
		mount          mountFunc
		option, prefix string
		seed           string
	}{
		"mux":                           {mountOnMux, "", "", "n1:80"},
		"Attach":                        {attach, "", "", "n1:80"},
		"Attach with a prefix":          {attach, "/henge/", "/henge", "balancer"},
		"StripPrefix":                   {stripPrefix("/henge"), "", "/henge", "n1:80"},
		"StripPrefix with a slash":      {stripPrefix("/henge/"), "", "/henge", "n1:80"},
		"StripPrefix behind a balancer": {stripPrefix("/henge"), "", "/henge", "balancer"},
		"StripPrefix with the option":   {stripPrefix("/henge"), "/henge", "/henge", "n1:80"},
	} {
		t.Run(name, func(t *testing.T) {
			configure := func(o *henge.Options) {
				o.ClientAddr = o.Name + ":80"
				o.PathPrefix = tc.option
			}
			withClusterOptions(t, 3, configure, func(t *testing.T, cluster *testCluster) {
				copies := startServiceCopies(t, cluster.nodes, tc.mount)
				c := copies.newClient(t, "http://"+tc.seed+tc.prefix)
				putAndGet := func(value string) {
					for i := range 10 {
						key := fmt.Sprint(value, "//", i)
						must.Get(c.Bucket("default").Put(t.Context(), key, []byte(value), henge.WriteOptions{}))(t)
						if got := must.Get(c.Bucket("default").Get(t.Context(), key, henge.ReadOptions{}))(t).Latest(); string(got) != value {
							t.Errorf("%s has the value %q", key, got)
						}
					}
				}

				putAndGet("before")
				status := must.Get(c.Status(t.Context()))(t)
				view := must.Get(c.View(t.Context()))(t)
				for _, m := range append(status.Members, view.Nodes[0].Status.Members...) {
					if want := m.Name + ":80" + tc.prefix; m.HTTP != want {
						t.Errorf("a member has the address %s, want %s", m.HTTP, want)
					}
				}

				must.Do(t, copies.servers[0].Close())
				putAndGet("after")

				copies.mu.Lock()
				defer copies.mu.Unlock()
				if len(copies.strays) > 0 {
					t.Errorf("the program has received %d requests, such as %s", len(copies.strays), copies.strays[0])
				}
			})
		})
	}
}

// A node's own listener has no prefix, so its address gets none, whichever server has received the request.
func TestMount_ListenerHasNoPrefix(t *testing.T) {
	for name, o := range map[string]henge.Options{
		"inferred":                {},
		"option":                  {PathPrefix: "/henge"},
		"inferred, by other name": {ClientAddr: "db.example:7420"},
		"option, by other name":   {ClientAddr: "db.example:7420", PathPrefix: "/henge"},
	} {
		t.Run(name, func(t *testing.T) {
			configure := func(all *henge.Options) {
				all.HTTP = "n1:7420"
				all.ClientAddr = o.ClientAddr
				all.PathPrefix = o.PathPrefix
			}
			withClusterOptions(t, 1, configure, func(t *testing.T, c *testCluster) {
				plain := httptest.NewTestServer(t, http.StripPrefix("/henge", c.nodes[0].Handler())).Client()
				if got := send(t, plain, http.MethodGet, "http://localhost/henge/v1/cluster/layout"); !strings.Contains(got.body, `:7420"`) {
					t.Errorf("the layout is %.200s", got.body)
				}
			})
		})
	}
}

// attachedClient attaches a new node to an in-memory server with the given handler, and returns a client of that server.
func attachedClient(t *testing.T, o henge.Options, handler http.Handler) (*henge.Node, *http.Client) {
	o.Partitions = 8
	node := openInMemory(t, o)
	server := httptest.NewTestServer(t, nil)
	server.Config.Handler = handler
	node.Attach(server.Config)
	return node, server.Client()
}

// Attach leaves a program its own routes, and gives it none of the API's.
func TestAttach_DividesPaths(t *testing.T) {
	const program, node, nobody = "the program", "the node", "nobody"
	own := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, program) })
	muxOf := func(patterns ...string) *http.ServeMux {
		mux := http.NewServeMux()
		for _, pattern := range patterns {
			mux.Handle(pattern, own)
		}
		return mux
	}
	registerDefaultRoute.Do(func() { http.Handle("/program", own) })

	for name, tc := range map[string]struct {
		prefix  string
		handler http.Handler
		want    map[string]string
	}{
		"mux": {"", muxOf("/v1/", "GET /readyz"), map[string]string{
			"/v1/buckets": node, "/v1/cluster/unknown": node, "/v1/node/livez": node, "/v1/tokens": node, "/v1/token-records": node,
			"/v1/orders": program, "/v1/bucketsize": program, "/readyz": program, "/": node, "/joinedz": node, "/other": nobody,
		}},
		"mux with a default route": {"", muxOf("/"), map[string]string{"/v1/buckets": node, "/": program, "/readyz": program}},
		"other handler":            {"", own, map[string]string{"/v1/buckets": node, "/": program, "/metrics": program}},
		"nil":                      {"", nil, map[string]string{"/v1/buckets": node, "/": node, "/readyz": node, "/program": program, "/debug/vars": nobody}},
		"prefix": {"/v1/henge", own, map[string]string{
			"/v1/henge/": node, "/v1/henge/readyz": node, "/v1/henge/v1/buckets": node, "/v1/henge/unknown": node,
			"/v1/buckets": program, "/v1/henges": program, "/": program,
		}},
		"prefix and nil": {"/henge", nil, map[string]string{"/henge/": node, "/v1/buckets": nobody, "/debug/vars": nobody}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				_, plain := attachedClient(t, henge.Options{PathPrefix: tc.prefix}, tc.handler)
				for path, want := range tc.want {
					response, err := plain.Get("http://localhost" + path)
					must.Do(t, err)
					body, err := io.ReadAll(response.Body)
					must.Do(t, errors.Join(err, response.Body.Close()))

					got := string(body)
					switch {
					case response.Header.Get("Henge-Cluster") != "":
						got = node
					case response.StatusCode == http.StatusNotFound:
						got = nobody
					}
					if got != want {
						t.Errorf("%s was served by %.40q, want %s", path, got, want)
					}
				}
			})
		})
	}
}

// registerDefaultRoute guards http.DefaultServeMux, which rejects the second registration of a repeated test.
var registerDefaultRoute sync.Once

// No mux cleans the path of an attached request, so a plain HTTP client reaches the key that it has named.
func TestAttach_KeepsKeys(t *testing.T) {
	for _, prefix := range []string{"", "/henge"} {
		synctest.Test(t, func(t *testing.T) {
			node, plain := attachedClient(t, henge.Options{PathPrefix: prefix}, http.NewServeMux())
			for escaped, key := range map[string]string{"a//b": "a//b", "/a": "/a", "a%2F..%2Fb": "a/../b", "%FF%25": "\xff%"} {
				if got := send(t, plain, http.MethodPut, "http://localhost"+prefix+"/v1/buckets/default/keys/"+escaped); got.status != http.StatusNoContent {
					t.Errorf("the put of %q returned %+v", key, got)
				}
				must.Get(node.Bucket("default").Get(t.Context(), key, henge.ReadOptions{}))(t)
			}
		})
	}
}

// hungUpListener returns connections that report that their client has hung up, before net/http can notice that.
type hungUpListener struct{ net.Listener }

func (l hungUpListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return hungUpConn{conn}, err
}

type hungUpConn struct{ net.Conn }

func (hungUpConn) HasHungUp() bool { return true }

// The node rejects an abandoned write. The program keeps its own ConnContext, and its handlers can still write after their
// client has gone.
func TestAttach_ConnContext(t *testing.T) {
	type connKey struct{}
	node := openInMemory(t, henge.Options{Partitions: 8})
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, err := node.Bucket("default").Put(context.WithoutCancel(r.Context()), "audit", nil, henge.WriteOptions{})
		_, _ = fmt.Fprintf(w, "%v %v", r.Context().Value(connKey{}), err)
	}))
	server.Listener = hungUpListener{server.Listener}
	server.Config.ConnContext = func(ctx context.Context, _ net.Conn) context.Context { return context.WithValue(ctx, connKey{}, "own") }
	node.Attach(server.Config)
	server.Start()
	defer server.Close()

	got := send(t, server.Client(), http.MethodPut, server.URL+"/v1/buckets/default/keys/k")
	if _, err := node.Bucket("default").Get(t.Context(), "k", henge.ReadOptions{}); !henge.IsAbsent(err) {
		t.Errorf("the abandoned put returned %+v, and the get %v", got, err)
	}
	if got := send(t, server.Client(), http.MethodPost, server.URL+"/orders"); got.body != "own <nil>" {
		t.Errorf("the program's handler got the context value and the error %q", got.body)
	}
}

// The redirect to the console and the OpenAPI document lead to the prefix.
func TestMount_LinksBelowPrefix(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node, attached := attachedClient(t, henge.Options{PathPrefix: "/db/henge"}, http.NewServeMux())
		stripped := httptest.NewTestServer(t, http.StripPrefix("/db/henge", node.Handler())).Client()
		const base = "http://localhost/db/henge"

		for _, plain := range []*http.Client{attached, stripped} {
			if got := send(t, plain, http.MethodGet, base+"?a=b"); got.status != http.StatusTemporaryRedirect || got.location != "./henge/?a=b" {
				t.Errorf("the prefix without a slash returned %+v", got)
			}
			if got := send(t, plain, http.MethodGet, base+"/"); !strings.HasPrefix(got.body, "<!doctype html>") {
				t.Errorf("the console is %.100q", got.body)
			}
			if got := send(t, plain, http.MethodGet, base+"/openapi.yaml"); !strings.Contains(got.body, `servers: [{url: "/db/henge"}]`) {
				t.Error("the OpenAPI document does not name the prefix as its server")
			}

			// Middleware that guards the paths below the prefix would not have seen this one.
			if got := send(t, plain, http.MethodGet, base+"v1/buckets"); got.status != http.StatusNotFound {
				t.Errorf("a path beside the prefix returned %+v", got)
			}
		}

		atRoot := httptest.NewTestServer(t, openMountedNode(t, clock.System{}).Handler()).Client()
		if got := send(t, atRoot, http.MethodGet, "http://localhost/openapi.yaml"); !strings.Contains(got.body, `servers: [{url: "/"}]`) {
			t.Error("the OpenAPI document does not name the program's server")
		}
	})
}

// Another machine without a credential passes the health checks, by any name, and gets no data.
func TestMount_OtherMachines(t *testing.T) {
	for name, tc := range map[string]struct {
		options henge.Options
		mount   mountFunc
		denial  int
	}{
		"Attach":      {henge.Options{PathPrefix: "/henge"}, attach, http.StatusForbidden},
		"StripPrefix": {henge.Options{}, stripPrefix("/henge"), http.StatusForbidden},
		"secret":      {henge.Options{PathPrefix: "/henge", Secret: []byte(secret.New())}, attach, http.StatusUnauthorized},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				tc.options.Partitions = 8
				node := openInMemory(t, tc.options)
				mux := http.NewServeMux()
				server := &http.Server{Handler: mux, ReadHeaderTimeout: time.Minute}
				tc.mount(node, server, mux)
				time.Sleep(5 * time.Second) // until the node has joined

				// The request is a mock, which uses no network.
				statusOf := func(method, url string) int {
					ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.IPv4(192, 0, 2, 7), Port: 80})
					r := httptest.NewRequestWithContext(ctx, method, url, http.NoBody)
					r.RemoteAddr = "192.0.2.8:1"
					w := httptest.NewRecorder()
					server.Handler.ServeHTTP(w, r)
					return w.Code
				}

				for _, host := range []string{"192.0.2.7", "shop.example"} {
					for _, path := range []string{"/livez", "/readyz", "/joinedz"} {
						if got := statusOf(http.MethodGet, "http://"+host+"/henge"+path); got != http.StatusOK {
							t.Errorf("%s at %s returned %d", path, host, got)
						}
					}
				}
				for _, request := range []string{
					"GET /v1/buckets/default/keys/k", "PUT /v1/buckets/default/keys/readyz", "GET /v1/buckets/default/keys", "GET /v1/cluster",
					"GET /v1/tokens", "GET /metrics", "GET /debug/pprof/",
				} {
					method, path, _ := strings.Cut(request, " ")
					if got := statusOf(method, "http://192.0.2.7/henge"+path); got != tc.denial {
						t.Errorf("%s returned %d, want %d", request, got, tc.denial)
					}
				}
			})
		})
	}
}

func TestOptions_InvalidPathPrefix(t *testing.T) {
	for _, prefix := range []string{"henge", "//", "/a//b", "/a/../b", "/.", "/a b", "/a?b", "/a%2Fb", "/" + strings.Repeat("a", 64)} {
		o := henge.Options{PathPrefix: prefix}
		o.EnsureDefaults()
		if err := o.Validate(); err == nil || !strings.Contains(err.Error(), "want a path such as /henge") {
			t.Errorf("%q: %v", prefix, err)
		}
	}
}

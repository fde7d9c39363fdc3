package api

import (
	"bytes"
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/hengedb/henge/api/internal/inbound"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/replication/request"
)

// Attach makes a program's server serve the API below prefix, ahead of its own handler; see henge.Node.Attach. The prefix
// is empty, or has a leading slash and no trailing one.
func (s *Server) Attach(server *http.Server, prefix string) {
	server.Handler = attachedHandler{node: http.StripPrefix(prefix, s), prefix: prefix, program: server.Handler}
	server.ConnContext = withHangupDetection(server.ConnContext)
}

// attachedHandler divides the requests of a server between a node and the program that embeds it. Unlike an
// http.ServeMux, it does not clean paths, which would change the key "a//b".
type attachedHandler struct {
	node    http.Handler
	prefix  string
	program http.Handler // nil means http.DefaultServeMux, as in http.Server
}

// pathExpvar is where package expvar, which Pebble imports, publishes the command line on http.DefaultServeMux.
const pathExpvar = "/debug/vars"

// ServeHTTP implements http.Handler.
func (h attachedHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch {
	case h.isForNode(r):
		h.node.ServeHTTP(w, r)
	case h.program != nil:
		h.program.ServeHTTP(w, r)
	case r.URL.Path == pathExpvar: // a program without routes does not expect to serve this one
		http.NotFound(w, r)
	default:
		http.DefaultServeMux.ServeHTTP(w, r)
	}
}

// apiRoots covers every path that Henge's clients use. The node gets the unknown paths below them too, so that the
// request of a newer client does not take its token to the program's handler.
var apiRoots = []string{wire.AllBuckets, wire.AllTokens, wire.TokenRecords, wire.Cluster, wire.Node}

func (h attachedHandler) isForNode(r *http.Request) bool {
	escaped := inbound.RawPath(r.URL)
	isBelow := func(root string) bool {
		rest, ok := strings.CutPrefix(escaped, root)
		return ok && (rest == "" || rest[0] == '/')
	}
	if h.prefix != "" {
		return isBelow(h.prefix)
	}
	if slices.ContainsFunc(apiRoots, isBelow) {
		return true
	}

	// The console, the probes and the metrics have paths that programs use too.
	isRoute := slices.ContainsFunc(endpoints, func(p *endpoint) bool {
		_, _, ok := p.match(escaped)
		return ok
	})
	return isRoute && !h.mayProgramServe(r)
}

// mayProgramServe reports whether the program may have a route for r. Only an http.ServeMux reveals its routes.
func (h attachedHandler) mayProgramServe(r *http.Request) bool {
	mux := http.DefaultServeMux
	if h.program != nil {
		var isMux bool
		mux, isMux = h.program.(*http.ServeMux)
		if !isMux {
			return true
		}
	}

	_, pattern := mux.Handler(r)
	return pattern != ""
}

// strippedPrefix returns what a handler such as http.StripPrefix has removed from the start of a request's target, leaving
// the escaped path rest. A prefix that a proxy removes never reaches the node.
func strippedPrefix(requestURI, rest string) string {
	target, err := url.ParseRequestURI(requestURI)
	if err != nil {
		return ""
	}
	prefix, ok := strings.CutSuffix(inbound.RawPath(target), rest)
	if !ok {
		return ""
	}
	return prefix
}

// mountPrefix returns the path below which the program serves the API, without a trailing slash.
func (c *call) mountPrefix() string {
	return strings.TrimRight(strippedPrefix(c.r.RequestURI, c.r.Path), "/")
}

// serveUnrooted serves a request whose path has no leading slash, which http.StripPrefix can cause in two ways.
func (s *Server) serveUnrooted(w http.ResponseWriter, r *http.Request) {
	rest := inbound.RawPath(r.URL)
	prefix := strippedPrefix(r.RequestURI, rest)

	switch {
	case strings.HasSuffix(prefix, "/"): // the slash was removed as part of the prefix
		r = r.Clone(r.Context())
		r.URL.Path = "/" + r.URL.Path
		r.URL.RawPath = "/" + rest

	case prefix != "" && rest == "":
		// The console's relative URLs need a trailing slash. Unlike that of http.Redirect, the location is relative too,
		// because a proxy may have removed a further prefix.
		location := "./" + path.Base(prefix) + "/"
		if r.URL.RawQuery != "" {
			location += "?" + r.URL.RawQuery
		}
		w.Header().Set("Location", location)
		w.WriteHeader(http.StatusTemporaryRedirect)
		return
	}
	s.serveMounted(w, r)
}

// memberPrefix returns the path to add to the addresses of members that advertise none; see Options.InferPathPrefix.
func (c *call) memberPrefix() string {
	if !c.server.infersPathPrefix {
		return ""
	}
	return c.mountPrefix()
}

func addressWithPrefix(address, prefix string) string {
	if address == "" || strings.Contains(address, "/") {
		return address
	}
	return address + prefix
}

// layoutWithPrefix returns l with a prefix in the members' addresses. Like statusWithPrefix and viewWithPrefix, it does not
// modify its argument, which other requests may share.
func layoutWithPrefix(l request.Layout, prefix string) request.Layout {
	if prefix == "" {
		return l
	}

	l.Nodes = slices.Clone(l.Nodes)
	for i, n := range l.Nodes {
		l.Nodes[i].HTTP = addressWithPrefix(n.HTTP, prefix)
	}
	return l
}

func statusWithPrefix(s request.Status, prefix string) request.Status {
	if prefix == "" {
		return s
	}

	s.Members = slices.Clone(s.Members)
	for i, m := range s.Members {
		s.Members[i].HTTP = addressWithPrefix(m.HTTP, prefix)
	}
	return s
}

func viewWithPrefix(v request.View, prefix string) request.View {
	if prefix == "" {
		return v
	}

	v.Nodes = slices.Clone(v.Nodes)
	for i, n := range v.Nodes {
		if n.Status != nil {
			v.Nodes[i].Status = new(statusWithPrefix(*n.Status, prefix))
		}
	}
	return v
}

// defaultServers is the line of openapi.yaml that names the default address of a node's own listener.
const defaultServers = `servers: [{url: "http://127.0.0.1:7420"}]`

// openAPIDocument returns the OpenAPI document for the call. If a program's server has received it, the document names
// that server, by a URL that is relative to its own.
func (c *call) openAPIDocument() []byte {
	isProgramServer := c.r.Context.Value(http.ServerContextKey) != nil && c.r.Context.Value(portServerKey{}) == nil
	if !isProgramServer {
		return openAPISpec
	}

	servers := fmt.Appendf(nil, "servers: [{url: %q}]", cmp.Or(c.mountPrefix(), "/"))
	return bytes.Replace(openAPISpec, []byte(defaultServers), servers, 1)
}

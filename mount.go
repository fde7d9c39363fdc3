package henge

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"path"
	"regexp"
	"strings"

	"github.com/hengedb/henge/api"
)

// Attach makes your own server serve the node's HTTP API too. It wraps the server's Handler and ConnContext, so call it
// after you have set them, and before the server starts.
//
// With Options.PathPrefix, the node serves everything below that path, including the console and the probes, and your
// handler serves the rest.
//
// Without a prefix, the node serves /v1/buckets, /v1/cluster, /v1/node, /v1/tokens and /v1/token-records, with the paths
// below them. If Handler is an [http.ServeMux] or nil, the node also serves those of its other paths, such as / and
// /readyz, for which the mux has no route. A nil Handler still means [http.DefaultServeMux], but without the /debug/vars
// of package expvar.
//
// The node's requests bypass your handler and its middleware. If the node has a secret, they need tokens, so serve them
// over TLS. Otherwise only clients on loopback get more than the probes, unless Options.Insecure is set. A proxy on the
// same machine counts as such a client, and must restrict access itself, because the API includes administration.
//
// Set Options.ClientAddr to the server's address, so that clients can discover the other copies of your program.
func (n *Node) Attach(server *http.Server) { n.api.Attach(server, n.opts.pathPrefix()) }

// Handler returns the node's HTTP API, which you can mount like any handler: on a mux, below [http.StripPrefix] or behind
// middleware. It serves the same clients as [Node.Attach].
//
// Prefer Attach unless the requests must pass your middleware, because a handler cannot do two things:
//
//   - It cannot keep an [http.ServeMux] from redirecting a request for the key "a//b" to "a/b". Henge's clients are not
//     affected, because they escape slashes.
//   - It cannot see that a client has disconnected before its write was read, unless the server has [ConnContext].
func (n *Node) Handler() http.Handler { return n.api }

// ConnContext is the ConnContext function for an [http.Server] that serves [Node.Handler]; [Node.Attach] sets it for you.
// It lets the node reject a write whose client disconnected before the request was read, as happens after a process
// pause. Applying such a write could overwrite a newer value from the same client. Your own handlers are not affected.
func ConnContext(ctx context.Context, conn net.Conn) context.Context {
	return api.SharedConnContext(ctx, conn)
}

// pathPrefix returns PathPrefix without a trailing slash.
func (o *Options) pathPrefix() string { return strings.TrimSuffix(o.PathPrefix, "/") }

// advertisesProgramServer reports whether ClientAddr names the program's own server, and is not just another name for the
// node's HTTP listener.
func (o *Options) advertisesProgramServer() bool {
	_, clientPort, err := net.SplitHostPort(o.ClientAddr)
	return err == nil && !strings.HasSuffix(o.HTTP, ":"+clientPort)
}

// advertisedAddr returns the host, port and path at which clients find the API, given the address of the HTTP listener.
func (o *Options) advertisedAddr(listener string) string {
	if o.advertisesProgramServer() {
		return o.ClientAddr + o.pathPrefix()
	}
	return cmp.Or(o.ClientAddr, listener)
}

// pathPrefixSyntax allows only the characters that no client or proxy escapes.
var pathPrefixSyntax = regexp.MustCompile(`^(/[\w.~-]+)*/?$`)

// checkPathPrefix returns an error if prefix is not valid as Options.PathPrefix.
func checkPathPrefix(prefix string) error {
	trimmed := strings.TrimSuffix(prefix, "/")
	hasDotSegment := trimmed != "" && path.Clean(trimmed) != trimmed
	if !pathPrefixSyntax.MatchString(prefix) || hasDotSegment || len(prefix) > maxNameLen {
		return fmt.Errorf("path prefix %.80q: want a path such as /henge, of at most %d letters, digits and the characters /-._~", prefix, maxNameLen)
	}
	return nil
}

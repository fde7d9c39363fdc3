package api

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/hengedb/henge/api/internal/inbound"
	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/api/quick"
	"github.com/hengedb/henge/ring/secret"
)

// originPolicy decides which web pages may call the API. A browser sends requests on behalf of any page, and the node
// may not require a token, so it needs protection from cross-site request forgery.
//
// Cross-origin reads are allowed, because the browser hides the responses from the page. DNS rebinding defeats that
// check, by making an attacker's host name resolve to the node. We therefore also require that a page addressed the
// node by a name that an attacker cannot control. Over plain HTTP to a remote machine, a browser's read carries no
// header that identifies it as such, so only tokens protect reads there.
type originPolicy struct {
	hosts       []string          // Options.WebHosts, normalized
	isOwnName   func(string) bool // Options.IsOwnName; may be nil
	crossOrigin *http.CrossOriginProtection
}

func newOriginPolicy(opts *Options) originPolicy {
	p := originPolicy{isOwnName: opts.IsOwnName, crossOrigin: http.NewCrossOriginProtection()}
	for _, host := range opts.WebHosts {
		name, _ := secret.HostName(normalizeHost(host)) // already validated by CheckWebHost
		p.hosts = append(p.hosts, name)
	}
	return p
}

// handleCORS sets the CORS headers that let a page from an allowed host read the response, including an error response.
// It returns true if the request is a preflight from such a page, which needs no further handling. Browsers send one
// before a cross-origin write or a request with a token (Fetch standard, "CORS protocol").
func (p *originPolicy) handleCORS(w http.ResponseWriter, r *inbound.Request) (handled bool) {
	if len(p.hosts) == 0 {
		return false
	}

	// Even a response without CORS headers depends on the origin, which caches must know. Avoid the header map if
	// possible, because it adds an eighth to the CPU of a get. No other handler precedes ours on such a writer.
	if setter, ok := w.(quick.HeaderSetter); ok {
		setter.SetHeader("Vary", "Origin")
	} else {
		w.Header().Add("Vary", "Origin")
	}
	if r.Header.Values("Origin") == nil || !p.isAllowedHost(originHost(r)) {
		return false
	}

	h := w.Header()
	h.Set("Access-Control-Allow-Origin", r.Header.Get("Origin"))
	h.Set("Access-Control-Expose-Headers", "*")
	if !isPreflight(r) {
		return false
	}

	h.Set("Access-Control-Allow-Methods", "GET, HEAD, PUT, PATCH, POST, DELETE")
	h.Set("Access-Control-Allow-Headers", "Authorization, *") // the wildcard does not cover Authorization
	h.Set("Access-Control-Max-Age", "7200")
	if r.Header.Get("Access-Control-Request-Private-Network") != "" {
		h.Set("Access-Control-Allow-Private-Network", "true")
	}
	return true
}

// isPreflight reports whether r is a CORS preflight request.
func isPreflight(r *inbound.Request) bool {
	return r.Method == http.MethodOptions && r.Header.Get("Access-Control-Request-Method") != ""
}

// originHost returns the normalized host name in the Origin header, or "" if there is none.
func originHost(r *inbound.Request) string {
	u, err := url.Parse(r.Header.Get("Origin"))
	if err != nil {
		return ""
	}
	return normalizeHost(u.Host)
}

func (p *originPolicy) isAllowedHost(host string) bool {
	return host != "" && slices.Contains(p.hosts, host)
}

// check rejects a request from a web page that may not call the API.
func (p *originPolicy) check(r *inbound.Request) error {
	origin := r.Header.Get("Origin")
	site := r.Header.Get("Sec-Fetch-Site")
	if origin == "" && (site == "" || site == "none") {
		return nil // not from a page: a program, or a URL typed into the address bar
	}

	from := originHost(r)
	if p.isAllowedHost(from) {
		return nil
	}
	// After DNS rebinding, a foreign page has the same origin as the node, so only the Host header reveals it.
	if host := normalizeHost(r.Host); !p.isRebindSafe(host) {
		return fmt.Errorf("%w: the page addressed the node as %q, which is not an IP address, localhost, a name in its certificate or one given with --web-host%s",
			problem.ErrOrigin, r.Host, webHostHint(cmp.Or(from, host)))
	}

	if isPreflight(r) || p.crossOrigin.Check(r.HTTP()) != nil {
		if origin == "null" {
			return fmt.Errorf("%w: the page comes from a file or a sandbox and has no host; serve it from a web server", problem.ErrOrigin)
		}
		return fmt.Errorf("%w: cross-origin request from %q to %q%s", problem.ErrOrigin, origin, r.Host, webHostHint(from))
	}
	return nil
}

// isRebindSafe reports whether name is immune to DNS rebinding: an IP address, localhost, one of the node's own names
// or a host that the operator listed.
func (p *originPolicy) isRebindSafe(name string) bool {
	_, err := netip.ParseAddr(name)
	return err == nil || name == "localhost" || slices.Contains(p.hosts, name) || p.isOwnName != nil && p.isOwnName(name)
}

// webHostHint returns the remedy for an origin error, or "" if name is not a valid web host.
func webHostHint(name string) string {
	if CheckWebHost(name) != nil {
		return ""
	}
	return fmt.Sprintf("; if you trust the page (for example, it is behind your proxy), start the node with --web-host %s (Options.WebHosts)", name)
}

// normalizeHost lowercases host and removes its port and trailing dot.
func normalizeHost(host string) string {
	u := url.URL{Host: host}
	return strings.ToLower(strings.TrimSuffix(u.Hostname(), "."))
}

var errWebHost = errors.New("want a host name without scheme, port or path")

// CheckWebHost returns an error if name is not valid in Options.WebHosts.
func CheckWebHost(name string) error {
	if _, err := netip.ParseAddr(name); err != nil && (name == "" || strings.ContainsAny(name, ":/[]@?#* ")) {
		return fmt.Errorf("web host %q: %w", name, errWebHost)
	}
	if _, err := secret.HostName(name); err != nil {
		return fmt.Errorf("web host: %w", err)
	}
	return nil
}

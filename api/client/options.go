package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/replication/request"
)

// Options configure a Client. URLs must hold at least one.
type Options struct {
	// URLs of nodes, such as http://127.0.0.1:7420. One is enough: the client learns the others
	// from it. A path is kept as a prefix.
	URLs []string
	// HTTP sends the requests. The default keeps MaxConns connections to each node and uses no
	// proxy.
	HTTP *http.Client
	// MaxConns is the most connections to each node. Further requests wait for one. Half of the
	// connections are for the first attempts of small operations. 0 is DefaultMaxConns. If HTTP is
	// given, MaxConns has no effect.
	MaxConns int
	// Roots are the certificate authorities of nodes with https URLs. "henge ca" prints that of a cluster
	// with a secret. The default is those of the system. If HTTP is given, Roots has no effect.
	Roots *x509.CertPool
	// Timeout is the time that a call may take with all its attempts, unless the call's own options say
	// otherwise. 0 is DefaultTimeout, or up to a minute if the call's context has a later deadline.
	Timeout time.Duration
	// Pinned has the client ask no other nodes than those of URLs: because it cannot reach their own
	// addresses, or because one node is meant.
	Pinned bool
	// Cluster is the id of the cluster that is meant, as Status has it. The default is the cluster
	// of the first node that answers at one of URLs.
	Cluster string
	// Token gives the client its rights. "henge token create" makes one. The client sends it to every node
	// that it learns of. If URLs begin with http, any machine on the way can read it.
	Token string
	// TokenNow returns the token of each attempt, for tokens that change. It must be safe for concurrent
	// use. Only one of Token and TokenNow is given.
	TokenNow func() string
	// Attempts is the largest number of attempts of one call. 0 is as many as help. 1 is for tests that need
	// one node's answer to one request.
	Attempts int
	// Rand makes operation ids and jitter. It must be safe for concurrent use. The default is the
	// runtime's source.
	Rand func() uint64
}

// DefaultMaxConns allows a few hundred requests at once to a cluster of three nodes. More
// connections would only queue inside the nodes.
const DefaultMaxConns = 128

// DefaultTimeout is enough for several attempts of a second each, and the pauses between them.
const DefaultTimeout = 10 * time.Second

// EnsureDefaults sets fields that are zero to their defaults.
func (o *Options) EnsureDefaults() {
	o.MaxConns = cmp.Or(o.MaxConns, DefaultMaxConns)
	o.Timeout = cmp.Or(o.Timeout, DefaultTimeout)
	if o.Attempts == 0 || o.Attempts > maxTries {
		o.Attempts = maxTries
	}
	if o.Rand == nil {
		o.Rand = rand.Uint64
	}
}

// Validate returns everything that is wrong with the options.
func (o *Options) Validate() error {
	var errs []error
	if len(o.URLs) == 0 {
		errs = append(errs, errors.New("URLs is empty: give the URL of a node"))
	}
	for _, raw := range o.URLs {
		if _, err := parseBase(raw); err != nil {
			errs = append(errs, err)
		}
	}
	if !plainValue(o.Token) || strings.Contains(o.Token, " ") {
		errs = append(errs, errors.New("client.Options: Token has spaces or control characters"))
	}
	if o.Token != "" && o.TokenNow != nil {
		errs = append(errs, errors.New("client.Options: Token and TokenNow are given: want one of them"))
	}
	if o.MaxConns < 0 {
		errs = append(errs, fmt.Errorf("client.Options: MaxConns is %d; want 0 or more", o.MaxConns))
	}
	if o.Attempts < 0 {
		errs = append(errs, fmt.Errorf("client.Options: Attempts is %d; want 0 or more", o.Attempts))
	}
	if o.Timeout < 0 {
		errs = append(errs, fmt.Errorf("client.Options: Timeout is %v; want 0 or more", o.Timeout))
	}
	return errors.Join(errs...)
}

// parseBase reads the URL of a node.
func parseBase(raw string) (*url.URL, error) {
	u, err := url.Parse(wire.URLOf(raw))
	if err != nil || u.Opaque != "" {
		// The error quotes no part of the URL, which may hold a password.
		return nil, errors.New("the URL of a node cannot be parsed: want http://host:port")
	}
	if u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return nil, fmt.Errorf("URL %q: want http://host:port", u.Redacted())
	}
	if u.RawQuery != "" || u.Fragment != "" || u.User != nil {
		return nil, fmt.Errorf("URL %q: want no user, query or fragment", u.Redacted())
	}
	u.Path, u.RawPath = strings.TrimRight(u.Path, "/"), strings.TrimRight(u.EscapedPath(), "/")
	return u, nil
}

// The times of a connection.
const (
	// dialTimeout is far above a round trip; a call that waits longer has gone to
	// another node meanwhile.
	dialTimeout = 3 * time.Second
	// keepIdle is below the idle time of the server. Otherwise the server closes a connection just as the
	// client writes a request to it.
	keepIdle = 90 * time.Second
	// continueTimeout is the time that a large body waits until the node wants it.
	continueTimeout = time.Second
)

func newDialer() *net.Dialer { return &net.Dialer{Timeout: dialTimeout, KeepAlive: keepIdle} }

// newHTTP makes the client that is used when none is given. Idle connections are as
// many as there may be: the default of two closes most of them after every burst.
func newHTTP(maxConns int, secure *tls.Config) *http.Client {
	return &http.Client{
		Transport: &http.Transport{
			DialContext: newDialer().DialContext,
			DialTLSContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
				ctx, cancel := context.WithTimeout(ctx, dialTimeout)
				defer cancel()
				return dialTLS(ctx, newDialer().DialContext, addr, secure)
			},
			MaxConnsPerHost:       maxConns,
			MaxIdleConnsPerHost:   maxConns,
			IdleConnTimeout:       keepIdle,
			ExpectContinueTimeout: continueTimeout,
			WriteBufferSize:       16 << 10,
			ReadBufferSize:        16 << 10,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// limit returns the time that a call may take: its own timeout and answerGrace, so that a node's answer to a
// timeout still arrives.
func (c *Client) limit(timeout time.Duration) time.Duration {
	if timeout == 0 {
		return c.timeout
	}
	return timeout + answerGrace
}

// latest returns the time at which a call ends at the latest. If no options name a timeout, the deadline of
// the caller's context can give the call up to a minute.
func (c *Client) latest(o *operation, deadline time.Time) time.Time {
	now := time.Now()
	end := now.Add(c.limit(o.timeout))
	if !o.deadline || o.timeout != 0 || c.named || deadline.Before(end) {
		return end
	}
	if longest := now.Add(request.MaxTimeout + answerGrace); longest.Before(deadline) {
		return longest
	}
	return deadline
}

// answerGrace is the time a node's answer takes to be written, sent and read.
const answerGrace = 250 * time.Millisecond

// checkTimeout refuses a timeout that every node would refuse.
func checkTimeout(d time.Duration) error {
	if d != 0 && d < time.Millisecond || d > request.MaxTimeout {
		return fmt.Errorf("%w: timeout %v; want 1ms to %v", request.ErrBadKnob, d, request.MaxTimeout)
	}
	return nil
}

package bench

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/replication/request"
)

// HTTPBucket is a Bucket that uses ordinary HTTP requests. It sends them round-robin, regardless of which nodes store
// the key, and never retries. Benchmarking it shows the cost of not using the Go client.
type HTTPBucket struct {
	opts    client.Options
	http    *http.Client
	urls    []*url.URL
	name    string
	nextURL atomic.Uint64
}

var _ Bucket = (*HTTPBucket)(nil)

// plainTimeout exceeds the longest request timeout that a node accepts.
const plainTimeout = request.MaxTimeout + 10*time.Second

// NewHTTPBucket returns the named bucket of the nodes at o.URLs. It also uses o.MaxConns, o.Roots and the tokens.
func NewHTTPBucket(o client.Options, name string) (*HTTPBucket, error) {
	p := &HTTPBucket{opts: o, name: name, http: &http.Client{
		Transport: &http.Transport{MaxIdleConnsPerHost: o.MaxConns, TLSClientConfig: &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: o.Roots}},
		Timeout:   plainTimeout,

		// A redirect could repeat the token without TLS.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
	for _, at := range o.URLs {
		u, err := url.Parse(at)
		if err != nil {
			return nil, err
		}
		if u.Host == "" {
			return nil, fmt.Errorf("URL %q: want http://HOST:PORT", at)
		}
		p.urls = append(p.urls, u)
	}
	if len(p.urls) == 0 {
		return nil, fmt.Errorf("at least one URL is required")
	}
	return p, request.CheckBucket(name)
}

// Close closes the idle connections.
func (p *HTTPBucket) Close() error {
	p.http.CloseIdleConnections()
	return nil
}

// Get reads a key.
func (p *HTTPBucket) Get(ctx context.Context, key string, o request.ReadOptions) (request.Value, error) {
	header, body, err := p.roundTrip(ctx, http.MethodGet, key, encodeQuery("r", o.R, o.Strict, request.Unset, o.Timeout), nil, nil)
	if err != nil {
		return request.Value{}, err
	}
	return request.Value{Context: request.Context(header.Get(wire.Context)), Siblings: []request.Sibling{{Data: body}}}, nil
}

// Put writes a key.
func (p *HTTPBucket) Put(ctx context.Context, key string, value []byte, o request.WriteOptions) (request.Receipt, error) {
	header := http.Header{"Content-Type": {wire.Octets}}
	if o.Context != "" {
		header.Set(wire.Context, string(o.Context))
	}
	_, _, err := p.roundTrip(ctx, http.MethodPut, key, encodeQuery("w", o.W, o.Strict, o.Unsynced, o.Timeout), header, value)
	return request.Receipt{}, err
}

// encodeQuery returns the query string for the request options. The first argument is the name of the quorum parameter,
// "r" or "w".
func encodeQuery(count string, n request.Count, strict, unsynced request.Switch, timeout time.Duration) string {
	var parts []string
	if n != request.Default {
		parts = append(parts, count+"="+n.String())
	}
	if strict != request.Unset {
		parts = append(parts, fmt.Sprintf("strict=%t", strict == request.On))
	}
	if unsynced != request.Unset {
		parts = append(parts, fmt.Sprintf("sync=%t", unsynced == request.Off))
	}
	if timeout > 0 {
		parts = append(parts, "timeout="+timeout.String())
	}
	return strings.Join(parts, "&")
}

// roundTrip sends one request to the next node and returns the response header and body.
func (p *HTTPBucket) roundTrip(ctx context.Context, method, key, query string, header http.Header, body []byte) (http.Header, []byte, error) {
	u := *p.urls[p.nextURL.Add(1)%uint64(len(p.urls))]
	path, raw := wire.KeyPath(p.name, key)
	u.RawPath = u.EscapedPath() + raw // first, because EscapedPath reads u.Path
	u.Path += path
	u.RawQuery = query

	r, err := http.NewRequestWithContext(ctx, method, u.String(), bytes.NewReader(body))
	if err != nil {
		return nil, nil, err
	}
	maps.Copy(r.Header, header)
	if p.opts.TokenNow != nil {
		r.Header.Set("Authorization", "Bearer "+p.opts.TokenNow())
	} else if p.opts.Token != "" {
		r.Header.Set("Authorization", "Bearer "+p.opts.Token)
	}

	resp, err := p.http.Do(r)
	if err != nil {
		return nil, nil, err
	}
	got, err := io.ReadAll(resp.Body)
	if err := errors.Join(err, resp.Body.Close()); err != nil {
		return nil, nil, err
	}
	if resp.StatusCode >= http.StatusBadRequest {
		return nil, nil, problem.Decode(resp.StatusCode, resp.Header.Get("Content-Type"), got)
	}
	return resp.Header, got, nil
}

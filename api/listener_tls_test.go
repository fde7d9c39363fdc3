package api

import (
	"bufio"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
)

// plaintextSwitch is a PlaintextPolicy that accepts plaintext while it is true.
type plaintextSwitch struct{ *atomic.Bool }

func (s plaintextSwitch) AcceptsPlaintextClients() bool { return s.Load() }
func (plaintextSwitch) PlaintextHint() string           { return "a hint" }

// serveTLS serves h over TLS, and also in plaintext while plain is true.
func serveTLS(t *testing.T, h http.HandlerFunc, plain *atomic.Bool) (addr string, roots *tls.Config) {
	t.Helper()
	known := httptest.NewTLSServer(http.NotFoundHandler()) // used only for its certificate
	known.Close()
	f := NewServer(h, slog.New(slog.DiscardHandler))
	f.Secure(&tls.Config{MinVersion: tls.VersionTLS12, Certificates: known.TLS.Certificates}, plaintextSwitch{plain})
	l := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	t.Cleanup(serveOn(t, f, l))
	transport, ok := known.Client().Transport.(*http.Transport)
	if !ok {
		t.Fatal("the test server's client does not use an http.Transport")
	}
	return l.Addr().String(), transport.TLSClientConfig
}

// echoHandler responds with the request's method and body.
func echoHandler(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	_, _ = io.WriteString(w, r.Method+" "+string(body))
}

func TestTLS_SameResponsesAsPlaintext(t *testing.T) {
	var plain atomic.Bool
	plain.Store(true)
	addr, config := serveTLS(t, echoHandler, &plain)
	large := strings.Repeat("v", 200<<10)
	for scheme, client := range map[string]*http.Client{
		"https": {Transport: &http.Transport{TLSClientConfig: config}}, "http": {Transport: &http.Transport{}},
	} {
		for _, path := range []string{"/v1/buckets/b/keys/k", "/v1/cluster"} {
			for _, body := range []string{"", "value", large} {
				r := must.Get(http.NewRequestWithContext(t.Context(), http.MethodPut, scheme+"://"+addr+path, strings.NewReader(body)))(t)
				response, err := client.Do(r)
				if err != nil {
					t.Fatalf("%s %s: %v", scheme, path, err)
				}
				got, err := io.ReadAll(response.Body)
				if err != nil || string(got) != "PUT "+body || response.ProtoMajor != 1 {
					t.Errorf("%s %s with %d bytes: %d bytes by %s, %v", scheme, path, len(body), len(got), response.Proto, err)
				}
				_ = response.Body.Close()
			}
		}
		client.CloseIdleConnections()
	}
}

func TestTLS_RejectsPlaintextWithMessage(t *testing.T) {
	addr, _ := serveTLS(t, echoHandler, &atomic.Bool{})
	for _, path := range []string{"/v1/buckets/b/keys/k", "/readyz"} {
		r := must.Get(http.NewRequestWithContext(t.Context(), http.MethodPut, "http://"+addr+path, strings.NewReader(strings.Repeat("v", 1<<20))))(t)
		r.Header.Set("Expect", "100-continue") // as curl does for a large body
		response, err := (&http.Client{Transport: &http.Transport{ExpectContinueTimeout: time.Minute}}).Do(r)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(response.Body)
		if err != nil || response.StatusCode != http.StatusBadRequest || string(body) != httpsRequiredText+"; a hint\n" {
			t.Errorf("%s: %s %q, %v", path, response.Status, body, err)
		}
		_ = response.Body.Close()
	}
}

// Once TLS is required, a plaintext stream ends although its client sends nothing more. The request that has changed the
// setting still gets its response.
func TestTLS_RequirementEndsPlaintextStream(t *testing.T) {
	var plain atomic.Bool
	plain.Store(true)
	hasChanged := make(chan struct{})
	addr, _ := serveTLS(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut {
			plain.Store(false)
			close(hasChanged)
			_, _ = io.WriteString(w, "changed")
			return
		}

		_, _ = io.WriteString(w, "before")
		_ = http.NewResponseController(w).Flush()
		select {
		case <-hasChanged:
			_, _ = io.WriteString(w, "after")
		case <-r.Context().Done():
		}
	}, &plain)

	send := func(method, path string) *http.Response {
		r := must.Get(http.NewRequestWithContext(t.Context(), method, "http://"+addr+path, nil))(t)
		return must.Get((&http.Transport{}).RoundTrip(r))(t)
	}
	stream := send(http.MethodGet, "/v1/buckets/b/changes")
	defer stream.Body.Close() //nolint:errcheck // read-only
	change := send(http.MethodPut, "/v1/cluster/settings")
	defer change.Body.Close() //nolint:errcheck // read-only

	if body, err := io.ReadAll(change.Body); string(body) != "changed" || err != nil {
		t.Errorf("the change got %q, %v; want its response", body, err)
	}
	if body, err := io.ReadAll(stream.Body); string(body) != "before" || err == nil {
		t.Errorf("the stream got %q, %v; want it to break after its first part", body, err)
	}
}

// A response that is aborted by a write timeout looks truncated to the client, and not like a forged TLS record.
func TestTLS_WriteTimeoutTruncatesResponse(t *testing.T) {
	addr, config := serveTLS(t, func(w http.ResponseWriter, _ *http.Request) {
		controller := http.NewResponseController(w)
		if err := errors.Join(controller.Flush(), controller.SetWriteDeadline(time.Now())); err != nil {
			t.Error(err)
		}
	}, &atomic.Bool{})
	r := must.Get(http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+addr+"/v1/buckets/b/keys", nil))(t)
	response, err := (&http.Transport{TLSClientConfig: config}).RoundTrip(r)
	must.Do(t, err)
	defer response.Body.Close() //nolint:errcheck // read-only
	if _, err := io.ReadAll(response.Body); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("the body ended with %v, want an unexpected EOF", err)
	}
}

// Close does not wait for clients that are in the middle of a TLS handshake.
func TestTLS_PartialHandshakeDoesNotBlockClose(t *testing.T) {
	var open []net.Conn
	t.Cleanup(func() { // runs after the server has closed
		for _, conn := range open {
			_ = conn.Close()
		}
	})
	addr, _ := serveTLS(t, echoHandler, &atomic.Bool{})
	for _, begun := range []string{"", "\x16\x03\x01\x02\x00\x01"} {
		conn := must.Get(net.Dial("tcp", addr))(t)
		open = append(open, conn)
		must.Get(io.WriteString(conn, begun))(t)
	}
	conn := must.Get(net.Dial("tcp", addr))(t)
	defer conn.Close() //nolint:errcheck // irrelevant to the test
	must.Get(io.WriteString(conn, "\x16nonsense that is no record of TLS"))(t)
	if resp, _ := io.ReadAll(bufio.NewReader(conn)); len(resp) > 16 {
		t.Errorf("response to garbage: %q", resp)
	}
}

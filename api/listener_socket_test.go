package api_test

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/api"
	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// listenAndDial serves h on loopback as a node does, and connects to it.
func listenAndDial(t *testing.T, h http.Handler, log *slog.Logger) (*api.PortServer, net.Conn) {
	t.Helper()
	l := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	server := api.NewServer(h, log)
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(l) })
	t.Cleanup(serving.Wait)
	t.Cleanup(func() { _ = server.Close() })
	conn := must.Get((&net.Dialer{}).DialContext(t.Context(), "tcp", l.Addr().String()))(t)
	t.Cleanup(func() { _ = conn.Close() })
	must.Do(t, conn.SetDeadline(time.Now().Add(30*time.Second)))
	return server, conn
}

// rawRoundTrip sends a raw request and reads the first response. If halfClose is set, it closes its sending side in
// between.
func rawRoundTrip(t *testing.T, conn net.Conn, raw string, halfClose bool) (status int, body string) {
	t.Helper()
	sendRaw(conn, raw, halfClose)
	return readRawResponse(t, conn, raw)
}

func sendRaw(conn net.Conn, raw string, halfClose bool) {
	// The server may respond and close before it has read everything.
	_, _ = io.WriteString(conn, raw)
	if tcp, ok := conn.(*net.TCPConn); ok && halfClose {
		_ = tcp.CloseWrite()
	}
}

// readRawResponse reads the response to the raw request.
func readRawResponse(t *testing.T, conn net.Conn, raw string) (status int, body string) {
	t.Helper()
	method, _, _ := strings.Cut(raw, " ")
	response, err := http.ReadResponse(bufio.NewReader(conn), &http.Request{Method: method})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = response.Body.Close() }()
	read := must.Get(io.ReadAll(response.Body))(t)
	return response.StatusCode, string(read)
}

func TestSocket_RawRequests(t *testing.T) {
	h := openNode(t).Handler()
	for name, tc := range map[string]struct {
		raw    string
		status int
		body   string
	}{
		"chunks make one value":                 {"PUT /v1/buckets/default/keys/c HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n2\r\nde\r\n0\r\n\r\n", 204, ""},
		"truncated chunks":                      {"PUT /v1/buckets/default/keys/d HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nab", 400, "cut short"},
		"truncated body":                        {"PUT /v1/buckets/default/keys/d HTTP/1.1\r\nHost: x\r\nContent-Length: 10\r\n\r\nabc", 400, "cut short after 3 bytes"},
		"oversized value with Expect":           {"PUT /v1/buckets/default/keys/d HTTP/1.1\r\nHost: x\r\nExpect: 100-continue\r\nContent-Length: 99999999\r\n\r\n", 413, "too_large"},
		"conflicting lengths":                   {"PUT /v1/buckets/default/keys/d HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nab", 400, ""},
		"invalid escape":                        {"GET /v1/buckets/default/keys/%zz HTTP/1.1\r\nHost: x\r\n\r\n", 400, ""},
		"header above the limit":                {"GET / HTTP/1.1\r\nHost: x\r\nA: " + strings.Repeat("x", 256<<10) + "\r\n\r\n", 431, ""},
		"HEAD of a missing key":                 {"HEAD /v1/buckets/default/keys/d HTTP/1.1\r\nHost: x\r\n\r\n", 404, ""},
		"key is neither cleaned nor redirected": {"GET /v1/buckets/default/keys//a/../b HTTP/1.1\r\nHost: x\r\n\r\n", 400, "bad_key"},
		"absolute-form target":                  {"GET http://x/v1/buckets/default/keys/none HTTP/1.1\r\nHost: x\r\n\r\n", 404, "not_found"},
	} {
		t.Run(name, func(t *testing.T) {
			_, conn := listenAndDial(t, h, slog.New(slog.DiscardHandler))
			status, body := rawRoundTrip(t, conn, tc.raw, strings.Contains(tc.body, "cut short"))
			if status != tc.status || !strings.Contains(body, tc.body) {
				t.Errorf("status %d, want %d: %s", status, tc.status, body)
			}
		})
	}
	requireStatus(t, doRequest(t, h, newRequest("GET", "/v1/buckets/default/keys/d", "")), 404)
	if body := requireStatus(t, doRequest(t, h, newRequest("GET", "/v1/buckets/default/keys/c", "")), 200).body; body != "abcde" {
		t.Errorf("chunked value: %q", body)
	}
}

// A half-close after a write is indistinguishable from a hangup, so the write is rejected with an explanation. Reads
// are still served.
func TestSocket_HalfClose(t *testing.T) {
	skipUnlessHangupDetected(t)
	h := openNode(t).Handler()
	requireStatus(t, doRequest(t, h, newRequest("PUT", "/v1/buckets/default/keys/e", "v")), 204)
	for raw, want := range map[string]string{
		"PUT /v1/buckets/default/keys/d HTTP/1.1\r\nHost: x\r\nContent-Length: 3\r\n\r\nabc": "499 closed or half-closed its connection",
		"PUT /v1/buckets/made HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\n{}":            "499 closed or half-closed the connection",
		"GET /v1/buckets/default/keys/e HTTP/1.1\r\nHost: x\r\n\r\n":                         "200 v",
		"GET /v1/buckets/default/keys/e HTTP/1.1\r\nHost: x\r\nAccept-Language: en\r\n\r\n":  "200 v",
	} {
		l := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
		conn := must.Get((&net.Dialer{}).DialContext(t.Context(), "tcp", l.Addr().String()))(t)
		sendRaw(conn, raw, true) // the FIN arrives before the node reads
		server := api.NewServer(h, slog.New(slog.DiscardHandler))
		var serving sync.WaitGroup
		serving.Go(func() { _ = server.Serve(l) })
		status, body := readRawResponse(t, conn, raw)
		if got := fmt.Sprint(status, " ", body); !strings.HasPrefix(got, want[:4]) || !strings.Contains(got, want[4:]) {
			t.Errorf("%.40q: %s", raw, got)
		}
		_ = server.Close()
		serving.Wait()
	}
	requireStatus(t, doRequest(t, h, newRequest("GET", "/v1/buckets/default/keys/d", "")), 404)
}

// Bodies being received share one budget, which is released however a request ends. Large bodies leave space for small
// ones.
func TestBudget_LimitsRequestBodies(t *testing.T) {
	must.SkipUnlessLong(t)
	server := must.Get(api.New(api.Options{Keys: &fakeNode{}, Admin: &fakeNode{}, MaxBodies: 16 << 10}))(t)
	var slow sync.WaitGroup
	var feeds []*io.PipeWriter
	for range 3 {
		body, feed := io.Pipe()
		held := newRequest("PUT", key, "x")
		held.Body, held.ContentLength = body, 4<<10
		slow.Go(func() { doRequest(t, server, held) })
		if _, err := feed.Write([]byte("x")); err != nil { // the server is now reading this body
			t.Fatal(err)
		}
		feeds = append(feeds, feed)
	}
	chunked := newRequest("PUT", key, strings.Repeat("x", 4<<10))
	chunked.ContentLength = -1
	for _, r := range []*http.Request{newRequest("PUT", key, strings.Repeat("x", 4<<10)), chunked} {
		if p := decodeProblem(t, requireStatus(t, doRequest(t, server, r), 503)); p.Code != "overload" || p.Outcome != "none" {
			t.Errorf("problem %+v", p)
		}
	}
	requireStatus(t, doRequest(t, server, newRequest("PUT", key, strings.Repeat("x", 2<<10))), 204)
	for _, feed := range feeds {
		if err := feed.Close(); err != nil { // truncates the body
			t.Fatal(err)
		}
	}
	slow.Wait()
	requireStatus(t, doRequest(t, server, newRequest("PUT", key, strings.Repeat("x", 8<<10))), 204)
}

// Errors from net/http go to the node's log instead of standard error.
func TestSocket_ErrorLog(t *testing.T) {
	var mu sync.Mutex
	var log bytes.Buffer
	panics := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic("planted") })
	server, conn := listenAndDial(t, panics, slog.New(slog.NewTextHandler(&lockedWriter{&mu, &log}, nil)))
	must.Get(io.WriteString(conn, "GET / HTTP/1.1\r\nHost: x\r\n\r\n"))(t)
	if _, err := io.ReadAll(conn); err != nil { // the connection is closed after the log is written
		t.Fatal(err)
	}
	mu.Lock()
	defer mu.Unlock()
	if !strings.Contains(log.String(), "planted") {
		t.Errorf("log: %s", &log)
	}
	if server.ReadHeaderTimeout == 0 || server.ReadTimeout == 0 || server.WriteTimeout == 0 || server.IdleTimeout == 0 || server.MaxHeaderBytes == 0 {
		t.Error("a server limit is not set")
	}
}

type lockedWriter struct {
	mu *sync.Mutex
	w  io.Writer
}

func (l *lockedWriter) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.w.Write(b)
}

// Many clients send the whole body before they read, and must still see the error response.
func TestSocket_DiscardsRejectedBody(t *testing.T) {
	h := openNode(t).Handler()
	for name, c := range map[string]struct {
		path   string
		size   int
		status int
	}{
		"value over the limit": {"k", 20 << 20, http.StatusRequestEntityTooLarge},
		"invalid parameter":    {"k?w=7x", 8 << 20, http.StatusBadRequest},
	} {
		t.Run(name, func(t *testing.T) {
			_, conn := listenAndDial(t, h, slog.New(slog.DiscardHandler))
			head := fmt.Sprintf("PUT /v1/buckets/default/keys/%s HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n", c.path, c.size)
			if _, err := io.WriteString(conn, head+strings.Repeat("x", c.size)); err != nil {
				t.Fatalf("write failed before the response could be read: %v", err)
			}
			if status, body := rawRoundTrip(t, conn, "", false); status != c.status {
				t.Errorf("status %d, want %d: %s", status, c.status, body)
			}
		})
	}
}

// A node that closed the connection with an unread body would reset it, and a proxy that is still sending would report
// that instead of the response.
func TestBody_IsDiscardedBeforeClose(t *testing.T) {
	for name, lines := range map[string]string{
		"HTTP/1.0, as from nginx": "HTTP/1.0",
		"without keep-alive":      "HTTP/1.1\r\nConnection: close",
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const size = 100 << 10
				conn := api.DialPipe(t, api.NewServer(openNode(t).Handler(), slog.New(slog.DiscardHandler)))
				head := fmt.Sprintf("PUT /v1/buckets/default/keys/k?w=7x %s\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n", lines, size)
				if status, body := rawRoundTrip(t, conn, head, false); status != http.StatusBadRequest {
					t.Errorf("status %d, want 400: %s", status, body)
				}

				if n, err := conn.Write(make([]byte, size)); err != nil {
					t.Errorf("the node has read only %d bytes of the body: %v", n, err)
				}
			})
		})
	}
}

func TestBody_ReadTimeout(t *testing.T) {
	h := openNode(t).Handler()
	for method, path := range map[string]string{"PUT": "/v1/buckets/default/keys/k", "PATCH": "/v1/buckets/default/keys/k", "POST": batchPath} {
		r := newRequest(method, path, "value", "Content-Type", wire.MergePatch)
		r.Body = io.NopCloser(iotest.ErrReader(os.ErrDeadlineExceeded))
		if body := requireStatus(t, doRequest(t, h, r), http.StatusRequestTimeout).body; !strings.Contains(body, `"slow_body"`) || !strings.Contains(body, `"outcome":"none"`) {
			t.Errorf("%s returned %s", method, body)
		}
	}
}

func skipUnlessHangupDetected(t *testing.T) {
	t.Helper()
	if runtime.GOOS == "windows" {
		t.Skip("hangup detection is not supported on this platform")
	}
}

// loopbackPair returns both ends of a loopback TCP connection.
func loopbackPair(t *testing.T) (client *net.TCPConn, server net.Conn) {
	t.Helper()
	l := must.Get((&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0"))(t)
	defer l.Close() //nolint:errcheck // the connection is established by then
	conn := must.Get((&net.Dialer{}).DialContext(t.Context(), "tcp", l.Addr().String()))(t)
	server = must.Get(l.Accept())(t)
	client, ok := conn.(*net.TCPConn)
	if !ok {
		t.Fatalf("dialled a %T", conn)
	}
	t.Cleanup(func() { _, _ = client.Close(), server.Close() })
	return client, server
}

func TestHangup_Detected(t *testing.T) {
	skipUnlessHangupDetected(t)
	next := func(c *net.TCPConn) error { _, err := io.WriteString(c, "GET / HTTP/1.1\r\n\r\n"); return err }
	for name, test := range map[string]struct {
		act  func(*net.TCPConn) error
		want bool
	}{
		"still waiting":         {func(*net.TCPConn) error { return nil }, false},
		"sent the next request": {next, false},
		"full close":            {(*net.TCPConn).Close, true},
		"half close":            {(*net.TCPConn).CloseWrite, true},
		"connection reset":      {func(c *net.TCPConn) error { return errors.Join(c.SetLinger(0), c.Close()) }, true},
		"reset after sending":   {func(c *net.TCPConn) error { return errors.Join(next(c), c.SetLinger(0), c.Close()) }, true},
	} {
		t.Run(name, func(t *testing.T) {
			if name == "reset after sending" && runtime.GOOS != "linux" {
				t.Skip("only Linux reports a reset ahead of unread data")
			}
			client, server := loopbackPair(t)
			plain := api.ConnContext(t.Context(), server)
			wrapped := api.ConnContext(t.Context(), tls.Server(server, &tls.Config{MinVersion: tls.VersionTLS13}))

			// Some systems deliver loopback packets only after the call has returned.
			must.Do(t, test.act(client))
			for deadline := time.Now().Add(10 * time.Second); test.want && !request.HungUp(plain) && time.Now().Before(deadline); {
				time.Sleep(time.Millisecond)
			}

			if got := request.HungUp(plain); got != test.want {
				t.Errorf("hung up: %t, want %t", got, test.want)
			}
			if got := request.HungUp(wrapped); got != test.want {
				t.Errorf("hung up, with TLS: %t, want %t", got, test.want)
			}
			if n := testing.AllocsPerRun(100, func() { request.HungUp(plain) }); n > 0 {
				t.Errorf("HungUp allocates %v times", n)
			}
		})
	}
}

// Admin requests from a client that has hung up are dropped too. A delayed drop could otherwise hit a newer bucket of
// the same name.
func TestHangup_DropsAdminRequests(t *testing.T) {
	node := openNode(t)
	for _, r := range []*http.Request{
		newRequest(http.MethodPut, "/v1/buckets/late", ""), newRequest(http.MethodDelete, "/v1/buckets/default", ""),
	} {
		w := httptest.NewRecorder()
		node.Handler().ServeHTTP(w, r.WithContext(request.WithConnection(t.Context(), func() bool { return true })))
		if w.Header().Get(problem.Header) != "canceled" {
			t.Errorf("%s %s: %d %s", r.Method, r.URL, w.Code, w.Body)
		}
	}
	w := httptest.NewRecorder()
	node.Handler().ServeHTTP(w, newRequest(http.MethodGet, "/v1/buckets", ""))
	if body := w.Body.String(); !strings.Contains(body, `"default"`) || strings.Contains(body, `"late"`) {
		t.Errorf("buckets afterwards: %s", body)
	}
}

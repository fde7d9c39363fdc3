package quick

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/api/internal/inbound"
	"github.com/hengedb/henge/internal/testutil/must"
)

// transcript records the requests that the handler saw on a connection, and the bytes that the client received.
type transcript struct {
	seen      []string
	responses []byte
}

// recordingHandler records each request, and chooses its response by the query string.
func recordingHandler(seen *[]string) http.Handler {
	var mu sync.Mutex
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		var header []string
		for _, name := range slices.Sorted(maps.Keys(r.Header)) {
			header = append(header, fmt.Sprintf("%s=%q", name, r.Header[name]))
		}
		mu.Lock()
		*seen = append(*seen, fmt.Sprintf("%s %q %q %q host %q, length %d, body %q %v, %s, %s", r.Method, r.URL.Path, r.URL.RawPath, r.URL.RawQuery,
			r.Host, r.ContentLength, body, err, header, r.RequestURI))
		mu.Unlock()
		switch query := r.URL.Query(); {
		case query.Has("none"):
			w.Header().Set("Content-Length", "0")
			w.WriteHeader(http.StatusNoContent)
		case query.Has("same"):
			w.WriteHeader(http.StatusNotModified)
		case query.Has("typed"):
			w.Header()["X-Two\nLines"] = []string{"a"}
			w.Header().Set("X-Value", "a\r\nb")
			w.Header().Set("Content-Type", "a/b")
			w.Header().Set("Content-Length", "5")
			w.WriteHeader(http.StatusAccepted)
			_, _ = w.Write([]byte("value"))
		case query.Has("large"):
			w.Header().Set("Content-Length", fmt.Sprint(3*maxBufferedBody))
			_, _ = w.Write([]byte("v"))
			_, _ = w.Write(bytes.Repeat([]byte("v"), 3*maxBufferedBody-1))
		case query.Has("last"):
			w.Header().Set("Connection", "close")
		case query.Has("short"):
			w.Header().Set("Content-Length", "5")
			_, _ = w.Write([]byte("abc"))
		case query.Has("long"):
			w.Header().Set("Content-Length", "3")
			_, _ = w.Write([]byte("abc"))
			_, _ = w.Write([]byte("de"))
		case query.Has("silent"):
		default:
			_, _ = fmt.Fprintf(w, "<html>%s", r.URL.Path)
		}
	})
}

// runTranscript sends input to a server, on the fast path or directly to net/http.
func runTranscript(t testing.TB, fastPath bool, input []byte) transcript {
	t.Helper()
	var s transcript
	server := &http.Server{
		Handler: recordingHandler(&s.seen), IdleTimeout: time.Minute, WriteTimeout: time.Minute, ReadHeaderTimeout: time.Minute, MaxHeaderBytes: 128 << 10,
	}
	l, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	quick := &Lane{
		Server: server, Ended: func() { close(ended) }, HungUp: func(context.Context) bool { return false },
		Takes: func(target string) bool { return strings.HasPrefix(target, "/keys/") },
	}
	client, err := (&net.Dialer{}).DialContext(t.Context(), "tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	accepted, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	if fastPath {
		quick.Take(accepted)
	} else {
		_ = server.Serve(&oneConnListener{conn: accepted})
	}
	if _, err := client.Write(input); err != nil {
		t.Fatal(err)
	}
	if tcp, ok := client.(*net.TCPConn); !ok || tcp.CloseWrite() != nil {
		t.Fatal("cannot half-close the connection")
	}
	s.responses, _ = io.ReadAll(client) // ends with EOF or a reset
	_ = client.Close()
	_ = server.Close()
	_ = quick.Close()
	_ = l.Close()
	return s
}

// withoutDate removes the Date headers.
func withoutDate(responses []byte) string {
	var lines []string
	for line := range strings.Lines(string(responses)) {
		if !strings.HasPrefix(line, "Date: ") {
			lines = append(lines, line)
		}
	}
	return strings.Join(lines, "")
}

// seedRequests holds both typical and malformed requests.
var seedRequests = []string{
	"GET /keys/a HTTP/1.1\r\nHost: x_1\r\n\r\n",
	"GET /keys/a%2Fb?r=1 HTTP/1.1\r\nHost: x:80\r\nUser-Agent: curl/8\r\nAccept: */*\r\n\r\nGET /keys/c HTTP/1.1\r\nhost: x\r\n\r\n",
	"PUT /keys/a HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\nContent-Type: text/plain\r\nhenge-meta-a: \t b \r\nHenge-Meta-A: c\r\n\r\nvaluePUT /keys/b?none HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\n\r\n",
	"HEAD /keys/a HTTP/1.1\r\nHost: x\r\n\r\nHEAD /keys/a?typed HTTP/1.1\r\nHost: x\r\n\r\nHEAD /keys/a?silent HTTP/1.1\r\nHost: x\r\n\r\n",
	"GET /keys/a?typed HTTP/1.1\r\nHost: x\r\nConnection: keep-alive\r\n\r\nGET /keys/a?same HTTP/1.1\r\nHost: x\r\n\r\nGET /keys/a?silent HTTP/1.1\r\nHost: x\r\n\r\n",
	"GET /keys/a?short HTTP/1.1\r\nHost: x\r\n\r\nGET /keys/b HTTP/1.1\r\nHost: x\r\n\r\n",
	"GET /keys/a?long HTTP/1.1\r\nHost: x\r\n\r\nGET /keys/b HTTP/1.1\r\nHost: x\r\n\r\n",
	"GET /keys/a?last HTTP/1.1\r\nHost: x\r\n\r\nGET /keys/b HTTP/1.1\r\nHost: x\r\n\r\n",
	"GET /keys/a?large HTTP/1.1\r\nHost: x\r\n\r\nDELETE /keys/a HTTP/1.1\r\nHost: x\r\n\r\n",
	"GET /keys/a HTTP/1.1\r\nHost: x\r\n\r\nGET /other HTTP/1.1\r\nHost: x\r\n\r\nGET /keys/a HTTP/1.1\r\nHost: x\r\n\r\n",
	"PUT /keys/a HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n",
	"PUT /keys/a HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\nContent-Length: 5\r\n\r\nvalue",
	"PUT /keys/a HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
	"PUT /keys/a HTTP/1.1\r\nHost: x\r\nContent-Length: +5\r\n\r\nvalue",
	"PUT /keys/a HTTP/1.1\r\nHost: x\r\nContent-Length: 9\r\n\r\nvalue",
	"PUT /keys/a HTTP/1.1\r\nHost: x\r\nExpect: 100-continue\r\nContent-Length: 5\r\n\r\nvalue",
	"GET /keys/a HTTP/1.1\r\n\r\n", "GET /keys/a HTTP/1.1\r\nHost: x\r\nHost: y\r\n\r\n", "GET /keys/a HTTP/1.0\r\nHost: x\r\n\r\n",
	"GET /keys/%zz HTTP/1.1\r\nHost: x\r\n\r\n", "GET /keys/a b HTTP/1.1\r\nHost: x\r\n\r\n", "GET /keys/a\x00 HTTP/1.1\r\nHost: x\r\n\r\n",
	"GET /keys/a HTTP/1.1\r\nHost: x\r\nA : b\r\n\r\n", "GET /keys/a HTTP/1.1\r\nHost: x\r\n A: b\r\n\r\n", "GET /keys/a HTTP/1.1\r\nHost: x\r\nA: b\n\r\n\r\n",
	"GET /keys/a HTTP/1.1\r\nHost: x\r\nA: b\r\n folded\r\n\r\n", "GET /keys/a HTTP/1.1\r\nHost: x\r\nA: \x01\r\n\r\n", "GET /keys/a HTTP/1.1\r\nHost: x/\r\n\r\n",
	"GET /keys/a HTTP/1.1\nHost: x\n\n", "\r\nGET /keys/a HTTP/1.1\r\nHost: x\r\n\r\n", "GET http://y/keys/a HTTP/1.1\r\nHost: x\r\n\r\n", "GET /keys/a", "", "HEAD /keys/a HTTP/1.1\r\nHost: x\r\n\r\n00",
	"GET /keys/a HTTP/1.1\r\nHost: x\r\nPragma: no-cache\r\nA_b: c\r\n\r\n", "GET /keys/a HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n",
	"POST /keys/a HTTP/1.1\r\nHost: x\r\nHenge-Method: PUT\r\nContent-Length: 1\r\n\r\nvPOST /keys/a HTTP/1.1\r\nHost: x\r\n\r\n",
	"POST /keys/a HTTP/1.1\r\nHost: x\r\nHenge-Method: DELETE\r\n\r\n\r\nGET /keys/a HTTP/1.1\r\nHost: x\r\n\r\n",
}

// Neither the client nor the handler can distinguish the fast path from net/http.
func FuzzLane_MatchesNetHTTP(f *testing.F) {
	for _, input := range seedRequests {
		f.Add([]byte(input))
	}
	f.Fuzz(func(t *testing.T, input []byte) {
		want, got := runTranscript(t, false, input), runTranscript(t, true, input)
		if !slices.Equal(got.seen, want.seen) {
			t.Errorf("%q\nthe handler sees\n%s\nbut with net/http\n%s", input, strings.Join(got.seen, "\n"), strings.Join(want.seen, "\n"))
		}
		if withoutDate(got.responses) != withoutDate(want.responses) {
			t.Errorf("%q\nthe client gets\n%s\nbut with net/http\n%s", input, got.responses, want.responses)
		}
	})
}

// Requests from common HTTP clients qualify for the fast path.
func TestParseRequest_CommonClients(t *testing.T) {
	for client, input := range map[string]string{
		"curl":            "GET /keys/a HTTP/1.1\r\nHost: 127.0.0.1:7480\r\nUser-Agent: curl/8.14.1\r\nAccept: */*\r\n\r\n",
		"curl -T":         "PUT /keys/a HTTP/1.1\r\nHost: localhost:7480\r\nUser-Agent: curl/8.14.1\r\nAccept: */*\r\nContent-Length: 5\r\n\r\nvalue",
		"Go":              "PUT /keys/a HTTP/1.1\r\nHost: [::1]:7480\r\nUser-Agent: Go-http-client/1.1\r\nContent-Length: 5\r\nAccept-Encoding: gzip\r\n\r\nvalue",
		"Go in compose":   "GET /keys/a HTTP/1.1\r\nHost: henge_1:8080\r\n\r\n",
		"Python requests": "DELETE /keys/a HTTP/1.1\r\nHost: n1\r\nUser-Agent: python-requests/2.32.3\r\nAccept-Encoding: gzip, deflate\r\nAccept: */*\r\nConnection: keep-alive\r\nContent-Length: 0\r\n\r\n",
		"Henge's Python":  "POST /keys/a HTTP/1.1\r\nUser-Agent: henge-python\r\nHost: n1\r\nHenge-Method: PUT\r\nContent-Length: 5\r\n\r\nvalue",
		"Node fetch":      "GET /keys/a HTTP/1.1\r\nhost: n1:7480\r\nconnection: keep-alive\r\naccept: */*\r\naccept-language: *\r\nsec-fetch-mode: cors\r\nuser-agent: node\r\naccept-encoding: gzip, deflate\r\n\r\n",
	} {
		if _, used, v := parseRequest([]byte(input), &inbound.Request{}, func(string) bool { return true }); v != parseComplete || used != len(input) {
			t.Errorf("%s: %v, %d of %d bytes used", client, v, used, len(input))
		}
	}
}

// A partly received simple request is never classified as unsupported.
func TestParseRequest_Partial(t *testing.T) {
	input := []byte(seedRequests[2])
	for size := 1; size <= len(input); size += 7 {
		blank, takes := &inbound.Request{}, func(string) bool { return true }
		for n := 0; n < len(input); n += size {
			r, used, v := parseRequest(input[:n], blank, takes)
			if v == parseUnsupported || v == parseComplete && (used > n || r.Method != http.MethodPut) {
				t.Fatalf("of %d bytes: %v, %d used", n, v, used)
			}
		}
	}
}

// Lines may end in a bare LF (RFC 9112, 2.2). Such a request must go to net/http immediately, because the CRLF that the
// fast path waits for never arrives.
func TestParseRequest_BareLF(t *testing.T) {
	for input, want := range map[string]parseResult{
		"GET /keys/a HTTP/1.1\nHost: x\n\n": parseUnsupported, "GET /keys/a HTTP/1.1\r\nHost: x\n": parseUnsupported, "\n": parseUnsupported,
		"GET /keys/a HTTP/1.1\r\nHost: x\r": parseIncomplete, "GET /keys/a HTTP/1.1\r\n": parseIncomplete,
	} {
		if _, _, v := parseRequest([]byte(input), &inbound.Request{}, func(string) bool { return true }); v != want {
			t.Errorf("%q: %v, want %v", input, v, want)
		}
	}
}

// A request that pauses after its first bytes is served, even on a connection that has been used.
func TestLane_PauseWithinRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := &http.Server{IdleTimeout: time.Minute, WriteTimeout: time.Minute, Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})}
		lane := &Lane{Server: server, Ended: func() {}, HungUp: func(context.Context) bool { return false }, Takes: func(string) bool { return true }}
		client, theirs := net.Pipe()
		lane.Take(theirs)
		responses := bufio.NewReader(client)
		for _, input := range []string{"GET /a HTTP/1.1\r\nHost: x\r\n\r\n", "PUT /a HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\nv"} {
			for _, part := range []string{input[:3], input[3:]} {
				if _, err := io.WriteString(client, part); err != nil {
					t.Fatal(err)
				}
				if responses.Buffered() == 0 && input[0] == 'P' {
					time.Sleep(partialRequestTimeout * 3 / 2)
				}
			}
			resp, err := http.ReadResponse(responses, nil)
			if err != nil {
				t.Fatalf("%q: %v", input, err)
			}
			if err := resp.Body.Close(); err != nil {
				t.Error(err)
			}
		}
		if err := errors.Join(client.Close(), server.Close()); err != nil {
			t.Error(err)
		}
	})
}

// A panic in the handler closes the connection and is logged.
func TestLane_PanicClosesConn(t *testing.T) {
	var log bytes.Buffer
	server := &http.Server{
		IdleTimeout: time.Minute, WriteTimeout: time.Minute, ErrorLog: slog.NewLogLogger(slog.NewTextHandler(&log, nil), slog.LevelWarn),
		Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/a" {
				panic("a bug")
			}
		}),
	}
	ended := make(chan struct{})
	lane := &Lane{Server: server, Ended: func() { close(ended) }, HungUp: func(context.Context) bool { return false }, Takes: func(string) bool { return true }}
	client, theirs := net.Pipe()
	lane.Take(theirs)
	if _, err := io.WriteString(client, "GET /b HTTP/1.1\r\nHost: x\r\n\r\nGET /a HTTP/1.1\r\nHost: x\r\n\r\nGET /c HTTP/1.1\r\nHost: x\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	if all, err := io.ReadAll(client); err != nil || bytes.Count(all, []byte("HTTP/1.1 200 OK")) != 1 {
		t.Errorf("the client read %q, %v; want the first response, then EOF", all, err)
	}
	<-ended
	if !strings.Contains(log.String(), "a bug") {
		t.Errorf("the log has %q", log.String())
	}
}

// A write timeout in the middle of a response closes the connection, because nothing may follow a truncated body.
func TestLane_TruncatedResponseClosesConn(t *testing.T) {
	server := &http.Server{IdleTimeout: time.Minute, WriteTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", fmt.Sprint(2*maxBufferedBody))
		_, _ = w.Write(make([]byte, maxBufferedBody+1))
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now())
		_, _ = w.Write(make([]byte, maxBufferedBody-1))
	})}
	ended := make(chan struct{})
	lane := &Lane{Server: server, Ended: func() { close(ended) }, HungUp: func(context.Context) bool { return false }, Takes: func(string) bool { return true }}
	client, theirs := net.Pipe()
	lane.Take(theirs)
	go func() {
		_, _ = io.WriteString(client, "GET /a HTTP/1.1\r\nHost: x\r\n\r\nGET /b HTTP/1.1\r\nHost: x\r\n\r\n")
	}()
	all, err := io.ReadAll(client)
	if err != nil || bytes.Count(all, []byte("HTTP/1.1 200 OK")) != 1 {
		t.Errorf("the client read %d bytes with %d responses, %v", len(all), bytes.Count(all, []byte("HTTP/1.1 200 OK")), err)
	}
	<-ended
}

// A request is canceled when its client hangs up.
func TestLane_CanceledOnHangup(t *testing.T) {
	var gone atomic.Bool
	server := &http.Server{IdleTimeout: time.Minute, WriteTimeout: time.Minute, Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		gone.Store(true)
		<-r.Context().Done()
	})}
	ended := make(chan struct{})
	lane := &Lane{Server: server, Ended: func() { close(ended) }, HungUp: func(context.Context) bool { return gone.Load() }, Takes: func(string) bool { return true }}
	client, theirs := net.Pipe()
	lane.Take(theirs)
	if _, err := io.WriteString(client, "GET /a HTTP/1.1\r\nHost: x\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	if err := client.Close(); err != nil {
		t.Fatal(err)
	}
	<-ended
}

// Shutdown closes idle connections immediately, and waits for the response on a busy one.
func TestShutdown_FinishesRequestsInFlight(t *testing.T) {
	must.SkipUnlessLong(t)
	at, on := make(chan struct{}), make(chan struct{})
	server := &http.Server{IdleTimeout: time.Minute, WriteTimeout: time.Minute, ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		close(at)
		<-on
	})}
	ended := make(chan struct{}, 2)
	lane := &Lane{Server: server, Ended: func() { ended <- struct{}{} }, HungUp: func(context.Context) bool { return false }, Takes: func(string) bool { return true }}
	busy, theirs := net.Pipe()
	idle, other := net.Pipe()
	lane.Take(theirs)
	lane.Take(other)

	if _, err := io.WriteString(busy, "GET /a HTTP/1.1\r\nHost: x\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	<-at

	down := make(chan error, 1)
	go func() { down <- lane.Shutdown(t.Context()) }()
	if _, err := idle.Read(make([]byte, 1)); err == nil {
		t.Error("the idle connection is still open")
	}
	<-ended
	select {
	case err := <-down:
		t.Fatalf("Shutdown returned before the response: %v", err)
	default:
	}

	close(on)
	response, err := http.ReadResponse(bufio.NewReader(busy), nil)
	if err != nil || !response.Close {
		t.Errorf("response %+v, %v; want Connection: close", response, err)
	}
	if err := response.Body.Close(); err != nil {
		t.Error(err)
	}

	<-ended
	if err := <-down; err != nil {
		t.Error(err)
	}
}

// One search serves many evictions, which skip the connections that have been used or closed since.
func TestLane_LongestReusesSearch(t *testing.T) {
	l := &Lane{conns: make(map[*conn]struct{})}
	conns := make([]*conn, 8)
	for since := 1; since < len(conns); since++ {
		raw, _ := net.Pipe()
		conns[since] = &conn{Conn: raw}
		conns[since].idleSince.Store(int64(since))
		l.conns[conns[since]] = struct{}{}
	}
	if allocs := testing.AllocsPerRun(100, func() { l.Longest() }); allocs > 1 {
		t.Errorf("%v allocations per call, want only that of the result", allocs)
	}

	conns[1].markBusy()
	conns[3].idleSince.Store(9)
	delete(l.conns, conns[5])

	var evicted []int64
	for end, since := l.Longest(); end != nil; end, since = l.Longest() {
		evicted = append(evicted, since.UnixNano())
		end()
	}
	if want := []int64{2, 4, 6, 7, 9}; !slices.Equal(evicted, want) {
		t.Errorf("evicted the connections idle since %v, want %v", evicted, want)
	}
}

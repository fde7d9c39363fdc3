package quick

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"log"
	"maps"
	"net"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/must"
)

// frameClient is the client side of a framed connection.
type frameClient struct {
	net.Conn
	in   []byte
	lane *Lane
}

// dialFramed serves h on a new Lane, connects to it and upgrades to frames.
func dialFramed(t testing.TB, h http.HandlerFunc) *frameClient {
	t.Helper()
	server := &http.Server{IdleTimeout: time.Hour, WriteTimeout: time.Minute, ReadHeaderTimeout: time.Minute, ErrorLog: log.New(io.Discard, "", 0), Handler: h}
	ended := make(chan struct{})
	lane := &Lane{Server: server, Ended: func() { close(ended) }, HungUp: func(context.Context) bool { return false }, Takes: func(string) bool { return true }}
	client, theirs := net.Pipe()
	lane.Take(theirs)
	t.Cleanup(func() {
		_ = client.Close()
		<-ended
		_ = lane.Close()
	})
	if _, err := io.WriteString(client, wire.Upgrade); err != nil {
		t.Fatal(err)
	}
	reply := make([]byte, len(wire.Upgraded))
	if _, err := io.ReadFull(client, reply); err != nil || string(reply) != wire.Upgraded {
		t.Fatalf("%q, %v", reply, err)
	}
	return &frameClient{Conn: client, lane: lane}
}

func appendRequestFrame(b []byte, id uint32, alone bool, request string) []byte {
	return wire.AppendFrame(b, id, alone, func(b []byte) []byte { return append(b, request...) })
}

func getRequest(path string) string { return "GET " + path + " HTTP/1.1\r\nHost: x\r\n\r\n" }

// nextFrame reads one response frame.
func (c *frameClient) nextFrame() (wire.Frame, error) {
	for {
		f, size, err := wire.ReadFrame(c.in)
		if size > 0 || err != nil {
			c.in = c.in[size:]
			return f, err
		}
		b := make([]byte, 4<<10)
		n, err := c.Read(b)
		if c.in = append(c.in, b[:n]...); err != nil {
			return f, err
		}
	}
}

// readResponses reads n responses, and returns their status and body by frame ID.
func (c *frameClient) readResponses(t testing.TB, n int) map[uint32]string {
	t.Helper()
	all, raw := make(map[uint32]string), make(map[uint32][]byte)
	for len(all) < n {
		f, err := c.nextFrame()
		if err != nil {
			t.Fatalf("after %d responses: %v", len(all), err)
		}
		if raw[f.ID] = append(raw[f.ID], f.Data...); f.Flag {
			continue
		}
		response, err := http.ReadResponse(bufio.NewReader(bytes.NewReader(raw[f.ID])), nil)
		if err != nil {
			t.Fatalf("%q: %v", raw[f.ID], err)
		}
		body, err := io.ReadAll(response.Body)
		if err != nil {
			t.Fatal(err)
		}
		_ = response.Body.Close()
		all[f.ID] = fmt.Sprint(response.StatusCode, " ", string(body))
	}
	return all
}

// A slow request does not delay the responses to later ones, and each handler sees its own request's body.
func TestFrames_OutOfOrderResponses(t *testing.T) {
	on := make(chan struct{})
	c := dialFramed(t, func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if r.URL.Path == "/slow" {
			<-on
		}
		_, _ = fmt.Fprint(w, r.URL.Path, string(body), err)
	})
	input := appendRequestFrame(nil, 1, false, getRequest("/slow"))
	for id := uint32(2); id < 9; id++ {
		input = appendRequestFrame(input, id, false, fmt.Sprintf("PUT /%d HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\n-%d", id, id))
	}
	go func() { // send in small writes, so that later reads overwrite the input buffer
		for len(input) > 0 {
			n, _ := c.Write(input[:min(len(input), 100)])
			input = input[n:]
		}
	}()
	for id, got := range c.readResponses(t, 7) {
		if want := fmt.Sprintf("200 /%d-%d<nil>", id, id); got != want {
			t.Errorf("response %d is %q, want %q", id, got, want)
		}
	}
	close(on)
	if got := c.readResponses(t, 1)[1]; got != "200 /slow<nil>" {
		t.Errorf("slow response: %q", got)
	}
}

// Headers are sanitized as by net/http, so that user input cannot inject a header.
func TestHeader_MatchesNetHTTP(t *testing.T) {
	for name, tc := range map[string]struct {
		set   []headerField // set first, with SetHeader
		asMap http.Header   // set afterwards, through the map
	}{
		"fields":     {set: []headerField{{"Spaced", " a\t"}, {"Plain", "old"}, {"Empty", ""}, {"Utf8", "é"}, {"Plain", "a b"}}},
		"line break": {set: []headerField{{"Plain", "a"}, {"Broken", "a\r\nInjected: b"}}},
		"map": {
			set:   []headerField{{"Plain", "a"}, {"Twice", "old"}},
			asMap: http.Header{"Twice": {"a", "b"}, "None": {}, "Broken": {"a\r\nInjected: b"}, "Bad\r\nName": {"a"}},
		},
	} {
		w, header := &responseWriter{framed: &framedConn{}}, http.Header{}
		early := w.Header()                      // a handler may keep the map from before SetHeader
		w.SetHeader("Cache-Control", "no-store") // omitted from frames
		for _, f := range tc.set {
			w.SetHeader(f.name, f.value)
			header.Set(f.name, f.value)
		}
		maps.Copy(early, tc.asMap)
		maps.Copy(header, tc.asMap)

		var want bytes.Buffer
		must.Do(t, header.Write(&want))
		if got := string(w.header.appendTo(nil, w.omitsHeader)); got != want.String() {
			t.Errorf("%s: got header %q, want %q", name, got, &want)
		}
	}
}

// A frame that is not a simple request gets a 400, and the connection stays open. An oversized frame closes it.
func TestFrames_Invalid(t *testing.T) {
	c := dialFramed(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "seen") })
	for i, input := range []string{"", "no HTTP", getRequest("/a") + getRequest("/b"), "GET /a HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n", "PUT /a HTTP/1.1\r\nHost: x\r\nContent-Length: 9\r\n\r\nv"} {
		for _, alone := range []bool{false, true} {
			if _, err := c.Write(appendRequestFrame(nil, uint32(i), alone, input)); err != nil {
				t.Fatal(err)
			}
			if got := c.readResponses(t, 1)[uint32(i)]; !strings.HasPrefix(got, "400 ") || !strings.Contains(got, "send it as HTTP") {
				t.Errorf("%q: %s", input, got)
			}
		}
	}
	if _, err := c.Write(appendRequestFrame(nil, 9, true, getRequest("/a"))); err != nil {
		t.Fatal(err)
	}
	if got := c.readResponses(t, 1)[9]; got != "200 seen" {
		t.Errorf("valid frame after invalid ones: %q", got)
	}
	if _, err := c.Write([]byte("\xff\xff\xff\xff\x00\x00\x00\x01")); err != nil {
		t.Fatal(err)
	}
	if f, err := c.nextFrame(); err == nil {
		t.Errorf("a 4 GiB frame got the response %+v", f)
	}
}

// Declaring a large frame without sending it does not make the server allocate its size.
func TestFrames_DeclaredSizeAllocatesNothing(t *testing.T) {
	const conns = 200
	var before, after runtime.MemStats
	all := make([]*frameClient, conns)
	for i := range all {
		all[i] = dialFramed(t, func(http.ResponseWriter, *http.Request) {})
	}
	runtime.ReadMemStats(&before)
	for _, c := range all {
		if _, err := c.Write([]byte("\x00\x01\x00\x00\x00\x00\x00\x01GET /")); err != nil {
			t.Fatal(err)
		}
	}
	runtime.ReadMemStats(&after)
	if each := (after.TotalAlloc - before.TotalAlloc) / conns; each > 2*initialBufferSize {
		t.Errorf("13 bytes of a 64 KiB frame allocated %d bytes", each)
	}
}

// A client that does not read its responses has a bounded number of requests in flight.
func TestFrames_Backpressure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var seen atomic.Int64
		c := dialFramed(t, func(w http.ResponseWriter, _ *http.Request) {
			seen.Add(1)
			_, _ = w.Write(make([]byte, maxBufferedBody))
		})
		go func() {
			for id := uint32(0); ; id++ {
				if _, err := c.Write(appendRequestFrame(nil, id, false, getRequest("/a"))); err != nil {
					return
				}
			}
		}()
		synctest.Wait()
		if n := seen.Load(); n < maxInFlight || n > maxInFlight+3*maxBufferSize/maxBufferedBody {
			t.Errorf("%d requests were handled, want about %d", n, maxInFlight)
		}
		c.readResponses(t, 2*maxInFlight) // reading unblocks the server
	})
}

// Requests are canceled when their client disconnects.
func TestFrames_CanceledOnDisconnect(t *testing.T) {
	var at, gone sync.WaitGroup
	at.Add(3)
	gone.Add(3)
	c := dialFramed(t, func(_ http.ResponseWriter, r *http.Request) {
		at.Done()
		<-r.Context().Done()
		gone.Done()
	})
	if _, err := c.Write(appendRequestFrame(appendRequestFrame(appendRequestFrame(nil, 1, false, getRequest("/a")), 2, false, getRequest("/b")), 3, false, getRequest("/c"))); err != nil {
		t.Fatal(err)
	}
	at.Wait()
	_ = c.Close()
	gone.Wait()
}

// Shutdown finishes the requests in flight, sends "Connection: close", and closes the connection.
func TestShutdown_FinishesFramedRequests(t *testing.T) {
	at, on := make(chan struct{}), make(chan struct{})
	c := dialFramed(t, func(http.ResponseWriter, *http.Request) {
		close(at)
		<-on
	})
	if _, err := c.Write(appendRequestFrame(nil, 1, false, getRequest("/a"))); err != nil {
		t.Fatal(err)
	}
	<-at
	down := make(chan error, 1)
	go func() { down <- c.lane.Shutdown(t.Context()) }()
	for !c.lane.shuttingDown.Load() {
		runtime.Gosched()
	}
	close(on)
	if f, err := c.nextFrame(); err != nil || !strings.Contains(string(f.Data), "Connection: close\r\n") {
		t.Errorf("response %q, error %v", f.Data, err)
	}
	if f, err := c.nextFrame(); err == nil {
		t.Errorf("frame after the last response: %+v", f)
	}
	if err := <-down; err != nil {
		t.Error(err)
	}
}

// A client that has sent part of a frame delays Shutdown only briefly.
func TestShutdown_PartialFrame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := dialFramed(t, func(http.ResponseWriter, *http.Request) {})
		synctest.Wait()
		down, began := make(chan error, 1), time.Now()
		go func() { down <- c.lane.Shutdown(t.Context()) }()
		synctest.Wait()
		if _, err := c.Write([]byte("\x00\x00\x00\x05")); err != nil {
			t.Fatal(err)
		}
		if err := <-down; err != nil || time.Since(began) > 2*partialRequestTimeout {
			t.Errorf("Shutdown returned after %v: %v", time.Since(began), err)
		}
	})
}

// Above maxInFlightBytes, further requests wait, and are served once memory is released.
func TestFrames_InFlightMemoryLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const free = 3
		var begun atomic.Int64
		on := make(chan struct{})
		c := dialFramed(t, func(http.ResponseWriter, *http.Request) {
			begun.Add(1)
			<-on
		})
		others := int64(maxInFlightBytes - free*requestOverhead)
		c.lane.inFlightBytes.Add(others)
		var input []byte
		for id := range uint32(2 * free) {
			input = appendRequestFrame(input, id, false, getRequest("/a"))
		}
		if _, err := c.Write(input); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if n := begun.Load(); n != free {
			t.Errorf("%d requests are in flight, want %d", n, free)
		}
		close(on)
		c.readResponses(t, 2*free)
		synctest.Wait()
		if left := c.lane.inFlightBytes.Load() - others; left != 0 {
			t.Errorf("%d bytes are still counted after all responses", left)
		}
	})
}

// No input causes a panic or leaks the connection.
func FuzzFrames(f *testing.F) {
	f.Add(appendRequestFrame(appendRequestFrame(nil, 1, false, getRequest("/a")), 1, true, getRequest("/b")))
	f.Add(appendRequestFrame(nil, 7, false, "PUT /a HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\nv"))
	f.Add([]byte("\x00\x00\x00\x05\x00\x00\x00\x01GET"))
	f.Fuzz(func(t *testing.T, input []byte) {
		c := dialFramed(t, func(w http.ResponseWriter, r *http.Request) { _, _ = io.Copy(w, r.Body) })
		go func() { _, _ = io.Copy(io.Discard, c) }()
		_, _ = c.Write(input) // the Lane may have closed the connection
	})
}

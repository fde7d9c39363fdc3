package quick

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/must"
)

// framed is a client's connection that takes frames.
type framed struct {
	net.Conn
	in   []byte
	lane *Lane
}

// open has a lane serve h, and asks it for frames.
func open(t testing.TB, h http.HandlerFunc) *framed {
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
	answer := make([]byte, len(wire.Upgraded))
	if _, err := io.ReadFull(client, answer); err != nil || string(answer) != wire.Upgraded {
		t.Fatalf("%q, %v", answer, err)
	}
	return &framed{Conn: client, lane: lane}
}

// ask appends a frame with a request.
func ask(b []byte, id uint32, alone bool, request string) []byte {
	return wire.AppendFrame(b, id, alone, func(b []byte) []byte { return append(b, request...) })
}

func get(path string) string { return "GET " + path + " HTTP/1.1\r\nHost: x\r\n\r\n" }

// next returns the next frame of an answer.
func (c *framed) next() (wire.Frame, error) {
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

// answers reads the answers to n requests, by their ids.
func (c *framed) answers(t testing.TB, n int) map[uint32]string {
	t.Helper()
	all, raw := make(map[uint32]string), make(map[uint32][]byte)
	for len(all) < n {
		f, err := c.next()
		if err != nil {
			t.Fatalf("after %d answers: %v", len(all), err)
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

// Each answer goes once it is ready, also past one that waits. Bodies are those of their requests.
func TestAFramesAnswerWaitsForNoOther(t *testing.T) {
	on := make(chan struct{})
	c := open(t, func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if r.URL.Path == "/slow" {
			<-on
		}
		_, _ = fmt.Fprint(w, r.URL.Path, string(body), err)
	})
	words := ask(nil, 1, false, get("/slow"))
	for id := uint32(2); id < 9; id++ {
		words = ask(words, id, false, fmt.Sprintf("PUT /%d HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\n-%d", id, id))
	}
	go func() { // in pieces, so that later reads overwrite earlier ones
		for len(words) > 0 {
			n, _ := c.Write(words[:min(len(words), 100)])
			words = words[n:]
		}
	}()
	for id, got := range c.answers(t, 7) {
		if want := fmt.Sprintf("200 /%d-%d<nil>", id, id); got != want {
			t.Errorf("answer %d is %q, want %q", id, got, want)
		}
	}
	close(on)
	if got := c.answers(t, 1)[1]; got != "200 /slow<nil>" {
		t.Errorf("the slow one is %q", got)
	}
}

// A user's text in a field cannot become another field.
func TestAFrameHasTheFieldsThatNetHTTPWouldWrite(t *testing.T) {
	header := http.Header{
		"Plain": {"a b"}, "Spaced": {" a\t"}, "Empty": {""}, "Twice": {"a", "b"}, "None": {},
		"Broken": {"a\r\nInjected: b"}, "Bad\r\nName": {"a"}, "Utf8": {"é"},
	}
	var got, want bytes.Buffer
	must.Do(t, header.Write(&want))
	header.Set("Cache-Control", "no-store")
	writeFields(&got, header)
	if lines := slices.Sorted(strings.Lines(got.String())); strings.Join(lines, "") != want.String() {
		t.Errorf("the fields are %q, want %q", lines, &want)
	}
}

// A frame without a plain request is refused, and the connection goes on. A frame that is too large ends it.
func TestBadFrames(t *testing.T) {
	c := open(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "seen") })
	for i, words := range []string{"", "no HTTP", get("/a") + get("/b"), "GET /a HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n", "PUT /a HTTP/1.1\r\nHost: x\r\nContent-Length: 9\r\n\r\nv"} {
		for _, alone := range []bool{false, true} {
			if _, err := c.Write(ask(nil, uint32(i), alone, words)); err != nil {
				t.Fatal(err)
			}
			if got := c.answers(t, 1)[uint32(i)]; !strings.HasPrefix(got, "400 ") || !strings.Contains(got, "send it as HTTP") {
				t.Errorf("%q: %s", words, got)
			}
		}
	}
	if _, err := c.Write(ask(nil, 9, true, get("/a"))); err != nil {
		t.Fatal(err)
	}
	if got := c.answers(t, 1)[9]; got != "200 seen" {
		t.Errorf("a good one after them: %q", got)
	}
	if _, err := c.Write([]byte("\xff\xff\xff\xff\x00\x00\x00\x01")); err != nil {
		t.Fatal(err)
	}
	if f, err := c.next(); err == nil {
		t.Errorf("a frame of 4 GiB has the answer %+v", f)
	}
}

// A client that names large frames, and sends little of them, costs little memory.
func TestAFrameTakesNoMemoryBeforeItComes(t *testing.T) {
	const conns = 200
	var before, after runtime.MemStats
	all := make([]*framed, conns)
	for i := range all {
		all[i] = open(t, func(http.ResponseWriter, *http.Request) {})
	}
	runtime.ReadMemStats(&before)
	for _, c := range all {
		if _, err := c.Write([]byte("\x00\x01\x00\x00\x00\x00\x00\x01GET /")); err != nil {
			t.Fatal(err)
		}
	}
	runtime.ReadMemStats(&after)
	if each := (after.TotalAlloc - before.TotalAlloc) / conns; each > 2*firstBuffer {
		t.Errorf("13 bytes of a frame that is to have 64 KiB take %d bytes", each)
	}
}

// A client that does not read its answers has few requests at work.
func TestAClientThatDoesNotReadIsNotServedOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var seen atomic.Int64
		c := open(t, func(w http.ResponseWriter, _ *http.Request) {
			seen.Add(1)
			_, _ = w.Write(make([]byte, mostHeld))
		})
		go func() {
			for id := uint32(0); ; id++ {
				if _, err := c.Write(ask(nil, id, false, get("/a"))); err != nil {
					return
				}
			}
		}()
		synctest.Wait()
		if n := seen.Load(); n < mostAtWork || n > mostAtWork+3*mostBuffer/mostHeld {
			t.Errorf("%d requests were answered, want about %d", n, mostAtWork)
		}
		c.answers(t, 2*mostAtWork) // it reads again
	})
}

// Requests end when their client has gone.
func TestFramesEndWithTheirClient(t *testing.T) {
	var at, gone sync.WaitGroup
	at.Add(3)
	gone.Add(3)
	c := open(t, func(_ http.ResponseWriter, r *http.Request) {
		at.Done()
		<-r.Context().Done()
		gone.Done()
	})
	if _, err := c.Write(ask(ask(ask(nil, 1, false, get("/a")), 2, false, get("/b")), 3, false, get("/c"))); err != nil {
		t.Fatal(err)
	}
	at.Wait()
	_ = c.Close()
	gone.Wait()
}

// A lane that shuts down answers the requests at work, tells the client to use another connection, and ends this one.
func TestShutdownAnswersFrames(t *testing.T) {
	at, on := make(chan struct{}), make(chan struct{})
	c := open(t, func(http.ResponseWriter, *http.Request) {
		close(at)
		<-on
	})
	if _, err := c.Write(ask(nil, 1, false, get("/a"))); err != nil {
		t.Fatal(err)
	}
	<-at
	down := make(chan error, 1)
	go func() { down <- c.lane.Shutdown(t.Context()) }()
	for !c.lane.over.Load() {
		runtime.Gosched()
	}
	close(on)
	if f, err := c.next(); err != nil || !strings.Contains(string(f.Data), "Connection: close\r\n") {
		t.Errorf("the answer is %q, %v", f.Data, err)
	}
	if f, err := c.next(); err == nil {
		t.Errorf("after the last answer comes %+v", f)
	}
	if err := <-down; err != nil {
		t.Error(err)
	}
}

// A client that has sent a part of a frame does not hold up the end of a lane.
func TestShutdownWaitsShortlyForTheRestOfAFrame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := open(t, func(http.ResponseWriter, *http.Request) {})
		synctest.Wait()
		down, began := make(chan error, 1), time.Now()
		go func() { down <- c.lane.Shutdown(t.Context()) }()
		synctest.Wait()
		if _, err := c.Write([]byte("\x00\x00\x00\x05")); err != nil {
			t.Fatal(err)
		}
		if err := <-down; err != nil || time.Since(began) > 2*patience {
			t.Errorf("it ended after %v: %v", time.Since(began), err)
		}
	})
}

// Requests take memory while they are at work. If that is too much, further ones wait, and are answered in the end.
func TestRequestsWaitWhileTooMuchIsAtWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const free = 3
		var begun atomic.Int64
		on := make(chan struct{})
		c := open(t, func(http.ResponseWriter, *http.Request) {
			begun.Add(1)
			<-on
		})
		others := int64(mostAhead - free*workSize)
		c.lane.ahead.Add(others)
		var words []byte
		for id := range uint32(2 * free) {
			words = ask(words, id, false, get("/a"))
		}
		if _, err := c.Write(words); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if n := begun.Load(); n != free {
			t.Errorf("%d requests are at work, and there is room for %d", n, free)
		}
		close(on)
		c.answers(t, 2*free)
		synctest.Wait()
		if left := c.lane.ahead.Load() - others; left != 0 {
			t.Errorf("%d bytes are counted after all answers", left)
		}
	})
}

// FuzzFrames holds that no words of a client make a panic, or leave a connection that does not end.
func FuzzFrames(f *testing.F) {
	f.Add(ask(ask(nil, 1, false, get("/a")), 1, true, get("/b")))
	f.Add(ask(nil, 7, false, "PUT /a HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\nv"))
	f.Add([]byte("\x00\x00\x00\x05\x00\x00\x00\x01GET"))
	f.Fuzz(func(t *testing.T, words []byte) {
		c := open(t, func(w http.ResponseWriter, r *http.Request) { _, _ = io.Copy(w, r.Body) })
		go func() { _, _ = io.Copy(io.Discard, c) }()
		_, _ = c.Write(words) // the lane may have ended the connection
	})
}

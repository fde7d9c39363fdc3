package quick

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
)

func getRequest(path string) string { return "GET " + path + " HTTP/1.1\r\nHost: x\r\n\r\n" }

// The responses to pipelined gets arrive in order, and a finished response does not wait for later ones.
func TestPipeline_ResponsesInOrder(t *testing.T) {
	const gets = 5
	last := make(chan struct{})
	server := &http.Server{IdleTimeout: time.Minute, WriteTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/4" {
			<-last
		}
		_, _ = io.WriteString(w, r.URL.Path)
	})}
	ended := make(chan struct{})
	lane := &Lane{Server: server, Ended: func() { close(ended) }, HungUp: func(context.Context) bool { return false }, Takes: func(string) bool { return true }}
	client, theirs := net.Pipe()
	lane.Take(theirs)

	var all strings.Builder
	for i := range gets {
		fmt.Fprintf(&all, "GET /%d HTTP/1.1\r\nHost: x\r\n\r\n", i)
	}
	if _, err := io.WriteString(client, all.String()); err != nil {
		t.Fatal(err)
	}

	in := bufio.NewReader(client)
	for i := range gets {
		if i == gets-1 {
			close(last)
		}
		response, err := http.ReadResponse(in, nil)
		if err != nil {
			t.Fatal(err)
		}
		if body, err := io.ReadAll(response.Body); err != nil || string(body) != fmt.Sprintf("/%d", i) {
			t.Errorf("response %d is %q, %v", i, body, err)
		}
		_ = response.Body.Close()
	}

	_ = client.Close()
	<-ended
}

// A write deadline set by one handler does not apply to the next pipelined response.
func TestPipeline_DeadlineIsPerResponse(t *testing.T) {
	server := &http.Server{IdleTimeout: time.Minute, WriteTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Length", "2")
		_, _ = io.WriteString(w, r.URL.Path)
		if r.URL.Path == "/a" {
			control := http.NewResponseController(w)
			_, _ = control.Flush(), control.SetWriteDeadline(time.Now())
		}
	})}
	ended := make(chan struct{})
	lane := &Lane{Server: server, Ended: func() { close(ended) }, HungUp: func(context.Context) bool { return false }, Takes: func(string) bool { return true }}
	client, theirs := net.Pipe()
	lane.Take(theirs)
	go func() {
		_, _ = io.WriteString(client, "GET /a HTTP/1.1\r\nHost: x\r\n\r\nGET /b HTTP/1.1\r\nHost: x\r\n\r\n")
	}()
	in := bufio.NewReader(client)
	for _, want := range []string{"/a", "/b"} {
		response, err := http.ReadResponse(in, nil)
		if err != nil {
			t.Fatalf("%s: %v", want, err)
		}
		if body, err := io.ReadAll(response.Body); err != nil || string(body) != want {
			t.Errorf("%q, %v; want %s", body, err, want)
		}
		_ = response.Body.Close()
	}
	_ = client.Close()
	<-ended
}

// A connection that is upgraded after a plain request does not repeat that response among its frames.
func TestPipeline_UpgradeAfterGet(t *testing.T) {
	server := &http.Server{IdleTimeout: time.Minute, WriteTimeout: time.Minute, Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})}
	ended := make(chan struct{})
	lane := &Lane{Server: server, Calls: callFunc(echoValue), Ended: func() { close(ended) }, HungUp: func(context.Context) bool { return false }, Takes: func(string) bool { return true }}
	client, theirs := net.Pipe()
	lane.Take(theirs)
	defer func() {
		_ = client.Close()
		<-ended
		_ = lane.Close()
	}()

	// A read from a pipe returns at most one write.
	must.Get(io.WriteString(client, getRequest("/a")+wire.Upgrade))(t)
	buffer := make([]byte, 1<<10)
	for _, want := range []string{"HTTP/1.1 200", wire.Upgraded} {
		n := must.Get(client.Read(buffer))(t)
		if !strings.HasPrefix(string(buffer[:n]), want) {
			t.Fatalf("received %q, want %q", buffer[:n], want)
		}
	}

	must.Get(client.Write(appendPut(nil, 7, false, "b")))(t)
	n := must.Get(client.Read(buffer))(t)
	if frame, size, err := wire.ReadFrame(buffer[:n]); err != nil || size != n || frame.ID != 7 {
		t.Errorf("received %q, %v; want only the frame with ID 7", buffer[:n], err)
	}
}

// An upgrade with the token of another encoding is an ordinary request, after which its client uses HTTP.
func TestUpgrade_OtherTokenIsDeclined(t *testing.T) {
	server := &http.Server{IdleTimeout: time.Minute, WriteTimeout: time.Minute, Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})}
	lane := &Lane{Server: server, Calls: callFunc(echoValue), Ended: func() {}, HungUp: func(context.Context) bool { return false }, Takes: func(string) bool { return true }}
	client, theirs := net.Pipe()
	lane.Take(theirs)
	defer func() { must.Do(t, errors.Join(client.Close(), lane.Close())) }()

	must.Get(io.WriteString(client, "GET /livez HTTP/1.1\r\nHost: henge\r\nConnection: Upgrade\r\nUpgrade: henge\r\n\r\n"))(t)
	response, err := http.ReadResponse(bufio.NewReader(client), nil)
	must.Do(t, err)
	must.Do(t, response.Body.Close())
	if response.StatusCode != http.StatusOK {
		t.Errorf("status %d, want 200", response.StatusCode)
	}
}

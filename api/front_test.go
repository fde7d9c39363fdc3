package api

import (
	"bufio"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/must"
)

// pipes is a listener whose connections are pipes.
type pipes struct {
	conns  chan net.Conn
	closed chan struct{}
}

func (p pipes) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}
func (p pipes) Close() error   { close(p.closed); return nil }
func (p pipes) Addr() net.Addr { return &net.TCPAddr{} }

// serve serves f on pipes, as serveOn does.
func serve(t *testing.T, f *Front) (l pipes, stop func()) {
	t.Helper()
	l = pipes{conns: make(chan net.Conn), closed: make(chan struct{})}
	return l, serveOn(t, f, l)
}

// serveOn serves f on a listener. stop closes f, and waits until it has ended.
func serveOn(t *testing.T, f *Front, l net.Listener) (stop func()) {
	t.Helper()
	served := make(chan error, 1)
	go func() { served <- f.Serve(l) }()
	return func() {
		t.Helper()
		if err := f.Close(); err != nil {
			t.Error(err)
		}
		if err := <-served; !errors.Is(err, http.ErrServerClosed) {
			t.Errorf("serve: %v", err)
		}
		f.Wait()
	}
}

// A program's listener may return connections that Go cannot compare.
func TestAConnectionOfAnyTypeIsServed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, stop := serve(t, NewServer(http.NotFoundHandler(), slog.New(slog.DiscardHandler)))
		defer stop()
		ours, theirs := net.Pipe()
		l.conns <- struct {
			net.Conn
			hook func()
		}{Conn: theirs}
		ask(t, ours, "GET / HTTP/1.1\r\nHost: x\r\n\r\n")
		if status, _ := read(t, bufio.NewReader(ours)); status != http.StatusNotFound {
			t.Errorf("the answer is %d", status)
		}
	})
}

// Connections beyond the bound wait to be accepted, and Wait leaves no handler behind:
// in a bubble a goroutine that is left is a deadlock.
func TestConnectionsAreBoundedAndWaitedFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var working, most atomic.Int64
		end := make(chan struct{})
		f := NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			most.Store(max(most.Load(), working.Add(1)))
			defer working.Add(-1)
			<-end
			w.WriteHeader(http.StatusNoContent)
		}), slog.New(slog.DiscardHandler))
		f.slots = make(chan struct{}, 2)
		l, stop := serve(t, f)
		for range 2 {
			ours, theirs := net.Pipe()
			l.conns <- theirs
			must.Get(io.WriteString(ours, "GET / HTTP/1.1\r\nHost: x\r\n\r\n"))(t)
		}
		synctest.Wait()
		select {
		case l.conns <- nil:
			t.Error("a third connection is accepted")
		default:
		}
		if working.Load() != 2 || most.Load() != 2 {
			t.Errorf("%d handlers are at work", working.Load())
		}
		time.AfterFunc(time.Second, func() { close(end) })
		stop()
		if left := working.Load(); left != 0 {
			t.Errorf("%d handlers are left", left)
		}
		f.Wait() // nothing is left to wait for
	})
}

// Clients keep their connections for a minute and more. Whoever comes is served at once,
// although none of them has been idle for long.
func TestIdleConnectionsLeaveRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := NewServer(http.NotFoundHandler(), slog.New(slog.DiscardHandler))
		f.slots = make(chan struct{}, 8)
		l, stop := serve(t, f)
		kept, started := 0, time.Now()
		for range 20 {
			ours, theirs := net.Pipe()
			l.conns <- theirs
			synctest.Wait()
			must.Get(io.WriteString(ours, "GET / HTTP/1.1\r\nHost: x\r\n\r\n"))(t)
			answer, err := http.ReadResponse(bufio.NewReader(ours), nil)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := io.Copy(io.Discard, answer.Body); err != nil {
				t.Error(err)
			}
			if err := answer.Body.Close(); err != nil {
				t.Error(err)
			}
			if !answer.Close {
				kept++
			}
		}
		// One slot is the next connection's, which is waited for.
		if took := time.Since(started); took > time.Second || kept != 6 {
			t.Errorf("twenty connections were served after %v, and %d of them kept; want at once, and 6 of 8", took, kept)
		}
		stop()
	})
}

// A connection that has been idle for long makes way for a new one, the longest idle first. One
// on which a request is at work stays.
func TestTheLongestIdleConnectionMakesWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		end := make(chan struct{})
		f := NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/long" {
				<-end
			}
			w.WriteHeader(http.StatusNoContent)
		}), slog.New(slog.DiscardHandler))
		f.slots = make(chan struct{}, 12)
		l, stop := serve(t, f)
		var ended [14]atomic.Bool
		for i := range ended {
			ours, theirs := net.Pipe()
			l.conns <- theirs
			path := "/"
			if i == 0 {
				path = "/long"
			}
			if i != 1 { // it never asks for anything
				must.Get(io.WriteString(ours, "GET "+path+" HTTP/1.1\r\nHost: x\r\n\r\n"))(t)
			}
			go func() {
				_, _ = io.Copy(io.Discard, ours)
				ended[i].Store(true)
			}()
			time.Sleep(idleLeast + 50*time.Millisecond)
		}
		for i := range ended {
			if want := i >= 1 && i <= 5; ended[i].Load() != want {
				t.Errorf("connection %d has ended: %v, want %v", i, !want, want)
			}
		}
		close(end)
		stop()
	})
}

// A server that shuts down answers each request of which something has come, however late its rest is, and the
// first one of a connection that was opened before.
func TestShutdownAnswersWhatHasBegun(t *testing.T) {
	const get, put = "GET /v1/buckets/b/keys/k HTTP/1.1\r\nHost: x\r\n\r\n", "PUT /v1/buckets/b/keys/k HTTP/1.1\r\nHost: x\r\nContent-Length: 10\r\n\r\n"
	for name, tc := range map[string]struct {
		used         bool
		before, rest string
		pause        time.Duration
	}{
		"a put of which a part has come":       {false, put + "12", "34567890", 2 * time.Second},
		"a put on a connection that is in use": {true, put + "12", "34567890", 2 * time.Second},
		"a line of which a part has come":      {true, "PU", put[2:] + "1234567890", 2 * time.Second},
		"a get on a connection that was new":   {false, "", get, 300 * time.Millisecond},
		"a batch on one that was new":          {false, "", "POST /v1/buckets/b/batch HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\n{}", 300 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := NewServer(http.HandlerFunc(echo), slog.New(slog.DiscardHandler))
				_, stop := serve(t, f)
				ours, theirs := net.Pipe()
				f.slots <- struct{}{}
				f.lane.Take(theirs)
				answers := bufio.NewReader(ours)
				if tc.used {
					ask(t, ours, get)
					read(t, answers)
				}
				ask(t, ours, tc.before)
				synctest.Wait()
				down := make(chan error, 1)
				go func() { down <- f.Shutdown(t.Context()) }()
				time.Sleep(tc.pause)
				go func() { _, _ = io.WriteString(ours, tc.rest) }() // the answer tells
				if status, ends := read(t, answers); status != http.StatusOK || !ends {
					t.Errorf("status %d, and the connection ends: %v; want 200, and the end", status, ends)
				}
				if err := errors.Join(<-down, ours.Close()); err != nil {
					t.Error(err)
				}
				stop()
			})
		})
	}
}

func ask(t *testing.T, conn net.Conn, words string) {
	t.Helper()
	if _, err := io.WriteString(conn, words); err != nil {
		t.Error(err)
	}
}

// read reads an answer to its end.
func read(t *testing.T, from *bufio.Reader) (status int, ends bool) {
	t.Helper()
	answer, err := http.ReadResponse(from, nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.Copy(io.Discard, answer.Body); err != nil {
		t.Error(err)
	}
	if err := answer.Body.Close(); err != nil {
		t.Error(err)
	}
	return answer.StatusCode, answer.Close
}

// Clients leave open files to the store: without them every put would wait.
func TestConnectionsLeaveOpenFilesToTheStore(t *testing.T) {
	for files, want := range map[int]int{0: maxConns, 1: 1, 256: 128, 1024: 512, 1 << 20: maxConns} {
		if got := connsWithin(files); got != want {
			t.Errorf("%d open files allow %d connections, want %d", files, got, want)
		}
	}
}

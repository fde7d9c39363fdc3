package api

import (
	"bufio"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/hengedb/henge/api/internal/inbound"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/admission"
)

// A large body gets as much time as a slow link needs, but a stalled body is rejected.
func TestSlowClient_ReadDeadlineScalesWithBody(t *testing.T) {
	const piece, pieces = 192 << 10, 112 // takes 112 s, more than readTimeout
	for name, c := range map[string]struct {
		length       string
		sent, status int
	}{
		"21 MiB at 192 KiB a second": {"Content-Length: 22020096", pieces, http.StatusNoContent},
		"body of unknown length":     {"Transfer-Encoding: chunked", pieces, http.StatusNoContent},
		"stalled body":               {"Content-Length: 22020096", 3, http.StatusRequestTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &Server{
					log: slog.New(slog.DiscardHandler), maxValue: func() int64 { return 64 << 20 },
					receiveBudget: newMemoryBudget(1<<30, prometheus.NewGauge(prometheus.GaugeOpts{Name: "x"})), storeBudget: admission.NewMemoryBudget(maxBytesBeingStored, nil),
				}
				f := NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					c := &call{server: s, w: w, r: inbound.FromHTTP(r)}
					_, err := c.receiveBody()
					if err != nil {
						c.fail(err)
						return
					}
					c.releaseBody()
					w.WriteHeader(http.StatusNoContent)
				}), s.log)

				l, stop := servePipes(t, f)
				ours, theirs := net.Pipe()
				l.conns <- theirs

				go func() {
					_, _ = io.WriteString(ours, "PUT / HTTP/1.1\r\nHost: x\r\n"+c.length+"\r\n\r\n")
					var body io.Writer = ours
					if strings.HasPrefix(c.length, "Transfer") {
						chunks := httputil.NewChunkedWriter(ours)
						defer func() { _, _ = chunks.Close(), writeAll(ours, "\r\n") }()
						body = chunks
					}
					for range c.sent {
						time.Sleep(time.Second)
						if writeAll(body, strings.Repeat("x", piece)) != nil {
							return
						}
					}
				}()

				resp, err := http.ReadResponse(bufio.NewReader(ours), nil)
				if err != nil {
					t.Fatal(err)
				}
				if resp.StatusCode != c.status {
					t.Errorf("status %d, want %d", resp.StatusCode, c.status)
				}

				_ = resp.Body.Close()
				_ = ours.Close()
				stop()
			})
		})
	}
}

// A client that keeps reading receives a large value in full, however slow its link.
func TestSlowClient_ReceivesLargeValue(t *testing.T) {
	const size, pause = 1 << 20, 2 * time.Second // the pause follows every 4 KiB
	for name, plain := range map[string]bool{"via net/http": false, "via the fast path": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &Server{log: slog.New(slog.DiscardHandler), sendBudget: admission.NewMemoryBudget(size, nil)}
				f := NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					c := &call{server: s, w: w, r: inbound.FromHTTP(r)}
					c.writeBody(http.StatusOK, make([]byte, size))
				}), s.log)
				ours, theirs := net.Pipe()
				f.slots <- struct{}{}
				if plain {
					f.handler.Take(theirs)
				} else {
					go func() { _ = f.Server.Serve(&oneConnListener{conn: theirs}) }()
				}

				writeRequest(t, ours, "GET /v1/buckets/b/keys/k HTTP/1.1\r\nHost: x\r\n\r\n")
				resp, err := http.ReadResponse(bufio.NewReader(ours), nil)
				if err != nil {
					t.Fatal(err)
				}

				got, piece := 0, make([]byte, 4<<10)
				for err == nil {
					var n int
					n, err = resp.Body.Read(piece)
					got += n
					time.Sleep(pause)
				}
				if got != size || !errors.Is(err, io.EOF) {
					t.Errorf("got %d of %d bytes, then %v", got, size, err)
				}

				if err := errors.Join(resp.Body.Close(), ours.Close(), f.Close()); err != nil {
					t.Error(err)
				}
				f.Wait()
			})
		})
	}
}

// oneConnListener is a net.Listener that yields a single connection.
type oneConnListener struct {
	pipeListener
	conn net.Conn
}

func (l *oneConnListener) Accept() (net.Conn, error) {
	conn := l.conn
	if l.conn = nil; conn == nil {
		return nil, io.EOF
	}
	return conn, nil
}
func (l *oneConnListener) Close() error { return nil }

// A stalled reader keeps its memory until another request finds the send budget exhausted.
func TestSlowClient_DisconnectedUnderMemoryPressure(t *testing.T) {
	for name, lacking := range map[string]bool{"budget contended": true, "budget uncontended": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &Server{log: slog.New(slog.DiscardHandler), sendBudget: admission.NewMemoryBudget(1<<20, nil)}
				f := NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					reservation := s.sendBudget.Share()
					defer reservation.Leave()
					if err := reservation.Take(1 << 20); err != nil {
						t.Error(err)
					}
					c := &call{server: s, w: w, r: inbound.FromHTTP(r)}
					c.writeBody(http.StatusOK, make([]byte, 1<<20))
				}), s.log)
				l, stop := servePipes(t, f)
				ours, theirs := net.Pipe()
				l.conns <- theirs
				must.Get(io.WriteString(ours, "GET / HTTP/1.1\r\nHost: x\r\n\r\n"))(t)
				synctest.Wait()
				free := func() bool {
					other := s.sendBudget.Share()
					defer other.Leave()
					return other.Take(1<<20) == nil
				}
				if lacking && free() {
					t.Error("a second reservation fit into a full budget")
				}
				time.Sleep(2 * rateCheckInterval)
				if got := free(); got != lacking {
					t.Errorf("after %v the budget is free: %v, want %v", 2*rateCheckInterval, got, lacking)
				}
				_ = ours.Close()
				stop()
			})
		})
	}
}

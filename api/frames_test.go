package api_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api"
	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// dialCalls returns a function that sends a call to address, and returns its encoded reply without allocating.
func dialCalls(t *testing.T, address string) (send func(*wire.Call) []byte) {
	t.Helper()
	conn := must.Get(net.Dial("tcp", address))(t)
	t.Cleanup(func() { must.Do(t, conn.Close()) })
	must.Get(io.WriteString(conn, wire.Upgrade))(t)
	response := make([]byte, len(wire.Upgraded))
	must.Get(io.ReadFull(conn, response))(t)
	if string(response) != wire.Upgraded {
		t.Skip("nodes do not multiplex requests on this platform")
	}

	buffer := make([]byte, wire.MaxFrame)
	return func(m *wire.Call) []byte {
		frame, _ := wire.AppendCall(buffer[:0], 1, false, m) // a declined call gets no reply
		_, err := conn.Write(frame)
		for received := 0; err == nil; {
			var n int
			n, err = conn.Read(buffer[received:])
			received += n
			if f, size, _ := wire.ReadFrame(buffer[:received]); size > 0 {
				return f.Data
			}
		}
		t.Fatal(err)
		return nil
	}
}

// A node does not rely on the checks that the Go client makes before it sends a call.
func TestFrames_InvalidCallsAreRejected(t *testing.T) {
	node := must.Get(henge.OpenInMemory(t.Context(), henge.Options{HTTP: "127.0.0.1:0"}))(t)
	t.Cleanup(func() { must.Do(t, node.Close()) })
	must.Do(t, node.Ready(t.Context()))
	send := dialCalls(t, node.Addrs().HTTP)

	for name, tc := range map[string]struct {
		change func(*wire.Call)
		want   error
	}{
		"bucket":            {func(m *wire.Call) { m.Bucket = "A/B" }, request.ErrBadBucket},
		"key":               {func(m *wire.Call) { m.Key = ".." }, request.ErrBadKey},
		"timeout":           {func(m *wire.Call) { m.Write.Timeout = time.Hour }, request.ErrBadParam},
		"timeout of a get":  {func(m *wire.Call) { m.Op, m.Read.Timeout = wire.OpGet, -1 }, request.ErrBadParam},
		"default timeout":   {func(m *wire.Call) { m.DefaultTimeout = 1 }, request.ErrBadParam},
		"content type":      {func(m *wire.Call) { m.Write.ContentType = "a\r\nb: c" }, request.ErrBadValue},
		"metadata":          {func(m *wire.Call) { m.Write.Meta = map[string]string{"a\n": ""} }, request.ErrBadValue},
		"operation ID":      {func(m *wire.Call) { m.Write.OpID = strings.Repeat("i", request.MaxOpID+1) }, request.ErrBadValue},
		"TTL":               {func(m *wire.Call) { m.Write.TTL = -2 }, request.ErrBadValue},
		"expiry condition":  {func(m *wire.Call) { m.Write.IfExpires = &time.Time{} }, request.ErrBadValue},
		"delete with a TTL": {func(m *wire.Call) { m.Op, m.Write.TTL = wire.OpDelete, time.Hour }, request.ErrBadValue},
		"no deadline yet":   {func(m *wire.Call) { m.HasDeadline = true }, request.ErrAttemptExpired},
		"distant deadline":  {func(m *wire.Call) { m.HasDeadline, m.Write.Attempt.Deadline = true, 1<<50 }, request.ErrAttemptExpired},
	} {
		m := wire.Call{Op: wire.OpPut, Bucket: "default", Key: "k"}
		tc.change(&m)

		var reply wire.Reply
		must.Do(t, reply.Decode(send(&m)))
		got := problem.Decode(reply.Status, problem.ContentType, []byte(reply.Problem))
		if !errors.Is(got, tc.want) || got.Outcome != request.None || m.HasDeadline != (reply.Time != 0) {
			t.Errorf("%s: got %+v, want %v", name, reply, tc.want)
		}
	}
}

// closedGate is middleware that rejects every request. It inherits the other methods of its server.
type closedGate struct{ *api.Server }

func (closedGate) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	w.WriteHeader(http.StatusForbidden)
}

// A binary call would not pass through middleware, so the upgrade must be an ordinary request for it.
func TestFrames_DoNotBypassMiddleware(t *testing.T) {
	gate := closedGate{must.Get(api.New(api.Options{Keys: freeKeys{}, Admin: freeAdmin{}}))(t)}
	_, conn := listenAndDial(t, gate, slog.New(slog.DiscardHandler))
	if status, _ := rawRoundTrip(t, conn, wire.Upgrade, false); status != http.StatusForbidden {
		t.Errorf("status %d, want the middleware's 403", status)
	}
}

// freeKeys serves gets and puts without allocating.
type freeKeys struct {
	api.Keys
	value request.Value
}

func (freeKeys) Now() time.Time { return time.UnixMilli(1) }

func (k freeKeys) Get(context.Context, string, string, request.ReadOptions) (request.Value, error) {
	return k.value, nil
}

func (freeKeys) Put(context.Context, string, string, []byte, request.WriteOptions) (request.Receipt, error) {
	return request.Receipt{Context: "context", ETag: "etag"}, nil
}

type freeAdmin struct{ api.Admin }

func (freeAdmin) Settings() (ring.Settings, error) { return ring.Settings{}, nil }
func (freeAdmin) Cluster() string                  { return "cluster" }
func (freeAdmin) IsSampling() bool                 { return false }

// The server's own allocations for a call are its strings and its trace ID, and then the value of a put, or the memory
// reservation of a get and the context that carries it.
func TestFrames_Allocations(t *testing.T) {
	must.SkipUnlessLong(t) // under the race detector, sync.Pool drops items at random

	data := make([]byte, 1<<10)
	keys := freeKeys{value: request.Value{Siblings: []request.Sibling{{Data: data, Size: len(data)}}}}
	server := api.NewServer(must.Get(api.New(api.Options{Keys: keys, Admin: freeAdmin{}}))(t), slog.New(slog.DiscardHandler))
	listener := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(listener) }) // returns when closed
	t.Cleanup(func() {
		must.Do(t, server.Close())
		serving.Wait()
		server.Wait()
	})
	send := dialCalls(t, listener.Addr().String())

	get := wire.Call{Op: wire.OpGet, Bucket: "b", Key: "k", Host: "127.0.0.1:7420", Cluster: "cluster"}
	put := get
	put.Op, put.Value = wire.OpPut, data
	put.HasDeadline, put.Write.Attempt.Deadline = true, 2
	for m, want := range map[*wire.Call]float64{&get: 4, &put: 3} {
		var reply wire.Reply
		must.Do(t, reply.Decode(send(m)))
		if got := testing.AllocsPerRun(200, func() { send(m) }); got > want || reply.Problem != "" {
			t.Errorf("%s: %v allocations, want %v %s", m.Method(), got, want, reply.Problem)
		}
	}
}

package quick

import (
	"context"
	"fmt"
	"io"
	"log"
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
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// frameClient is the client side of a framed connection.
type frameClient struct {
	net.Conn
	in   []byte
	lane *Lane
}

// callFunc is a CallHandler that returns the data of its reply.
type callFunc func(*Exchange) string

func (h callFunc) ServeCall(x *Exchange) {
	data := []byte(h(x))
	reply := &wire.Reply{Value: request.Value{Siblings: []request.Sibling{{Data: data, Size: len(data)}}}}
	_, _ = x.Write(x.WriteHead(reply)) // an error closes the connection
}

func echoValue(x *Exchange) string { return string(x.Call.Value) }

// dialFramed serves h on a new Lane, connects to it and upgrades to frames.
func dialFramed(t testing.TB, h CallHandler) *frameClient {
	t.Helper()
	server := &http.Server{IdleTimeout: time.Hour, WriteTimeout: time.Minute, ReadHeaderTimeout: time.Minute, ErrorLog: log.New(io.Discard, "", 0)}
	ended := make(chan struct{})
	lane := &Lane{Server: server, Calls: h, Ended: func() { close(ended) }, HungUp: func(context.Context) bool { return false }, Takes: func(string) bool { return true }}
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

// appendPut appends a frame that puts value.
func appendPut(b []byte, id uint32, alone bool, value string) []byte {
	b, _ = wire.AppendCall(b, id, alone, &wire.Call{Op: wire.OpPut, Value: []byte(value)}) // a declined call gets no reply
	return b
}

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

// readResponses reads n responses, and returns their data by frame ID.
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
		var reply wire.Reply
		must.Do(t, reply.Decode(raw[f.ID]))
		all[f.ID] = string(reply.Value.Latest())
	}
	return all
}

// A slow request does not delay the responses to later ones, and each handler sees its own request's body.
func TestFrames_OutOfOrderResponses(t *testing.T) {
	on := make(chan struct{})
	c := dialFramed(t, callFunc(func(x *Exchange) string {
		if echoValue(x) == "slow" {
			<-on
		}
		return echoValue(x)
	}))
	input := appendPut(nil, 1, false, "slow")
	for id := uint32(2); id < 9; id++ {
		input = appendPut(input, id, false, fmt.Sprint(id))
	}
	go func() { // send in small writes, so that later reads overwrite the input buffer
		for len(input) > 0 {
			n, _ := c.Write(input[:min(len(input), 100)])
			input = input[n:]
		}
	}()
	for id, got := range c.readResponses(t, 7) {
		if want := fmt.Sprint(id); got != want {
			t.Errorf("response %d is %q, want %q", id, got, want)
		}
	}
	close(on)
	if got := c.readResponses(t, 1)[1]; got != "slow" {
		t.Errorf("slow response: %q", got)
	}
}

// Values of all sizes pass through the connection's changing buffers unharmed.
func TestFrames_ValueSizes(t *testing.T) {
	c := dialFramed(t, callFunc(echoValue))
	sizes := []int{0, 1, initialBufferSize, maxBufferedBody, maxBufferSize, 3, wire.MaxFrame - 100, 1000, maxBufferSize / 2}
	valueOf := func(id int) string { return strings.Repeat(fmt.Sprint(id), sizes[id]) }
	for _, alone := range []bool{false, true, false} {
		var input []byte
		for id := range sizes {
			input = appendPut(input, uint32(id), alone, valueOf(id))
		}
		var writer sync.WaitGroup
		writer.Go(func() { _, _ = c.Write(input) }) // a failure shows in the replies
		for id, got := range c.readResponses(t, len(sizes)) {
			if got != valueOf(int(id)) {
				t.Errorf("reply %d has %d bytes, beginning with %.10q", id, len(got), got)
			}
		}
		writer.Wait()
	}
}

type rawCallFunc func(*Exchange)

func (h rawCallFunc) ServeCall(x *Exchange) { h(x) }

// The fields of a reply can exceed a frame.
func TestFrames_LargeHead(t *testing.T) {
	want := wire.Reply{Problem: strings.Repeat("p", 2*wire.MaxFrame)}
	c := dialFramed(t, rawCallFunc(func(x *Exchange) { x.WriteHead(&want) }))
	must.Get(c.Write(appendPut(nil, 1, false, "")))(t)
	c.readResponses(t, 1)
}

// Input that is no call, and a reply that is incomplete, close the connection.
func TestFrames_Invalid(t *testing.T) {
	rawFrame := func(data string) []byte { return append(wire.Frame{Data: []byte(data)}.AppendHeader(nil), data...) }
	unexpected := func(*Exchange) { t.Error("the handler was called") }
	value := request.Value{Siblings: []request.Sibling{{Data: []byte("v"), Size: 1}}}
	for name, tc := range map[string]struct {
		input   []byte
		handler rawCallFunc
	}{
		"empty frame":  {rawFrame(""), unexpected},
		"HTTP text":    {rawFrame(getRequest("/a")), unexpected},
		"4 GiB frame":  {[]byte("\xff\xff\xff\xff\x00\x00\x00\x01"), unexpected},
		"no reply":     {appendPut(nil, 1, false, ""), func(*Exchange) {}},
		"missing data": {appendPut(nil, 1, false, ""), func(x *Exchange) { x.WriteHead(&wire.Reply{Value: value}) }},
		"panic":        {appendPut(nil, 1, true, ""), func(*Exchange) { panic("planted") }},
	} {
		c := dialFramed(t, tc.handler)
		must.Get(c.Write(tc.input))(t)
		if f, err := c.nextFrame(); err == nil {
			t.Errorf("%s: got the response %+v", name, f)
		}
	}
}

// Declaring a large frame without sending it does not make the server allocate its size.
func TestFrames_DeclaredSizeAllocatesNothing(t *testing.T) {
	const conns = 200
	var before, after runtime.MemStats
	all := make([]*frameClient, conns)
	for i := range all {
		all[i] = dialFramed(t, callFunc(echoValue))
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
		c := dialFramed(t, callFunc(func(*Exchange) string {
			seen.Add(1)
			return string(make([]byte, maxBufferedBody-100))
		}))
		go func() {
			for id := uint32(0); ; id++ {
				if _, err := c.Write(appendPut(nil, id, false, "a")); err != nil {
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
	c := dialFramed(t, callFunc(func(x *Exchange) string {
		at.Done()
		<-x.Context().Done()
		gone.Done()
		return ""
	}))
	if _, err := c.Write(appendPut(appendPut(appendPut(nil, 1, false, "a"), 2, false, "b"), 3, false, "c")); err != nil {
		t.Fatal(err)
	}
	at.Wait()
	_ = c.Close()
	gone.Wait()
}

// Shutdown finishes the requests in flight, announces the end in their replies, and closes the connection.
func TestShutdown_FinishesFramedRequests(t *testing.T) {
	at, on := make(chan struct{}), make(chan struct{})
	c := dialFramed(t, callFunc(func(*Exchange) string {
		close(at)
		<-on
		return ""
	}))
	if _, err := c.Write(appendPut(nil, 1, false, "a")); err != nil {
		t.Fatal(err)
	}
	<-at
	down := make(chan error, 1)
	go func() { down <- c.lane.Shutdown(t.Context()) }()
	for !c.lane.shuttingDown.Load() {
		runtime.Gosched()
	}
	close(on)
	var reply wire.Reply
	if f, err := c.nextFrame(); err != nil || reply.Decode(f.Data) != nil || !reply.Closes {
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
		c := dialFramed(t, callFunc(echoValue))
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
		c := dialFramed(t, callFunc(func(*Exchange) string {
			begun.Add(1)
			<-on
			return ""
		}))
		others := int64(maxInFlightBytes - free*requestOverhead)
		c.lane.inFlightBytes.Add(others)
		var input []byte
		for id := range uint32(2 * free) {
			input = appendPut(input, id, false, "a")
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
	f.Add(appendPut(appendPut(nil, 1, false, "a"), 1, true, "b"))
	f.Add(appendPut(nil, 7, false, "v"))
	f.Add([]byte("\x00\x00\x00\x05\x00\x00\x00\x01GET"))
	f.Fuzz(func(t *testing.T, input []byte) {
		c := dialFramed(t, callFunc(echoValue))
		go func() { _, _ = io.Copy(io.Discard, c) }()
		_, _ = c.Write(input) // the Lane may have closed the connection
	})
}

package rpc

import (
	"bufio"
	"bytes"
	"encoding/hex"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/hengedb/henge/internal/testutil/must"
)

// sampleFrames returns frames that together set every encoded field.
func sampleFrames() map[string]frame {
	return map[string]frame{
		"call": {
			kind: kindCall, id: 300, method: 3, timeout: 1500 * time.Microsecond, stateVersion: 17, trace: "00-ab-cd-01", body: []byte("body"),
		},
		"bare call": {kind: kindCall, id: 1, method: 1},
		"answer":    {kind: kindResponse, id: 300, body: []byte("body")},
		"error":     {kind: kindError, id: 300, code: CodeOverload, body: []byte("too many")},
	}
}

func TestFrame_Golden(t *testing.T) {
	welcome, rejection := "", "node a belongs to another cluster"
	got := map[string][]byte{}
	for name, f := range sampleFrames() {
		got[name] = appendFrame(nil, &f)
	}
	hello := Hello{Node: 0xfedcba9876543210, Nonce: 1<<63 + 1, Name: "n1", Cluster: "c", Document: 5}
	for name, reason := range map[string]*string{"dialer's preface": nil, "welcome": &welcome, "refusal": &rejection} {
		var b bytes.Buffer
		must.Do(t, writeHello(&b, hello, reason))
		got[name] = b.Bytes()
	}
	golden := must.Get(os.ReadFile("testdata/encodings.txt"))(t)
	want := map[string]string{}
	for line := range strings.Lines(string(golden)) {
		name, text, _ := strings.Cut(strings.TrimSpace(line), ": ")
		want[name] = text
	}
	for name, b := range got {
		if text := hex.EncodeToString(b); text != want[name] {
			t.Errorf("%s: %s, want %s", name, text, want[name])
		}
	}
	if len(want) != len(got) {
		t.Errorf("%d golden lines, want %d", len(want), len(got))
	}
}

func TestFrame_RoundTrip(t *testing.T) {
	for name, want := range sampleFrames() {
		t.Run(name, func(t *testing.T) {
			b := appendFrame(nil, &want)
			got := must.Get(decodeFrame(b[4:]))(t)
			if diff := cmp.Diff(want, got, cmp.AllowUnexported(frame{}), cmp.Transformer("text", func(b []byte) string { return string(b) })); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
}

func TestFrame_TimeoutRoundsUp(t *testing.T) {
	b := appendFrame(nil, &frame{kind: kindCall, id: 1, timeout: time.Nanosecond})
	if f, err := decodeFrame(b[4:]); err != nil || f.timeout != time.Microsecond {
		t.Errorf("a timeout of one nanosecond decoded as %v, %v", f.timeout, err)
	}
}

func FuzzDecodeFrame(f *testing.F) {
	for _, sample := range sampleFrames() {
		f.Add(appendFrame(nil, &sample)[4:])
	}
	f.Add([]byte{byte(kindChunk), 1})
	f.Add([]byte{byte(kindCall), 1, 1, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01, 0, 0})
	f.Fuzz(func(t *testing.T, b []byte) {
		got, err := decodeFrame(b)
		if err != nil {
			return
		}
		again, err := decodeFrame(appendFrame(nil, &got)[4:])
		if err != nil {
			t.Fatalf("decode after re-encoding: %v", err)
		}
		if diff := cmp.Diff(got, again, cmp.AllowUnexported(frame{}), cmp.Transformer("text", func(b []byte) string { return string(b) })); diff != "" {
			t.Errorf("decode(encode(x)) (-want +got):\n%s", diff)
		}
	})
}

// For any input, reading terminates, stays within the limits, and releases all reserved memory.
func FuzzReadMessages(f *testing.F) {
	piece := appendFrame(nil, &frame{kind: kindChunk, id: 1, body: make([]byte, chunkSize)})
	f.Add(appendFrame(piece, &frame{kind: kindResponse, id: 1, body: []byte("rest")}))
	f.Add(appendFrame(nil, &frame{kind: kindCall, id: 2, body: []byte("x")}))
	f.Add([]byte{0xff, 0xff, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, b []byte) {
		var budget atomic.Int64
		l := connLimits{message: 3 * chunkSize, queue: 1 << 20, memory: 8 * chunkSize}
		w := newFramedConn(nil, bufio.NewReader(bytes.NewReader(b)), &budget, l)
		for {
			got, err := w.readMessage(kindCall, kindResponse, kindError)
			if err != nil {
				break
			}
			if int64(len(got.body)) > l.message || budget.Load() > l.memory {
				t.Errorf("message of %d bytes, %d reserved", len(got.body), budget.Load())
			}
			budget.Add(-got.reserved)
		}
		w.releaseChunks()
		if reserved := budget.Load(); reserved != 0 {
			t.Errorf("%d bytes still reserved", reserved)
		}
	})
}

func FuzzReadHello(f *testing.F) {
	for _, h := range []Hello{{}, {Node: 1, Nonce: 2, Name: "n", Cluster: "c", Document: 3}} {
		var b bytes.Buffer
		must.Do(f, writeHello(&b, h, nil))
		f.Add(b.Bytes())
	}
	f.Add([]byte("HENGE\x01\x12{\"node\":1,\"new\":[]}")) // a field from a later release
	f.Add([]byte("GET / HTTP/1.1\r\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		h, err := readHello(bufio.NewReader(bytes.NewReader(b)))
		if err != nil {
			return
		}
		var again bytes.Buffer
		if err := writeHello(&again, h, nil); err != nil {
			t.Fatalf("write %+v: %v", h, err)
		}
		if got, err := readHello(bufio.NewReader(&again)); err == nil && got != h {
			t.Errorf("read %+v, want %+v", got, h)
		}
	})
}

// A later call reuses the memory of a body only if the handler has released it.
func TestRequest_ReleaseBody(t *testing.T) {
	readCall := func(fill byte) *Request {
		encoded := appendFrame(nil, &frame{kind: kindCall, body: bytes.Repeat([]byte{fill}, minPooledCall)})
		f := must.Get(readFrame(bufio.NewReader(bytes.NewReader(encoded))))(t)
		return &Request{Body: f.body, buffer: f.buffer}
	}

	// A sync.Pool may drop any one buffer.
	kept := readCall('k')
	seen := map[*byte]bool{}
	const calls = 100
	for range calls {
		released := readCall('r')
		seen[&released.Body[0]] = true
		released.ReleaseBody()
	}

	if len(seen) == calls {
		t.Errorf("none of %d calls has reused a released body", calls)
	}
	if bytes.Count(kept.Body, []byte("k")) != minPooledCall {
		t.Errorf("a later call has overwritten a body that was not released: %.20q", kept.Body)
	}
}

package wire_test

import (
	"bytes"
	"encoding/hex"
	"errors"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

var sampleTime = time.Date(2026, 1, 2, 15, 4, 5, 6e6, time.UTC)

// fill sets every field of the struct to which p points, except for those named in skipped. A new field thus fails the tests
// until it is encoded or listed.
func fill[T any](p *T, skipped string) *T {
	for field, v := range reflect.ValueOf(p).Elem().Fields() {
		if strings.Contains(" "+skipped+" ", " "+field.Name+" ") {
			continue
		}
		switch v.Interface().(type) {
		case time.Time:
			v.Set(reflect.ValueOf(sampleTime))
		case *time.Time:
			v.Set(reflect.ValueOf(&sampleTime))
		case time.Duration:
			v.SetInt(int64(field.Index[0]+1) * int64(time.Second))
		case map[string]string:
			v.Set(reflect.ValueOf(map[string]string{"name": "text"}))
		case request.Switch:
			v.SetInt(int64(1 + field.Index[0]%2))
		case bool:
			v.SetBool(true)
		case string, request.Context:
			v.SetString(field.Name)
		default:
			v.SetInt(int64(field.Index[0] + 1))
		}
	}
	return p
}

func sampleCalls() []*wire.Call {
	write := *fill(&request.WriteOptions{Attempt: request.Attempt{Deadline: 1 << 40}}, "Attempt")
	return []*wire.Call{
		fill(&wire.Call{Op: wire.OpGet, Read: *fill(&request.ReadOptions{}, "")}, "Op Read Write Value HasDeadline"),
		fill(&wire.Call{Op: wire.OpPut, Write: write, Value: []byte("value")}, "Op Read Write Value"),
		{Op: wire.OpRenew, Write: request.WriteOptions{W: request.All, TTL: request.NoTTL, IfExpires: &time.Time{}}},
	}
}

func sampleReplies() []*wire.Reply {
	sibling := func(data []byte, size int) request.Sibling {
		return *fill(&request.Sibling{Data: data, Size: size}, "Data Size FieldExpiry")
	}
	value := fill(&request.Value{Answers: *fill(&request.Answers{}, "Replicas")}, "Siblings Answers")
	value.Siblings = []request.Sibling{sibling([]byte("one"), 3), sibling(nil, 7), sibling([]byte("three"), 5)}
	receipt := fill(&request.Receipt{Value: value}, "Value Results WasAbsent")
	return []*wire.Reply{fill(&wire.Reply{Value: *value}, "Value Receipt HasReceipt"), {HasReceipt: true, Receipt: *receipt}, {}}
}

func encodeCall(t testing.TB, m *wire.Call) []byte {
	t.Helper()
	encoded, ok := m.Append(nil)
	if !ok {
		t.Fatalf("cannot encode %+v", m)
	}
	return encoded
}

func encodeReply(r *wire.Reply) []byte {
	head, data := r.AppendHead(nil)
	return append(head, data...)
}

var equateBytes = cmp.Comparer(bytes.Equal)

// Every field survives its encoding, and a message that is cut within its fields, or extended, is rejected.
func TestCall_RoundTrip(t *testing.T) {
	for _, want := range sampleCalls() {
		encoded := encodeCall(t, want)
		got := sampleCalls()[1]
		must.Do(t, got.Decode(encoded))
		if diff := cmp.Diff(want, got, equateBytes); diff != "" {
			t.Errorf("(-want +got):\n%s", diff)
		}

		for size := range len(encoded) - len(want.Value) {
			if err := got.Decode(encoded[:size]); !errors.Is(err, wire.ErrMalformed) {
				t.Errorf("%d of %d bytes: %v", size, len(encoded), err)
			}
		}
		if err := got.Decode(append(encoded, 0)); (err == nil) != (want.Op == wire.OpPut) {
			t.Errorf("operation %d with more data: %v", want.Op, err)
		}
	}
}

func TestReply_RoundTrip(t *testing.T) {
	for _, want := range sampleReplies() {
		encoded := encodeReply(want)
		got := sampleReplies()[1]
		must.Do(t, got.Decode(encoded))
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("(-want +got):\n%s", diff)
		}

		for size := range len(encoded) {
			if err := got.Decode(encoded[:size]); !errors.Is(err, wire.ErrMalformed) {
				t.Errorf("%d of %d bytes: %v", size, len(encoded), err)
			}
		}
		if err := got.Decode(append(encoded, 0)); !errors.Is(err, wire.ErrMalformed) {
			t.Errorf("with more data: %v", err)
		}
	}
}

// The bytes belong to the token in wire.Upgrade. If they change, so must the token.
func TestCall_GoldenBytes(t *testing.T) {
	got := []string{wire.Upgrade}
	for _, m := range sampleCalls() {
		got = append(got, hex.EncodeToString(encodeCall(t, m)))
	}
	for _, r := range sampleReplies() {
		got = append(got, hex.EncodeToString(encodeReply(r)))
	}

	want := string(must.Get(os.ReadFile("testdata/calls.txt"))(t))
	if text := strings.ReplaceAll(strings.Join(got, "\n"), "\r", "") + "\n"; text != want {
		t.Errorf("got:\n%s\nwant:\n%s", text, want)
	}
}

// A call that a node could not decode is left to HTTP, and leaves the buffer as it was.
func TestAppendCall_DeclinesUnusualCalls(t *testing.T) {
	for name, m := range map[string]*wire.Call{
		"long fields": {Op: wire.OpPut, Write: request.WriteOptions{Context: request.Context(make([]byte, wire.MaxHead))}},
		"large value": {Op: wire.OpPut, Value: make([]byte, wire.MaxFrame)},
		"year 10000":  {Op: wire.OpPut, Write: request.WriteOptions{Backdate: time.Date(10000, 1, 1, 0, 0, 0, 0, time.UTC)}},
	} {
		if out, ok := wire.AppendCall([]byte("earlier"), 1, false, m); ok || string(out) != "earlier" {
			t.Errorf("%s: got %.20q, %v", name, out, ok)
		}
	}
}

// Whatever decodes as a call is encoded and decoded again without a change.
func FuzzCall(f *testing.F) {
	for _, m := range sampleCalls() {
		f.Add(encodeCall(f, m))
	}
	f.Fuzz(func(t *testing.T, message []byte) {
		var first, second wire.Call
		if first.Decode(message) != nil {
			return
		}
		must.Do(t, second.Decode(encodeCall(t, &first)))
		if diff := cmp.Diff(first, second, equateBytes); diff != "" {
			t.Errorf("(-first +second):\n%s", diff)
		}
	})
}

// The same holds for a reply, whose siblings cannot outnumber its bytes.
func FuzzReply(f *testing.F) {
	for _, r := range sampleReplies() {
		f.Add(encodeReply(r))
	}
	f.Fuzz(func(t *testing.T, message []byte) {
		var first, second wire.Reply
		err := first.Decode(message)
		if cap(first.Value.Siblings) > len(message) {
			t.Errorf("%d bytes have allocated %d siblings", len(message), cap(first.Value.Siblings))
		}
		if err != nil {
			return
		}
		must.Do(t, second.Decode(encodeReply(&first)))
		if diff := cmp.Diff(first, second); diff != "" {
			t.Errorf("(-first +second):\n%s", diff)
		}
	})
}

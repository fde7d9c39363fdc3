package redis

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/internal/update"
	"github.com/hengedb/henge/replication/request"
)

// The stored form is part of the format, and of the HTTP API.
func TestHash_GoldenEncoding(t *testing.T) {
	const golden = `{"":"","a<b":"line\n","base64:/wA=":"base64:YmFzZTY0Og==","name":"zoë"}`
	h := hash{"name": "zoë", "a<b": "line\n", "\xff\x00": "base64:", "": ""}

	if got := string(must.Get(h.encode())(t)); got != golden {
		t.Errorf("encoded as %s, want %s", got, golden)
	}
	if got := must.Get(decodeHash([]byte(golden)))(t); !maps.Equal(got, h) {
		t.Errorf("decoded as %q, want %q", got, h)
	}
}

var invalidHashes = []string{
	``, `null`, `[]`, `"a"`, `{"a":1}`, `{"a":null}`, `{"a":"b"}x`, "{\"a\":\"\xff\"}",
	`{"a":"base64:*"}`, `{"base64:*":"a"}`, `{"f":"1","base64:Zg==":"2"}`,
}

func TestHash_InvalidEncoding(t *testing.T) {
	for _, data := range invalidHashes {
		if h, err := decodeHash([]byte(data)); !errors.Is(err, errInvalidHash) {
			t.Errorf("%q decoded as %q, %v", data, h, err)
		}
	}
}

// Whatever decodes, and any field and value, survive encoding as valid JSON.
func FuzzHash(f *testing.F) {
	for _, data := range append(invalidHashes, `{}`, `{"a":"b","base64:/w==":"\u0000"}`) {
		f.Add([]byte(data), "base64:", "\xed\xa0\x80")
	}
	f.Fuzz(func(t *testing.T, data []byte, field, value string) {
		h, err := decodeHash(data)
		if err != nil {
			h = hash{}
		}
		h[field] = value

		encoded, err := h.encode()
		if errors.Is(err, request.ErrTooLarge) {
			return
		}
		must.Do(t, err)
		if got := must.Get(decodeHash(encoded))(t); !json.Valid(encoded) || !maps.Equal(got, h) {
			t.Errorf("%q was encoded as %q, and decoded as %q", h, encoded, got)
		}
	})
}

// A sum is always a number that the next increment accepts.
func FuzzFloat(f *testing.F) {
	for _, text := range []string{"0.1", "-1e-30", "1e4932", "1e-4950", "-inf", "1e99999", ".", "5."} {
		f.Add(text, text)
	}
	f.Fuzz(func(t *testing.T, textA, textB string) {
		a, errA := parseFloat([]byte(textA))
		b, errB := parseFloat([]byte(textB))
		if errA != nil || errB != nil {
			return
		}
		sum, err := addFloats(a, b)
		if err != nil {
			return
		}

		if _, err := parseFloat([]byte(sum)); err != nil {
			t.Errorf("%s + %s = %s: %v", textA, textB, sum, err)
		}
	})
}

func TestHash_NeedsFormatLevel4(t *testing.T) {
	server := New(Options{FormatLevel: func() int { return 3 }})
	for _, command := range []string{"HSET h f 1", "HMSET h f 1", "HSETNX h f 1", "HINCRBY h f 1", "HINCRBYFLOAT h f 1"} {
		op := operation{State: &update.State{Key: "h", MaxValue: 100}, server: server}
		reply := op.call(bytes.Fields([]byte(command)))

		if !strings.Contains(fmt.Sprint(reply), "hashes need format level 4, but the cluster is at 3") || op.Value != nil {
			t.Errorf("%s replied %v, and left %v", command, reply, op.Value)
		}
	}
}

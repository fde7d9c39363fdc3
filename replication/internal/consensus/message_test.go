package consensus

import (
	"bytes"
	"errors"
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
)

var update = flag.Bool("update", false, "rewrite the golden files in testdata")

// checkGolden compares got with the named file in testdata.
func checkGolden(t *testing.T, name string, got []byte) {
	t.Helper()
	path := filepath.Join("testdata", name)
	if *update {
		must.Do(t, os.WriteFile(path, got, 0o644))
	}
	want := must.Get(os.ReadFile(path))(t)
	if diff := cmp.Diff(string(want), string(got)); diff != "" {
		t.Errorf("released format in %s has changed (-want +got):\n%s", path, diff)
	}
}

var (
	testBase   = ring.Name{Era: ring.Era{Number: 1, Random: 7}, Version: 3, Hash: ring.Hash{0xab, 15: 0xcd}}
	testBallot = Ballot{Round: 2, Node: 0x1f}
)

// sampleMessages returns one message of each kind, with its optional fields set.
func sampleMessages() []Message {
	value, lower := []byte(`{"format":1}`), Ballot{Round: 1, Node: 3}
	return []Message{
		{Kind: KindPrepare, Base: testBase, Ballot: testBallot},
		{Kind: KindAccept, Base: testBase, Ballot: testBallot, State: value},
		{Kind: KindDecided, State: value},
		{Kind: KindFetch, Base: testBase},
		{Kind: KindPromise, Base: testBase, Ballot: testBallot, Accepted: lower, State: value, Current: testBase},
		{Kind: KindAccepted, Base: testBase, Ballot: testBallot, Current: testBase},
		{Kind: KindRejected, Base: testBase, Ballot: testBallot, Promised: lower, Current: testBase, Reason: "a higher ballot was promised"},
		{Kind: KindBehind, Base: testBase, Ballot: testBallot},
		{Kind: KindState, Base: testBase, Ballot: testBallot, State: value, Current: testBase},
		{Kind: KindCurrent, Base: testBase, Current: testBase},
		{Kind: KindConflict, Base: testBase, Ballot: testBallot, Current: testBase, Reason: "another is held"},
	}
}

func TestMessage_Golden(t *testing.T) {
	var all bytes.Buffer
	for _, m := range sampleMessages() {
		b := must.Get(m.Encode())(t)
		all.Write(append(b, '\n'))
		back, err := DecodeMessage(b)
		if err != nil {
			t.Errorf("cannot decode %s: %v", m.Kind, err)
		}
		if diff := cmp.Diff(m, back); diff != "" {
			t.Errorf("%s does not round-trip (-encoded +decoded):\n%s", m.Kind, diff)
		}
	}
	checkGolden(t, "messages.golden", all.Bytes())
}

func TestDecodeMessage_RejectsMalformed(t *testing.T) {
	const base, ballot = `"base":{"era":{"number":0,"random":7},"version":3,"hash":"00000000000000000000000000000000"}`, `"ballot":{"round":1,"node":"000000000000001f"}`
	for name, c := range map[string]struct{ raw, want string }{
		"invalid JSON":                            {`{`, "unexpected end"},
		"unknown kind":                            {`{"kind":"veto"}`, `unknown kind "veto"`},
		"missing kind":                            {`{}`, `unknown kind ""`},
		"prepare without a base":                  {`{"kind":"prepare",` + ballot + `}`, "prepare without a base"},
		"a prepare without a ballot":              {`{"kind":"prepare",` + base + `}`, "want a round of 1 to 2^48"},
		"ballot without a node":                   {`{"kind":"prepare",` + base + `,"ballot":{"round":1,"node":"0000000000000000"}}`, "and a node"},
		"round above 2^48":                        {`{"kind":"prepare",` + base + `,"ballot":{"round":281474976710657,"node":"000000000000001f"}}`, "want a round of 1 to 2^48"},
		"promised round above 2^48":               {`{"kind":"refused",` + base + `,` + ballot + `,"promised":{"round":281474976710657,"node":"000000000000001f"}}`, "round exceeds 2^48"},
		"a negative round":                        {`{"kind":"prepare",` + base + `,"ballot":{"round":-1,"node":"000000000000001f"}}`, "cannot unmarshal"},
		"accept without a state":                  {`{"kind":"accept",` + base + `,` + ballot + `}`, "accept without a cluster state"},
		"decision without a state":                {`{"kind":"decided"}`, "decided without a cluster state"},
		"state response without a state":          {`{"kind":"document",` + base + `}`, "document without a cluster state"},
		"promise without its accepted value":      {`{"kind":"promise",` + base + `,` + ballot + `,"accepted":{"round":1,"node":"000000000000001f"}}`, "promise without a cluster state"},
		"promise with an invalid accepted ballot": {`{"kind":"promise",` + base + `,` + ballot + `,"document":"e30=","accepted":{"round":0,"node":"000000000000001f"}}`, "want a round"},
		"short hash":                              {`{"kind":"fetch","base":{"version":3,"hash":"00"}}`, "want 32 hexadecimal digits"},
		"state is not base64":                     {`{"kind":"decided","document":"!"}`, "illegal base64"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := DecodeMessage([]byte(c.raw))
			if !errors.Is(err, ErrMalformedMessage) || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want ErrMalformedMessage and %q", err, c.want)
			}
		})
	}
}

func TestMessage_SizeLimit(t *testing.T) {
	if _, err := DecodeMessage(make([]byte, MaxMessage+1)); !errors.Is(err, ErrMalformedMessage) || !strings.Contains(err.Error(), "exceed the limit") {
		t.Errorf("decoding an oversized message: %v", err)
	}
	if _, err := (Message{Kind: KindDecided, State: make([]byte, MaxMessage)}).Encode(); err == nil {
		t.Error("encoded an oversized message")
	}
}

func TestDecodeMessage_IgnoresUnknownFields(t *testing.T) {
	m, err := DecodeMessage([]byte(`{"kind":"fetch","priority":9,"base":{"version":3,"hash":"ab0000000000000000000000000000cd","colour":"red"}}`))
	if err != nil || m.Base.Version != 3 {
		t.Errorf("got %+v, %v", m, err)
	}
}

func FuzzDecodeMessage(f *testing.F) {
	for _, m := range sampleMessages() {
		b := must.Get(m.Encode())(f)
		f.Add(b)
	}
	f.Add([]byte(`{"kind":"promise","accepted":{"round":1}}`))
	f.Fuzz(func(t *testing.T, raw []byte) {
		m, err := DecodeMessage(raw)
		if err != nil {
			if !errors.Is(err, ErrMalformedMessage) {
				t.Errorf("%v does not match ErrMalformedMessage", err)
			}
			return
		}
		again, err := m.Encode()
		if err != nil {
			t.Fatalf("%+v was decoded and cannot be encoded: %v", m, err)
		}
		back, err := DecodeMessage(again)
		if err != nil {
			t.Fatalf("%s was encoded and cannot be decoded: %v", again, err)
		}
		// Compare encodings, not messages, because encoding drops a name without a version and an empty state.
		if twice, err := back.Encode(); err != nil || !bytes.Equal(twice, again) {
			t.Errorf("%s becomes %s, %v", again, twice, err)
		}
		if !slices.Contains(kinds, m.Kind) {
			t.Errorf("unknown kind %q was accepted", m.Kind)
		}
	})
}

var kinds = []Kind{
	KindPrepare, KindAccept, KindDecided, KindFetch, KindPromise, KindAccepted,
	KindRejected, KindBehind, KindState, KindCurrent, KindConflict,
}

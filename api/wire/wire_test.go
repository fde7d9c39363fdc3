package wire_test

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"pgregory.net/rapid"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/property"
	"github.com/hengedb/henge/replication/request"
)

func TestReceipt_RoundTrip(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		count := rapid.IntRange(0, 1<<16-1)
		r := request.Receipt{
			Acks: count.Draw(t, "acks"), Replicas: count.Draw(t, "replicas"), Primary: count.Draw(t, "primary"),
			Durable: count.Draw(t, "durable"), Hinted: count.Draw(t, "hinted"),
		}
		if back, err := wire.ParseReceipt(wire.FormatReceipt(r)); err != nil || !cmp.Equal(r, back) {
			t.Fatalf("%+v decoded as %+v, %v", r, back, err)
		}
		a := request.Answers{Need: r.Acks, Got: r.Replicas, Primary: r.Primary}
		if back, err := wire.ParseAnswers(wire.FormatAnswers(a)); err != nil || !cmp.Equal(a, back) {
			t.Fatalf("%+v decoded as %+v, %v", a, back, err)
		}
	})
	if got := wire.FormatReceipt(request.Receipt{Acks: 2, Replicas: 3, Primary: 2, Durable: 1, Hinted: 1}); got != "2/3; primary=2; durable=1; hinted=1" {
		t.Errorf("receipt %q", got)
	}
	for _, bad := range []string{"", "2", "2/", "/3", "-1/3", "2/3; primary=x", "2/99999", "2/3; primary"} {
		if r, err := wire.ParseReceipt(bad); err == nil {
			t.Errorf("invalid receipt %q parsed as %+v", bad, r)
		}
	}
	if r, err := wire.ParseReceipt("2/3; primary=2; newer=x"); err != nil || r.Primary != 2 {
		t.Errorf("receipt with an unknown parameter: %+v, %v", r, err)
	}
}

func TestMeta_RoundTrip(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		name := rapid.StringMatching(`[a-z0-9]*[._][a-z0-9._-]*`)
		meta := rapid.MapOfN(name, rapid.String(), 1, 9).Draw(t, "meta")
		text, back := wire.FormatMeta(meta), map[string]string{}
		if err := wire.ParseMeta(text, back); err != nil || !cmp.Equal(meta, back) {
			t.Fatalf("%q decoded as %q, %v", meta, back, err)
		}
		if strings.ContainsFunc(text, func(r rune) bool { return r <= ' ' || r > '~' }) {
			t.Fatalf("%q is not a valid header value", text)
		}
	})
	if text := wire.FormatMeta(map[string]string{"team": "a", "x-y": "b"}); text != "" {
		t.Errorf("FormatMeta = %q for names that no proxy drops", text)
	}
}

// Keys and values with arbitrary bytes survive JSON encoding.
func TestLine_RoundTrip(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		text := rapid.OneOf(rapid.String(), rapid.Map(rapid.SliceOf(rapid.Byte()), func(b []byte) string { return string(b) }))
		e := request.Entry{Key: text.Draw(t, "key"), Cursor: "c"}
		e.Value.Context, e.Value.ETag = "ctx", "tag"
		for range rapid.IntRange(0, 3).Draw(t, "siblings") {
			data := []byte(text.Draw(t, "data"))
			e.Value.Siblings = append(e.Value.Siblings, request.Sibling{
				ID: "s", ContentType: "a/b", Modified: time.UnixMilli(1).UTC(), Size: len(data), Data: data, Meta: map[string]string{"a": "b"},
			})
		}
		raw := must.Get(json.Marshal(wire.LineOf(e)))(t)
		var line wire.Line
		must.Do(t, json.Unmarshal(raw, &line))
		if diff := cmp.Diff(e, line.Entry()); diff != "" {
			t.Fatalf("%s (-sent +decoded):\n%s", raw, diff)
		}
	})
}

// A listed value is never much larger than its base64 form, but short text is always sent as a string.
func TestTextOf_ManyEscapes(t *testing.T) {
	for _, text := range []string{"\x00", "\n", "\"", "\u2028"} {
		if short := wire.TextOf(request.Sibling{Data: []byte(strings.Repeat(text, 100))}); short.Value == nil {
			t.Errorf("100 repetitions of %q were encoded as base64", text)
		}
		long := strings.Repeat(text, 1<<20)
		raw, err := json.Marshal(wire.TextOf(request.Sibling{Data: []byte(long)}))
		if err != nil || len(raw) > len(long)*4/3+200 {
			t.Errorf("%d bytes of %q encoded to %d bytes, %v", len(long), text, len(raw), err)
		}
	}
}

func TestExplanation_BinaryKey(t *testing.T) {
	for _, key := range []string{"k", "\xff", ""} {
		raw := must.Get(json.Marshal(wire.ExplanationOf(request.Explanation{Bucket: "b", Key: key})))(t)
		var back wire.Explanation
		if err := json.Unmarshal(raw, &back); err != nil || back.Request().Key != key {
			t.Errorf("key %q decoded as %q from %s, %v", key, back.Request().Key, raw, err)
		}
	}
}

func TestUnquote_StrongTagsOnly(t *testing.T) {
	for tag, want := range map[string]bool{`"a"`: true, `""`: true, `a`: false, `"`: false, `"a`: false, `"a b"`: false, `"a"b"`: false, `W/"a"`: false} {
		if inner, ok := wire.Unquote(tag); ok != want || ok && wire.Quote(inner) != tag {
			t.Errorf("%s: %q, %v", tag, inner, ok)
		}
	}
}

// FuzzParse checks that any header either fails to parse or round-trips.
func FuzzParse(f *testing.F) {
	f.Add("2/3; primary=2; durable=2; hinted=1")
	f.Add("2/2; primary=2")
	f.Add("/;=;")
	f.Add("user_id=7&A.b=+x%26")
	f.Add(`{"put":"k","value":"v","ttl":"1d","meta":{"a":"b"},"content_type":"text/plain"}` + "\n" + `{"get":"","key_base64":"/w=="}`)
	f.Add(`{"put":"k","base64":"/wA=","expires_at":"2030-01-02T15:04:05Z","if_match":"x","if_expires_at":"none"}`)
	f.Add(`{"merge":"k","update":{"inc":{"n":1}},"operation":"op"}{"delete":"k"}`)
	f.Add(`{"put":"k","value":null}`)
	f.Fuzz(func(t *testing.T, s string) {
		checkMetaRoundTrip(t, s)
		checkBatchRoundTrip(t, s)
		if r, err := wire.ParseReceipt(s); err == nil {
			back, err := wire.ParseReceipt(wire.FormatReceipt(r))
			if err != nil || !cmp.Equal(r, back) {
				t.Errorf("%q: %+v, then %+v, %v", s, r, back, err)
			}
		}
		if a, err := wire.ParseAnswers(s); err == nil && (a.Got < 0 || a.Need < 0) {
			t.Errorf("%q: %+v", s, a)
		}
	})
}

// Any metadata value survives the Meta header, and parsed names are in lower case.
func checkMetaRoundTrip(t *testing.T, s string) {
	sent, received := map[string]string{"a_b": s}, map[string]string{}
	if err := wire.ParseMeta(wire.FormatMeta(sent), received); err != nil || !cmp.Equal(sent, received) {
		t.Errorf("sent %q, received %q, %v", sent, received, err)
	}
	if wire.ParseMeta(s, received) == nil {
		for name := range received {
			if name != strings.ToLower(name) {
				t.Errorf("parsed the name %q", name)
			}
		}
	}
}

// An accepted batch is within the limit, and each of its items means the same after the client has encoded it.
func checkBatchRoundTrip(t *testing.T, s string) {
	items, err := wire.ParseBatch([]byte(s))
	if err != nil {
		return
	}
	must.Do(t, request.CheckBatch(len(items)))
	for _, item := range items {
		if item.Put == "" {
			item.Value = nil // ignored
		}
		item.Write.ExpiresAt = item.Write.ExpiresAt.UTC() // encoding/json reads offsets that it cannot write
		line, err := wire.ItemOf(&item)
		if err != nil && item.Merge != "" {
			continue // an invalid update fails only its own item, when it is applied
		}
		must.Do(t, err)
		again := must.Get(wire.ParseBatch(must.Get(json.Marshal(line))(t)))(t)[0]
		if item.Write.IfExpires != nil {
			item.Write.IfExpires = new(item.Write.IfExpires.Truncate(time.Millisecond))
		}
		item.Edits, again.Edits = nil, nil // package document has its own fuzz target
		if diff := cmp.Diff(item, again, cmpopts.EquateEmpty()); diff != "" {
			t.Errorf("the item changed (-parsed +encoded and parsed):\n%s", diff)
		}
	}
}

func TestKeyHeader_OnlyForRewritableKeys(t *testing.T) {
	for _, key := range []string{"k", "user:42", "a/b/c.json", "A-b_c.d", "...", "a/...", "1.2.3"} {
		if h := wire.KeyHeader(key); h != "" {
			t.Errorf("KeyHeader(%q) = %q, want none", key, h)
		}
	}
	for key, want := range map[string]string{
		"a//b": "a%2F%2Fb", "/a": "%2Fa", "a/": "a%2F", "a/./b": "a%2F.%2Fb", "x/../y": "x%2F..%2Fy", "a/..": "a%2F..",
		"%2F": "%252F", "a+b": "a+b", "a b": "a%20b", `a\b`: "a%5Cb", "a;b": "a%3Bb", "\xff\n": "%FF%0A", "é": "%C3%A9",
	} {
		if h := wire.KeyHeader(key); h != want {
			t.Errorf("KeyHeader(%q) = %q, want %q", key, h, want)
		}
	}
}

package redact

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/hengedb/henge/internal/testutil/property"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/trace"
	"github.com/hengedb/henge/ring"
)

var state = &ring.State{Secret: []byte("0123456789abcdef0123456789abcdef")}

func currentState() *ring.State { return state }

// Whatever bytes a key has, every mention is replaced by its hash, and the surrounding text is kept.
func TestText_AnyKey(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		piece := rapid.OneOf(rapid.SampledFrom([]string{`"`, `\`, "\n", "\xff", `" in bucket "`}), rapid.String())
		key := "k" + strings.Join(rapid.SliceOf(piece).Draw(t, "key"), "")
		const format = `node "n1": write %s in bucket "b": read %[1]s in bucket "b": table "7" is corrupt`
		got := Redactor(currentState).text(fmt.Sprintf(format, fmt.Sprintf("%q", key)))
		if want := fmt.Sprintf(format, "key#"+state.KeyHash("b", key)); got != want {
			t.Fatalf("got %s, want %s", got, want)
		}
	})
}

func TestHandler_RedactsAllForms(t *testing.T) {
	var out bytes.Buffer
	err := &request.QuorumError{Op: "put", Bucket: "b", Key: "sess:42"}
	key := slog.Group("key", slog.String("bucket", "b"), slog.String("name", "sess:42"))
	log := slog.New(Redactor(currentState).Handler(slog.NewTextHandler(&out, nil))).With(key).WithGroup("g")
	log.Warn("failed", key, slog.Any("any", errors.Join(err)), slog.Group("replica", slog.String("text", err.Error())), slog.Int("n", 7))
	if got := out.String(); strings.Contains(got, "sess:42") || strings.Count(got, state.KeyHash("b", "sess:42")) != 4 || !strings.Contains(got, "g.n=7") {
		t.Errorf("logged %s", got)
	}
}

func TestTracer_WithoutClusterState(t *testing.T) {
	r := Redactor(func() *ring.State { return nil })
	var got trace.Span
	r.Tracer(func(s trace.Span) { got = s })(trace.Span{Err: `read "sess:42" in bucket "b": corrupt`})
	if want := `read key#unknown in bucket "b": corrupt`; got.Err != want {
		t.Errorf("got %q, want %q", got.Err, want)
	}
	if r.Tracer(nil) != nil {
		t.Error("redaction turned tracing on")
	}
}

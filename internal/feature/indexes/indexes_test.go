package indexes

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// warningAdmin has an index that gets a warning once it is built.
type warningAdmin string

func (warningAdmin) CreateIndex(context.Context, string, string, ...string) (request.Index, error) {
	return request.Index{}, nil
}

func (warning warningAdmin) Index(context.Context, string, string) (request.Index, error) {
	return request.Index{Ready: true, Warning: string(warning), Example: "secret"}, nil
}

// Ensure logs the warning without its example, and nothing if there is none.
func TestEnsure_LogsWarning(t *testing.T) {
	var log strings.Builder
	for _, admin := range []warningAdmin{"", "omits values"} {
		must.Do(t, Ensure(t.Context(), admin, slog.New(slog.NewTextHandler(&log, nil)), request.Retryable, "b", "ix", nil))
	}
	if got := log.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, "omits values") || strings.Contains(got, "secret") {
		t.Errorf("the log has %q", got)
	}
}

type decimal struct{ cents int }

func (d decimal) MarshalText() ([]byte, error) {
	return fmt.Appendf(nil, "%.2f", float64(d.cents)/100), nil
}

type hexID [2]byte

func (id hexID) MarshalText() ([]byte, error) { return fmt.Appendf(nil, "%x", id[:]), nil }

// A bound has the type of a number or a time even if its JSON is a string, unless it is text or bytes in Go too.
func TestFormatQuery_BoundTypes(t *testing.T) {
	type postalCode string
	for _, c := range []struct {
		bound any
		want  string
	}{
		{50, TypeNumber},
		{decimal{5000}, TypeNumber},
		{&decimal{-5000}, TypeNumber},
		{struct{ time.Time }{time.Unix(1e9, 0)}, TypeTime},
		{"50", ""},
		{postalCode("01067"), ""},
		{hexID{0x20, 0x00}, ""},
		{true, ""},
	} {
		got := must.Get(FormatQuery(&request.ScanOptions{Query: &request.Query{Index: "ix", From: c.bound, Before: c.bound}}))(t)
		if got.FromType != c.want || got.BeforeType != c.want {
			t.Errorf("%T: got %+v, want the type %q", c.bound, got, c.want)
		}
	}
}

package indexes

import (
	"context"
	"log/slog"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/must"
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

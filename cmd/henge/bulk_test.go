package main

import (
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/hengedb/henge/api/wire"
)

func TestBulk_CommandsMarkTheirRequests(t *testing.T) {
	var priority atomic.Value
	s := startFakeNode(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		priority.Store(r.Header.Get(wire.Priority))
		w.WriteHeader(http.StatusForbidden)
	}))
	for want, commands := range map[string][][]string{
		wire.PriorityBulk: {{"import", "--format", "ndjson", "--key", "id"}, {"export"}, {"backup", t.TempDir()}},
		"":                {{"export", "--no-throttle"}, {"get", "k"}},
	} {
		for _, args := range commands {
			priority.Store("no request")
			r := s.tryRun(`{"id":"a"}`, append(args, "--pinned")...)
			if got := priority.Load(); got != want {
				t.Errorf("%v: priority %q, want %q\n%s", args, got, want, r.err)
			}
		}
	}
}

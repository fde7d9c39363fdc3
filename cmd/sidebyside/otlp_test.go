package main

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/request"
	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	trace "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"
)

// span is one that a collector got.
type span struct {
	node string
	*trace.Span
}

// spans has them by their traces.
type spans struct {
	mu    sync.Mutex
	of    map[string][]span
	wrong []string
}

// ServeHTTP reads a message by the official types.
func (s *spans) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var message collector.ExportTraceServiceRequest
	body, err := io.ReadAll(r.Body)
	if err = errors.Join(err, proto.Unmarshal(body, &message)); err != nil || r.URL.Path != "/v1/traces" {
		s.wrong = append(s.wrong, fmt.Sprint(r.URL, err))
	}
	for _, resource := range message.GetResourceSpans() {
		node := ""
		for _, fact := range resource.GetResource().GetAttributes() {
			if fact.GetKey() == "node" {
				node = fact.GetValue().GetStringValue()
			}
		}
		for _, one := range resource.GetScopeSpans()[0].GetSpans() {
			id := hex.EncodeToString(one.GetTraceId())
			s.of[id] = append(s.of[id], span{node, one})
		}
	}
}

// lacks says what a trace lacks: the disk of each node, and the parent of each span.
func (s *spans) lacks(id, client string, names []string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	known, steps := map[string]bool{client: true}, map[string]bool{}
	for _, one := range s.of[id] {
		known[hex.EncodeToString(one.GetSpanId())], steps[one.node+" "+one.GetName()] = true, true
	}
	for _, one := range s.of[id] {
		if !known[hex.EncodeToString(one.GetParentSpanId())] {
			return "the parent of " + one.String()
		}
	}
	for _, name := range names {
		if !steps[name+" apply"] || !steps[name+" sync"] {
			return fmt.Sprintf("the disk of %s: %v", name, steps)
		}
	}
	return ""
}

// A put through any of three nodes is one trace, with the disk of each replica. The official types read it.
func TestCollectorsReadTheTraceOfAPut(t *testing.T) {
	must.HaveTime(t)
	got := &spans{of: map[string][]span{}}
	server := httptest.NewServer(got)
	defer server.Close()
	sys, err := systemOf(hengeCommand)
	if err != nil {
		t.Fatal(err)
	}
	sys.path = hengeBinary(t)
	c, err := startCluster(t.Context(), sys, t.TempDir(), "--otlp", server.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := c.stop(); err != nil {
			t.Error(err)
		}
	}()
	const parent = "00f067aa0ba902b7"
	key := "k\xff" + strings.Repeat("é", 300) // a text that protobuf does not take as it is
	names := []string{c.seat.name(0), c.seat.name(1), c.seat.name(2)}
	handed := 0
	for i, addr := range c.seat.addrs(clientPort) {
		keys, err := client.New(client.Options{URLs: []string{"http://" + addr}, Pinned: true})
		if err != nil {
			t.Fatal(err)
		}
		id := strings.Repeat(fmt.Sprint(i+1), 32)
		_, err = keys.Bucket(bucketName).Put(t.Context(), key, []byte("v"), request.WriteOptions{Trace: "00-" + id + "-" + parent + "-01"})
		if err != nil {
			t.Fatal(err)
		}
		if err := keys.Close(); err != nil {
			t.Error(err)
		}
		lacks := "any span"
		for until := time.Now().Add(time.Minute); lacks != "" && time.Now().Before(until); time.Sleep(pause) {
			lacks = got.lacks(id, parent, names)
		}
		if lacks != "" {
			t.Errorf("the put through node %d lacks %s", i, lacks)
		}
		got.mu.Lock()
		if slices.ContainsFunc(got.of[id], func(one span) bool { return strings.HasPrefix(one.GetName(), "forward to ") }) {
			handed++
		}
		got.mu.Unlock()
	}
	if handed != 2 || len(got.wrong) > 0 {
		t.Errorf("%d puts were handed on, want 2; not read: %q", handed, got.wrong)
	}
}

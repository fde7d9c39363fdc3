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
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	trace "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"
)

// nodeSpan is a received span and the node that exported it.
type nodeSpan struct {
	node string
	*trace.Span
}

// spanCollector is a minimal OTLP/HTTP collector.
type spanCollector struct {
	mu      sync.Mutex
	byTrace map[string][]nodeSpan
	invalid []string
}

// ServeHTTP decodes an export request with the official protobuf types.
func (s *spanCollector) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var message collector.ExportTraceServiceRequest
	body, err := io.ReadAll(r.Body)
	if err = errors.Join(err, proto.Unmarshal(body, &message)); err != nil || r.URL.Path != "/v1/traces" {
		s.invalid = append(s.invalid, fmt.Sprint(r.URL, err))
	}
	for _, resource := range message.GetResourceSpans() {
		node := ""
		for _, attr := range resource.GetResource().GetAttributes() {
			if attr.GetKey() == "node" {
				node = attr.GetValue().GetStringValue()
			}
		}
		for _, one := range resource.GetScopeSpans()[0].GetSpans() {
			id := hex.EncodeToString(one.GetTraceId())
			s.byTrace[id] = append(s.byTrace[id], nodeSpan{node, one})
		}
	}
}

// findMissing describes what is still missing from a trace, or returns "". Every span must have a parent, and every
// node an apply and a sync span.
func (s *spanCollector) findMissing(id, client string, names []string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	known, steps := map[string]bool{client: true}, map[string]bool{}
	for _, one := range s.byTrace[id] {
		known[hex.EncodeToString(one.GetSpanId())], steps[one.node+" "+one.GetName()] = true, true
	}
	for _, one := range s.byTrace[id] {
		if !known[hex.EncodeToString(one.GetParentSpanId())] {
			return "the parent of " + one.String()
		}
	}
	for _, name := range names {
		if !steps[name+" apply"] || !steps[name+" sync"] {
			return fmt.Sprintf("the apply or sync span of %s: %v", name, steps)
		}
	}
	return ""
}

// A put through any of three nodes yields one trace that covers the disk write on every replica, and that the official
// OTLP types can decode.
func TestOTLP_PutTrace(t *testing.T) {
	must.SkipUnlessLong(t)
	got := &spanCollector{byTrace: map[string][]nodeSpan{}}
	server := httptest.NewServer(got)
	defer server.Close()

	sys, err := findSystem(hengeCommand)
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
	key := "k\xff" + strings.Repeat("é", 300) // invalid UTF-8, which protobuf strings must not contain
	names := []string{c.config.name(0), c.config.name(1), c.config.name(2)}
	forwarded := 0
	for i, addr := range c.config.addrs(clientPort) {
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

		missing := "any span"
		for until := time.Now().Add(time.Minute); missing != "" && time.Now().Before(until); time.Sleep(pollInterval) {
			missing = got.findMissing(id, parent, names)
		}
		if missing != "" {
			t.Errorf("the put through node %d lacks %s", i, missing)
		}
		got.mu.Lock()
		if slices.ContainsFunc(got.byTrace[id], func(one nodeSpan) bool { return strings.HasPrefix(one.GetName(), "forward to ") }) {
			forwarded++
		}
		got.mu.Unlock()
	}

	if forwarded != 2 || len(got.invalid) > 0 {
		t.Errorf("%d puts were forwarded, want 2; invalid requests: %q", forwarded, got.invalid)
	}
}

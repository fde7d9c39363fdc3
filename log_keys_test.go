package henge_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/trace"
)

// telemetry collects the log lines and spans of several nodes as text.
type telemetry struct {
	mu          sync.Mutex
	logs, spans bytes.Buffer
}

func (c *telemetry) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.logs.Write(p)
}

func (c *telemetry) addSpan(s trace.Span) {
	c.mu.Lock()
	defer c.mu.Unlock()
	fmt.Fprintln(&c.spans, s.Name, s.Facts, s.Err)
}

// requestThroughEachNode sends failing and succeeding traced requests for a key through each of three nodes.
// It returns their telemetry, and the key's hash according to Explain.
func requestThroughEachNode(t *testing.T, key string, o henge.Options) (*telemetry, string) {
	t.Helper()
	c := &telemetry{}
	o.Logger, o.Tracer = slog.New(slog.NewTextHandler(c, &slog.HandlerOptions{Level: slog.LevelDebug})), c.addSpan
	m, nodes := henge.NewMemory(3), make([]*henge.Node, 3)
	for i := range nodes {
		nodes[i] = must.Get(m.Open(t.Context(), fmt.Sprint("n", i+1), o))(t)
	}
	for _, n := range nodes {
		must.Do(t, n.Ready(t.Context()))
	}
	must.Get(nodes[0].CreateBucket(t.Context(), "b", henge.BucketChange{Policy: new("lww")}))(t)
	synctest.Wait()
	hashes := make(map[string]bool)
	var hash string
	for _, n := range nodes {
		for _, method := range []string{"GET", "DELETE", "PUT", "GET", "DELETE"} {
			r := httptest.NewRequestWithContext(t.Context(), method, "/v1/buckets/b/keys/"+key, nil)
			if method == "PUT" { // a large value is logged
				r = httptest.NewRequestWithContext(t.Context(), method, "/v1/buckets/b/keys/"+key, bytes.NewReader(make([]byte, 5<<20)))
			}
			r.Header.Set("Traceparent", "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01")
			n.Handler().ServeHTTP(httptest.NewRecorder(), r)
		}
		hash = must.Get(n.Explain(t.Context(), "b", key))(t).KeyHash
		hashes[hash] = true
	}
	if len(hashes) != 1 || hash == "" {
		t.Errorf("Explain returned key hashes %v, want a single non-empty hash", hashes)
	}
	for _, n := range nodes {
		must.Do(t, n.Close())
	}
	return c, hash
}

// By default, logs and spans show the hash that Explain reports, and never the key. LogKeys restores the key.
func TestLogKeys_HashedByDefault(t *testing.T) {
	must.SkipUnlessLong(t)
	const key = "session-5f1c"
	for _, logKeys := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c, hash := requestThroughEachNode(t, key, henge.Options{LogKeys: logKeys})
			for name, text := range map[string]string{"log": c.logs.String(), "trace": c.spans.String()} {
				if strings.Contains(text, key) != logKeys || strings.Contains(text, hash) == logKeys {
					t.Errorf("LogKeys=%v, hash %s; the %s has:\n%s", logKeys, hash, name, text)
				}
			}
		})
	}
}

//go:build linux && long

package clients

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
)

// oldConnKey marks the context of a connection that was opened before the client's address changed.
type oldConnKey struct{}

// After a client's address has changed, its connections are silent. One attempt stalls, and the call succeeds on a new
// connection. The Go client has the same test in virtual time.
func TestConnections_AddressChanges(t *testing.T) {
	forEachScript(t, func(t *testing.T, language string) {
		changeAddress(t, language, config{}, (*httptest.Server).Start)
	})
}

// The same holds behind a proxy that offers HTTP/2, whose single connection fetch would keep although it is dead.
func TestConnections_AddressChangesWithHTTP2(t *testing.T) {
	must.SkipUnlessLong(t)
	certificate, caFile := newTrustedCertificate(t)
	changeAddress(t, "js", config{CAFile: caFile}, func(server *httptest.Server) {
		server.EnableHTTP2 = true
		server.TLS = &tls.Config{Certificates: []tls.Certificate{certificate}, NextProtos: []string{"h2", "http/1.1"}}
		server.StartTLS()
	})
}

func changeAddress(t *testing.T, language string, c config, start func(*httptest.Server)) {
	const nodes, connsPerNode = 3, 5
	var hasChanged atomic.Bool
	var arrived, stalled atomic.Int64
	allArrived := make(chan struct{})
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if hasChanged.Load() && r.Context().Value(oldConnKey{}) != nil {
			if strings.Contains(r.URL.Path, "/keys/") {
				stalled.Add(1)
			}
			neverRespond(w, r)
			return
		}

		// Hold the first calls, so that each needs its own connection.
		if arrived.Add(1) == nodes*connsPerNode {
			close(allArrived)
		}
		select {
		case <-allArrived:
		case <-r.Context().Done():
		}
		w.Header().Set(wire.Acks, "1")
		w.Header().Set("Content-Type", "text/plain")
	})

	for range nodes {
		server := httptest.NewUnstartedServer(handler)
		server.Config.ConnContext = func(ctx context.Context, _ net.Conn) context.Context {
			if hasChanged.Load() {
				return ctx
			}
			return context.WithValue(ctx, oldConnKey{}, true)
		}
		start(server)
		t.Cleanup(server.Close)
		c.URLs = append(c.URLs, server.URL)
	}

	d := startDriver(t, language, c)
	var callers sync.WaitGroup
	for i := range nodes * connsPerNode {
		callers.Go(func() { d.get("b", fmt.Sprint(i)).wantValues(t, "") })
	}
	callers.Wait()

	hasChanged.Store(true)
	for range 2 * nodes {
		d.get("b", "k").wantValues(t, "")
	}
	if stalled.Load() > 1 {
		t.Errorf("%d attempts used a dead connection, want at most 1", stalled.Load())
	}
}

package main

import (
	"bytes"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/cobra"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// startTunnel puts a cluster behind a tunnel, and makes its advertised address lead to a node of another cluster. It
// returns a shell for the tunnel, the default buckets of the intended and the other cluster, and the number of requests
// that reached the other.
func startTunnel(t *testing.T) (s testShell, intended, other *henge.Bucket, misrouted *atomic.Int64) {
	t.Helper()
	var nodes [2]*henge.Node
	for i := range nodes {
		n := must.Get(henge.Open(t.Context(), "node", henge.Options{HTTP: "127.0.0.1:0", Seams: henge.Seams{FS: vfs.NewMem()}}))(t)
		t.Cleanup(func() {
			if err := n.Close(); err != nil {
				t.Error(err)
			}
		})
		must.Do(t, n.Ready(t.Context()))
		nodes[i] = n
	}
	misrouted = new(atomic.Int64)
	otherServer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		misrouted.Add(1)
		nodes[1].Handler().ServeHTTP(w, r)
	}))
	t.Cleanup(otherServer.Close)
	tunnel := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.URL.Path, "/v1/cluster") {
			nodes[0].Handler().ServeHTTP(w, r)
			return
		}
		rec := httptest.NewRecorder()
		nodes[0].Handler().ServeHTTP(rec, r)
		maps.Copy(w.Header(), rec.Header())
		w.Header().Del("Content-Length")
		w.WriteHeader(rec.Code)
		_, _ = w.Write(bytes.ReplaceAll(rec.Body.Bytes(), []byte(nodes[0].Addrs().HTTP), []byte(strings.TrimPrefix(otherServer.URL, "http://"))))
	}))
	t.Cleanup(tunnel.Close)
	return testShell{t: t, url: tunnel.URL}, nodes[0].Bucket("default"), nodes[1].Bucket("default"), misrouted
}

func countKeys(t *testing.T, b *henge.Bucket) (n int) {
	t.Helper()
	for _, err := range b.Scan(t.Context(), request.ScanOptions{}) {
		if err != nil {
			t.Fatal(err)
		}
		n++
	}
	return n
}

func TestImport_ThroughTunnel(t *testing.T) {
	must.SkipUnlessLong(t)
	for name, flags := range map[string][]string{"with discovery": nil, "pinned": {"--pinned"}} {
		t.Run(name, func(t *testing.T) {
			s, intended, other, misrouted := startTunnel(t)
			const records = 500
			var in strings.Builder
			for i := range records {
				_, _ = fmt.Fprintf(&in, "{\"id\":\"%d\"}\n", i)
			}
			out := s.runStdin(exit.OK, in.String(), append([]string{"import", "-", "--key", "id", "--verify"}, flags...)...).out
			wantContains(t, "import", out, "500 acknowledged", "500 acknowledged keys read back: 0 missing, 0 unreadable")
			if there, here := countKeys(t, intended), countKeys(t, other); there != records || here != 0 {
				t.Errorf("%d records in the intended cluster and %d in the other; want %d and 0", there, here, records)
			}
			if n := misrouted.Load(); flags != nil && n > 0 {
				t.Errorf("%d requests went to an address that is not in --url", n)
			}
		})
	}
}

func TestPinned_UsesOnlyGivenURLs(t *testing.T) {
	s, _, _, misrouted := startTunnel(t)
	s.run(exit.OK, "status", "--pinned")
	s.run(exit.OK, "keys", "--pinned")
	if n := misrouted.Load(); n > 0 {
		t.Errorf("%d requests went to an address that is not in --url", n)
	}
}

// With a CA or the secret, a bare address means https, so that neither a token nor a value reaches a node without TLS.
func TestConnect_BareAddressWithTLSFlags(t *testing.T) {
	plain := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("%s %s arrived in the clear", r.Method, r.URL)
	}))
	defer plain.Close()

	s := testShell{t: t, url: strings.TrimPrefix(plain.URL, "http://")}
	secretFile := writeSecretFile(t, s.run(exit.OK, "secret", "new").out)
	ca := writeSecretFile(t, s.run(exit.OK, "ca", "--secret-file", secretFile).out)
	for _, flags := range [][]string{{"--ca", ca, "--token", "t"}, {"--secret-file", secretFile}} {
		r := s.tryRun("", append([]string{"put", "k", "v", "--timeout", "200ms"}, flags...)...)
		if r.code == exit.OK {
			t.Errorf("the put with %s succeeded", flags[0])
		}
	}
}

// The default URL is not the user's choice of http, so a token reaches the members on other machines only over TLS.
func TestConnect_MemberURL(t *testing.T) {
	for args, want := range map[string]string{
		"":                                      "http://db2:7420",
		"--token t":                             "https://db2:7420",
		"--token-file t --url db1:7420":         "https://db2:7420",
		"--token t --url http://127.0.0.1:7420": "http://db2:7420",
	} {
		var flags clusterFlags
		flags.addFlags(new(cobra.Command))
		must.Do(t, flags.cmd.ParseFlags(strings.Fields(args)))
		if got := flags.memberURL(request.MemberStatus{HTTP: "db2:7420"}); got != want {
			t.Errorf("with %q, a member's URL is %s, want %s", args, got, want)
		}
	}
}

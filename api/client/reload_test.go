package client_test

import (
	"crypto/x509"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// Every kind of call continues with the token that Reload has supplied. If that is rejected too, the call fails without
// a second reload.
func TestReload_RejectedToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := openNode(t).Handler()
		admin := adminClient(t, h)
		rights := client.TokenChange{Rights: []ring.Grant{{Bucket: "default", Can: []string{"read", "write", "list"}}}}
		var used, stored atomic.Pointer[string]
		used.Store(new(must.Get(admin.CreateToken(t.Context(), "till", rights))(t).Secret))

		var reloads atomic.Int64
		o := serveInMemory(t, h)
		o.Pinned = true
		o.TokenNow = func() string { return *used.Load() }
		o.Reload = func(error) *x509.CertPool {
			reloads.Add(1)
			used.Store(stored.Load())
			return nil
		}
		b := openClient(t, o).Bucket("default")

		for name, call := range map[string]func() error{
			"put": func() error {
				_, err := b.Put(t.Context(), "k", []byte("v"), request.WriteOptions{})
				return err
			},
			"batch": func() error {
				return b.Batch(t.Context(), []request.Item{{Put: "k", Value: []byte("v")}}, request.BatchOptions{})[0].Err
			},
			"scan": func() (last error) {
				for _, err := range b.Scan(t.Context(), request.ScanOptions{}) {
					last = err
				}
				return last
			},
		} {
			stored.Store(new(must.Get(admin.RotateToken(t.Context(), "till", client.TokenChange{}))(t).Secret))
			reloads.Store(0)
			if err := call(); err != nil || reloads.Load() != 1 {
				t.Errorf("%s with a renewed token: got %v after %d reloads, want success after 1", name, err, reloads.Load())
			}

			must.Get(admin.RotateToken(t.Context(), "till", client.TokenChange{}))(t)
			reloads.Store(0)
			if err := call(); !errors.Is(err, request.ErrUnauthenticated) || request.OutcomeOf(err) != request.None || reloads.Load() != 1 {
				t.Errorf("%s with an outdated token: got %v after %d reloads, want a rejection after 1", name, err, reloads.Load())
			}
		}
	})
}

// A call succeeds if Reload supplies the CA of a certificate that the client did not trust, and only then.
func TestReload_UnknownCertificate(t *testing.T) {
	var requests atomic.Int64
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		_, _ = io.WriteString(w, "{}")
	}))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()

	var stored atomic.Pointer[x509.CertPool]
	stored.Store(x509.NewCertPool())
	c := openClient(t, client.Options{
		URLs: []string{server.URL}, Pinned: true, Attempts: 2, Roots: stored.Load(), Reload: func(error) *x509.CertPool { return stored.Load() },
	})
	if _, err := c.Settings(t.Context()); err == nil || requests.Load() > 0 {
		t.Fatalf("without the CA: got %v after %d requests, want an error and none", err, requests.Load())
	}

	trusted := x509.NewCertPool()
	trusted.AddCert(server.Certificate())
	stored.Store(trusted)
	must.Get(c.Settings(t.Context()))(t)
}

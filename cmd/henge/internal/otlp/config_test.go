package otlp

import (
	"bytes"
	"compress/gzip"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/trace"
)

var discard = slog.New(slog.DiscardHandler)

func TestNew_SelectsCollector(t *testing.T) {
	const endpoint = "OTEL_EXPORTER_OTLP_ENDPOINT=http://all.invalid/otlp"
	for environ, want := range map[string]string{
		"":                             "",
		"OTEL_EXPORTER_OTLP_ENDPOINT=": "",
		endpoint:                       "http://all.invalid/otlp/v1/traces",
		endpoint + " OTEL_EXPORTER_OTLP_TRACES_ENDPOINT=http://traces.invalid/in":                       "http://traces.invalid/in",
		endpoint + " OTEL_EXPORTER_OTLP_PROTOCOL=grpc OTEL_EXPORTER_OTLP_TRACES_PROTOCOL=http/protobuf": "http://all.invalid/otlp/v1/traces",
		endpoint + " OTEL_SDK_DISABLED=TRUE":                                                            "",
		endpoint + " OTEL_TRACES_EXPORTER=none":                                                         "",
	} {
		var got string
		if e := must.Get(New(nil, strings.Fields(environ), discard))(t); e != nil {
			got = e.url
		}
		if got != want {
			t.Errorf("%s: exports to %q, want %q", environ, got, want)
		}
		flag := must.Get(Parse("http://flag.invalid"))(t)
		if e := must.Get(New(flag, strings.Fields(environ), discard))(t); e == nil || e.url != flag.String() {
			t.Errorf("%s overrides an explicit URL", environ)
		}
	}
}

// Errors name the variable, and never quote credentials.
func TestNew_InvalidEnvironment(t *testing.T) {
	for _, entry := range []string{
		"OTEL_EXPORTER_OTLP_ENDPOINT=user:hunter2@collector.invalid",
		"OTEL_EXPORTER_OTLP_PROTOCOL=grpc",
		"OTEL_EXPORTER_OTLP_HEADERS=a=1,hunter2",
		"OTEL_EXPORTER_OTLP_HEADERS=key=hunter2%",
		"OTEL_RESOURCE_ATTRIBUTES==x",
		"OTEL_EXPORTER_OTLP_TIMEOUT=10s",
		"OTEL_EXPORTER_OTLP_CERTIFICATE=" + filepath.Join(t.TempDir(), "missing"),
		"OTEL_EXPORTER_OTLP_CERTIFICATE=config_test.go",
		"OTEL_EXPORTER_OTLP_CLIENT_KEY=config_test.go",
	} {
		name, _, _ := strings.Cut(entry, "=")
		e, err := New(nil, []string{"OTEL_EXPORTER_OTLP_ENDPOINT=http://collector.invalid", entry}, discard)
		if e != nil || err == nil || !strings.Contains(err.Error(), name) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v", entry, err)
		}
	}
}

func writePEM(t *testing.T, kind string, der []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file.pem")
	must.Do(t, os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600))
	return path
}

// The environment alone configures the export to a collector that has a private CA, and requires a client certificate.
func TestExporter_ConfiguredByEnvironment(t *testing.T) {
	var header http.Header
	var compressed []byte
	collector := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		header = r.Header
		compressed, _ = io.ReadAll(r.Body) // a truncated body fails to decompress
	}))
	collector.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert}
	collector.StartTLS()
	cert := writePEM(t, "CERTIFICATE", collector.Certificate().Raw)
	key := writePEM(t, "PRIVATE KEY", must.Get(x509.MarshalPKCS8PrivateKey(collector.TLS.Certificates[0].PrivateKey))(t))
	e := must.Get(New(nil, []string{
		"OTEL_EXPORTER_OTLP_ENDPOINT=" + collector.URL, "OTEL_EXPORTER_OTLP_COMPRESSION=gzip", "OTEL_EXPORTER_OTLP_TIMEOUT=120000",
		"OTEL_EXPORTER_OTLP_CERTIFICATE=" + cert, "OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE=" + cert, "OTEL_EXPORTER_OTLP_CLIENT_KEY=" + key,
		"OTEL_EXPORTER_OTLP_HEADERS=ignored=1", "OTEL_EXPORTER_OTLP_TRACES_HEADERS=authorization=Basic%20a+b==, x-tenant = shop",
		"OTEL_SERVICE_NAME=carts", "OTEL_RESOURCE_ATTRIBUTES=service.name=ignored,region=eu%2Cwest,service.version=custom",
	}, discard))(t)
	e.Start([]slog.Attr{slog.String("service.version", "ignored"), slog.String("node", "n1")}) //nolint:sloglint // OpenTelemetry's attribute name
	e.Add(trace.Span{Name: "put"})
	e.Close(t.Context())
	collector.Close() // waits for the handler
	if e.Dropped() != 0 || e.client.Timeout != 2*time.Minute {
		t.Fatalf("%d spans were dropped, with a timeout of %v", e.Dropped(), e.client.Timeout)
	}
	for name, want := range map[string]string{"Authorization": "Basic a+b==", "X-Tenant": "shop", "Content-Encoding": "gzip", "Ignored": ""} {
		if got := header.Get(name); got != want {
			t.Errorf("header %s is %q, want %q", name, got, want)
		}
	}
	body := must.Get(io.ReadAll(must.Get(gzip.NewReader(bytes.NewReader(compressed)))(t)))(t)
	for name, value := range map[string]string{"service.name": "carts", "region": "eu,west", "service.version": "custom", "node": "n1"} {
		if !bytes.Contains(body, appendAttributes(nil, 1, "", []slog.Attr{slog.String(name, value)})) || bytes.Contains(body, []byte("ignored")) {
			t.Errorf("want only %s=%s in the request %q", name, value, body)
		}
	}
}

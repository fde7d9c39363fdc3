package s3store

import (
	"encoding/base64"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/hengedb/henge/internal/subprocess"
	"github.com/hengedb/henge/internal/testutil/must"
)

const (
	testUser   = "tester"
	testSecret = "secret-of-the-test"
)

func testEnviron() []string {
	return []string{"AWS_ACCESS_KEY_ID=" + testUser, "AWS_SECRET_ACCESS_KEY=" + testSecret}
}

// server is a MinIO process on loopback, with the bucket "backups".
type server struct {
	dir, address string
	process      *subprocess.Child
}

func startServer(t *testing.T) *server {
	t.Helper()
	must.SkipUnlessLong(t)
	if _, err := exec.LookPath("minio"); err != nil {
		t.Skip("skipped: the S3 tests need minio on the PATH")
	}

	listener := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	s := &server{dir: t.TempDir(), address: listener.Addr().String()}
	must.Do(t, listener.Close())
	t.Cleanup(func() {
		if s.process != nil {
			must.Do(t, s.process.Kill())
		}
	})
	s.start(t)
	return s
}

// start runs the server with its update check, telemetry and console turned off, and without our environment.
func (s *server) start(t *testing.T) {
	t.Helper()
	logFile := filepath.Join(s.dir, "log")
	s.process = must.Get(subprocess.Start(subprocess.Options{
		Path: "minio", Args: []string{"server", "--quiet", "--address", s.address, filepath.Join(s.dir, "data")}, Log: logFile,
		Environ: []string{
			"HOME=" + s.dir, "MINIO_ROOT_USER=" + testUser, "MINIO_ROOT_PASSWORD=" + testSecret,
			"MINIO_UPDATE=off", "MINIO_CALLHOME_ENABLE=off", "MINIO_BROWSER=off",
			"MINIO_KMS_SECRET_KEY=test-key:" + base64.StdEncoding.EncodeToString(randomBytes(32)),
		},
	}))(t)

	client := s.store(t, nil).client
	for deadline := time.Now().Add(2 * time.Minute); ; time.Sleep(50 * time.Millisecond) {
		err := client.MakeBucket(t.Context(), "backups", minio.MakeBucketOptions{})
		if err == nil || minio.ToErrorResponse(err).Code == "BucketAlreadyOwnedByYou" {
			return
		}
		if s.process.Exited() || time.Now().After(deadline) {
			t.Fatalf("minio did not start: %v\n%s", err, subprocess.LastLines(logFile, 20))
		}
	}
}

func (s *server) url() string { return "http://" + s.address }

// interceptor handles a request in place of the server, to which next forwards.
type interceptor func(w http.ResponseWriter, r *http.Request, next http.Handler)

// store returns a Store under the test's own prefix. Its requests pass through intercept, unless that is nil.
func (s *server) store(t *testing.T, intercept interceptor) *Store {
	t.Helper()
	endpoint := s.url()
	if intercept != nil {
		next := httputil.NewSingleHostReverseProxy(must.Get(url.Parse(endpoint))(t))
		next.ErrorLog = log.New(io.Discard, "", 0)
		proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { intercept(w, r, next) }))
		t.Cleanup(proxy.Close)
		endpoint = proxy.URL
	}
	return must.Get(New("s3://backups/"+t.Name()+"/a b+ü", Options{Endpoint: endpoint, Environ: testEnviron()}))(t)
}

package s3store

import (
	"bufio"
	"bytes"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/cmd/henge/internal/backup"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
)

// The cases in this file put a proxy in front of MinIO, which imitates another provider or a bucket policy.

func rejectIf(match func(*http.Request) bool, status int, code string) interceptor {
	return func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if match(r) {
			http.Error(w, "<Error><Code>"+code+"</Code></Error>", status)
			return
		}
		next.ServeHTTP(w, r)
	}
}

// An archived file ends its chain, and can be restored again once it has been retrieved.
func (s *server) testArchived(t *testing.T) {
	for _, c := range []struct {
		class, tier string
		file        int
	}{{"DEEP_ARCHIVE", "", 0}, {"GLACIER", "", 1}, {"INTELLIGENT_TIERING", "ARCHIVE_ACCESS", 1}} {
		t.Run(c.class, func(t *testing.T) {
			sh, direct := newShell(t), s.store(t, nil)
			sh.run(exit.OK, direct, "backup")
			sh.put("k", []byte("v"))
			sh.run(exit.OK, direct, "backup", "b: incremental backup")
			archived := listFiles(t, direct, "b/")[c.file]

			var isRetrieved atomic.Bool
			store := s.store(t, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
				switch {
				case r.URL.Query().Has("list-type"):
					listing := httptest.NewRecorder()
					next.ServeHTTP(listing, r)
					_, _ = w.Write(bytes.ReplaceAll(listing.Body.Bytes(), []byte("STANDARD"), []byte(c.class)))
				case strings.HasSuffix(r.URL.Path, archived):
					maps.Copy(w.Header(), http.Header{"X-Amz-Storage-Class": {c.class}, "X-Amz-Archive-Status": {c.tier}})
					isUnavailable := func(r *http.Request) bool { return r.Method == http.MethodGet && !isRetrieved.Load() }
					rejectIf(isUnavailable, http.StatusForbidden, "InvalidObjectState")(w, r, next)
				default:
					next.ServeHTTP(w, r)
				}
			})

			sh.run(exit.Usage, store, "backup verify", archived, "retrieve it")
			sh.run(exit.Incomplete, store, "restore", archived, "retrieve it")
			sh.run(exit.OK, store, "backup --extend-chain", "b: full backup", "archived")
			sh.run(exit.OK, store, "restore --bucket b --as copy", "1 key restored")
			isRetrieved.Store(true)
			sh.wantRestored(store, "v")
		})
	}
}

// A scheduled backup outlasts expired credentials, and continues when their file is renewed.
func (s *server) testExpiredToken(t *testing.T) {
	file := filepath.Join(t.TempDir(), "credentials")
	setToken := func(token string) {
		text := fmt.Sprintf("[default]\naws_access_key_id=%s\naws_secret_access_key=%s\naws_session_token=%s\n", testUser, testSecret, token)
		must.Do(t, os.WriteFile(file+".new", []byte(text), 0o600))
		must.Do(t, os.Rename(file+".new", file))
	}
	sh := newShell(t).with("AWS_ACCESS_KEY_ID=", "AWS_SECRET_ACCESS_KEY=", "AWS_SHARED_CREDENTIALS_FILE="+file)
	store := s.store(t, rejectIf(func(r *http.Request) bool { return r.Header.Get("X-Amz-Security-Token") == "old" }, http.StatusBadRequest, "ExpiredToken"))

	// Credentials that have never worked are a mistake.
	setToken("old")
	sh.run(exit.Usage, store, "backup --every 1s", "ExpiredToken")

	setToken("")
	cmd := sh.command(store, "backup --every 1s")
	lines := bufio.NewScanner(must.Get(cmd.StdoutPipe())(t))
	cmd.Stderr = cmd.Stdout
	must.Do(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the end of the test kills it
	defer time.AfterFunc(2*time.Minute, func() { _ = cmd.Process.Kill() }).Stop()
	await := func(text string) {
		for lines.Scan() {
			if strings.Contains(lines.Text(), text) {
				return
			}
		}
		t.Fatalf("the command ended without printing %q", text)
	}

	await("saved in")
	setToken("old")
	await("retrying in")
	await("retrying in") // the first failure may have been in the middle of a run
	expireLeases(t, store)
	setToken("")
	await("saved in")
}

func (s *server) testUnquotedETags(t *testing.T) {
	sh := newShell(t)
	isQuoted := func(r *http.Request) bool {
		return r.Method == http.MethodPut && strings.Contains(r.Header.Get("If-Match"), `"`)
	}
	store := s.store(t, rejectIf(isQuoted, http.StatusPreconditionFailed, "PreconditionFailed"))
	sh.put("k", []byte("v"))
	sh.run(exit.OK, store, "backup")
	sh.wantRestored(store, "v")
}

// A lock that cannot be deleted is reported, and does not block the next backup.
func (s *server) testNoDeletePermission(t *testing.T) {
	sh := newShell(t)
	store := s.store(t, rejectIf(func(r *http.Request) bool { return r.Method == http.MethodDelete }, http.StatusForbidden, "AccessDenied"))
	for range 2 {
		sh.run(exit.OK, store, "backup", "the lock was not removed", "permissions")
	}
}

func (s *server) testFirstResponseLost(t *testing.T) {
	var requests atomic.Int32
	store := s.store(t, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if r.Method == http.MethodPut && requests.Add(1) == 1 {
			next.ServeHTTP(httptest.NewRecorder(), r)
			panic(http.ErrAbortHandler)
		}
		next.ServeHTTP(w, r)
	})
	newShell(t).with("AWS_REGION=us-east-1").run(exit.OK, store, "backup")
	if leases := listFiles(t, store, leaseDir); len(leases) > 0 {
		t.Errorf("got the leases %q", leases)
	}
}

// Every object is encrypted, including locks and multipart uploads, so a policy may require that.
func (s *server) testEncryption(t *testing.T) {
	const header = "X-Amz-Server-Side-Encryption"
	sh := newShell(t)
	for mode, key := range map[string]string{"AES256": "", "aws:kms": "test-key"} {
		violatesPolicy := func(r *http.Request) bool {
			isCreation := r.Method == http.MethodPut && !r.URL.Query().Has("partNumber") || r.URL.Query().Has("uploads")
			return isCreation && (r.Header.Get(header) != mode || r.Header.Get(header+"-Aws-Kms-Key-Id") != key)
		}
		store := s.store(t, rejectIf(violatesPolicy, http.StatusForbidden, "AccessDenied"))
		sh.put("k", []byte(mode))
		sh.run(exit.Usage, store, "backup", "--s3-sse")

		store.encryption = must.Get(Options{Encryption: mode, KMSKeyID: key}.encryptionHeaders())(t)
		sh.run(exit.OK, store, "backup "+strings.Join(store.Flags(), " "))
		sh.wantRestored(store, mode)

		must.Do(t, create(t, store, "b/large", randomBytes(smallPartBytes+1), nil))
		info := must.Get(store.client.StatObject(t.Context(), store.bucket, store.prefix+"b/large", minio.StatObjectOptions{}))(t)
		if got := info.Metadata.Get(header); got != mode {
			t.Errorf("got the encryption %q, want %s", got, mode)
		}
	}
}

func (s *server) testVersioning(t *testing.T) {
	sh, store := newShell(t), s.store(t, nil)
	store.bucket = "versioned"
	must.Do(t, store.client.MakeBucket(t.Context(), store.bucket, minio.MakeBucketOptions{}))
	must.Do(t, store.client.EnableVersioning(t.Context(), store.bucket))

	sh.run(exit.OK, store, "backup")
	sh.run(exit.OK, store, "backup --full", "b: full backup")
	sh.run(exit.OK, store, "backup --keep 1ns", "deleted 2 files", "lifecycle rule expires noncurrent versions")
}

// A run that prunes 40 buckets writes the manifest twice, and requests no earlier file except with a HEAD of a full one.
func (s *server) testTraffic(t *testing.T) {
	sh, direct := newShell(t), s.store(t, nil)
	for i := range 38 {
		must.Get(sh.node.CreateBucket(t.Context(), fmt.Sprint("other", i), henge.BucketChange{}))(t)
	}
	for _, flag := range []string{"", "--full", "--extend-chain"} {
		sh.put("k", []byte(flag))
		sh.run(exit.OK, direct, "backup "+flag)
	}

	var manifests, avoidable atomic.Int32
	store := s.store(t, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if r.Method == http.MethodPut && strings.HasSuffix(r.URL.Path, backup.ManifestName) {
			manifests.Add(1)
		}
		if r.Header.Get("Range") != "" || strings.HasSuffix(r.URL.Path, "-new.gz") {
			avoidable.Add(1)
		}
		next.ServeHTTP(w, r)
	})
	sh.run(exit.OK, store, "backup --extend-chain --keep 1ns", "deleted 40 files")
	if manifests.Load() != 2 || avoidable.Load() != 0 {
		t.Errorf("got %d manifest writes and %d avoidable requests, want 2 and 0", manifests.Load(), avoidable.Load())
	}
}

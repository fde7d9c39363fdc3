package s3store

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"golang.org/x/sync/errgroup"

	"github.com/hengedb/henge/cmd/henge/internal/backup"
	"github.com/hengedb/henge/internal/testutil/must"
)

// The cases share one server, because it takes a second to start.
func TestStore_MinIO(t *testing.T) {
	s := startServer(t)
	t.Run("LostResponses", s.testLostResponses)
	t.Run("FailedUpload", s.testFailedUpload)
	t.Run("ManifestRace", s.testManifestRace)
	t.Run("Paging", s.testPaging)
	t.Run("Locks", s.testLocks)
	t.Run("Commands", s.testCommands)
	t.Run("CommandErrors", s.testCommandErrors)
	t.Run("LostLease", s.testLostLease)
	t.Run("Archived", s.testArchived)
	t.Run("ExpiredToken", s.testExpiredToken)
	t.Run("UnquotedETags", s.testUnquotedETags)
	t.Run("NoDeletePermission", s.testNoDeletePermission)
	t.Run("FirstResponseLost", s.testFirstResponseLost)
	t.Run("Encryption", s.testEncryption)
	t.Run("Versioning", s.testVersioning)
	t.Run("Traffic", s.testTraffic)
	t.Run("KilledServer", s.testKilledServer)
}

func randomBytes(n int) []byte {
	data := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{byte(n)}).Read(data) // never fails
	return data
}

func create(t *testing.T, s *Store, name string, data []byte, result error) error {
	return s.Create(t.Context(), name, 0, func(w io.Writer) error {
		_, err := w.Write(data)
		return errors.Join(err, result)
	})
}

// Every request takes effect twice, because its first response is lost, cut short or an error.
func (s *server) testLostResponses(t *testing.T) {
	var seen sync.Map
	store := s.store(t, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if _, isRetry := seen.LoadOrStore(r.Method+r.RequestURI+r.Header.Get("Range")+r.Header.Get("If-Match"), true); isRetry {
			next.ServeHTTP(w, r)
			return
		}

		lost := httptest.NewRecorder()
		next.ServeHTTP(lost, r)
		switch {
		case r.Header.Get("Range") != "":
			maps.Copy(w.Header(), lost.Header())
			w.WriteHeader(lost.Code)
			_, _ = w.Write(lost.Body.Bytes()[:lost.Body.Len()/2])
		case r.Method == http.MethodPost && r.URL.Query().Has("uploadId"): // S3 reports this failure with status 200
			_, _ = io.WriteString(w, "<Error><Code>InternalError</Code></Error>")
		case r.Header.Get("If-Match") != "":
			http.Error(w, "<Error><Code>ConditionalRequestConflict</Code></Error>", http.StatusConflict)
		default:
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	})

	for _, size := range []int{1, smallPartBytes, 2*smallPartBytes + 1} {
		name, data := fmt.Sprint("b%2E/", size), randomBytes(size)
		must.Do(t, create(t, store, name, data, nil))
		if got := must.Get(io.ReadAll(must.Get(store.Open(t.Context(), name))(t)))(t); !bytes.Equal(got, data) {
			t.Errorf("read %d bytes that differ from the %d written", len(got), size)
		}
	}

	tag := must.Get(store.ReplaceManifest(t.Context(), "", []byte("first")))(t)
	must.Get(store.ReplaceManifest(t.Context(), tag, []byte("second")))(t)
}

func (s *server) testFailedUpload(t *testing.T) {
	store := s.store(t, nil)
	if err := create(t, store, "b/file", randomBytes(smallPartBytes+1), io.ErrClosedPipe); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("got %v, want the error of fill", err)
	}
	if _, _, err := store.Stat(t.Context(), "b/file"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v, want no file", err)
	}
	for upload := range store.client.ListIncompleteUploads(t.Context(), store.bucket, store.prefix+"b/file", true) {
		t.Errorf("the upload %+v was not aborted", upload)
	}
}

// Of concurrent writers that create or replace the same manifest, exactly one succeeds.
func (s *server) testManifestRace(t *testing.T) {
	store := s.store(t, nil)
	for round := range 3 {
		_, tag, _ := store.ReadManifest(t.Context()) // missing in the first round
		var winners atomic.Int32
		var writers sync.WaitGroup
		for i := range 4 {
			writers.Go(func() {
				if _, err := store.ReplaceManifest(t.Context(), tag, fmt.Append(nil, round, i)); err == nil {
					winners.Add(1)
				} else if !errors.Is(err, backup.ErrLocked) {
					t.Error(err)
				}
			})
		}
		writers.Wait()
		if winners.Load() != 1 {
			t.Errorf("round %d has %d winners", round, winners.Load())
		}
	}
}

// A listing has more than one page of 1,000 keys, and the request for the second fails.
func (s *server) testPaging(t *testing.T) {
	var hasFailed atomic.Bool
	store := s.store(t, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if r.URL.Query().Has("continuation-token") && !hasFailed.Swap(true) {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		next.ServeHTTP(w, r)
	})

	var want []string
	var writers errgroup.Group
	writers.SetLimit(8)
	for i := range 1005 {
		name := fmt.Sprintf("b%%2E/%04d", i)
		want = append(want, name)
		writers.Go(func() error { return create(t, store, name, []byte("x"), nil) })
	}
	must.Do(t, writers.Wait())
	must.Do(t, create(t, store, "nested/b/file", []byte("x"), nil))

	for range 2 {
		if got := listFiles(t, store, ""); !slices.Equal(got, want) || !hasFailed.Load() {
			t.Errorf("listed %d names, want %d; a page has failed: %t", len(got), len(want), hasFailed.Load())
		}
	}
}

func (s *server) testLocks(t *testing.T) {
	store := s.store(t, nil)
	kinds := []backup.LockKind{backup.WriteLock, backup.PruneLock, backup.ReadLock}
	var conflicts []string
	for _, held := range kinds {
		first := must.Get(store.Lock(t.Context(), held))(t)
		for _, wanted := range kinds {
			if second, err := store.tryLock(t.Context(), wanted); errors.Is(err, backup.ErrLocked) {
				conflicts = append(conflicts, string(held+"-"+wanted))
			} else {
				must.Do(t, must.Get(second, err)(t).Close())
			}
		}
		must.Do(t, first.Close())
	}
	if got := strings.Join(conflicts, " "); got != "write-write prune-read read-prune" {
		t.Errorf("got the conflicts %s", got)
	}

	// The lease of a killed command expires and is removed, but that of a live one is renewed.
	must.Get(store.put(t.Context(), leaseDir+"write-killed", []byte("x"), nil))(t)
	store.leaseDuration = 200 * time.Millisecond
	time.Sleep(store.leaseDuration)
	lock := must.Get(store.Lock(t.Context(), backup.WriteLock))(t)
	defer lock.Close() //nolint:errcheck // cannot fail

	renewals := map[time.Time]bool{}
	for deadline := time.Now().Add(time.Minute); len(renewals) < 2; time.Sleep(20 * time.Millisecond) {
		must.Do(t, store.list(t.Context(), leaseDir, func(name string, object minio.ObjectInfo) {
			renewals[object.LastModified] = true
			if strings.HasSuffix(name, "killed") {
				t.Error("the expired lease was not removed")
			}
		}))
		if time.Now().After(deadline) {
			t.Fatal("the lease is not renewed")
		}
	}
}

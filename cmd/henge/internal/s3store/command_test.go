package s3store

import (
	"bytes"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
)

func TestMain(m *testing.M) { os.Exit(cluster.Main(m)) }

// shell runs the henge executable against an embedded node, which has the bucket "b" with a change log.
type shell struct {
	t          *testing.T
	node       *henge.Node
	executable string
	environ    []string
}

func newShell(t *testing.T) shell {
	t.Helper()
	node := must.Get(henge.OpenInMemory(t.Context(), henge.Options{}))(t)
	must.Do(t, node.Ready(t.Context()))
	must.Get(node.CreateBucket(t.Context(), "b", henge.BucketChange{Changes: new(true)}))(t)
	api := httptest.NewServer(node.Handler())
	t.Cleanup(func() {
		api.Close()
		must.Do(t, node.Close())
	})
	return shell{t, node, cluster.Built(t), append(testEnviron(), "HENGE_URL="+api.URL, "HOME="+t.TempDir())}
}

func (sh shell) with(environ ...string) shell {
	sh.environ = slices.Concat(sh.environ, environ)
	return sh
}

// command returns a command that has the location and the endpoint of store.
func (sh shell) command(store *Store, args string) *exec.Cmd {
	cmd := exec.CommandContext(sh.t.Context(), sh.executable, append(strings.Fields(args), store.String(), "--s3-endpoint", store.client.EndpointURL().String())...)
	cmd.Env = sh.environ
	return cmd
}

// run checks a command's exit code, and that its output contains the given texts.
func (sh shell) run(want exit.Code, store *Store, args string, texts ...string) {
	sh.t.Helper()
	cmd := sh.command(store, args)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != int(want) || bytes.Contains(out, []byte(testSecret)) {
		sh.t.Errorf("henge %s: got %v, want exit code %d and no secret:\n%s", args, err, want, out)
	}
	for _, text := range texts {
		if !bytes.Contains(out, []byte(text)) {
			sh.t.Errorf("henge %s: the output lacks %q:\n%s", args, text, out)
		}
	}
}

func (sh shell) put(key string, value []byte) {
	sh.t.Helper()
	must.Get(sh.node.Bucket("b").Put(sh.t.Context(), key, value, henge.WriteOptions{Timeout: time.Minute}))(sh.t)
}

// wantRestored verifies store, and checks that its newest point has only the key "k", with the given value.
func (sh shell) wantRestored(store *Store, value string) {
	sh.t.Helper()
	as := fmt.Sprint("copy-", time.Now().UnixNano())
	sh.run(exit.OK, store, "backup verify")
	sh.run(exit.OK, store, "restore --bucket b --as "+as, " 1 key restored")
	if got := must.Get(sh.node.Bucket(as).Get(sh.t.Context(), "k", henge.ReadOptions{}))(sh.t).Latest(); string(got) != value {
		sh.t.Errorf("restored %q, want %q", got, value)
	}
}

func listFiles(t *testing.T, store *Store, dir string) []string {
	t.Helper()
	names := slices.Sorted(maps.Keys(must.Get(store.List(t.Context()))(t)))
	return slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, dir) })
}

// expireLeases has the effect of a minute without renewals.
func expireLeases(t *testing.T, store *Store) {
	t.Helper()
	for _, name := range listFiles(t, store, leaseDir) {
		must.Do(t, store.Remove(t.Context(), name))
	}
}

func (s *server) testCommands(t *testing.T) {
	sh := newShell(t)
	var downloads atomic.Int32
	store := s.store(t, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if r.Header.Get("Range") != "" {
			downloads.Add(1)
		}
		next.ServeHTTP(w, r)
	})

	// A chain is extended without downloading it.
	sh.run(exit.OK, store, "backup", "b: full backup", "saved in "+store.String())
	for _, value := range []string{"first", "second"} {
		downloads.Store(0)
		sh.put("k", []byte(value))
		sh.run(exit.OK, store, "backup --extend-chain", "b: incremental backup")
	}
	if n := downloads.Load(); n != 0 {
		t.Errorf("the second incremental backup downloaded %d files", n)
	}
	sh.run(exit.OK, store, "backup list", "RESTORE POINT")
	sh.wantRestored(store, "second")

	// An overwritten file of the same size ends the chain.
	full := listFiles(t, store, "b/")[0]
	size, _, err := store.Stat(t.Context(), full)
	must.Do(t, err)
	must.Do(t, create(t, store, full, make([]byte, size), nil))
	sh.run(exit.Data, store, "backup verify", "wrong checksum")
	sh.run(exit.OK, store, "backup --extend-chain", "b: full backup", "wrong checksum")
	sh.run(exit.OK, store, "backup --extend-chain --keep 1ns", "deleted 3 files")
	if files, leases := listFiles(t, store, "b/"), listFiles(t, store, leaseDir); len(files) != 1 || len(leases) != 0 {
		t.Errorf("got the files %q and the leases %q, want only one file", files, leases)
	}

	// A chain that is older than --keep ends although the bucket has not changed, and the next run deletes it.
	aged := listFiles(t, store, "b/")[0]
	sh.run(exit.OK, store, "backup --keep 1ns", "b: full backup", "older than --keep")
	sh.run(exit.OK, store, "backup --extend-chain --keep 1ns")
	if files := listFiles(t, store, "b/"); len(files) != 1 || files[0] == aged {
		t.Errorf("got the files %q, want only one that is newer than %s", files, aged)
	}

	// A restore needs only read access, here with credentials from a file.
	file := filepath.Join(t.TempDir(), "credentials")
	must.Do(t, os.WriteFile(file, []byte("[ops]\naws_access_key_id = "+testUser+"\naws_secret_access_key = "+testSecret+"\n"), 0o600))
	readOnly := s.store(t, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
	sh.with("AWS_ACCESS_KEY_ID=", "AWS_SECRET_ACCESS_KEY=", "AWS_SHARED_CREDENTIALS_FILE="+file, "AWS_PROFILE=ops").wantRestored(readOnly, "second")
}

func (s *server) testCommandErrors(t *testing.T) {
	sh, store, missing := newShell(t), s.store(t, nil), s.store(t, nil)
	missing.bucket = "missing"
	stopped := httptest.NewServer(nil)
	stopped.Close()
	down := must.Get(New("s3://backups", Options{Endpoint: stopped.URL, Environ: testEnviron()}))(t)
	for _, command := range []string{"backup", "backup list", "backup verify", "restore"} {
		sh.with("AWS_SECRET_ACCESS_KEY=not-"+testSecret).run(exit.Usage, store, command, "SignatureDoesNotMatch", "check the credentials")
		sh.run(exit.Usage, missing, command, "s3://missing/", "the S3 bucket does not exist")
		sh.run(exit.Unavailable, down, command, "storage unavailable")
	}

	for _, header := range []string{"If-Match", "If-None-Match"} {
		unconditional := s.store(t, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			if r.Header.Get(header) == "" {
				next.ServeHTTP(w, r)
			}
		})
		sh.run(exit.Usage, unconditional, "backup", "ignores conditional writes (PUT with "+header)
	}
	for status, want := range map[int]string{http.StatusNotImplemented: "does not implement", http.StatusPreconditionFailed: "rejects valid"} {
		isConditional := func(r *http.Request) bool { return r.Header.Get("If-Match")+r.Header.Get("If-None-Match") != "" }
		sh.run(exit.Usage, s.store(t, rejectIf(isConditional, status, "Error")), "backup", want+" conditional writes", "back up to a directory")
	}
	sh.run(exit.Data, store, "backup verify", "contains no backup")
}

// pausedAt returns a Store whose matching requests wait for resume. await returns once the first has arrived.
func (s *server) pausedAt(t *testing.T, match func(*http.Request) bool) (_ *Store, await, resume func()) {
	reached, resumed := make(chan struct{}), make(chan struct{})
	var once sync.Once
	store := s.store(t, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if match(r) {
			once.Do(func() { close(reached) })
			<-resumed
		}
		next.ServeHTTP(w, r)
	})

	resume = sync.OnceFunc(func() { close(resumed) })
	t.Cleanup(resume)
	return store, func() {
		select {
		case <-reached:
		case <-time.After(2 * time.Minute):
			t.Fatal("the command did not send the expected request")
		}
	}, resume
}

// A backup that is paused between its upload and its commit loses its lease. It resumes just as the next backup deletes
// its file as a leftover, and must not commit that file.
func (s *server) testLostLease(t *testing.T) {
	sh, store := newShell(t), s.store(t, nil)
	sh.run(exit.OK, store, "backup --bucket b")
	sh.put("k", []byte("new"))

	// The first backup's lease cannot be renewed once it is paused.
	var isPaused atomic.Bool
	first, awaitFirst, resumeFirst := s.pausedAt(t, func(r *http.Request) bool {
		if r.Method == http.MethodHead && strings.HasSuffix(r.URL.Path, "-new.gz") {
			isPaused.Store(true)
		}
		return isPaused.Load()
	})
	second, awaitSecond, resumeSecond := s.pausedAt(t, func(r *http.Request) bool {
		return r.Method == http.MethodDelete && strings.HasSuffix(r.URL.Path, "-new.gz")
	})

	var firstRun, secondRun sync.WaitGroup
	firstRun.Go(func() { sh.run(exit.Incomplete, first, "backup --bucket b", "it has changed") })
	awaitFirst()
	sh.run(exit.Incomplete, store, "backup", "another backup is running", "its lock expires in")

	expireLeases(t, store)
	secondRun.Go(func() { sh.run(exit.OK, second, "backup --bucket b", "removed 1 file") })
	awaitSecond()
	resumeFirst()
	firstRun.Wait()
	resumeSecond()
	secondRun.Wait()
	sh.wantRestored(store, "new")
}

// The server is killed between two parts of an upload. If the backup is killed too, the earlier point remains, and
// otherwise the backup continues after the restart.
func (s *server) testKilledServer(t *testing.T) {
	sh, store := newShell(t), s.store(t, nil)
	sh.put("k", []byte("old"))
	sh.run(exit.OK, store, "backup --bucket b")
	for i := range 18 {
		sh.put(fmt.Sprint(i), randomBytes(512<<10+i))
	}

	for _, killBackup := range []bool{true, false} {
		paused, await, resume := s.pausedAt(t, func(r *http.Request) bool { return r.URL.Query().Get("partNumber") == "2" })
		cmd := sh.command(paused, "backup --bucket b")
		must.Do(t, cmd.Start())
		await()
		must.Do(t, s.process.Kill())
		if killBackup {
			must.Do(t, cmd.Process.Kill())
		}

		resume()
		s.start(t)
		if err := cmd.Wait(); !killBackup {
			must.Do(t, err)
			sh.run(exit.OK, store, "restore --dry-run", "19 keys")
		} else {
			sh.wantRestored(store, "old")
			expireLeases(t, store)
		}
	}
}

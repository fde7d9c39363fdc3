//go:build linux && long

package clients

import (
	"errors"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/jepsen/internal/model"
)

// forgettingWrites is enough writes for a key to forget an operation that no retry has pinned.
const forgettingWrites = 12

// isWriteAttempt reports whether r is a write that does more than fetch the cluster time.
func isWriteAttempt(r *http.Request) bool {
	return r.Method != http.MethodGet && r.Header.Get(wire.AttemptDeadline) != "0"
}

// attemptDeadline returns the deadline of r, which is in the past if it has none.
func attemptDeadline(r *http.Request) time.Time {
	millis, _ := strconv.ParseInt(r.Header.Get(wire.AttemptDeadline), 10, 64) // 0 if there is none
	return time.UnixMilli(millis)
}

// testForgottenUpdate stores an update, lets another client update the key until it has forgotten that, and then
// responds with lose. The update must not be applied again, neither on top of the others nor as their sibling.
func testForgottenUpdate(t *testing.T, d, other driver, proxies []*proxy, lose interceptor) {
	increment := newCommand("increment", model.SiblingsBucket, t.Name(), "")
	var mu sync.Mutex // keeps retries from overtaking the other client
	isStored := false
	intercept(t, proxies, func(r *http.Request, node http.RoundTripper) (*http.Response, error) {
		mu.Lock()
		defer mu.Unlock()
		if isStored || !isWriteAttempt(r) {
			return node.RoundTrip(r)
		}

		// On a slow machine, an expiry would make the client pin the operation.
		first := r.Clone(r.Context())
		first.Header.Del(wire.AttemptDeadline)
		response, err := node.RoundTrip(first)
		if err != nil {
			return nil, err
		}
		isStored = true
		for range forgettingWrites {
			other(increment).wantValues(t)
		}

		closeErr := response.Body.Close()
		response, err = lose(r, node)
		return response, errors.Join(err, closeErr)
	})

	d(increment).wantError(t, "", "unknown")
	other.get(increment.Bucket, t.Name()).wantCount(t, 1+forgettingWrites)
}

// A proxy or browser resends an update after its deadline, so that the client sees only that it has expired.
func TestRetries_UnseenResend(t *testing.T) {
	c, proxies := startCluster(t, cluster.Options{Nodes: 1})
	other := startDriver(t, "go", config{URLs: []string{c.Nodes()[0].URL}})

	forEachLanguage(t, func(t *testing.T, language string) {
		d := startDriver(t, language, proxiedConfig(proxies))
		testForgottenUpdate(t, d, other, proxies, func(r *http.Request, node http.RoundTripper) (*http.Response, error) {
			time.Sleep(time.Until(attemptDeadline(r)) + 10*time.Millisecond)
			r.Body = nil // the first copy has consumed it, and the node does not read it
			r.ContentLength = 0
			return node.RoundTrip(r)
		})
	})
}

// The client's machine is suspended after its first attempt, so that only the cluster time advances.
func TestRetries_AgeIncludesSuspend(t *testing.T) {
	const suspend = 36 * time.Second
	forEachScript(t, func(t *testing.T, language string) {
		node := new(fakeNode)
		node.start(t, func(_ http.ResponseWriter, r *http.Request) {
			if node.clockLead.Swap(int64(suspend)) == 0 {
				panic(http.ErrAbortHandler)
			}
			if age, err := time.ParseDuration(r.Header.Get(wire.RetryAge) + "ms"); err != nil || age < suspend-time.Second {
				t.Errorf("the retry has the age %v, want about %v", age, suspend)
			}
		})
		startDriver(t, language, config{URLs: []string{node.url}}).ok(t, newCommand("put", "b", "k", "v"))
	})
}

// startSecureNode starts a node with TLS and a bucket, and returns the environment of a script that uses it.
func startSecureNode(t *testing.T, bucket, flag string) []string {
	t.Helper()
	c := startEmptyCluster(t, cluster.Options{Nodes: 1, Secret: true})
	output(t, c.Command(t.Context(), "bucket", "create", bucket, flag))
	token := strings.TrimSpace(output(t, c.Command(t.Context(), "token", "create", "web", "--bucket="+bucket, "--can=read,write")))
	ca := filepath.Join(t.TempDir(), "ca.pem")
	must.Do(t, os.WriteFile(ca, []byte(output(t, c.Command(t.Context(), "ca"))), 0o600))
	return append(os.Environ(), "NODE_EXTRA_CA_CERTS="+ca, "HENGE_CA="+ca, "HENGE_TOKEN="+token, "HENGE_URL="+c.Nodes()[0].URL)
}

// The packages' own tests cover closing, aborting, idempotency keys and connection errors.
func TestPackages_Transport(t *testing.T) {
	env := startSecureNode(t, "carts", "--changes")
	forEachPackage(t, func(t *testing.T, language string) {
		cmd := scriptCommand(t, language, readFile(t, "testdata", "transport_test"+scriptLanguages[language].extension))
		cmd.Env = env
		output(t, cmd)
	})
}

// Under gevent, no wait of the Python client blocks the process, and an interrupted caller fails no other.
func TestPackages_Gevent(t *testing.T) {
	const systemPython = "/usr/bin/python3" // no other finds Debian's package
	if err := exec.Command(systemPython, "-c", "import gevent").Run(); err != nil && os.Getenv("HENGE_CLIENTS") == "" {
		t.Skipf("skipped: the test needs python3-gevent: %v", err)
	}

	cmd := scriptCommand(t, "python", readFile(t, "testdata", "gevent_test.py"))
	cmd.Path = systemPython
	cmd.Args[0] = systemPython
	cmd.Env = startSecureNode(t, "stock", "--policy=siblings")
	output(t, cmd)
}

// The tests of henge.aio cover cancellation, and 200 coroutines that contend for one lock.
func TestPackages_Asyncio(t *testing.T) {
	url := startEmptyCluster(t, cluster.Options{Nodes: 1}).Nodes()[0].URL
	for _, name := range []string{"aio_test.py", "event_loop_test.py"} {
		output(t, scriptCommand(t, "asyncio", readFile(t, "testdata", name), url))
	}
}

// Every option of every call changes its request, or causes an error or a warning.
func TestPackages_Options(t *testing.T) {
	document := filepath.Join(repositoryRoot, "api", "openapi.yaml")
	forEachPackage(t, func(t *testing.T, language string) {
		output(t, scriptCommand(t, language, readFile(t, "testdata", "options_test"+scriptLanguages[language].extension), document))
	})
}

func TestPackages_HTTPParser(t *testing.T) {
	output(t, scriptCommand(t, "python", readFile(t, "testdata", "http_test.py")))
}

// The timeouts of fetch include the DNS lookup, unlike those of the other clients.
func TestPackages_SlowLookup(t *testing.T) {
	url := startEmptyCluster(t, cluster.Options{Nodes: 1}).Nodes()[0].URL
	output(t, scriptCommand(t, "js", readFile(t, "testdata", "lookup_test.mjs"), url))
}

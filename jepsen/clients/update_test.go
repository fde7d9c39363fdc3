//go:build linux && long

package clients

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/jepsen/internal/model"
	"github.com/hengedb/henge/replication/request"
)

// The packages' own tests cover 500 callers of one key, shared writes, nested updates, and what ends the wait.
func TestUpdates_OneClient(t *testing.T) {
	url := startEmptyCluster(t, cluster.Options{Nodes: 1}).Nodes()[0].URL
	forEachPackage(t, func(t *testing.T, language string) {
		for _, name := range []string{"update_test", "shared_update_test"} {
			output(t, scriptCommand(t, language, readFile(t, "testdata", name+scriptLanguages[language].extension), url))
		}
	})
}

// The packages' update queues follow the same traces as that of Go.
func TestUpdates_QueueTraces(t *testing.T) {
	traces := filepath.Join(repositoryRoot, "internal", "feature", "keyqueue", "testdata", "traces.json")
	forEachPackage(t, func(t *testing.T, language string) {
		output(t, scriptCommand(t, language, readFile(t, "testdata", "queue_test"+scriptLanguages[language].extension), traces))
	})
}

// An update whose turn has not come on the node repeats its read, and states an age that includes the wait so far.
func TestUpdates_ContendedRead(t *testing.T) {
	const rejections, holdMillis = 3, 50
	_, proxies := startCluster(t, cluster.Options{Nodes: 1})

	forEachScript(t, func(t *testing.T, language string) {
		var reads atomic.Int64
		intercept(t, proxies, func(r *http.Request, node http.RoundTripper) (*http.Response, error) {
			isKeyRead := r.Method == http.MethodGet && strings.HasSuffix(r.URL.Path, t.Name()) // a health check is a GET too
			if !isKeyRead || reads.Load() == rejections {
				return node.RoundTrip(r)
			}

			age, err := strconv.ParseInt(r.Header.Get("Update-Age"), 10, 64)
			if want := max(1, reads.Load()*holdMillis); err != nil || age < want {
				t.Errorf("the read of %s has the age %d (%v), want at least %d", r.URL, age, err, want)
			}
			time.Sleep(holdMillis * time.Millisecond)
			reads.Add(1)
			body := io.NopCloser(strings.NewReader(`{"status":409}`))
			return &http.Response{StatusCode: http.StatusConflict, Header: http.Header{problem.Header: {"contended"}}, Body: body}, nil
		})

		d := startDriver(t, language, proxiedConfig(proxies))
		d.ok(t, newCommand("increment", model.CounterBucket, t.Name(), ""))
		if got := reads.Load(); got != rejections {
			t.Errorf("%d reads of the update were rejected, want %d", got, rejections)
		}
		d.get(model.CounterBucket, t.Name()).wantCount(t, 1)
	})
}

// The writes of an update request one winner if and only if the bucket has no merge function.
func TestUpdates_OneWinnerWithoutMerge(t *testing.T) {
	_, proxies := startCluster(t, cluster.Options{Nodes: 1})

	forEachPackage(t, func(t *testing.T, language string) {
		var writes atomic.Int64
		intercept(t, proxies, func(r *http.Request, node http.RoundTripper) (*http.Response, error) {
			if r.Method == http.MethodPost {
				writes.Add(1)
				if got := r.Header.Get("One-Winner"); (got == "true") != strings.HasSuffix(r.URL.Path, "/plain") {
					t.Errorf("%s %s has One-Winner: %q", r.Method, r.URL.Path, got)
				}
			}
			return node.RoundTrip(r)
		})

		output(t, scriptCommand(t, language, readFile(t, "testdata", "one_winner_test"+scriptLanguages[language].extension), proxies[0].url))
		if got := writes.Load(); got < 4 {
			t.Errorf("saw %d writes, want a put and a delete of each key", got)
		}
	})
}

// BenchmarkUpdates compares the rate of 500 callers of one key with that of 16. Each iteration has a round of both, so
// that they see the same machine. Run it with -benchtime=3x.
func BenchmarkUpdates(b *testing.B) {
	const updates = 500
	c, _ := startCluster(b, cluster.Options{Nodes: 1})

	for _, language := range allLanguages {
		b.Run(language, func(b *testing.B) {
			d := startDriver(b, language, config{URLs: []string{c.Nodes()[0].URL}})
			increment := newCommand("increment", model.CounterBucket, b.Name(), "")
			d.ok(b, increment)

			elapsed := make(map[int]time.Duration)
			for b.Loop() {
				for _, callers := range []int{16, 500} {
					began := time.Now()
					runCalls(b, d, increment, callers, updates)
					elapsed[callers] += time.Since(began)
				}
			}

			for callers, total := range elapsed {
				b.ReportMetric(float64(b.N*updates)/total.Seconds(), fmt.Sprintf("updates/s-%d-callers", callers))
			}
			b.ReportMetric(float64(elapsed[16])/float64(elapsed[500]), "ratio")
		})
	}
}

// runCalls divides a number of calls among concurrent callers.
func runCalls(t testing.TB, d driver, c command, callers, calls int) {
	var started atomic.Int64
	var group sync.WaitGroup
	for range callers {
		group.Go(func() {
			for started.Add(1) <= int64(calls) {
				d(c).wantValues(t)
			}
		})
	}
	group.Wait()
}

// If only fallbacks respond, an update's function takes the key for absent, so its own error must not reach the caller.
func TestUpdate_FunctionFailsWithoutReplica(t *testing.T) {
	scripts := map[string]string{
		"python": `
import sys
from henge import Bucket, HengeError

def sell(stock):
    raise LookupError("sold out")

try:
    Bucket(sys.argv[1], "stock").update("k", sell)
except HengeError as error:
    print(error.code)
`,
		"js": `
import { Bucket } from 'henge-client'

const sell = () => { throw new RangeError('sold out') }
await new Bucket(process.argv[2], 'stock').update('k', sell).catch(error => console.log(error.code))
`,
	}

	fallback := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		problem.Write(w, problem.Of(errors.Join(request.ErrNotFound, request.ErrNoReplica)))
	}))
	t.Cleanup(fallback.Close)

	forEachPackage(t, func(t *testing.T, language string) {
		if got := output(t, scriptCommand(t, language, scripts[language], fallback.URL)); got != "no_replica\n" {
			t.Errorf("the update has failed with the code %q, want no_replica", got)
		}
	})
}

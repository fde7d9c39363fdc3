//go:build linux && long

package clients

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/jepsen/internal/model"
	"github.com/hengedb/henge/replication/request"
)

const (
	// minOutage lets a timeout that doubles at each attempt grow beyond maxLateness.
	minOutage = 12 * time.Second
	// maxOutage ends the outage for a client that has stopped sending attempts to the silent node.
	maxOutage = 2 * minOutage
	// maxLateness has room for a busy machine. The clients need at most about four seconds.
	maxLateness = 7 * time.Second
)

// One node stays silent while the others restart. They return at the worst moment, just as the call has begun to wait for
// the silent node again, and the call then succeeds within a time that does not depend on the length of the outage.
func TestRetries_SilentNodeWhileOthersRestart(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, cluster.Options{Nodes: 1})
	failures := map[string]interceptor{
		"starting": func(*http.Request, http.RoundTripper) (*http.Response, error) {
			w := httptest.NewRecorder()
			problem.Write(w, problem.Of(request.ErrNotReady))
			return w.Result(), nil
		},
		"dead": func(*http.Request, http.RoundTripper) (*http.Response, error) { return nil, errDisconnect },
	}

	// The cases mostly wait, so they run at once, which t.Parallel would limit to the number of CPUs.
	var cases sync.WaitGroup
	for _, language := range allLanguages {
		for name, fail := range failures {
			cases.Go(func() {
				t.Run(language+"/"+name, func(t *testing.T) { callDuringRestart(t, c.Nodes()[0], language, fail) })
			})
		}
	}
	cases.Wait()
}

func callDuringRestart(t *testing.T, n *cluster.Node, language string, fail interceptor) {
	proxies := []*proxy{startProxy(t, n), startProxy(t, n), startProxy(t, n)}
	options := proxiedConfig(proxies)
	options.TimeoutMillis = int(time.Minute.Milliseconds())
	d := startDriver(t, language, options)
	put := newCommand("put", model.LWWBucket, t.Name(), "v")
	d.ok(t, put) // waits for the driver to start

	began := time.Now()
	outage, endOutage := context.WithTimeout(t.Context(), maxOutage)
	defer endOutage()
	ended := make(chan time.Time, 1)
	context.AfterFunc(outage, func() { ended <- time.Now() })

	intercept(t, proxies[:1], func(r *http.Request, _ http.RoundTripper) (*http.Response, error) {
		if strings.Contains(r.URL.Path, "/keys/") && time.Since(began) > minOutage {
			endOutage()
		}
		<-t.Context().Done()
		return nil, errDisconnect
	})
	intercept(t, proxies[1:], func(r *http.Request, node http.RoundTripper) (*http.Response, error) {
		if outage.Err() == nil {
			return fail(r, node)
		}
		return node.RoundTrip(r)
	})

	d.ok(t, put)
	late := time.Since(<-ended)
	t.Logf("the put succeeded %v after the restart", late)
	if late > maxLateness {
		t.Errorf("want at most %v", maxLateness)
	}
}

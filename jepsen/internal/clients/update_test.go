//go:build linux && long

package clients

import (
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/jepsen/internal/model"
)

// The packages' own tests cover 500 callers of one key, nested updates, and what ends the wait.
func TestUpdates_OneClient(t *testing.T) {
	url := startEmptyCluster(t, cluster.Options{Nodes: 1}).Nodes()[0].URL
	for _, language := range packageLanguages {
		t.Run(language, func(t *testing.T) {
			code := readFile(t, "testdata", "update_test"+scriptLanguages[language].extension)
			output(t, scriptCommand(t, language, code, url))
		})
	}
}

// An update whose turn has not come on the node repeats its read, and states an age that includes the wait so far.
func TestUpdates_ContendedRead(t *testing.T) {
	const rejections, holdMillis = 3, 50
	_, proxies := startCluster(t, cluster.Options{Nodes: 1})

	forEachScript(t, func(t *testing.T, language string) {
		var reads atomic.Int64
		intercept(t, proxies, func(r *http.Request, node http.RoundTripper) (*http.Response, error) {
			if r.Method != http.MethodGet || reads.Load() == rejections {
				return node.RoundTrip(r)
			}

			age, err := strconv.ParseInt(r.Header.Get("Update-Age"), 10, 64)
			if want := max(1, reads.Load()*holdMillis); err != nil || age < want {
				t.Errorf("the read has the age %d (%v), want at least %d", age, err, want)
			}
			time.Sleep(holdMillis * time.Millisecond)
			reads.Add(1)
			body := io.NopCloser(strings.NewReader(`{"status":409}`))
			return &http.Response{StatusCode: http.StatusConflict, Header: http.Header{problem.Header: {"contended"}}, Body: body}, nil
		})

		d := startDriver(t, language, proxiedConfig(proxies))
		d.ok(t, newCommand("increment", model.CounterBucket, t.Name(), ""))
		d.get(model.CounterBucket, t.Name()).wantCount(t, 1)
	})
}

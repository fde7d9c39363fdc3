package client_test

import (
	"errors"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// A proxy loses the response to a write, and resends the request after its deadline. The client sees only a rejection,
// but must mark its retry, and must not report that nothing was stored when that fails too.
func TestReplay_RejectionHidesStoredCopy(t *testing.T) {
	for name, reject := range map[string]func(node http.Handler, w http.ResponseWriter, r *http.Request){
		"expired": http.Handler.ServeHTTP,
		"deadline not checked": func(_ http.Handler, w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusServiceUnavailable)
			_, _ = io.WriteString(w, `{"status":503,"code":"not_ready","retryable":true,"outcome":"none"}`) // the client checks it
		},
	} {
		t.Run(name, inBubble(func(t *testing.T) {
			p := &writeProxy{node: openNode(t).Handler()}
			p.fault = func(n int, w http.ResponseWriter, r *http.Request) {
				if n > 0 {
					r.Header.Set(wire.Operation, "forgotten") // as after many other writes
					p.node.ServeHTTP(w, r)
					return
				}
				p.node.ServeHTTP(httptest.NewRecorder(), r)
				time.Sleep(300 * time.Millisecond)
				reject(p.node, w, r)
			}

			// Like nginx, the proxy does not upgrade connections.
			proxy := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				r.Header.Del("Upgrade")
				p.ServeHTTP(w, r)
			})
			_, err := dialInBubble(t, proxy).Bucket("default").Put(t.Context(), "k", nil, request.WriteOptions{IfNoneMatch: "*"})
			if !errors.Is(err, request.ErrPrecondition) || request.OutcomeOf(err) != request.Unknown {
				t.Errorf("the put returned %v, want a failed precondition with an unknown outcome", err)
			}
			if marks := p.retries(); !slices.Equal(marks, []bool{false, true}) {
				t.Errorf("the retry marks are %v", marks)
			}
		}))
	}
}

// The client's machine is suspended after its first attempt, so that only the cluster time advances.
func TestRetryAge_IncludesSuspend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const suspendMillis = 36_000
		var lead, retryAge atomic.Int64
		node := openNode(t).Handler()
		proxy := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			deadline, _ := strconv.ParseInt(r.Header.Get(wire.AttemptDeadline), 10, 64) // 0 if there is none
			if deadline != 0 {
				if lead.Swap(suspendMillis) == 0 {
					w.WriteHeader(http.StatusBadGateway)
					return
				}
				age, _ := strconv.ParseInt(r.Header.Get(wire.RetryAge), 10, 64) // likewise
				retryAge.Store(age)
				r.Header.Set(wire.AttemptDeadline, strconv.FormatInt(deadline-suspendMillis, 10))
			}

			w.Header().Set(wire.Time, strconv.FormatInt(time.Now().UnixMilli()+lead.Load(), 10))
			response := httptest.NewRecorder()
			node.ServeHTTP(response, r)
			response.Header().Del(wire.Time)
			maps.Copy(w.Header(), response.Header())
			w.WriteHeader(response.Code)
			_, _ = response.Body.WriteTo(w) // the client checks it
		})

		must.Get(dialInBubble(t, proxy).Bucket("default").Put(t.Context(), "k", nil, request.WriteOptions{}))(t)
		if got := retryAge.Load(); got < suspendMillis {
			t.Errorf("the successful retry had the age %d ms, want at least %d", got, suspendMillis)
		}
	})
}

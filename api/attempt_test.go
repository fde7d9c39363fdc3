package api_test

import (
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/replication/request"
)

// Every kind of write rejects a deadline that is malformed, past or implausible, and reports the time.
func TestAttemptDeadline_Validation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const path = "/v1/buckets/default/keys/k"
		h := openNode(t).Handler()
		in := func(d time.Duration) string { return fmt.Sprint(time.Now().Add(d).UnixMilli()) }
		written := requireStatus(t, doRequest(t, h, newRequest("PUT", path, "kept", wire.AttemptDeadline, in(time.Second))), http.StatusNoContent)
		if got := written.Header.Get(wire.Time); got != in(0) {
			t.Errorf("a put reports the time %q, want %s", got, in(0))
		}

		for _, write := range [][3]string{{"PUT", path, "v"}, {"DELETE", path, ""}, {"PATCH", path, ""}, {"POST", batchPath, `{"delete":"k"}`}} {
			for deadline, status := range map[string]int{
				"0": 408, in(0): 408, in(time.Hour): 408, "9223372036854775807": 408,
				"-1": 400, "1.5": 400, "soon": 400, "9223372036854775808": 400,
			} {
				r := requireStatus(t, doRequest(t, h, newRequest(write[0], write[1], write[2], wire.AttemptDeadline, deadline)), status)
				p := decodeProblem(t, r)
				if p.Outcome != request.None || p.Retryable != (status == 408) || r.Header.Get(wire.Time) != in(0) {
					t.Errorf("%s with the deadline %s: %+v at the time %q", write[0], deadline, p, r.Header.Get(wire.Time))
				}
			}
		}
		if got := doRequest(t, h, newRequest("GET", path, "")).body; got != "kept" {
			t.Errorf("the value is %q", got)
		}
	})
}

// A client can replace the status 408, after which browsers resend the request, and nothing else changes.
func TestAttemptDeadline_ExpiredStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const path = "/v1/buckets/default/keys/k"
		h := openNode(t).Handler()
		for _, write := range [][2]string{{"PUT", path}, {"DELETE", path}, {"PATCH", path}, {"POST", batchPath}} {
			for requested, status := range map[string]int{"408": 408, "409": 409, "200": 400} {
				r := doRequest(t, h, newRequest(write[0], write[1], "", wire.AttemptDeadline, "0", wire.ExpiredStatus, requested))
				p := decodeProblem(t, requireStatus(t, r, status))
				isExpired := p.Code == "attempt_expired" && p.Retryable && r.Header.Get(wire.Time) != ""
				if isExpired != (status != 400) {
					t.Errorf("%s that requests the status %s: %+v", write[0], requested, p)
				}
			}
		}
	})
}

func TestGet_EchoesNoStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const path = "/v1/buckets/default/keys/k"
		h := openNode(t).Handler()
		requireStatus(t, doRequest(t, h, newRequest("PUT", path, "v")), http.StatusNoContent)

		r := requireStatus(t, doRequest(t, h, newRequest("GET", path, "", "Cache-Control", "no-cache, no-store")), http.StatusOK)
		if got := r.Header.Get("Cache-Control"); got != "no-store" {
			t.Errorf("Cache-Control is %q", got)
		}
	})
}

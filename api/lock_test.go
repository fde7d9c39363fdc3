package api_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/api/access"
	"github.com/hengedb/henge/api/internal/lock"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

const lockPath = "/v1/buckets/jobs/locks/nightly"

// lockRequests returns a request of each method for the lock at path.
func lockRequests(path string) []*http.Request {
	return []*http.Request{
		newRequest("POST", path, `{"holder":"a"}`), newRequest("PUT", path, `{"holder":"a","token":1}`), newRequest("DELETE", path+"?holder=a&token=1", ""),
	}
}

func TestLocks_Lifecycle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := openNode(t).Handler()
		granted := func(method, body string) (c lock.Claim) {
			t.Helper()
			must.Do(t, json.Unmarshal([]byte(requireStatus(t, doRequest(t, h, newRequest(method, lockPath, body)), 200).body), &c))
			return c
		}
		wantLost := func(r *http.Request) {
			t.Helper()
			if p := decodeProblem(t, requireStatus(t, doRequest(t, h, r), 409)); p.Code != "lost" {
				t.Errorf("%s: code %q, want lost", r.Method, p.Code)
			}
		}
		renewal := func(c lock.Claim, ttl string) string {
			return fmt.Sprintf(`{"holder":%q,"token":%d,"ttl":%q}`, c.Holder, c.Token, ttl)
		}
		release := func(c lock.Claim) *http.Request {
			return newRequest("DELETE", fmt.Sprintf("%s?holder=%s&token=%d", lockPath, c.Holder, c.Token), "")
		}

		a := granted("POST", `{"holder":"a","ttl":"10s"}`)
		held := requireStatus(t, doRequest(t, h, newRequest("POST", lockPath, `{"holder":"b"}`)), 409)
		if p := decodeProblem(t, held); p.Code != "held" || p.Holder != "a" || held.Header.Get("Retry-After") != "1" {
			t.Errorf("problem %+v, headers %v", p, held.Header)
		}
		if got := granted("PUT", renewal(a, "1s")); got != a {
			t.Errorf("a renewal with a shorter TTL changed %v to %v", a, got)
		}
		if got := granted("PUT", renewal(a, "20s")); got.Token != a.Token || got.Until.Sub(a.Until) < 10*time.Second {
			t.Errorf("a renewal changed %v to %v", a, got)
		}
		wantLost(release(lock.Claim{Holder: "b", Token: a.Token}))

		time.Sleep(21 * time.Second)
		b := granted("POST", `{"holder":"b"}`)
		if b.Token <= a.Token {
			t.Errorf("token %d after %d", b.Token, a.Token)
		}
		wantLost(newRequest("PUT", lockPath, renewal(a, "10s")))
		wantLost(release(a))
		for range 2 {
			requireStatus(t, doRequest(t, h, release(b)), 204)
		}
		wantLost(newRequest("PUT", lockPath, renewal(b, "10s")))
		granted("POST", `{"holder":"c"}`)
	})
}

func TestLocks_BadRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := openNode(t).Handler()
		requireStatus(t, doRequest(t, h, newRequest("PUT", "/v1/buckets/cache", `{"policy":"lww"}`)), 200)
		requireStatus(t, doRequest(t, h, newRequest("PUT", "/v1/buckets/jobs/keys/other", "v")), 204)
		for _, tc := range []struct{ method, path, body, code, detail string }{
			{"POST", lockPath, `{"holder":"a","ttl":"999ms"}`, "bad_value", "want 1s to 1h"},
			{"POST", lockPath, `{"holder":"a","ttl":"61m"}`, "bad_value", "want 1s to 1h"},
			{"POST", lockPath, `{"holder":"a","ttl":"15"}`, "bad_value", "ttl"},
			{"POST", lockPath, `{"holder":"a","token":1}`, "bad_value", "token"},
			{"POST", lockPath, `{"holder":"a","owner":"a"}`, "bad_value", "owner"},
			{"POST", lockPath, "", "bad_value", "holder"},
			{"POST", lockPath, `{"holder":"` + strings.Repeat("a", 257) + `"}`, "bad_value", "holder"},
			{"POST", lockPath + "?strict=false", `{"holder":"a"}`, "bad_knob", "strict"},
			{"PUT", lockPath, `{"holder":"a"}`, "bad_value", "token"},
			{"DELETE", lockPath + "?holder=a", "", "bad_value", "token"},
			{"DELETE", lockPath + "?holder=a&token=x", "", "bad_knob", "token"},
			{"POST", "/v1/buckets/cache/locks/k", `{"holder":"a"}`, "policy", "siblings"},
			{"POST", "/v1/buckets/jobs/locks/other", `{"holder":"a"}`, "not_a_lock", "another name"},
		} {
			if p := decodeProblem(t, doRequest(t, h, newRequest(tc.method, tc.path, tc.body))); p.Code != tc.code || !strings.Contains(p.Detail, tc.detail) {
				t.Errorf("%s %s %.40s: %s: %s; want %s with %q", tc.method, tc.path, tc.body, p.Code, p.Detail, tc.code, tc.detail)
			}
		}
		for _, method := range []string{"POST", "PUT", "DELETE"} {
			requireStatus(t, doRequest(t, h, newRequest(method, lockPath, strings.Repeat(" ", 2<<20))), 413)
		}
	})
}

func TestLocks_StoreErrors(t *testing.T) {
	for status, err := range map[int]error{404: request.ErrNoBucket, 500: errors.New("surprise"), 503: quorumError(), 504: request.ErrTimeout, 507: request.ErrFull} {
		for _, r := range lockRequests(lockPath) {
			requireStatus(t, doRequest(t, newServer(t, &fakeNode{err: err}), r), status)
		}
	}
}

func TestLocks_RequireReadAndWrite(t *testing.T) {
	for _, right := range []access.Right{access.Read, access.Write} {
		secret, token := newToken("t", right)
		for _, r := range lockRequests("/v1/buckets/b/locks/k") {
			r.Header.Set("Authorization", secret)
			requireStatus(t, doRequest(t, newServer(t, restrictedNode(token)), r), 403)
		}
	}
}

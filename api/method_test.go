package api_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hengedb/henge/api"
	"github.com/hengedb/henge/api/access"
	"github.com/hengedb/henge/api/wire"
)

// asPost converts a request to the form that proxies do not resend.
func asPost(r *http.Request) *http.Request {
	r.Header.Set(wire.Method, r.Method)
	r.Method = http.MethodPost
	return r
}

func TestMethodHeader_PutAndDelete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := openNode(t).Handler()
		requireStatus(t, doRequest(t, h, asPost(newRequest("PUT", key, "milk"))), 204)
		if got := requireStatus(t, doRequest(t, h, newRequest("GET", key, "")), 200).body; got != "milk" {
			t.Errorf("the value is %q, want milk", got)
		}
		requireStatus(t, doRequest(t, h, asPost(newRequest("DELETE", key, ""))), 204)
		requireStatus(t, doRequest(t, h, newRequest("GET", key, "")), 404)

		metrics := doUnchecked(h, "GET", "/metrics").Body.String()
		for _, verb := range []string{"put", "delete"} {
			if want := `henge_http_requests_total{code="204",verb="` + verb + `"} 1`; !strings.Contains(metrics, want) {
				t.Errorf("the metrics lack %s", want)
			}
		}
	})
}

// A POST needs the right of the method that it stands for.
func TestMethodHeader_Rights(t *testing.T) {
	for _, route := range api.Routes() {
		hasOwnPost := strings.Contains(route.Path, "/locks/") || route.Path == wire.Stage
		if hasOwnPost || route.Method != http.MethodPut && route.Method != http.MethodDelete {
			continue
		}

		path := strings.NewReplacer("{bucket}", "b", "{key}", "k", "{name}", "t").Replace(route.Path)
		for _, right := range []access.Right{access.Read, access.Write, access.List, access.Own, access.Admin} {
			secret, token := newToken("caller", right)
			statusOf := func(r *http.Request) int {
				r.Header.Set("Authorization", secret)
				w := httptest.NewRecorder()
				newServer(t, restrictedNode(token)).ServeHTTP(w, r)
				return w.Code
			}

			want := statusOf(newRequest(route.Method, path, ""))
			if got := statusOf(asPost(newRequest(route.Method, path, ""))); got != want {
				t.Errorf("%s %s with the right %s: status %d as a POST, want %d", route.Method, path, right, got, want)
			}
		}
	}
}

// A header that cannot apply is never ignored. Above all, an intended release does not acquire a lock.
func TestMethodHeader_Rejections(t *testing.T) {
	for name, tc := range map[string]struct {
		request *http.Request
		status  int
	}{
		"a read":         {newRequest("POST", key, "", wire.Method, "GET"), 405},
		"lower case":     {newRequest("POST", key, "v", wire.Method, "put"), 405},
		"two methods":    {newRequest("POST", key, "", wire.Method, "PUT", wire.Method, "DELETE"), 405},
		"not a POST":     {newRequest("PUT", key, "", wire.Method, "DELETE"), 400},
		"a lock":         {asPost(newRequest("DELETE", lockPath, `{"holder":"a"}`)), 400},
		"a batch":        {asPost(newRequest("PUT", batchPath, `{"put":"k"}`)), 400},
		"a foreign page": {asPost(newRequest("PUT", urlAt("127.0.0.1:7420", key), "v", "Origin", "http://example.org")), 403},
	} {
		t.Run(name, func(t *testing.T) {
			s := &fakeNode{}
			w := httptest.NewRecorder()
			newServer(t, s).ServeHTTP(w, tc.request)
			if w.Code != tc.status || s.calls > 0 {
				t.Errorf("status %d after %d calls, want %d after none: %s", w.Code, s.calls, tc.status, w.Body)
			}
		})
	}
}

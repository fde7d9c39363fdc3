package api_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
)

// A write that net/http repeats as a GET fails, and one that keeps its method is stored.
func TestRedirect_WriteDoesNotSucceedAsRead(t *testing.T) {
	node := openNode(t).Handler()
	final := httptest.NewServer(node)
	t.Cleanup(final.Close)

	for _, status := range []int{301, 302, 303, 307, 308} {
		proxy := httptest.NewServer(http.RedirectHandler(final.URL+key, status))
		t.Cleanup(proxy.Close)

		for method, header := range map[string]http.Header{"POST": {wire.Method: {"PUT"}}, "PUT": {wire.Operation: {proxy.URL}}} {
			requireStatus(t, doRequest(t, node, newRequest("PUT", key, "old")), 204)
			r := must.Get(http.NewRequestWithContext(t.Context(), method, proxy.URL, strings.NewReader("new")))(t)
			r.Header = header
			response, err := proxy.Client().Do(r)
			must.Do(t, err)
			body := string(must.Get(io.ReadAll(response.Body))(t))
			must.Do(t, response.Body.Close())

			stored := doRequest(t, node, newRequest("GET", key, "")).body
			isStored := response.StatusCode == 204 && stored == "new"
			isRejected := response.StatusCode == 400 && stored == "old" && strings.Contains(body, "redirect")
			if keepsMethod := status >= 307; isStored != keepsMethod || isRejected == keepsMethod {
				t.Errorf("%s after %d: status %d, and the value is %q: %s", method, status, response.StatusCode, stored, body)
			}
		}
	}

	// A program may name the method of every request.
	requireStatus(t, doRequest(t, node, newRequest("GET", key, "", wire.Method, "GET")), 200)
}

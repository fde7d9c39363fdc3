package api_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/replication/request"
)

// A caller whose encoder sorts the fields of an object is told to send an array, which is one write.
func TestPatch_ArrayOfUpdates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := openCarts(t)
		patch := func(body string, status int, headers ...string) *testResponse {
			t.Helper()
			return requireStatus(t, doRequest(t, h, newRequest("PATCH", alice, body, append(headers, "Content-Type", wire.Update)...)), status)
		}
		wantDocument := func(want string) {
			t.Helper()
			if got := requireStatus(t, doRequest(t, h, newRequest("GET", alice, "")), 200).body; got != want {
				t.Errorf("the document is %s, want %s", got, want)
			}
		}

		patch(`{"add":{"tags":["old"]}}`, 204)
		if p := decodeProblem(t, patch(`{"add":{"tags":["x"]},"drop":["tags"]}`, 422)); !strings.Contains(p.Detail, "send an array") {
			t.Errorf("the error of a sorted object does not name the array: %s", p.Detail)
		}
		for range 2 {
			patch(`[{"drop":["tags"]},{"add":{"tags":["x"]}},{"inc":{"n":1}}]`, 204, wire.Operation, "once")
		}
		wantDocument(`{"n":1,"tags":["x"]}`)

		for _, body := range []string{`[{"inc":{"n":1}},{"set":{"n":0}}]`, `[{"inc":{"n":1}},7]`, `[{"inc":{"n":1}}`} {
			if p := decodeProblem(t, patch(body, 422)); p.Code != "bad_update" || p.Outcome != request.None {
				t.Errorf("%s: got %+v, want bad_update with the outcome none", body, p)
			}
		}
		wantDocument(`{"n":1,"tags":["x"]}`)

		line := `{"merge":"alice","update":[{"set":{"n":10}},{"inc":{"n":1}}]}`
		requireStatus(t, doRequest(t, h, newRequest("POST", "/v1/buckets/carts/batch", line)), 200)
		wantDocument(`{"n":11,"tags":["x"]}`)
	})
}

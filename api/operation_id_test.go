package api_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hengedb/henge/api/wire"
)

// Both headers name the same operation, so the attempts of a write may differ in which they have.
func TestOperationID_EitherHeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := openCarts(t)
		for _, headers := range [][]string{{wire.Operation, "a"}, {wire.Idempotency, "a"}, {wire.Idempotency, "other", wire.Operation, "a"}} {
			requireStatus(t, doRequest(t, h, newRequest("POST", "/v1/buckets/carts/batch", `{"merge":"alice","update":{"inc":{"b":1}}}`, headers...)), 200)
			r := requireStatus(t, doRequest(t, h, newRequest("PATCH", alice, `{"inc":{"n":1}}`, append(headers, "Content-Type", wire.Update)...)), 204)
			if got := r.Header.Get(wire.Operation); got != "a" {
				t.Errorf("the operation of %q is %q, want a", headers, got)
			}
		}
		if got := doRequest(t, h, newRequest("GET", alice, "")).body; got != `{"b":1,"n":1}` {
			t.Errorf("the document is %s, want each increment once", got)
		}

		// A request that cannot be deduplicated rejects the ID.
		requireStatus(t, doRequest(t, h, newRequest("DELETE", "/v1/buckets/carts/keys?prefix=a", "", wire.Operation, "a")), 400)

		// A retry whose ID a proxy has removed would count again.
		unmarked := newRequest("PATCH", alice, `{"inc":{"n":1}}`, wire.RetryAge, "500", "Content-Type", wire.Update)
		if p := decodeProblem(t, requireStatus(t, doRequest(t, h, unmarked), 400)); p.Field != wire.RetryAge {
			t.Errorf("a retry without an ID is blamed on %q", p.Field)
		}

		unmarkedBatch := newRequest("POST", "/v1/buckets/carts/batch", `{"delete":"alice"}`, wire.RetryAge, "500")
		if p := decodeProblem(t, requireStatus(t, doRequest(t, h, unmarkedBatch), 400)); p.Field != wire.RetryAge {
			t.Errorf("a retried batch without an ID is blamed on %q", p.Field)
		}

		// An invalid ID must not make a client take this node for an older one.
		tooLong := newRequest("DELETE", alice, "", wire.Operation, strings.Repeat("x", 129))
		if p := decodeProblem(t, requireStatus(t, doRequest(t, h, tooLong), 400)); p.Field == wire.Operation {
			t.Errorf("an invalid ID is blamed on %s", p.Field)
		}
	})
}

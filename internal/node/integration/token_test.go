package integration

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/lab"
	"github.com/hengedb/henge/ring"
)

// Each node verifies tokens locally, even during a network partition. A token revoked on one side stays valid on the
// other until the partition heals.
func TestToken_VerifiedLocallyDuringPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Hour)
		defer cancel()
		l := must.Get(lab.Open(ctx, lab.Options{Nodes: 3, Seed: 1}))(t)
		defer func() {
			if err := l.Close(); err != nil {
				t.Error(err)
			}
		}()

		send := func(node, token, method, path, body string) *httptest.ResponseRecorder {
			r := httptest.NewRequestWithContext(ctx, method, path, strings.NewReader(body))
			if token != "" {
				r.Header.Set("Authorization", "Bearer "+token)
			}
			w := httptest.NewRecorder()
			l.Node(node).Process().Handler().ServeHTTP(w, r)
			return w
		}

		create := func(node, by, name, rights string) string {
			t.Helper()
			w := send(node, by, "PUT", "/v1/tokens/"+name, `{"rights":[`+rights+`]}`)
			var made wire.NewToken
			if err := json.Unmarshal(w.Body.Bytes(), &made); err != nil || w.Code != http.StatusOK {
				t.Fatalf("create %s: status %d: %s", name, w.Code, w.Body)
			}
			return made.Secret
		}

		root := create("n1", "", "root", `{"can":["admin"]}`)
		if w := send("n2", root, "PUT", "/v1/cluster/settings", `{"anonymous":"none"}`); w.Code != http.StatusOK {
			t.Fatalf("disable anonymous access: status %d: %s", w.Code, w.Body)
		}
		till := create("n3", root, "till", `{"bucket":"default","can":["read"]}`)
		const key = "/v1/buckets/default/keys/k"

		checkAccess := func(when string, nodes ...string) {
			t.Helper()
			for _, node := range nodes {
				// An isolated node returns 503 for lack of a quorum, which shows that the request was authorized.
				read, write, without := send(node, till, "GET", key, "").Code, send(node, till, "PUT", key, "v").Code, send(node, "", "GET", key, "").Code
				if read == http.StatusUnauthorized || read == http.StatusForbidden || write != http.StatusForbidden || without != http.StatusUnauthorized {
					t.Errorf("%s, %s returned %d for a read, %d for a write and %d for a read without a token", when, node, read, write, without)
				}
			}
		}

		checkAccess("together", "n1", "n2", "n3")
		must.Do(t, l.Do(ctx, lab.Step{Do: lab.FaultSplit, Groups: [][]string{{"n1"}, {"n2", "n3"}}}))
		time.Sleep(time.Minute)
		checkAccess("during the partition", "n1", "n2", "n3")

		if w := send("n2", root, "DELETE", "/v1/tokens/till", ""); w.Code != http.StatusNoContent {
			t.Fatalf("revoke on the majority side: status %d: %s", w.Code, w.Body)
		}
		checkAccess("partitioned from the revocation", "n1")

		must.Do(t, l.Do(ctx, lab.Step{Do: lab.EndHeal}))
		time.Sleep(time.Minute)
		for _, node := range []string{"n1", "n2", "n3"} {
			if code := send(node, till, "GET", key, "").Code; code != http.StatusUnauthorized {
				t.Errorf("after healing, %s returned %d for a revoked token", node, code)
			}
		}
	})
}

// A pipeline that issues a short-lived token for each job never fills the limit, and no valid token is removed for it.
func TestToken_ExpiredOnesMakeRoom(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		time.Sleep(10 * time.Second) // until the format level allows tokens

		// All but two places are taken by tokens that never expire.
		must.Get(c.nodes[0].SetSettings(t.Context(), func(s ring.Settings) (ring.Settings, error) {
			var lasting ring.Tokens
			for i := range ring.MaxTokens - 2 {
				lasting = append(lasting, ring.Token{Name: fmt.Sprintf("app-%03d", i), Hash: make([]byte, sha256.Size)})
			}
			s.Tokens = &lasting
			return s, nil
		}))(t)

		issue := func(job, want int) {
			t.Helper()
			const body = `{"rights":[{"bucket":"orders","can":["read"]}],"ttl":"15s"}`
			w := httptest.NewRecorder()
			c.nodes[job%3].Handler().ServeHTTP(w, httptest.NewRequest(http.MethodPut, fmt.Sprint("/v1/tokens/job-", job), strings.NewReader(body)))
			if w.Code != want {
				t.Fatalf("job %d: status %d, want %d: %s", job, w.Code, want, w.Body)
			}
		}
		for job := range 4 {
			time.Sleep(10 * time.Second)
			issue(job, http.StatusOK)
		}
		issue(4, http.StatusBadRequest) // the tokens of the last two jobs are still valid

		time.Sleep(time.Second)
		for i, node := range c.nodes {
			w := httptest.NewRecorder()
			node.Handler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, wire.AllTokens, nil))
			var listing wire.Tokens
			must.Do(t, json.Unmarshal(w.Body.Bytes(), &listing))

			all := listing.Tokens
			if n := len(all); n != ring.MaxTokens || all[n-2].Name != "job-2" || all[n-1].Name != "job-3" {
				t.Errorf("%s has %d tokens, which end with %+v", hostOf(i), n, all[n-2:])
			}
		}
	})
}

package api_test

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/api"
	"github.com/hengedb/henge/api/access"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/trace"
	"github.com/hengedb/henge/ring"
)

// restrictedNode returns a fakeNode that gives anonymous requests no rights.
func restrictedNode(tokens ...ring.Token) *fakeNode {
	s := &fakeNode{value: oneValue(), settings: ring.Settings{Anonymous: ring.AnonymousNone}, keepSettings: true}
	for _, t := range tokens {
		s.settings = s.settings.WithToken(t)
	}
	return s
}

// newToken creates a token with one right, on the bucket "b" or on the cluster.
func newToken(name string, right access.Right) (secret string, made ring.Token) {
	secret, hash := access.NewSecret()
	g := ring.Grant{Bucket: "b", Can: []string{string(right)}}
	if right == access.Metrics || right == access.Admin {
		g.Bucket = ""
	}
	return "Bearer " + secret, ring.Token{Name: name, Hash: hash, Rights: []ring.Grant{g}}
}

// proxyLogin is the Authorization header for the user x and the password y.
const proxyLogin = "Basic eDp5"

// asPassword converts an Authorization header from a bearer token to Basic authentication.
func asPassword(bearer string) string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte("ci:"+strings.TrimPrefix(bearer, "Bearer ")))
}

// Every route is requested with each right, without a token, and with invalid tokens, in both schemes.
func TestAuth_EveryRoute(t *testing.T) {
	rights := []access.Right{access.Read, access.Write, access.List, access.Own, access.Metrics, access.Admin}
	var tokens []ring.Token
	secrets := make(map[string]access.Right)
	for _, right := range rights {
		secret, made := newToken(string(right), right)
		secrets[secret] = right
		secrets[asPassword(secret)] = right
		tokens = append(tokens, made)
	}
	expired, made := newToken("expired", access.Admin)
	made.Expires = 1
	unknown, _ := newToken("unknown", access.Admin)

	for _, r := range api.Routes() {
		path := strings.NewReplacer("{bucket}", "b", "{key}", "k", "{name}", "t").Replace(r.Path)

		statusWith := func(authorization string) int {
			q := newRequest(r.Method, path, "")
			if authorization != "" {
				q.Header.Set("Authorization", authorization)
			}
			w := httptest.NewRecorder()
			newServer(t, restrictedNode(append(tokens, made)...)).ServeHTTP(w, q)
			want := ""
			switch {
			case w.Code == http.StatusForbidden:
				want = `Bearer realm="henge", error="insufficient_scope"`
			case w.Code == http.StatusUnauthorized && authorization != "" && authorization != proxyLogin:
				want = `Bearer realm="henge", error="invalid_token"`
			case w.Code == http.StatusUnauthorized:
				want = `Bearer realm="henge"`
			}
			if got := w.Header().Get("WWW-Authenticate"); got != want {
				t.Errorf("%s %s: status %d to %q with %q, want %q", r.Method, path, w.Code, authorization, got, want)
			}
			return w.Code
		}

		for secret, has := range secrets {
			allowed := r.Right == access.Anyone || r.Right == access.AnyToken || r.Right == has || has == access.Admin
			if strings.Contains(path, "/locks/") { // no single right on a bucket suffices
				allowed = has == access.Admin
			}
			if code := statusWith(secret); code == http.StatusUnauthorized || code == http.StatusForbidden == allowed {
				t.Errorf("%s %s needs %s, but returned %d for a token with %s", r.Method, path, r.Right, code, has)
			}
		}

		for _, bad := range []string{"", expired, unknown, "Bearer x", asPassword(expired), asPassword(unknown), proxyLogin} {
			if code := statusWith(bad); code == http.StatusUnauthorized == (r.Right == access.Anyone) {
				t.Errorf("%s %s returned %d for %q", r.Method, path, code, bad)
			}
		}
	}
}

// Neither a password nor its encoding reaches the log, a span or a response, whether it is accepted or not.
func TestAuth_PasswordIsNotRevealed(t *testing.T) {
	admin, root := newToken("root", access.Admin)
	reads, reader := newToken("reader", access.Read)
	unknown, _ := newToken("unknown", access.Admin)

	for bearer, status := range map[string]int{admin: 200, reads: 403, unknown: 401, admin + "x": 401} {
		var output bytes.Buffer
		node := restrictedNode(root, reader)
		h := must.Get(api.New(api.Options{
			Keys: node, Admin: node, Logger: slog.New(slog.NewTextHandler(&output, nil)),
			Tracer: func(s trace.Span) { fmt.Fprintf(&output, "span %+v\n", s) },
		}))(t)
		header := asPassword(bearer)
		r := requireStatus(t, doRequest(t, h, newRequest("PUT", "/v1/buckets/b", `{"policy":"lww"}`, "Authorization", header, "Traceparent", testTraceparent)), status)
		fmt.Fprint(&output, r.Header, r.body)

		text := output.String()
		if !strings.Contains(text, "audit=true") || !strings.Contains(text, "span ") {
			t.Errorf("status %d: the audit log or the span is missing: %s", status, text)
		}
		if strings.Contains(text, "henge_") || strings.Contains(text, strings.TrimPrefix(header, "Basic ")) {
			t.Errorf("status %d: the password is revealed: %s", status, text)
		}
	}
}

func TestAuth_DenialNamesRightAndBucket(t *testing.T) {
	secret, made := newToken("till", access.Read)
	s := restrictedNode(made)
	h := newServer(t, s)
	p := decodeProblem(t, requireStatus(t, doRequest(t, h, newRequest("PUT", "/v1/buckets/b/keys/k", "v", "Authorization", secret)), 403))
	if p.Code != "forbidden" || p.Outcome != request.None || p.Retryable || !strings.Contains(p.Detail, `"till" lacks the right write on the bucket "b"`) {
		t.Errorf("problem %+v", p)
	}
	p = decodeProblem(t, requireStatus(t, doRequest(t, h, newRequest("PUT", "/v1/buckets/b/keys/k", "v")), 401))
	if p.Code != "unauthenticated" || p.Outcome != request.None || !strings.Contains(p.Detail, `right write on the bucket "b"`) {
		t.Errorf("problem %+v", p)
	}
	if s.calls != 0 {
		t.Errorf("%d denied requests were served", s.calls)
	}
}

// Any request whose response includes values also needs the read right.
func TestAuth_ValuesRequireReadRight(t *testing.T) {
	writes, writer := newToken("writer", access.Write)
	lists, lister := newToken("lister", access.List)
	s := restrictedNode(writer, lister)
	h := newServer(t, s)
	doRequest(t, h, newRequest("PUT", "/v1/buckets/b/keys/k", "v", "Authorization", writes, "Prefer", "return=representation"))
	if s.calls != 1 || s.write.Return {
		t.Errorf("%d puts; value requested for a writer without the read right: %v", s.calls, s.write.Return)
	}
	requireStatus(t, doRequest(t, h, newRequest("GET", "/v1/buckets/b/keys", "", "Authorization", lists)), 200)
	requireStatus(t, doRequest(t, h, newRequest("GET", "/v1/buckets/b/keys?values=true", "", "Authorization", lists)), 403)
}

func TestToken_CreateRotateRevoke(t *testing.T) {
	admin, root := newToken("root", access.Admin)
	s := restrictedNode(root)
	h := newServer(t, s)
	may := func(secret string) int {
		return doRequest(t, h, newRequest("GET", "/v1/buckets/carts/keys/k", "", "Authorization", "Bearer "+secret)).StatusCode
	}
	const path = "/v1/tokens/till"
	put := func(body string, status int, headers ...string) wire.NewToken {
		t.Helper()
		r := requireStatus(t, doRequest(t, h, newRequest("PUT", path, body, append(headers, "Authorization", admin)...)), status)
		if status != 200 {
			return wire.NewToken{}
		}
		return decodeJSON[wire.NewToken](t, r)
	}

	put(`{}`, 400)
	put(`{}`, 404, "If-Match", "*")
	put(`{"rights":[{"bucket":"carts","can":["fly"]}]}`, 400)
	put(`{"rights":[{"bucket":"carts","can":["read"]}],"ttl":"60"}`, 400)

	first := put(`{"rights":[{"bucket":"carts","can":["read"]}],"ttl":"1h"}`, 200, "If-None-Match", "*")
	if left := time.Until(first.Expires); may(first.Secret) != 200 || left < 50*time.Minute || left > time.Hour {
		t.Errorf("new token: status %d, expires in %v", may(first.Secret), left)
	}
	put(`{"rights":[{"bucket":"carts","can":["read"]}]}`, 412, "If-None-Match", "*")

	second := put(`{"overlap":"24h"}`, 200, "If-Match", "*")
	if may(first.Secret) != 200 || may(second.Secret) != 200 || !second.FormerExpires.Equal(first.Expires) {
		t.Errorf("during the overlap: %d and %d; the old secret expires at %v, want %v", may(first.Secret), may(second.Secret), second.FormerExpires, first.Expires)
	}
	third := put(`{"ttl":"none"}`, 200)
	if may(first.Secret) != 401 || may(second.Secret) != 401 || may(third.Secret) != 200 || !third.Expires.IsZero() {
		t.Errorf("after a rotation without an overlap: %d, %d, %d, until %v", may(first.Secret), may(second.Secret), may(third.Secret), third.Expires)
	}

	listed := requireStatus(t, doRequest(t, h, newRequest("GET", "/v1/tokens", "", "Authorization", admin)), 200).body
	if !strings.Contains(listed, `"till"`) || strings.Contains(listed, "hash") || strings.Contains(listed, third.Secret) {
		t.Errorf("listed: %s", listed)
	}

	requireStatus(t, doRequest(t, h, newRequest("DELETE", path, "", "Authorization", admin)), 204)
	requireStatus(t, doRequest(t, h, newRequest("DELETE", path, "", "Authorization", admin)), 404)
	if code := may(third.Secret); code != 401 {
		t.Errorf("revoked token: status %d", code)
	}
	if p := decodeProblem(t, requireStatus(t, doRequest(t, h, newRequest("DELETE", "/v1/tokens/root", "", "Authorization", admin)), 400)); !strings.Contains(p.Detail, "lock out all administrators") {
		t.Errorf("the last administrator: %+v", p)
	}
}

// A bucket's owner can grant rights on that bucket and on nothing else.
func TestToken_OwnerGrants(t *testing.T) {
	_, root := newToken("root", access.Admin)
	owns, owner := newToken("owner", access.Own)
	owner.Rights[0].Bucket = "shop-*"
	s := restrictedNode(root, owner)
	h := newServer(t, s)
	put := func(name, body string, status int) {
		t.Helper()
		requireStatus(t, doRequest(t, h, newRequest("PUT", "/v1/tokens/"+name, body, "Authorization", owns)), status)
	}
	put("till", `{"rights":[{"bucket":"shop-eu","can":["read","write"]},{"bucket":"shop-us*","can":["own"]}]}`, 200)
	put("more", `{"rights":[{"bucket":"shop*","can":["read"]}]}`, 403)
	put("more", `{"rights":[{"bucket":"shop-eu","can":["read"]},{"bucket":"carts","can":["read"]}]}`, 403)
	put("more", `{"rights":[{"can":["metrics"]}]}`, 403)
	put("root", `{"rights":[{"bucket":"shop-eu","can":["read"]}]}`, 403)
	put("till", `{}`, 200)
	requireStatus(t, doRequest(t, h, newRequest("DELETE", "/v1/tokens/root", "", "Authorization", owns)), 403)
	all := decodeJSON[wire.Tokens](t, requireStatus(t, doRequest(t, h, newRequest("GET", "/v1/tokens", "", "Authorization", owns)), 200))
	if len(all.Tokens) != 2 || all.Tokens[0].Name != "owner" || all.Tokens[1].Name != "till" {
		t.Errorf("the owner may change %+v", all.Tokens)
	}
	requireStatus(t, doRequest(t, h, newRequest("DELETE", "/v1/tokens/till", "", "Authorization", owns)), 204)
}

func TestToken_InvalidRequests(t *testing.T) {
	h := newServer(t, &fakeNode{keepSettings: true})
	for _, r := range []*http.Request{
		newRequest("PUT", "/v1/tokens/No", `{"rights":[{"can":["admin"]}]}`), newRequest("PUT", "/v1/tokens/t?x=1", ""), newRequest("PUT", "/v1/tokens/t", `{"name":"x"}`),
		newRequest("PUT", "/v1/tokens/t", "{}", "If-Match", `"x"`), newRequest("GET", "/v1/tokens?x=1", ""), newRequest("DELETE", "/v1/tokens/t?x=1", ""),
	} {
		requireStatus(t, doRequest(t, h, r), 400)
	}
	large := `{"ttl":"` + strings.Repeat("h", 1<<20) + `"}`
	requireStatus(t, doRequest(t, h, newRequest("PUT", "/v1/tokens/t", large)), 413)
	requireStatus(t, doRequest(t, h, newRequest("DELETE", "/v1/tokens/t", large)), 413)
	for err, status := range map[error]int{request.ErrNotReady: 503, request.ErrLevel: 409} {
		h := newServer(t, &fakeNode{err: err})
		requireStatus(t, doRequest(t, h, newRequest("PUT", "/v1/tokens/t", `{"rights":[{"can":["admin"]}]}`)), status)
		requireStatus(t, doRequest(t, h, newRequest("PUT", "/v1/cluster/settings", "{}")), status)
	}
	_, made := newToken("t", access.Admin)
	h = newServer(t, &fakeNode{err: request.ErrNotReady, settings: ring.Settings{}.WithToken(made)})
	requireStatus(t, doRequest(t, h, newRequest("GET", "/v1/tokens", "")), 503)
	requireStatus(t, doRequest(t, h, newRequest("DELETE", "/v1/tokens/t", "")), 503)
}

// The audit log records who changed the cluster, and at most one denial per second.
func TestAudit_ChangesAndDenials(t *testing.T) { synctest.Test(t, testAuditLog) }

func testAuditLog(t *testing.T) {
	var log bytes.Buffer
	secret, made := newToken("root", access.Admin)
	s := restrictedNode(made)
	h, err := api.New(api.Options{Keys: s, Admin: s, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	doRequest(t, h, newRequest("PUT", "/v1/buckets/b", `{"policy":"lww"}`, "Authorization", secret))
	doRequest(t, h, newRequest("PUT", "/v1/buckets/b/keys/the-key", "the-value", "Authorization", secret))
	requireStatus(t, doRequest(t, h, newRequest("POST", "/v1/buckets/b/batch", `{"get":"the-key"}`, "Authorization", secret, "Content-Type", "application/x-ndjson")), 200)
	requireStatus(t, doRequest(t, h, newRequest("POST", wire.Verify, "{}", "Authorization", secret)), 200) // read-only, so not audited
	for range 3 {
		doRequest(t, h, newRequest("PUT", "/v1/buckets/b/keys/the-key", "the-value", "Authorization", "Bearer the-token"))
	}
	lines := strings.Split(strings.TrimSpace(log.String()), "\n")
	if len(lines) != 2 {
		t.Fatalf("%d lines, want one for the change and one for the denials:\n%s", len(lines), log.String())
	}
	for i, fragments := range [][]string{
		{"audit=true", `who="token root"`, `request="PUT /v1/buckets/{bucket}"`, "name=b"},
		{"audit=true", "who=anonymous", "why=malformed", "right=write", "name=b"},
	} {
		for _, fragment := range fragments {
			if !strings.Contains(lines[i], fragment) {
				t.Errorf("the line lacks %s: %s", fragment, lines[i])
			}
		}
	}
	if strings.Contains(log.String(), "the-") || strings.Contains(log.String(), strings.TrimPrefix(secret, "Bearer ")) {
		t.Errorf("the log has a key, a value or a token:\n%s", log.String())
	}
	metrics := doRequest(t, h, newRequest("GET", "/metrics", "", "Authorization", secret)).body
	if want := fmt.Sprintf("henge_denied_total{why=%q} 3", "malformed"); !strings.Contains(metrics, want) {
		t.Errorf("the metrics lack %s", want)
	}
}

// expiringToken is like newToken, but the token expires after ttl.
func expiringToken(name string, right access.Right, ttl time.Duration) (string, ring.Token) {
	secret, t := newToken(name, right)
	t.Expires = time.Now().Add(ttl).UnixMilli()
	return secret, t
}

// remaining returns the time left until an expiry, or 0 for none.
func remaining(expiry time.Time) time.Duration {
	if expiry.IsZero() {
		return 0
	}
	return time.Until(expiry)
}

// No secret that a caller issues, or whose rights it changes, outlives the caller's own token.
func TestPutToken_CapsLifetime(t *testing.T) {
	const rights = `"rights":[{"bucket":"b","can":["read","write"]}]`
	for _, tc := range []struct {
		name, caller, target, body string
		ttl, overlap               time.Duration
		capped                     bool
		creator                    string
	}{
		{"permanent", "ci", "new", `{` + rights + `}`, time.Hour, 0, true, "token ci"},
		{"longer", "ci", "new", `{"ttl":"2h",` + rights + `}`, time.Hour, 0, true, "token ci"},
		{"equal", "ci", "new", `{"ttl":"1h",` + rights + `}`, time.Hour, 0, false, "token ci"},
		{"shorter", "ci", "new", `{"ttl":"1m",` + rights + `}`, time.Minute, 0, false, "token ci"},
		{"extend own", "ci", "ci", `{"ttl":"none"}`, time.Hour, 0, true, "token root"},
		{"rotate own", "ci", "ci", `{}`, time.Hour, 0, false, "token root"},
		{"extend other", "ci", "brief", `{"ttl":"2h"}`, time.Hour, 0, true, "token ci"},
		{"rotate permanent", "ci", "app", `{}`, time.Hour, 0, true, "token ci"},
		{"long overlap", "ci", "app", `{"ttl":"1m","overlap":"24h",` + rights + `}`, time.Minute, time.Hour, true, "token ci"},
		{"permanent caller", "root", "new", `{` + rights + `}`, 0, 0, false, "token root"},
		{"permanent caller extends", "root", "ci", `{"ttl":"2h","overlap":"24h"}`, 2 * time.Hour, time.Hour, false, "token root"},
	} {
		for _, anonymous := range []string{ring.AnonymousNone, ring.AnonymousAll} {
			t.Run(tc.name+"/anonymous="+anonymous, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					rootSecret, root := newToken("root", access.Admin)
					ciSecret, ci := expiringToken("ci", access.Own, time.Hour)
					ci.Creator = "token root"
					_, app := newToken("app", access.Read)
					_, brief := expiringToken("brief", access.Read, time.Minute)
					s := restrictedNode(root, ci, app, brief)
					s.settings.Anonymous = anonymous
					secret := map[string]string{"root": rootSecret, "ci": ciSecret}[tc.caller]
					got := decodeJSON[wire.NewToken](t, requireStatus(t, doRequest(t, newServer(t, s), newRequest("PUT", "/v1/tokens/"+tc.target, tc.body, "Authorization", secret)), 200))
					if remaining(got.Expires) != tc.ttl || remaining(got.FormerExpires) != tc.overlap || got.Capped != tc.capped || got.Creator != tc.creator {
						t.Errorf("got %+v, want %+v", got, tc)
					}
					if stored, _ := s.settings.Token(tc.target); !reflect.DeepEqual(wire.TokenOf(stored), got.Token) {
						t.Errorf("stored %+v, but reported %+v", stored, got.Token)
					}
				})
			})
		}
	}
}

// During an overlap, the former secret cannot use the longer lifetime of the new one.
func TestPutToken_FormerSecretHasItsOwnCap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		admin, root := newToken("root", access.Admin)
		former, ci := newToken("ci", access.Own)
		h := newServer(t, restrictedNode(root, ci))
		requireStatus(t, doRequest(t, h, newRequest("PUT", "/v1/tokens/ci", `{"overlap":"1h"}`, "Authorization", admin)), 200)
		got := decodeJSON[wire.NewToken](t, requireStatus(t, doRequest(t, h, newRequest("PUT", "/v1/tokens/ci", `{}`, "Authorization", former)), 200))
		if !got.Capped || remaining(got.Expires) != time.Hour {
			t.Errorf("got %+v, want a cap of one hour", got)
		}
	})
}

// A token that has no creator is listed exactly as version 0.3 listed it.
func TestListTokens_ExistingTokenUnchanged(t *testing.T) {
	admin, root := newToken("root", access.Admin)
	got := requireStatus(t, doRequest(t, newServer(t, restrictedNode(root)), newRequest("GET", wire.AllTokens, "", "Authorization", admin)), 200).body
	if want := `{"tokens":[{"name":"root","rights":[{"can":["admin"]}]}]}`; strings.TrimSpace(got) != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func importToken(t *testing.T, h http.Handler, secret string, record wire.TokenRecord, status int) *testResponse {
	t.Helper()
	body := must.Get(json.Marshal(record))(t)
	return requireStatus(t, doRequest(t, h, newRequest("POST", wire.TokenRecords, string(body), "Authorization", secret)), status)
}

func TestExportTokens_RoundTrip(t *testing.T) {
	admin, root := newToken("root", access.Admin)
	owner, app := expiringToken("app", access.Own, time.Hour)
	_, app.Former = access.NewSecret()
	app.FormerExpires, app.Creator = 5, "token ci"
	source := newServer(t, restrictedNode(root, app))
	requireStatus(t, doRequest(t, source, newRequest("GET", wire.TokenRecords, "", "Authorization", owner)), 403)
	export := decodeJSON[wire.TokenExport](t, requireStatus(t, doRequest(t, source, newRequest("GET", wire.TokenRecords, "", "Authorization", admin)), 200))
	importToken(t, source, owner, export.Tokens[0], 403)

	s := restrictedNode(root)
	target := newServer(t, s)
	for _, existed := range []bool{false, true} {
		if got := decodeJSON[wire.ImportedToken](t, importToken(t, target, admin, export.Tokens[0], 200)); got.Existed != existed || got.Capped {
			t.Errorf("got %+v, want existed=%v and no cap", got, existed)
		}
		if stored, _ := s.settings.Token("app"); !reflect.DeepEqual(stored, app) {
			t.Errorf("stored %+v, want %+v", stored, app)
		}
	}
}

// An import cannot add a token that outlives the caller's, nor extend the caller's own.
func TestImportToken_CapsLifetime(t *testing.T) {
	_, root := newToken("root", access.Admin)
	secret, ci := expiringToken("ci", access.Admin, time.Hour)
	_, app := newToken("app", access.Admin)
	s := restrictedNode(root, ci)
	extended := ci
	extended.Expires = 0
	for _, record := range []ring.Token{app, extended} {
		got := decodeJSON[wire.ImportedToken](t, importToken(t, newServer(t, s), secret, wire.TokenRecordOf(record), 200))
		if stored, _ := s.settings.Token(record.Name); !got.Capped || stored.Expires != ci.Expires {
			t.Errorf("got %+v and stored %+v, want the expiry %d", got, stored, ci.Expires)
		}
	}
}

func TestImportToken_NeverOverwrites(t *testing.T) {
	admin, root := newToken("root", access.Admin)
	_, app := newToken("app", access.Read)
	s := restrictedNode(root, app)
	before := s.settings
	_, sameName := newToken("app", access.Write)
	_, sameHash := newToken("other", access.Write)
	sameHash.Hash = app.Hash
	_, sameFormer := newToken("other", access.Write)
	sameFormer.Former, sameFormer.FormerExpires = app.Hash, time.Now().Add(time.Hour).UnixMilli()
	for _, record := range []ring.Token{sameName, sameHash, sameFormer} {
		importToken(t, newServer(t, s), admin, wire.TokenRecordOf(record), 412)
	}
	if s.settings != before {
		t.Errorf("the tokens changed to %+v", s.settings.Tokens)
	}
}

func TestImportToken_Errors(t *testing.T) {
	_, app := newToken("app", access.Read)
	h := newServer(t, &fakeNode{keepSettings: true})
	for _, corrupt := range []func(*wire.TokenRecord){
		func(r *wire.TokenRecord) { r.Name = "No" },
		func(r *wire.TokenRecord) { r.Hash = r.Hash[:8] },
		func(r *wire.TokenRecord) { r.FormerHash = r.Hash }, // it would never expire
		func(r *wire.TokenRecord) { r.FormerExpires = time.Now() },
		func(r *wire.TokenRecord) { r.Rights = nil },
		func(r *wire.TokenRecord) { r.Rights = []ring.Grant{{Can: []string{"fly"}}} },
	} {
		record := wire.TokenRecordOf(app)
		corrupt(&record)
		importToken(t, h, "", record, 400)
	}
	requireStatus(t, doRequest(t, h, newRequest("POST", wire.TokenRecords, `{"name":"`+strings.Repeat("n", 1<<20)+`"}`)), 413)
	requireStatus(t, doRequest(t, h, newRequest("GET", wire.TokenRecords+"?x=1", "")), 400)
	requireStatus(t, doRequest(t, newServer(t, &fakeNode{err: request.ErrNotReady}), newRequest("GET", wire.TokenRecords, "")), 503)
	for err, status := range map[error]int{request.ErrNotReady: 503, request.ErrLevel: 409} {
		importToken(t, newServer(t, &fakeNode{err: err}), "", wire.TokenRecordOf(app), status)
	}
}

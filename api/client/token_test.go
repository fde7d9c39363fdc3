package client_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// The contents of a token's file work as they are.
func TestToken_LineBreak(t *testing.T) {
	inBubble(func(t *testing.T) {
		h := openNode(t).Handler()
		rights := []ring.Grant{{Bucket: "default", Can: []string{"write"}}}
		file := must.Get(adminClient(t, h).CreateToken(t.Context(), "till", client.TokenChange{Rights: rights}))(t).Secret + "\r\n"

		fixed, rotating := serveInMemory(t, h), serveInMemory(t, h)
		fixed.Token = file
		rotating.TokenNow = func() string { return file }
		for _, o := range []client.Options{fixed, rotating} {
			must.Get(openClient(t, o).Bucket("default").Put(t.Context(), "k", []byte("v"), request.WriteOptions{}))(t)
		}
	})(t)
}

func TestToken_Rights(t *testing.T) { inBubble(testTokenRights)(t) }

func testTokenRights(t *testing.T) {
	h := openNode(t).Handler()
	with := func(token string) *client.Client {
		o := serveInMemory(t, h)
		o.Token = token
		return openClient(t, o)
	}
	anonymous, admin := with(""), adminClient(t, h)
	made := must.Get(admin.CreateToken(t.Context(), "till", client.TokenChange{Rights: []ring.Grant{{Bucket: "default", Can: []string{"write", "list"}}}}))(t)
	till := with(made.Secret).Bucket("default")
	for range 3 { // repeat to cover pooled connections
		must.Get(till.Put(t.Context(), "k", []byte("v"), request.WriteOptions{}))(t)
		if _, err := till.Get(t.Context(), "k", request.ReadOptions{}); !errors.Is(err, request.ErrForbidden) {
			t.Errorf("get with a write-only token: %v", err)
		}
		if _, err := anonymous.Bucket("default").Put(t.Context(), "k", []byte("v"), request.WriteOptions{}); !errors.Is(err, request.ErrUnauthenticated) || request.OutcomeOf(err) != request.None {
			t.Errorf("a write without a token: %v", err)
		}
	}
	for entry, err := range till.Scan(t.Context(), request.ScanOptions{}) {
		if err != nil || entry.Key != "k" {
			t.Errorf("listed %q, %v", entry.Key, err)
		}
	}
	must.Do(t, admin.RevokeToken(t.Context(), "till"))
	if all, err := admin.Tokens(t.Context()); err != nil || len(all) != 1 || all[0].Name != "root" {
		t.Errorf("tokens %+v, %v", all, err)
	}
	if _, err := admin.RotateToken(t.Context(), "till", client.TokenChange{}); !errors.Is(err, request.ErrNoToken) {
		t.Errorf("rotation of a revoked token: %v", err)
	}
}

// A change feed survives the rotation of its token, and ends when the token is revoked.
func TestToken_FeedAcrossRotationAndRevocation(t *testing.T) {
	inBubble(func(t *testing.T) {
		node := openNode(t)
		createFeedBucket(t, node, "prices")
		admin, secret := adminClient(t, node.Handler()), atomic.Pointer[string]{}
		rights := client.TokenChange{Rights: []ring.Grant{{Bucket: "prices", Can: []string{"read", "watch"}}}}
		renew := func(token client.NewToken, err error) {
			if err != nil {
				t.Fatal(err)
			}
			secret.Store(&token.Secret)
		}
		renew(admin.CreateToken(t.Context(), "cache", rights))

		// Follow the bucket with a feed and a near cache, which both use the token's current secret.
		o := serveInMemory(t, node.Handler())
		o.TokenNow = func() string { return *secret.Load() }
		follower := openClient(t, o).Bucket("prices")
		near := follower.Near(client.NearOptions{})
		defer near.Close()

		// Rotate the token after the first change, and revoke it after the second.
		mustPut(t, node.Bucket("prices"), "0", "v", henge.WriteOptions{})
		next, last := 0, error(nil)
		for change, err := range follower.Changes(t.Context(), request.ChangeOptions{}) {
			if last = err; err != nil || change.Key != fmt.Sprint(next) {
				continue // delivery is at least once
			}
			if next++; next == 1 {
				renew(admin.RotateToken(t.Context(), "cache", client.TokenChange{}))
			} else if err := admin.RevokeToken(t.Context(), "cache"); err != nil {
				t.Fatal(err)
			}
			mustPut(t, node.Bucket("prices"), fmt.Sprint(next), "v", henge.WriteOptions{})
		}
		if next != 2 || !errors.Is(last, request.ErrUnauthenticated) {
			t.Errorf("got %d changes, then %v; want 2, the second with the rotated secret", next, last)
		}

		// The near cache reports the revocation, and resumes once there is a new token.
		if time.Sleep(5 * time.Second); !errors.Is(near.Err(), request.ErrUnauthenticated) {
			t.Errorf("near cache with a revoked token: %v", near.Err())
		}
		renew(admin.CreateToken(t.Context(), "cache", rights))
		for began := time.Now(); near.Hits() == 0 && time.Since(began) < time.Minute; time.Sleep(time.Second) {
			cachedValue(t, near, "0")
		}
		if near.Hits() == 0 || near.Err() != nil {
			t.Errorf("near cache did not resume with a new token: %v", near.Err())
		}
	})(t)
}

// adminClient disables anonymous access to a cluster and returns a client with admin rights.
func adminClient(t *testing.T, h http.Handler) *client.Client {
	t.Helper()
	root := must.Get(dialInBubble(t, h).CreateToken(t.Context(), "root", client.TokenChange{Rights: []ring.Grant{{Can: []string{"admin"}}}}))(t)
	o := serveInMemory(t, h)
	o.Token = root.Secret
	admin := openClient(t, o)
	must.Get(admin.SetSettings(t.Context(), client.SettingsChange{Anonymous: new("none")}))(t)
	return admin
}

// A second attempt would invalidate the secret of the first, which the client might still receive.
func TestCreateToken_NotRetriedWhenAmbiguous(t *testing.T) {
	inBubble(func(t *testing.T) {
		for name, handler := range map[string]http.HandlerFunc{
			"connection aborted": func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
			"no response":        func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
		} {
			var puts atomic.Int64
			h := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if _, err := io.Copy(io.Discard, r.Body); err == nil && strings.HasPrefix(r.URL.Path, "/v1/tokens/") {
					puts.Add(1)
				}
				handler(w, r)
			})
			c := dialInBubble(t, h, h)
			_, err := c.CreateToken(t.Context(), "till", client.TokenChange{Rights: []ring.Grant{{Can: []string{"admin"}}}})
			if puts.Load() != 1 || request.OutcomeOf(err) != request.Unknown {
				t.Errorf("%s: %d attempts: %v", name, puts.Load(), err)
			}
			time.Sleep(time.Minute)
		}
	})(t)
}

// After export and import, the same secrets have the same rights in a cluster with another ID.
func TestImportToken_SecretWorksInAnotherCluster(t *testing.T) {
	inBubble(func(t *testing.T) {
		source := adminClient(t, openNode(t).Handler())
		change := client.TokenChange{Rights: []ring.Grant{{Bucket: "default", Can: []string{"write"}}}, TTL: "48h"}
		former := must.Get(source.CreateToken(t.Context(), "app", change))(t)
		current := must.Get(source.RotateToken(t.Context(), "app", client.TokenChange{Overlap: "1h"}))(t)
		records := must.Get(source.ExportTokens(t.Context()))(t)
		if len(records) != 2 {
			t.Fatalf("exported %+v, want app and root", records)
		}

		h := openNode(t).Handler()
		target := adminClient(t, h)
		imported := must.Get(target.ImportToken(t.Context(), records[0]))(t)
		if imported.Existed || imported.Capped || imported.Creator != "token root" || !imported.Expires.Equal(current.Expires) {
			t.Errorf("imported %+v, want %+v", imported, current.Token)
		}
		if _, err := target.ImportToken(t.Context(), records[1]); !errors.Is(err, request.ErrPrecondition) {
			t.Errorf("import over the target's own root: %v", err)
		}
		for _, secret := range []string{former.Secret, current.Secret} {
			o := serveInMemory(t, h)
			o.Token = secret
			b := openClient(t, o).Bucket("default")
			must.Get(b.Put(t.Context(), "k", []byte("v"), request.WriteOptions{}))(t)
			if _, err := b.Get(t.Context(), "k", request.ReadOptions{}); !errors.Is(err, request.ErrForbidden) {
				t.Errorf("get with a write-only token: %v", err)
			}
		}
	})(t)
}

func TestToken_TokenNowOnEveryRequest(t *testing.T) {
	var wrong, requests atomic.Int64
	node := &fakeNode{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/livez" { // frame upgrade request, which needs no token
			return
		}
		if requests.Add(1); r.Header.Get("Authorization") != "Bearer now" {
			wrong.Add(1)
		}
		node.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	for _, h := range []*http.Client{nil, {}} { // default and custom HTTP client
		c := openClient(t, client.Options{URLs: []string{server.URL}, Pinned: true, HTTP: h, TokenNow: func() string { return "now" }})
		for range 3 {
			if _, err := c.Bucket("b").Put(t.Context(), "k", []byte("v"), henge.WriteOptions{}); err != nil {
				t.Fatal(err)
			}
		}
	}
	if requests.Load() < 6 || wrong.Load() > 0 {
		t.Errorf("%d of %d requests lack the token", wrong.Load(), requests.Load())
	}
}

package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
)

func emailOfUser(u uniqueUser) string { return u.Email }

// secureWith closes the node to clients without a token, and returns a client with the right admin and a token for the given
// buckets.
func (s testShell) secureWith(buckets string) (admin *client.Client, token string) {
	s.run(exit.OK, "settings", "set", "timeout_ms=10000")
	root := strings.TrimSpace(s.run(exit.OK, "token", "create", "root", "--can", "admin").out)
	token = strings.TrimSpace(s.run(exit.OK, "token", "create", "service", "--bucket", buckets, "--can", "read,write,list,watch,own").out)
	s.run(exit.OK, "settings", "set", "anonymous=none", "--token", root)

	admin = must.Get(client.New(client.Options{URLs: []string{s.url}, Pinned: true, Token: root}))(s.t)
	s.t.Cleanup(func() { must.Do(s.t, admin.Close()) })
	return admin, token
}

// openByHand returns a Unique that does not know the names of its buckets.
func openByHand(t *testing.T, c *client.Client, records, claims string) kv.Unique[uniqueUser] {
	opened := must.Get(kv.OpenUnique(t.Context(), c, records, claims, emailOfUser))(t)
	return kv.Unique[uniqueUser]{Records: opened.Records, Claims: opened.Claims, Value: emailOfUser}
}

// A service imports into its bucket and restores it with its own token, beside the linearizable buckets and the claims of
// another. Its own claims are still repaired, even if it has not used OpenUnique.
func TestUnique_ServiceWithOwnToken(t *testing.T) {
	s := startNode(t)
	admin, token := s.secureWith("shop-*")
	payers := must.Get(kv.OpenUnique(t.Context(), admin, "billing", "billing-emails", emailOfUser))(t)
	must.Do(t, payers.Create(t.Context(), "bob", uniqueUser{"b"}))
	users := openByHand(t, admin, "shop-users", "shop-emails")
	must.Do(t, users.Create(t.Context(), "bob", uniqueUser{"b"}))

	wantTaken := func() {
		t.Helper()
		if err := users.Create(t.Context(), "mallory", uniqueUser{"a"}); !errors.Is(err, kv.ErrTaken) {
			t.Errorf("taking the address returned %v, want ErrTaken", err)
		}
	}
	s.runStdin(exit.OK, "id,email\nalice,a\n", "import", "--bucket", "shop-users", "--key", "id", "--token", token)
	wantTaken()

	dir := t.TempDir()
	s.run(exit.OK, "backup", dir, "--bucket", "shop-users", "--token", token)
	must.Do(t, users.Delete(t.Context(), "alice"))
	s.run(exit.OK, "restore", dir, "--token", token)
	wantTaken()
}

// An import writes nothing if a bucket that it cannot read may have its claims, because they name no bucket of records, or
// because the node is too old to tell.
func TestUnique_UnreadableClaims(t *testing.T) {
	s := startNode(t)
	admin, token := s.secureWith("users")
	users := openByHand(t, admin, "users", "emails")
	args := []string{"import", "--bucket", "users", "--key", "id", "--token", token, "--pinned"}

	// The node does not know the changed path either, and responds as one of 0.14.0 does.
	proxy := httputil.NewSingleHostReverseProxy(must.Get(url.Parse(s.url))(t))
	released := startFakeNode(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.URL.Path = strings.Replace(r.URL.Path, "/claims", "/unknown", 1)
		proxy.ServeHTTP(w, r)
	}))
	wantContains(t, "old node", released.runStdin(exit.Usage, "id,email\nalice,a\n", args...).err, "cannot check bucket emails", "--ignore-claims")

	must.Do(t, users.Create(t.Context(), "bob", uniqueUser{"b"}))
	wantContains(t, "no name", s.runStdin(exit.Usage, "id,email\nalice,a\n", args...).err, "cannot check bucket emails", "--ignore-claims")
	s.run(exit.NotFound, "get", "--bucket", "users", "alice", "--token", token)
}

type readCounter struct {
	kv.Bucket
	reads *atomic.Int32
}

func (b readCounter) Get(ctx context.Context, key string, o client.ReadOptions) (client.Value, error) {
	b.reads.Add(1)
	return b.Bucket.Get(ctx, key, o)
}

// After a restore or an import of one key, the next creation does not read the claims of the others.
func TestUnique_RestoreOfOneKey(t *testing.T) {
	accounts := 100
	if must.IsLong(t) {
		accounts = 3000
	}
	s := startNode(t)
	users := s.openUsers()
	must.Do(t, users.Create(t.Context(), "alice", uniqueUser{"alice"}))

	var table strings.Builder
	for i := range accounts - 1 {
		fmt.Fprintf(&table, "user%d,user%[1]d\n", i)
	}
	s.runStdin(exit.OK, "id,email\n"+table.String(), "import", "--bucket", "users", "--key", "id")
	for _, email := range []string{"user98", "user0"} { // the first was written in a batch
		must.Get(users.Find(t.Context(), email))(t)
	}
	dir := t.TempDir()
	s.run(exit.OK, "backup", dir)

	var reads atomic.Int32
	users.Claims = readCounter{users.Claims, &reads}
	for i, args := range [][]string{
		{"restore", dir, "--prefix", "alice"},
		{"restore", dir, "--bucket", "users"},
		{"import", "--bucket", "users", "--key", "id"},
	} {
		must.Do(t, users.Delete(t.Context(), "alice"))
		s.runStdin(exit.OK, "id,email\nalice,alice\n", args...)

		reads.Store(0)
		must.Do(t, users.Create(t.Context(), fmt.Sprint("new", i), uniqueUser{fmt.Sprint("new", i)}))
		t.Logf("%s: %d reads of claims for %d accounts", args, reads.Load(), accounts)
		if reads.Load() > 10 {
			t.Errorf("%s: the next creation has read %d claims", args, reads.Load())
		}
		if err := users.Create(t.Context(), "mallory", uniqueUser{"alice"}); !errors.Is(err, kv.ErrTaken) {
			t.Errorf("%s: taking the address returned %v, want ErrTaken", args, err)
		}
	}
}

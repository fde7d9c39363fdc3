package main

import (
	"errors"
	"strings"
	"testing"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
)

type uniqueUser struct {
	Email string `json:"email"`
}

func (s testShell) openUsers() kv.Unique[uniqueUser] {
	s.t.Helper()
	s.run(exit.OK, "settings", "set", "timeout_ms=10000")
	c := must.Get(client.New(client.Options{URLs: []string{s.url}, Pinned: true}))(s.t)
	s.t.Cleanup(func() { must.Do(s.t, c.Close()) })
	return must.Get(kv.OpenUnique(s.t.Context(), c, "users", "emails", func(u uniqueUser) string { return u.Email }))(s.t)
}

// However a record comes back without its claim, no other record gets its address, although nobody calls RepairAll.
func TestUnique_AfterImportOrRestore(t *testing.T) {
	must.SkipUnlessLong(t)
	const email = "alice@example.com"
	importAlice := func(s testShell) {
		s.runStdin(exit.OK, "id,email\nalice,"+email+"\n", "import", "--bucket", "users", "--key", "id")
	}

	// Each case returns the node that has the record.
	for name, prepare := range map[string]func(s testShell, users kv.Unique[uniqueUser]) testShell{
		"import before the first use": func(s testShell, _ kv.Unique[uniqueUser]) testShell {
			importAlice(s)
			return s
		},
		"import into a bucket in use": func(s testShell, users kv.Unique[uniqueUser]) testShell {
			must.Do(s.t, users.Create(s.t.Context(), "bob", uniqueUser{"bob@example.com"}))
			importAlice(s)
			return s
		},
		"import of exported claims": func(s testShell, users kv.Unique[uniqueUser]) testShell {
			must.Do(s.t, users.Create(s.t.Context(), "bob", uniqueUser{"bob@example.com"}))
			claims := s.run(exit.OK, "export", "--bucket", "emails").out
			importAlice(s)
			s.runStdin(exit.OK, claims, "import", "--bucket", "emails", "--format", "export")
			return s
		},
		"restore of a deleted record": func(s testShell, users kv.Unique[uniqueUser]) testShell {
			dir := s.t.TempDir()
			must.Do(s.t, users.Create(s.t.Context(), "alice", uniqueUser{email}))
			s.run(exit.OK, "backup", dir)
			must.Do(s.t, users.Delete(s.t.Context(), "alice"))
			s.run(exit.OK, "restore", dir, "--bucket", "users", "--prefix", "alice")
			return s
		},
		"restore of claims that are older than the records": func(s testShell, users kv.Unique[uniqueUser]) testShell {
			dir := s.t.TempDir()
			must.Do(s.t, users.Create(s.t.Context(), "bob", uniqueUser{email}))
			s.run(exit.OK, "backup", dir)
			must.Do(s.t, users.Delete(s.t.Context(), "bob"))
			must.Do(s.t, users.Create(s.t.Context(), "alice", uniqueUser{email}))
			s.run(exit.OK, "restore", dir, "--bucket", "emails", "--replace")
			return s
		},
		"restore into a new cluster": func(s testShell, users kv.Unique[uniqueUser]) testShell {
			ofClaims, ofRecords := s.t.TempDir(), s.t.TempDir()
			must.Do(s.t, users.Create(s.t.Context(), "bob", uniqueUser{"bob@example.com"}))
			s.run(exit.OK, "backup", ofClaims, "--bucket", "emails")
			must.Do(s.t, users.Create(s.t.Context(), "alice", uniqueUser{email}))
			s.run(exit.OK, "backup", ofRecords, "--bucket", "users")

			target := startNode(s.t)
			target.run(exit.OK, "restore", ofRecords)
			target.run(exit.OK, "restore", ofClaims)
			return target
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startNode(t)
			users := prepare(s, s.openUsers()).openUsers()
			if err := users.Create(t.Context(), "mallory", uniqueUser{email}); !errors.Is(err, kv.ErrTaken) {
				t.Errorf("taking the address returned %v, want ErrTaken", err)
			}
			if found, err := users.Find(t.Context(), email); found.Key != "alice" {
				t.Errorf("Find returned %q, %v, want alice", found.Key, err)
			}
		})
	}
}

// An import or a restore whose token cannot reach the claims writes nothing, unless it is told to ignore them.
func TestUnique_ImportWithoutRightToClaims(t *testing.T) {
	s := startNode(t)
	must.Do(t, s.openUsers().Create(t.Context(), "bob", uniqueUser{"bob@example.com"}))
	admin := strings.TrimSpace(s.run(exit.OK, "token", "create", "root", "--can", "admin").out)
	token := strings.TrimSpace(s.run(exit.OK, "token", "create", "loader", "--bucket", "users", "--can", "read,write").out)
	s.run(exit.OK, "settings", "set", "anonymous=none", "--token", admin)

	const input = "id,email\nalice,a\n"
	args := []string{"import", "--bucket", "users", "--key", "id", "--token", token}
	wantContains(t, "the error", s.runStdin(exit.Usage, input, args...).err, "cannot check bucket emails", "--ignore-claims")
	s.run(exit.NotFound, "get", "--bucket", "users", "alice", "--token", token)
	s.runStdin(exit.OK, input, append(args, "--ignore-claims")...)

	dir := t.TempDir()
	s.run(exit.OK, "backup", dir, "--token", admin)
	s.run(exit.OK, "delete", "--bucket", "users", "alice", "--token", token)
	args = []string{"restore", dir, "--bucket", "users", "--token", token}
	wantContains(t, "the error", s.run(exit.Incomplete, args...).err, "cannot check bucket emails", "--ignore-claims")
	s.run(exit.NotFound, "get", "--bucket", "users", "alice", "--token", token)
	s.run(exit.OK, append(args, "--ignore-claims")...)
	s.run(exit.OK, "get", "--bucket", "users", "alice", "--token", token)
}

package main

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
)

func (s testShell) tryLockJob() (*kv.Lease, error) {
	return kv.TryLock(s.t.Context(), s.bucketClient("jobs"), "job", kv.LockOptions{TTL: time.Hour})
}

// lockOnce acquires and releases the lock, and returns the token.
func (s testShell) lockOnce() int64 {
	s.t.Helper()
	lease := must.Get(s.tryLockJob())(s.t)
	must.Do(s.t, lease.Unlock(s.t.Context()))
	return lease.Token()
}

// Tokens keep growing after the bucket was dropped and an old claim was restored.
func TestLockRestore_TokensGrow(t *testing.T) {
	s := startNode(t)
	dir := t.TempDir()
	s.lockOnce()
	s.run(exit.OK, "backup", dir)

	var last int64
	for range 4 {
		last = s.lockOnce()
	}
	s.run(exit.OK, "bucket", "drop", "jobs", "--yes")
	s.run(exit.OK, "restore", dir)
	s.run(exit.OK, "get", "job", "--bucket", "jobs")

	if next := s.lockOnce(); next <= last {
		t.Errorf("token %d after %d", next, last)
	}
}

// No command that loads old data replaces or deletes a live claim.
func TestLockRestore_KeepsLiveLease(t *testing.T) {
	s := startNode(t)
	dir := t.TempDir()
	s.lockOnce()
	s.run(exit.OK, "backup", dir)

	// The exported key has one claim. The other records stand for a race between two claims, and for an expired key.
	exported := s.run(exit.OK, "export", "--bucket", "jobs").out
	const siblings = `{"key":"job","siblings":[{"value":"{\"token\":1,\"holder\":\"a\"}"},{"value":"{\"token\":1,\"holder\":\"b\"}"}]}`
	const deleted = `{"key":"job","deleted":true}`
	commands := [][]string{{"restore", dir, "--replace"}}
	for _, record := range []string{exported, siblings, deleted} {
		file := filepath.Join(t.TempDir(), "records")
		must.Do(t, os.WriteFile(file, []byte(record), 0o600))
		commands = append(commands, []string{"import", file, "--format", "export", "--bucket", "jobs"})
	}

	for _, command := range commands {
		lease := must.Get(s.tryLockJob())(t)
		r := s.run(exit.OK, command...)
		wantContains(t, command[0], r.out+r.err, "kept")

		if _, err := s.tryLockJob(); err == nil {
			t.Fatalf("%v: the lock has a second holder", command)
		}
		must.Do(t, lease.Unlock(t.Context()))
	}
}

// A value that merely has the fields of a claim is replaced like any other.
func TestLockRestore_ReplacesSimilarValue(t *testing.T) {
	s := startNode(t)
	dir := t.TempDir()
	const old = `{"token":1,"holder":"alice"}`
	s.run(exit.OK, "put", "card", old)
	s.run(exit.OK, "backup", dir)

	s.run(exit.OK, "put", "card", `{"token":2,"holder":"bob"}`)
	s.run(exit.OK, "restore", dir, "--replace")

	s.wantValue("default", "card", old)
}

package main

import (
	"strings"
	"testing"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
)

// A delete that finds nothing still succeeds, but does not claim to have deleted anything.
func TestDelete_NothingFound(t *testing.T) {
	s := startNode(t)
	s.run(exit.OK, "put", "alice/1", "v")

	wantContains(t, "pattern", s.run(exit.OK, "delete", "alice/*").out, "nothing deleted", "--prefix alice/")
	wantContains(t, "bucket", s.run(exit.OK, "delete", "alice/1", "--bucket", "cart").out, `bucket "cart" does not exist`)
	wantContains(t, "value", s.run(exit.OK, "delete", "alice/1").out, "deleted alice/1 in default")
	wantContains(t, "tombstone", s.run(exit.OK, "delete", "alice/1", "--output", "json").out, `"not_found":true`)
}

// The error names a bucket that does not exist, and keeps the code of a missing key.
func TestGet_MissingBucket(t *testing.T) {
	s := startNode(t)
	s.run(exit.OK, "put", "bob", "v", "--bucket", "carts")

	wantContains(t, "missing key", s.run(exit.NotFound, "get", "alice", "--bucket", "carts").err, `"alice" in bucket "carts"`)
	wantContains(t, "missing bucket", s.run(exit.NotFound, "get", "alice", "--bucket", "cart").err, `bucket "cart" does not exist`)
	wantContains(t, "JSON", s.run(exit.NotFound, "get", "alice", "--bucket", "cart", "--output", "json").err, `"not_found"`)
}

func TestDelete_DryRun(t *testing.T) {
	s := startNode(t)
	for _, key := range []string{"a b/1", "a+b/1", "a+b/2"} {
		s.run(exit.OK, "put", key, "v")
	}

	result := s.run(exit.OK, "delete", "--prefix", "a+b/", "--dry-run", "--yes")
	if result.out != "a+b/1\na+b/2\n" {
		t.Errorf("listed %q", result.out)
	}
	wantContains(t, "summary", result.err, "would delete 2 keys")
	wantContains(t, "JSON", s.run(exit.OK, "delete", "--prefix", "a+b/", "--dry-run", "--output", "json").out, `"keys":2`)
	s.run(exit.Usage, "delete", "a+b/1", "--dry-run")

	s.wantValue("default", "a+b/1", "v")
}

// What keys prints to a pipe selects the same keys again, or comes with a warning.
func TestKeys_SurvivePipe(t *testing.T) {
	s := startNode(t)
	const plain = "a\u00a0b\nc👩\u200d💻\n"
	for key := range strings.Lines(plain) {
		s.run(exit.OK, "put", strings.TrimSuffix(key, "\n"), "v")
	}
	if result := s.run(exit.OK, "keys", "--sorted"); result.out != plain || result.err != "" {
		t.Errorf("got %+v, want %q", result, plain)
	}

	s.run(exit.OK, "put", "two\nlines", "v")
	wantContains(t, "line break", s.run(exit.OK, "keys").err, "1 key quoted", "--null")

	// A key with a NUL byte would be read as the two keys "x" and "y".
	s.run(exit.OK, "put", "x\x00y", "v")
	listed := s.run(exit.Incomplete, "keys", "-0").out
	for key := range strings.SplitSeq(strings.TrimSuffix(listed, "\x00"), "\x00") {
		wantContains(t, key, s.run(exit.OK, "delete", key).out, " in default: on 1 disk")
	}
	if left := s.run(exit.OK, "keys").out; left != `"x\x00y"`+"\n" {
		t.Errorf("left %q", left)
	}
}

// "Never" overrides the bucket's TTL, and the summary counts such records.
func TestImport_NeverExpires(t *testing.T) {
	s := startNode(t)
	s.run(exit.OK, "bucket", "create", "sessions", "--ttl", "1h")
	result := s.runStdin(exit.OK, "id,end\nkept,0\ndefault,NULL\n", "import", "-", "--bucket", "sessions", "--key", "id", "--expires-field", "end", "--verify")
	wantContains(t, "summary", result.out, "2 acknowledged", "would ignore it: 1 record")

	for key, want := range map[string]bool{"kept": false, "default": true} {
		value := s.run(exit.OK, "get", key, "--bucket", "sessions", "--output", "json").out
		if strings.Contains(value, "expires_at") != want {
			t.Errorf("%s is %s, want an expiry: %t", key, value, want)
		}
	}
}

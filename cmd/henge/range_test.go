package main

import (
	"testing"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
)

func TestKeys_RangeAndDelete(t *testing.T) {
	s := startNode(t)
	for _, key := range []string{"a/1", "a/2", "a/3", "b/1"} {
		s.run(exit.OK, "put", key, "v")
	}
	wantKeys := func(want string, args ...string) {
		t.Helper()
		if got := s.run(exit.OK, append([]string{"keys"}, args...)...).out; got != want {
			t.Errorf("keys %q: got %q, want %q", args, got, want)
		}
	}
	wantKeys("a/3\na/2\n", "--prefix", "a/", "--reverse", "--limit", "2")
	wantKeys("a/2\na/3\n", "--from", "a/2", "--before", "b/1", "--r", "all")
	wantKeys("", "--from", "b", "--before", "a")
	s.run(exit.Usage, "export", "--r", "2")

	for _, args := range [][]string{{"a/1", "--prefix", "a/"}, {"--prefix", ""}, {"--prefix", "", "--before", "c"}, {"--prefix", "a/", "--if-match", "*"}} {
		s.run(exit.Usage, append([]string{"delete", "--yes"}, args...)...)
	}
	s.run(exit.Usage, "delete", "--prefix", "a/", "--output", "json")
	wantContains(t, "prompt", s.runStdin(exit.Failure, "no\n", "delete", "--prefix", "a/").err, "delete 3 keys from default?")
	wantContains(t, "result", s.runStdin(exit.OK, "y\n", "delete", "--prefix", "a/", "--before", "a/3").out, "deleted 2 keys")
	wantContains(t, "result", s.run(exit.OK, "delete", "--from", "b", "--yes").out, "deleted 1 key")
	wantKeys("a/3\n", "--sorted")
}

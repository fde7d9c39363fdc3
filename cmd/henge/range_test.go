package main

import (
	"strings"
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

// A bound that is only a sort key deletes nothing, and the suggested bound deletes what was meant.
func TestDelete_BoundWithoutPartitionKey(t *testing.T) {
	const bucket = "--bucket=orders~customer"
	s := startNode(t)
	s.run(exit.OK, "put", "1042/2024-05-01", "x", bucket)
	s.run(exit.OK, "put", "1042/2026-11-30", "x", bucket)

	for given, remedy := range map[string]string{
		"--prefix 1042/ --before 2025":              "use --before 1042/2025",
		"--prefix 20/ --before 2025":                "use --before 20/2025",
		"--prefix 1042/20 --from 1 --before 2025":   "use --from 1042/1 --before 1042/2025",
		"--prefix 1042/ --from 1042/1 --before 9":   "use --before 1042/9",
		"--prefix 1042/paid/ --before 2025":         "use --before 1042/paid/2025",
		"--prefix 1042/paid/ --before paid/2025-01": "use --before 1042/paid/2025-01",
	} {
		flags := append(strings.Fields(given), bucket)
		wantContains(t, "delete", s.run(exit.Usage, append([]string{"delete", "--yes"}, flags...)...).err, remedy)
		for _, command := range []string{"keys", "export"} {
			wantContains(t, command, s.run(exit.OK, append([]string{command}, flags...)...).err, "warning", remedy)
		}
	}

	r := s.run(exit.OK, "delete", "--yes", "--prefix", "1042/", "--before", "1042/2025", bucket)
	if left := s.run(exit.OK, "keys", bucket).out; left != "1042/2026-11-30\n" || r.err != "" {
		t.Errorf("the delete has printed %q and left %q", r.err, left)
	}

	// In an ordinary bucket, only a bound that would delete the whole prefix is refused.
	s.run(exit.OK, "put", "1042/2026-11-30", "x")
	wantContains(t, "all keys", s.run(exit.Usage, "delete", "--yes", "--prefix", "1042/", "--before", "2025").err, "use --before 1042/2025")
	wantContains(t, "no slash", s.run(exit.Usage, "delete", "--dry-run", "--prefix", "1042", "--before", "2025").err, "a bound is a whole key")
	wantContains(t, "no keys", s.run(exit.OK, "delete", "--yes", "--prefix", "1042/", "--from", "2025").err, "warning")
	s.run(exit.OK, "get", "1042/2026-11-30")
}

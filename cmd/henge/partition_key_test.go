package main

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
)

// A backup and a restore under another name convert a bucket to partition keys and back, and each copy equals its source.
func TestPartitionKey_ConvertsByRestore(t *testing.T) {
	s := startNode(t)
	for i := range 30 {
		s.run(exit.OK, "put", fmt.Sprintf("c%d/%02d", i%3, i), fmt.Sprint("order ", i), "--bucket", "orders")
	}
	contents := func(bucket string) []string {
		lines := strings.Split(s.run(exit.OK, "export", "--bucket", bucket).out, "\n")
		return slices.Sorted(slices.Values(slices.DeleteFunc(lines, func(line string) bool { return !strings.HasPrefix(line, `{"key"`) })))
	}
	want := contents("orders")

	for _, step := range [][2]string{{"orders", "orders~customer"}, {"orders~customer", "copy"}} {
		source, target := step[0], step[1]
		dir := filepath.Join(t.TempDir(), "backup")
		s.run(exit.OK, "backup", dir, "--bucket", source)
		s.run(exit.OK, "restore", dir, "--bucket", source, "--as", target)

		if got := contents(target); len(got) != 30 || !slices.Equal(got, want) {
			t.Errorf("%s has\n%q, want\n%q", target, got, want)
		}
	}

	if got := s.run(exit.OK, "keys", "--bucket", "orders~customer", "--prefix", "c1/", "--reverse", "--limit", "2").out; got != "c1/28\nc1/25\n" {
		t.Errorf("the last two orders are %q", got)
	}
}

// The commands explain what the tilde in a bucket's name means.
func TestPartitionKey_IsExplained(t *testing.T) {
	s := startNode(t)
	s.run(exit.OK, "put", "alice/1", "tea", "--bucket", "orders~customer")

	wantContains(t, "list", s.run(exit.OK, "bucket", "list").out, "orders~customer", "partition key")
	wantContains(t, "help", s.run(exit.OK, "bucket", "create", "--help").out, "orders~customer", "partition keys")
	wantContains(t, "explain", s.run(exit.OK, "explain", "alice/1", "--bucket", "orders~customer").out, "partition key alice:")
	wantContains(t, "two tildes", s.run(exit.Usage, "bucket", "create", "a~b~c").err, "at most one '~'")
}

// A partition key is counted as a whole, although others can sort between its bare key and the rest, and it ranks by its
// keys or by its bytes, whichever is nearer to the advised limit.
func TestPartitionKey_ListsLargest(t *testing.T) {
	s := startNode(t)
	s.runStdin(exit.OK, "id\nann\nann-b/1\nann-b/2\nann/1\nann/2\nanna/1\n/1\n", "import", "--key", "id", "--bucket", "orders~customer")
	s.run(exit.OK, "put", "zoe/1", strings.Repeat("x", 100_000), "--bucket", "orders~customer")

	var got partitionKeyReport
	s.runJSON(&got, "bucket", "partition-keys", "orders~customer", "--top", "3")
	want := []partitionKeySize{{"zoe", 1, 100_005}, {"ann", 3, 53}, {"ann-b", 2, 46}}
	if !slices.Equal(got.Largest, want) || got.PartitionKeys != 5 || got.Keys != 8 {
		t.Errorf("got %+v, want %v of 5 partition keys with 8 keys", got, want)
	}

	s.run(exit.NotFound, "bucket", "partition-keys", "missing")
	s.run(exit.Usage, "bucket", "partition-keys", "orders~customer", "--top", "0")
}

// Import warns of keys that a bucket with partition keys would misplace, and the flags that it suggests correct them.
func TestPartitionKey_ImportFormatsKeys(t *testing.T) {
	const rows = "R/D,1/16/2026,9\nR/D,1/16/2026,10\nR/D,1/5/2026,11\n"
	s := startNode(t)
	args := []string{"import", "--columns", "team,day,ticket", "--key", "team,day,ticket"}

	r := s.runStdin(exit.OK, rows, append(args, "--bucket", "plain~team")...)
	wantContains(t, "warnings", r.err, "--escape-slashes", "--date-order day=mdy", "--pad ticket=")

	r = s.runStdin(exit.OK, rows, append(args, "--bucket", "sorted~team", "--escape-slashes", "--date-order", "day=mdy", "--pad", "ticket=3")...)
	got := s.run(exit.OK, "keys", "--bucket", "sorted~team", "--sorted").out
	if got != "R%2FD/2026-01-05/011\nR%2FD/2026-01-16/009\nR%2FD/2026-01-16/010\n" || strings.Contains(r.err, "warning") {
		t.Errorf("the import has printed %q and stored %q", r.err, got)
	}
}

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

package main

import (
	"strings"
	"testing"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
)

func TestBucketFlags_ParseQuota(t *testing.T) {
	for text, want := range map[string]int64{
		"none": 0, "0": 0, "123": 123, "5B": 5, "2kb": 2000, "1.5 GiB": 3 << 29, "2TB": 2e12, "0.1": 1, "99999999999TiB": 1 << 62,
		"": -1, "-1": -1, "1G": -1, "1iB": -1, "MiB": -1, "1e3": -1, "1MiB ": -1,
	} {
		var f bucketFlags
		if err := f.parseQuota(text); (err != nil) != (want < 0) || f.quota != max(want, 0) {
			t.Errorf("%q is %d, %v; want %d", text, f.quota, err, want)
		}
	}
}

// A bucket over its quota rejects puts and imports with the remedy, and can still be backed up and restored in full.
func TestBucket_Quota(t *testing.T) {
	s, dir := startNode(t), t.TempDir()
	for _, key := range []string{"a", "b"} {
		s.run(exit.OK, "put", key, strings.Repeat("v", 1023), "-b", "logs")
	}
	s.run(exit.Usage, "bucket", "set", "logs", "--quota", "lots")
	s.run(exit.OK, "bucket", "set", "logs", "--quota", "1KiB")
	const remedy = `quota of 1.0 KiB; delete keys, or raise it with "henge bucket set logs --quota SIZE"`
	wantContains(t, "put", s.run(exit.Conflict, "put", "c", "v", "-b", "logs").err, remedy)
	wantContains(t, "list", strings.Join(strings.Fields(s.run(exit.OK, "bucket", "list").out), " "), "QUOTA SIZE KEYS REQUESTS ERRORS", "1.0 KiB 2.0 KiB 2 ")
	exported := s.run(exit.OK, "export", "-b", "logs").out
	s.run(exit.OK, "delete", "a", "-b", "logs") // so that the import would grow the bucket
	wantContains(t, "import", s.runStdin(exit.Failure, exported, "import", "-", "--format", "export", "-b", "logs").err, remedy)

	s.run(exit.OK, "backup", dir)
	wantContains(t, "restore", s.run(exit.OK, "restore", dir, "--bucket", "logs", "--as", "copy").err, "henge bucket set copy --quota=1024")
	s.run(exit.OK, "bucket", "set", "logs", "--quota", "none")
	s.run(exit.OK, "put", "c", "v", "-b", "logs")
}

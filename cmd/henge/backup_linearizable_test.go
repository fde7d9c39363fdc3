package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/must"
)

// A restore creates a linearizable bucket, and refuses to fill an ordinary one in its place.
func TestBackup_KeepsLinearizable(t *testing.T) {
	s := startNode(t)
	s.awaitFormatLevel()
	dir := filepath.Join(t.TempDir(), "backup")
	s.run(exit.OK, "bucket", "create", "stock", "--linearizable", "--changes")
	s.run(exit.OK, "put", "apple", "3", "-b", "stock")
	s.run(exit.OK, "backup", dir, "--bucket", "stock")
	s.run(exit.OK, "put", "pear", "4", "-b", "stock")
	s.run(exit.OK, "backup", dir, "--bucket", "stock")

	// Releases up to 0.4.0 read only format 1, and would restore an ordinary bucket.
	if manifest := string(must.Get(os.ReadFile(filepath.Join(dir, "backup.json")))(t)); !strings.Contains(manifest, `"version": 2,`) {
		t.Errorf("the manifest does not have format 2:\n%s", manifest)
	}

	s.run(exit.OK, "restore", dir, "--bucket", "stock", "--as", "copy")
	s.wantValue("copy", "apple", "3")
	s.wantValue("copy", "pear", "4")
	if shown := s.run(exit.OK, "bucket", "show", "copy"); !strings.Contains(shown.out, "linearizable") {
		t.Errorf("the restored bucket is %s", shown.out)
	}

	s.run(exit.OK, "bucket", "create", "plain", "--policy", "lww")
	s.run(exit.Conflict, "restore", dir, "--bucket", "stock", "--as", "plain")
	s.run(exit.Conflict, "restore", dir, "--bucket", "stock", "--as", "plain", "--ignore-policy")
	s.run(exit.Conflict, "bucket", "create", "plain", "--linearizable")
}

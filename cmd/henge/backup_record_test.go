package main

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/cmd/henge/internal/output"
)

// The cluster records only a backup of all buckets with the admin right, but the others succeed too.
func TestBackup_RecordedInCluster(t *testing.T) {
	s := startNode(t)
	s.run(exit.OK, "put", "k", "v")
	lastBackup := func() time.Time {
		var status output.Status
		s.runJSON(&status, "status")
		return status.Views[0].Status.LastBackup
	}

	s.run(exit.OK, "backup", t.TempDir(), "--bucket", "default")
	admin := strings.TrimSpace(s.run(exit.OK, "token", "create", "root", "--can", "admin").out)
	token := strings.TrimSpace(s.run(exit.OK, "token", "create", "reader", "--bucket", "*", "--can", "read,list").out)
	s.run(exit.OK, "settings", "set", "anonymous=none", "--token", admin)
	if notices := s.run(exit.OK, "backup", t.TempDir(), "--token", token).err; !strings.Contains(notices, "will not count this backup") {
		t.Errorf("a read-only token gets the notices %q", notices)
	}
	s.run(exit.OK, "settings", "set", "anonymous=all", "--token", admin)
	if at := lastBackup(); !at.IsZero() || !strings.Contains(httpGet(t, s.url+"/metrics"), "\nhenge_last_backup_timestamp_seconds 0\n") {
		t.Fatalf("a backup is recorded, at %v", at)
	}

	before := time.Now().Add(-time.Second)
	s.run(exit.OK, "backup", t.TempDir())
	if at := lastBackup(); at.Before(before) || at.After(time.Now()) {
		t.Errorf("the backup is recorded at %v, want just after %v", at, before)
	}
	if status := s.run(exit.OK, "status").out; !strings.Contains(status, "\nlast backup: ") {
		t.Errorf("the status lacks the backup:\n%s", status)
	}
	if !regexp.MustCompile(`\nhenge_last_backup_timestamp_seconds [1-9]`).MatchString(httpGet(t, s.url+"/metrics")) {
		t.Error("the metric lacks the backup")
	}
}

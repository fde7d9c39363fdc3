package main

import (
	"testing"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
)

// A command that overwrites or deletes data rejects an empty selector, and changes nothing.
func TestEmptyFlags_Rejected(t *testing.T) {
	s := startNode(t)
	dir := t.TempDir()
	s.run(exit.OK, "put", "k", "old")
	s.run(exit.OK, "backup", dir)
	s.run(exit.OK, "put", "k", "new")

	for _, args := range [][]string{
		{"restore", dir, "--replace", "--prefix"},
		{"restore", dir, "--replace", "--bucket"},
		{"restore", dir, "--replace", "--at"},
		{"restore", dir, "--replace", "--bucket", "default", "--as"},
		{"backup", dir, "--keep", "1ms", "--bucket"},
		{"delete", "--prefix"},
		{"delete", "k", "--prefix"},
		{"delete", "--yes", "--from", "a", "--before"},
		{"import", "-", "--key", "id", "--records"},
		{"bucket", "drop", "default", "--yes", "--url"},
	} {
		flag := args[len(args)-1]
		result := s.runStdin(exit.Usage, `{"id":"k"}`, append(args, "")...)
		wantContains(t, args[0], result.err, flag+" is empty")
	}

	s.wantValue("default", "k", "new")
	if files := backupFiles(t, dir, "default"); len(files) != 1 {
		t.Errorf("got the files %q, want only the first backup", files)
	}
}

// Other commands work as if the flag were absent, but warn.
func TestEmptyFlags_Warning(t *testing.T) {
	s := startNode(t)
	dir := t.TempDir()

	for _, args := range [][]string{
		{"put", "k", "v", "--ttl"},
		{"keys", "--prefix"},
		{"export", "--prefix"},
		{"backup", dir, "--bucket"},
		{"restore", dir, "--prefix"},
	} {
		flag := args[len(args)-1]
		wantContains(t, args[0], s.run(exit.OK, append(args, "")...).err, "warning: "+flag+" is empty")
	}

	wantContains(t, "JSON", s.run(exit.OK, "keys", "--prefix", "", "--output", "json").err, `{"warning":"--prefix is empty`)
	if result := s.run(exit.OK, "bucket", "set", "default", "--owner", ""); result.err != "" {
		t.Errorf("clearing the owner printed %q", result.err)
	}
}

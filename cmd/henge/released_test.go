package main

import (
	"archive/tar"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/released"
)

// Every released command and flag still exists, with the same type and default.
func TestReleased_CommandsAndFlags(t *testing.T) {
	var lines []string
	var list func(*cobra.Command)
	list = func(c *cobra.Command) {
		name := c.CommandPath()
		lines = append(lines, name)
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			lines = append(lines, fmt.Sprintf("%s --%s %s", name, f.Name, f.Value.Type()), fmt.Sprintf("%s --%s default %q", name, f.Name, f.DefValue))
			if f.Shorthand != "" {
				lines = append(lines, fmt.Sprintf("%s -%s", name, f.Shorthand))
			}
		})
		for _, sub := range c.Commands() {
			list(sub)
		}
	}
	list((&app{}).rootCommand())
	released.Check(t, "commands", lines)
}

// Commands still print every JSON field that they printed in a release.
func TestReleased_CommandJSON(t *testing.T) {
	s, backupDir := startNode(t), filepath.Join(t.TempDir(), "backup")

	// The status reports reclaimable bytes only after a delete has freed some.
	s.run(exit.OK, "put", "large", strings.Repeat("v", 1000))
	s.run(exit.OK, "delete", "large")

	var lines []string
	for _, command := range []string{
		"bucket create docs --policy merge --changes --owner shop --ttl 1h", "bucket list", "bucket show docs",
		"put k v --meta a=b --ttl 1h", "get k", "explain k", "keys", "delete k",
		"merge doc -b docs --inc n=1 --add s=1 --set a=b", "get doc -b docs --conflicts", "watch docs --since start --limit 1 --values",
		"backup DIR -b docs", "backup verify DIR", "restore DIR -b docs --as copy",
		"status --deletes", "settings show", "layout show", "governor show", "salvage list", "version",
		"token create root --can admin --ttl 1h",
	} {
		args := strings.Fields(command + " -o json")
		for i := range args {
			args[i] = strings.Replace(args[i], "DIR", backupDir, 1)
		}
		for out := json.NewDecoder(strings.NewReader(s.run(exit.OK, args...).out)); out.More(); {
			var value any
			must.Do(t, out.Decode(&value))
			lines = append(lines, jsonPaths("henge "+command+": $", value)...)
		}
	}
	released.Check(t, "command_json", lines)
}

// jsonPaths returns the path of a decoded JSON value and of everything in it.
func jsonPaths(path string, value any) []string {
	paths := []string{path}
	switch value := value.(type) {
	case map[string]any:
		for name, field := range value {
			paths = append(paths, jsonPaths(path+"."+name, field)...)
		}
	case []any:
		for _, element := range value {
			paths = append(paths, jsonPaths(path+"[]", element)...)
		}
	}
	return paths
}

// A backup that an earlier release wrote, with a full and an incremental part, verifies and restores.
func TestRestore_ReleasedBackup(t *testing.T) {
	for _, version := range []string{"0.3.0", "0.4.0", "0.5.0", "0.6.0", "0.7.0", "0.8.0", "0.9.0", "0.10.0", "0.11.0", "0.12.0", "0.13.0", "0.14.0"} {
		t.Run(version, func(t *testing.T) { restoreReleasedBackup(t, version) })
	}
}

func restoreReleasedBackup(t *testing.T, version string) {
	root := t.TempDir()
	file := must.Get(os.Open("../../jepsen/released/testdata/" + version + ".tar.gz"))(t)
	defer file.Close() //nolint:errcheck // read-only
	for archive := tar.NewReader(must.Get(gzip.NewReader(file))(t)); ; {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		must.Do(t, err)
		if header.Typeflag == tar.TypeReg && strings.HasPrefix(header.Name, "saved/") {
			path := filepath.Join(root, header.Name)
			must.Do(t, os.MkdirAll(filepath.Dir(path), 0o700))
			must.Do(t, os.WriteFile(path, must.Get(io.ReadAll(archive))(t), 0o600))
		}
	}
	s, dir := startNode(t), filepath.Join(root, "saved")
	s.run(exit.OK, "backup", "verify", dir)
	s.run(exit.OK, "restore", dir, "--bucket", "news")
	wantContains(t, "a key of the full backup", s.run(exit.OK, "get", "old-7", "--bucket", "news").out, "read 7")
	wantContains(t, "a key of the incremental backup", s.run(exit.OK, "get", "new-7", "--bucket", "news").out, "unread 7")
	s.run(exit.NotFound, "get", "old-0", "--bucket", "news") // deleted between the two
}

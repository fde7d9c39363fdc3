package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/cmd/henge/internal/diskreserve"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
)

// fixedDisk reports the same usage for every directory.
type fixedDisk struct {
	vfs.FS
	free, total uint64
}

func (d fixedDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: d.free, TotalBytes: d.total}, nil
}

// An export stops before its temporary file or its output file takes the free space that a node needs, and keeps the
// previous output. A small export needs no reserve.
func TestExport_KeepsDiskReserve(t *testing.T) {
	const mib, gib = 1 << 20, 1 << 30
	s := startNode(t)
	s.run(exit.OK, "put", "row", `{"n": 1}`, "--bucket", "small")
	for i := range 3 {
		s.run(exit.OK, "put", fmt.Sprint("row", i), `{"text": "`+strings.Repeat("x", mib/2)+`"}`, "--bucket", "large")
	}
	out := filepath.Join(t.TempDir(), "out")

	for name, c := range map[string]struct {
		disk    fixedDisk
		args    string
		wantErr string
	}{
		"temporary file":     {fixedDisk{free: gib, total: 20 * gib}, "--bucket large --format csv", "set TMPDIR"},
		"output file":        {fixedDisk{free: gib, total: 20 * gib}, "--bucket large --out " + out, "another disk for --out"},
		"small disk":         {fixedDisk{free: 128 * mib, total: gib}, "--bucket large --format ndjson", "set TMPDIR"},
		"room":               {fixedDisk{free: gib + 2*mib, total: 20 * gib}, "--bucket large --format csv", ""},
		"room on small disk": {fixedDisk{free: 130 * mib, total: gib}, "--bucket large --format csv", ""},
		"small export":       {fixedDisk{free: mib, total: 20 * gib}, "--bucket small --format csv", ""},
		"standard output":    {fixedDisk{free: mib, total: 20 * gib}, "--bucket large", ""},
		"disk without size":  {fixedDisk{}, "--bucket large --format csv", ""},
	} {
		t.Run(name, func(t *testing.T) {
			must.Do(t, os.WriteFile(out, []byte("previous"), 0o600))
			var stdout, stderr bytes.Buffer
			a := &app{std: stdio{out: &stdout, err: &stderr}, environ: []string{"HENGE_URL=" + s.url}, disks: c.disk}
			root := a.rootCommand()
			root.SetArgs(append([]string{"export"}, strings.Fields(c.args)...))
			err := root.ExecuteContext(context.WithValue(t.Context(), appKey{}, a))

			if c.wantErr == "" {
				must.Do(t, err)
				return
			}
			if strings.Count(fmt.Sprint(err), c.wantErr) != 1 || stdout.Len() > 0 || strings.Contains(fmt.Sprint(err, &stderr), "--cursor") {
				t.Errorf("got %d bytes, %q and the error %v; want only one error with %q", stdout.Len(), &stderr, err, c.wantErr)
			}
			if text := must.Get(os.ReadFile(out))(t); string(text) != "previous" {
				t.Errorf("the output file has been replaced by %d bytes", len(text))
			}
		})
	}
}

// oneFullDir reports a full disk for one directory and those below it.
type oneFullDir struct {
	vfs.FS
	dir string
}

func (d oneFullDir) GetDiskUsage(path string) (vfs.DiskUsage, error) {
	if strings.HasPrefix(path, d.dir) {
		return vfs.DiskUsage{TotalBytes: 1 << 30}, nil
	}
	return vfs.DiskUsage{AvailBytes: 1 << 30, TotalBytes: 1 << 30}, nil
}

// A redirected export and a backup stop at the reserve too. Each reports that once, and leaves no partial file of its own.
func TestDiskReserve_RedirectionAndBackup(t *testing.T) {
	s := startNode(t)
	var text strings.Builder
	for text.Len() < 1<<19 {
		text.WriteString(rand.Text()) // so that a backup cannot compress it much
	}
	for i := range 5 {
		s.run(exit.OK, "put", fmt.Sprint("row", i), `{"text":"`+text.String()+`"}`)
	}
	dir := must.Get(filepath.EvalSymlinks(t.TempDir()))(t)
	redirected := must.Get(os.Create(filepath.Join(dir, "redirected")))(t)
	defer func() { must.Do(t, redirected.Close()) }()

	for _, c := range []struct {
		args   []string
		stdout io.Writer
	}{
		{[]string{"export"}, redirected},
		{[]string{"export", "--format", "csv", "--out", filepath.Join(dir, "out")}, io.Discard},
		{[]string{"backup", filepath.Join(dir, "backups")}, io.Discard},
	} {
		a := &app{std: stdio{out: c.stdout, err: io.Discard}, environ: []string{"HENGE_URL=" + s.url}, disks: oneFullDir{dir: dir}}
		root := a.rootCommand()
		root.SetArgs(c.args)
		err := root.ExecuteContext(context.WithValue(t.Context(), appKey{}, a))
		if !errors.Is(err, diskreserve.ErrFull) || strings.Count(err.Error(), "not enough disk space") != 1 {
			t.Errorf("%s: got %v, want one error for the disk", c.args, err)
		}
	}

	for _, pattern := range []string{"*.partial", "backups/*/*"} {
		if left := must.Get(filepath.Glob(filepath.Join(dir, pattern)))(t); left != nil {
			t.Errorf("the files %q are left", left)
		}
	}
}

package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/must"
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

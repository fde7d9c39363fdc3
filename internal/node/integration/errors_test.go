package integration

import (
	"context"
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/storage"
)

// sentinelErrors returns the initializer of each exported error variable in the package in dir.
func sentinelErrors(t *testing.T, dir string) map[string]ast.Expr {
	t.Helper()
	names, err := fs.Glob(os.DirFS(dir), "*.go")
	if err != nil {
		t.Fatal(err)
	}
	found := make(map[string]ast.Expr)
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), dir+"/"+name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range file.Decls {
			group, is := d.(*ast.GenDecl)
			if !is || group.Tok != token.VAR {
				continue
			}
			for _, spec := range group.Specs {
				if v, is := spec.(*ast.ValueSpec); is && strings.HasPrefix(v.Names[0].Name, "Err") {
					found[v.Names[0].Name] = v.Values[0]
				}
			}
		}
	}
	return found
}

// Packages henge and client re-export every request error under the same name, and the manual documents each.
func TestErrors_ExportedAndDocumented(t *testing.T) {
	here, manual := sentinelErrors(t, "../../.."), string(must.Get(os.ReadFile("../../../docs/go.md"))(t))
	inClient := sentinelErrors(t, "../../../api/client")
	for name := range sentinelErrors(t, "../../../replication/request") {
		for pkg, declared := range map[string]ast.Expr{"henge": here[name], "client": inClient[name]} {
			if alias, is := declared.(*ast.SelectorExpr); !is || alias.Sel.Name != name {
				t.Errorf("request.%s has no alias in package %s", name, pkg)
			}
		}
	}
	if len(here) < 30 {
		t.Fatalf("only %d errors were found", len(here))
	}
	for name := range here {
		if !strings.Contains(manual, "`"+name+"`") {
			t.Errorf("docs/go.md does not document %s", name)
		}
	}
}

func TestErrors_Open(t *testing.T) {
	for name, tc := range map[string]struct {
		prepare func(t *testing.T, disk vfs.FS)
		o       henge.Options
		want    error
	}{
		"invalid options": {nil, henge.Options{Expect: 2}, henge.ErrBadOptions},
		"a directory in use": {func(t *testing.T, disk vfs.FS) {
			openNode(t, "node", henge.Options{Partitions: 8, Seams: henge.Seams{FS: disk}})
		}, henge.Options{}, henge.ErrLocked},
		"a directory of a newer version": {func(t *testing.T, disk vfs.FS) {
			writeFile(t, disk, "node/FORMAT", "henge store format 99\n")
		}, henge.Options{}, henge.ErrFormat},
		"a foreign directory": {func(t *testing.T, disk vfs.FS) {
			writeFile(t, disk, "node/FORMAT", "something else")
		}, henge.Options{}, henge.ErrFormat},
		"an unreadable Paxos record": {func(t *testing.T, disk vfs.FS) {
			store := must.Get(storage.Open("node", storage.Options{FS: disk}))(t)
			if err := errors.Join(store.Meta.Save(t.Context(), "acceptor", []byte("{")), store.Close()); err != nil {
				t.Fatal(err)
			}
		}, henge.Options{}, henge.ErrConsensusRecord},
		"a failing disk": {nil, henge.Options{Seams: henge.Seams{FS: errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpFileWrite && strings.HasSuffix(op.Path, ".log") {
				return syscall.EIO
			}
			return nil
		}))}}, henge.ErrStoreFailed},
	} {
		t.Run(name, func(t *testing.T) {
			if tc.o.Seams.FS == nil {
				tc.o.Seams.FS = vfs.NewMem()
			}
			if tc.prepare != nil {
				tc.prepare(t, tc.o.Seams.FS)
			}
			if n, err := henge.Open(t.Context(), "node", tc.o); !errors.Is(err, tc.want) {
				t.Errorf("%v, %v; want %v", n, err, tc.want)
			}
		})
	}
}

// writeFile creates a file and its parent directories.
func writeFile(t *testing.T, disk vfs.FS, path, text string) {
	t.Helper()
	if err := disk.MkdirAll(disk.PathDir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	file := must.Get(disk.Create(path, vfs.WriteCategoryUnspecified))(t)
	if _, err := file.Write([]byte(text)); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(file.Sync(), file.Close()); err != nil {
		t.Fatal(err)
	}
}

func TestErrors_Layout(t *testing.T) {
	must.SkipUnlessLong(t)
	node := openInMemory(t, henge.Options{Partitions: 8})
	ctx := t.Context()
	step := func(s henge.LayoutStep) func() error { return func() error { return node.Stage(ctx, s) } }
	for name, tc := range map[string]struct {
		call func() error
		want error
	}{
		"unknown node":                    {step(henge.LayoutStep{Verb: "add", Node: "nobody"}), henge.ErrNoNode},
		"unknown verb":                    {step(henge.LayoutStep{Verb: "paint", Node: "nobody"}), henge.ErrUnsafe},
		"remove the last node":            {step(henge.LayoutStep{Verb: "remove", Node: node.ID().String()}), henge.ErrUnsafe},
		"plan without staged steps":       {func() error { _, err := node.Plan(ctx); return err }, henge.ErrUnsafe},
		"apply without staged steps":      {func() error { return node.Apply(ctx, "none") }, henge.ErrUnsafe},
		"pause without a change":          {func() error { return node.PauseChange(ctx) }, henge.ErrNoChange},
		"revert without a change":         {func() error { return node.RevertChange(ctx) }, henge.ErrNoChange},
		"amend without a change":          {func() error { return node.AmendChange(ctx, node.ID().String(), "") }, henge.ErrNoChange},
		"force with the wrong cluster ID": {func() error { return node.ForceLayout(ctx, nil, "another") }, henge.ErrBadValue},
		"force out a live node": {func() error {
			return node.ForceLayout(context.WithoutCancel(ctx), []string{node.ID().String()}, node.Status(ctx).Cluster)
		}, henge.ErrUnsafe},
	} {
		if err := tc.call(); !errors.Is(err, tc.want) {
			t.Errorf("%s: %v; want %v", name, err, tc.want)
		}
	}
	if err := node.Stage(ctx, henge.LayoutStep{Verb: "set", Node: node.ID().String(), Weight: 50}); err != nil {
		t.Fatal(err)
	}
	if err := node.Apply(ctx, "another"); !errors.Is(err, henge.ErrStalePlan) {
		t.Errorf("apply with a stale hash: %v", err)
	}
}

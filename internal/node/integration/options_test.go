package integration

import (
	"errors"
	"os"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge"
)

func TestOptions_ReusedForTwoNodes(t *testing.T) {
	for name, prepare := range map[string]func(*henge.Options){
		"without defaults": func(*henge.Options) {},
		"with defaults":    (*henge.Options).EnsureDefaults,
	} {
		t.Run(name, func(t *testing.T) {
			o := henge.Options{Partitions: 8, RPC: "127.0.0.1:0", Gossip: "127.0.0.1:0", HTTP: "127.0.0.1:0"}
			prepare(&o)
			var nodes []*henge.Node
			for range 2 {
				nodes = append(nodes, openNode(t, t.TempDir(), o))
			}
			for _, n := range nodes {
				if err := n.Ready(t.Context()); err != nil {
					t.Fatal(err)
				}
				if families, err := n.Metrics().Gather(); err != nil || len(families) < 50 {
					t.Errorf("%d metrics, %v", len(families), err)
				}
			}
			if nodes[0].ID() == nodes[1].ID() || nodes[0].Metrics() == nodes[1].Metrics() {
				t.Error("the nodes share an ID or a registry")
			}
		})
	}
}

func TestOpen_EmptyDirectoryName(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, fs := range map[string]vfs.FS{"default file system": nil, "explicit vfs.Default": vfs.Default} {
		if n, err := henge.Open(t.Context(), "", henge.Options{Seams: henge.Seams{FS: fs}}); !errors.Is(err, henge.ErrBadOptions) {
			t.Errorf("%s: %v, %v", name, n, err)
		}
	}
	if left, err := os.ReadDir("."); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

// A released version treated an empty directory name as the root of an in-memory file system, so the files must stay
// there.
func TestOpen_EmptyDirectoryNameInMemory(t *testing.T) {
	o := henge.Options{Partitions: 8, Seams: henge.Seams{FS: vfs.NewMem()}}
	node := openNode(t, "", o)
	if err := node.Ready(t.Context()); err != nil {
		t.Fatal(err)
	}
	id := node.ID()
	if err := node.Close(); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"FORMAT", o.Seams.FS.PathJoin("db", "LOCK")} {
		if _, err := o.Seams.FS.Stat(name); err != nil {
			t.Errorf("a released version would not find %s: %v", name, err)
		}
	}
	if again := openNode(t, "", o); again.ID() != id {
		t.Errorf("the node restarted with ID %s, want %s", again.ID(), id)
	}
}

// ClientAddr is the address advertised to clients in the layout.
func TestOptions_ClientAddr(t *testing.T) {
	n := openInMemory(t, henge.Options{Partitions: 8, ClientAddr: "shop.example:8080", Insecure: true})
	if got := n.Layout().Nodes[0].HTTP; got != "shop.example:8080" {
		t.Errorf("advertised address is %q", got)
	}
	if _, err := henge.OpenInMemory(t.Context(), henge.Options{ClientAddr: "http://shop.example"}); !errors.Is(err, henge.ErrBadOptions) {
		t.Errorf("a URL as ClientAddr: %v", err)
	}
}

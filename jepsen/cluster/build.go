package cluster

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"

	"github.com/hengedb/henge/jepsen/internal/source"
)

const hengePackage = "github.com/hengedb/henge/cmd/henge"

// Build builds the henge binary into dir and returns its path. Outside a module that has Henge, it builds the version
// from which this program was installed.
func Build(ctx context.Context, dir string) (string, error) {
	tree, err := source.Dir(ctx)
	if err != nil {
		return "", err
	}
	return buildTree(ctx, tree, dir)
}

// buildTree builds the source in tree, and copies the binary out of the build cache with "go run -exec cp". "go run"
// caches the linked executable, whereas "go build" would relink it for every test, which takes most of the build time.
func buildTree(ctx context.Context, tree, dir string) (string, error) {
	path, err := filepath.Abs(filepath.Join(dir, "henge"))
	if err != nil {
		return "", err
	}

	cmd := exec.CommandContext(ctx, "go", "run", "-exec", "cp", hengePackage, path)
	cmd.Dir = tree
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("go run -exec cp %s in %s: %w\n%s", hengePackage, tree, err, out)
	}
	return path, nil
}

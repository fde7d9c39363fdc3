//go:build long

package cluster

import (
	"archive/zip"
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/hengedb/henge/jepsen/internal/source"
)

// A Release is the commit of a released version. Package released lists them all.
type Release string

// PreviousRelease is 0.14.0, from which a rolling upgrade works. It is the only release that tests run beside this version.
const PreviousRelease Release = "10dbd868"

// Built is like the function Built, but returns the release's binary. It fails the test if the clone lacks the commit.
func (r Release) Built(t testing.TB) string {
	t.Helper()
	return buildOnce(t, string(r), r.Build)
}

// Build builds the release's henge binary into dir and returns its path. It needs a clone with the full git history.
//
// The source is kept in the user's cache directory, and the binary in the build cache of the go command, which applies
// the caller's build settings. Only the first call with those settings therefore compiles and links.
func (r Release) Build(ctx context.Context, dir string) (string, error) {
	tree, err := r.Source(ctx)
	if err != nil {
		return "", err
	}
	return buildTree(ctx, tree, dir)
}

// Source returns a directory with the release's source. Other processes share it, so the caller must not modify it.
func (r Release) Source(ctx context.Context) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", fmt.Errorf("find a directory for the source of release %s: %w", r, err)
	}
	tree := filepath.Join(cache, "henge-releases", string(r))
	if isCheckedOut(tree) {
		return tree, nil
	}

	archive, err := r.archive(ctx)
	if err != nil {
		return "", err
	}
	if err := extract(archive, tree); err != nil {
		return "", fmt.Errorf("extract release %s: %w", r, err)
	}
	return tree, nil
}

func (r Release) archive(ctx context.Context) (*zip.Reader, error) {
	repository, err := source.Dir(ctx)
	if err != nil {
		return nil, err
	}

	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, "git", "archive", "--format=zip", "-0", string(r))
	cmd.Dir = repository
	cmd.Stderr = &stderr
	data, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("git archive %s: %w: %s; use a clone with the full history (git fetch --unshallow)", r, err, bytes.TrimSpace(stderr.Bytes()))
	}
	return zip.NewReader(bytes.NewReader(data), int64(len(data)))
}

// extract creates tree with a rename, so that an interrupted or concurrent call leaves no partial source there.
func extract(archive *zip.Reader, tree string) (err error) {
	if err := os.MkdirAll(filepath.Dir(tree), 0o755); err != nil {
		return err
	}
	partial, err := os.MkdirTemp(filepath.Dir(tree), "partial-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(partial)) }()

	if err := os.CopyFS(partial, archive); err != nil {
		return err
	}

	// The rename fails if another process has finished first.
	if err := os.Rename(partial, tree); err != nil && !isCheckedOut(tree) {
		return err
	}
	return nil
}

func isCheckedOut(tree string) bool {
	_, err := os.Stat(filepath.Join(tree, "go.mod"))
	return err == nil
}

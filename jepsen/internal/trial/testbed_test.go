//go:build linux && long

package trial

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
)

func TestNewTestbed_CannotCreateDir(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	must.Do(t, os.WriteFile(file, nil, 0o600))
	s, err := newTestbed(t.Context(), Options{Dir: filepath.Join(file, "run")}, nil, nil)
	if s != nil || !errors.Is(err, syscall.ENOTDIR) {
		t.Errorf("got %v, %v; want nil and ENOTDIR", s, err)
	}
}

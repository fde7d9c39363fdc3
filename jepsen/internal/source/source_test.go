package source

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
)

func TestDir_InsideAndOutsideCheckout(t *testing.T) {
	must.Get(os.Stat(filepath.Join(must.Get(Dir(t.Context()))(t), "cmd", "henge")))(t)

	t.Chdir(t.TempDir())
	if dir, err := Dir(t.Context()); err == nil || !strings.Contains(err.Error(), "--binary") {
		t.Errorf("outside a checkout: got %q, %v; want an error that names --binary", dir, err)
	}
}

func TestJepsenCommand_QuotesArguments(t *testing.T) {
	const want = `go run ./cmd/jepsen run kill,pause '/it'\''s $HOME' ''`
	if got := JepsenCommand("run", "kill,pause", "/it's $HOME", ""); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

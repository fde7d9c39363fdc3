package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
)

func TestMan_PageForEachCommand(t *testing.T) {
	dir := t.TempDir()
	testShell{t: t}.run(exit.OK, "man", dir)
	read := func(name string) string { return string(must.Get(os.ReadFile(filepath.Join(dir, name)))(t)) }
	wantContains(t, "henge(1)", read("henge.1"), `.BR henge\-import (1)`, ".SH EXIT STATUS", "/var/lib/henge")
	wantContains(t, "henge-import(1)", read("henge-import.1"), `.B \-k, \-\-key string`, "number of concurrent puts (default 64)", `\-\-output`, ".SH EXAMPLES\n.nf\n")
	wantContains(t, "a nested command", read("henge-layout-stage-add.1"), `henge\-layout\-stage(1)`)
	if strings.Contains(read("henge-get.1"), `\-\-token string`) {
		t.Error("henge-get(1) has a hidden flag")
	}
	if !must.IsLong(t) {
		return
	}
	if _, err := exec.LookPath("groff"); err != nil {
		t.Skip("groff is not installed, so the syntax of the pages is not checked")
	}
	args := append([]string{"-man", "-k", "-Tutf8", "-ww", "-z"}, must.Get(filepath.Glob(filepath.Join(dir, "*.1")))(t)...)
	if out, err := exec.CommandContext(t.Context(), "groff", args...).CombinedOutput(); err != nil || len(out) > 0 {
		t.Errorf("groff: %v\n%s", err, out)
	}
}

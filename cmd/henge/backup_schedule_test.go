package main

import (
	"bufio"
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
)

// A scheduled backup outlasts a token that stops working, and continues with the next one in its file.
func TestBackupEvery_RenewedToken(t *testing.T) {
	s, file := startNode(t), filepath.Join(t.TempDir(), "token")
	asRoot := "--token=" + strings.TrimSpace(s.run(exit.OK, "token", "create", "root", "--can", "admin").out)
	s.run(exit.OK, "settings", "set", "anonymous=none", asRoot)
	createToken := func(name string) {
		must.Do(t, os.WriteFile(file, []byte(s.run(exit.OK, "token", "create", name, "--can", "admin", asRoot).out), 0o600))
	}
	createToken("first")

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	args := []string{"backup", t.TempDir(), "--every", "100ms", "--token-file", file, "--url", s.url}
	r, w := io.Pipe()
	go func() {
		run(ctx, args, stdio{out: w, err: w}, nil)
		w.Close() //nolint:errcheck // closing a pipe cannot fail
	}()
	defer func() {
		cancel()
		must.Get(io.Copy(io.Discard, r))(t)
	}()

	lines := bufio.NewScanner(r)
	await := func(text string) {
		for lines.Scan() {
			if strings.Contains(lines.Text(), text) {
				return
			}
		}
		t.Fatalf("the command ended without printing %q", text)
	}

	await("saved in")
	s.run(exit.OK, "token", "revoke", "first", asRoot)
	await("retrying in")
	createToken("second")
	await("saved in")
}

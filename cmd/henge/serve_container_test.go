package main

import (
	"context"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring/secret"
)

// The first start creates the secret, even in the data directory, and a later one does not replace a lost secret.
func TestServe_CreateSecret(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "secret")
	args := append(loopbackFlags(dir), "--init", "--partitions", "8", "--create-secret", "--secret-file", file)

	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	logs, done := startServe(ctx, strings.NewReader(""), args...)
	s := testShell{t: t, url: "https://" + waitForLog(t, logs, "node is ready", "http")}
	s.run(exit.OK, "put", "k", "v", "--secret-file", file)
	cancel(exit.ErrInterrupted)
	<-done

	must.Do(t, os.Remove(file))
	logs, done = startServe(t.Context(), strings.NewReader(""), args...)
	output := must.Get(io.ReadAll(logs))(t)
	if code := <-done; code != exit.Usage || !isMissing(file) {
		t.Errorf("without its secret, the node exited with %d: %s", code, output)
	}
}

// Nodes that share the file and start together all read the same, complete secret.
func TestServe_CreateSecretConcurrently(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows may refuse to remove a link to a file that another node is reading")
	}
	dir := t.TempDir()
	file := filepath.Join(dir, "secret")

	seen := make([]string, 4)
	var nodes sync.WaitGroup
	for i := range seen {
		nodes.Go(func() {
			if err := createSecretFile(file); err != nil {
				t.Error(err)
			}
			text, _ := os.ReadFile(file) // an empty secret fails below
			seen[i] = string(text)
		})
	}
	nodes.Wait()

	must.Get(secret.Parse([]byte(seen[0])))(t)
	if versions, files := len(slices.Compact(seen)), must.Get(os.ReadDir(dir))(t); versions != 1 || len(files) != 1 {
		t.Errorf("%d different secrets, and the files %v", versions, files)
	}
}

func TestServe_JournalPriorities(t *testing.T) {
	var out strings.Builder
	logger := slog.New(journalHandler{slog.NewTextHandler(&out, nil), &out}).With("node", "n1").WithGroup("g")
	logger.Info("one")
	logger.Warn("two")
	logger.Error("three")

	var priorities []string
	for line := range strings.Lines(out.String()) {
		priority, _, _ := strings.Cut(line, "time=")
		priorities = append(priorities, priority)
	}
	if !slices.Equal(priorities, []string{"<6>", "<4>", "<3>"}) {
		t.Errorf("logged:\n%s", &out)
	}
}

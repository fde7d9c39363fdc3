package henge

import (
	"bytes"
	"log"
	"log/slog"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge/internal/testutil/must"
)

// Without Options.Logger, the default logger gets a node's warnings, and nothing below them.
func TestLogger_DefaultGetsWarnings(t *testing.T) {
	previous, writer, flags := slog.Default(), log.Writer(), log.Flags()
	defer func() {
		slog.SetDefault(previous)
		log.SetOutput(writer) // SetDefault has redirected package log too
		log.SetFlags(flags)
	}()
	var out bytes.Buffer
	slog.SetDefault(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelDebug})))

	// Only the second start has something to warn of.
	disk := vfs.NewMem()
	for _, partitions := range []int{8, 16} {
		n := must.Get(Open(t.Context(), "node", Options{Name: "n1", Partitions: partitions, Seams: Seams{FS: disk}}))(t)
		must.Get(n.Bucket("notes").Put(t.Context(), "k", []byte("v"), WriteOptions{}))(t)
		must.Do(t, n.Close())
		n.logs.Wait(t.Context())
	}

	got := out.String()
	if strings.Count(got, "\n") != 1 || !strings.Contains(got, `level=WARN msg="ignoring new partition count`) || !strings.Contains(got, "node=n1") {
		t.Errorf("the default logger got:\n%s\nwant only the warning about the partition count", got)
	}
}

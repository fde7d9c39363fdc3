package logqueue

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// blockingWriter simulates a stalled or failing log destination.
type blockingWriter struct {
	mu      sync.Mutex
	text    bytes.Buffer
	unblock chan struct{} // writes block until it is closed
	failure error
}

func (l *blockingWriter) Write(p []byte) (int, error) {
	<-l.unblock
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failure != nil {
		return 0, l.failure
	}
	return l.text.Write(p)
}

func TestHandler_NeverBlocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &blockingWriter{unblock: make(chan struct{})}
		h := New(slog.NewTextHandler(l, nil))
		logger := slog.New(h).With("node", "n1")
		const lines = maxQueued + 100
		for i := range lines {
			logger.Info("line", "i", i)
			synctest.Wait() // let the writer take the first record
		}
		if dropped := h.Dropped(); dropped != 99 {
			t.Errorf("dropped %d of %d records, want 99 with %d queued and one being written", dropped, lines, maxQueued)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		h.Wait(ctx)
		if ctx.Err() == nil {
			t.Error("Wait returned before anything was written")
		}
		close(l.unblock)
		h.Wait(t.Context())
		text := l.text.String()
		for _, part := range []string{" msg=line node=n1 i=0\n", fmt.Sprintf(" msg=line node=n1 i=%d\n", maxQueued), " lines=99\n"} {
			if !strings.Contains(text, part) {
				t.Errorf("log does not contain %q", part)
			}
		}
		if got := strings.Count(text, "\n"); got != maxQueued+2 {
			t.Errorf("log has %d lines, want %d and a warning about the dropped ones", got, maxQueued+1)
		}
		logger.Info("later")
		h.Wait(t.Context())
		if !strings.HasSuffix(l.text.String(), " msg=later node=n1\n") {
			t.Error("logging did not resume")
		}
	})
}

// Records that fail to be written are counted as dropped and not retried.
func TestHandler_CountsWriteErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &blockingWriter{unblock: make(chan struct{}), failure: errors.New("broken pipe")}
		close(l.unblock)
		h := New(slog.NewTextHandler(l, nil))
		for range 3 {
			slog.New(h).Info("line")
		}
		h.Wait(t.Context())
		if h.Dropped() != 3 {
			t.Errorf("%d lines count as dropped, want 3", h.Dropped())
		}
	})
}

func TestNew_DoesNotWrapTwice(t *testing.T) {
	h := New(slog.DiscardHandler)
	if again := New(h); again != h {
		t.Error("New wrapped a Handler in a second queue")
	}
}

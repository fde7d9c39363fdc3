package main

import (
	"context"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
)

// ignoreHangupWithoutTerminal keeps SIGHUP from stopping a node that runs as a service. There it cannot mean that the
// terminal was closed, and usually comes from a hook that has renewed a certificate, which the node reloads anyway.
func ignoreHangupWithoutTerminal() {
	terminal, err := os.Open("/dev/tty")
	if err != nil {
		signal.Ignore(syscall.SIGHUP)
		return
	}
	_ = terminal.Close() // nothing was written
}

// journalHandler prefixes each log line with its syslog priority, which journald strips and records. Handle must not be
// called concurrently, which the log queue ensures.
type journalHandler struct {
	slog.Handler
	out io.Writer // the destination of Handler
}

// Handle implements slog.Handler.
func (h journalHandler) Handle(ctx context.Context, r slog.Record) error {
	priority := "<7>"
	switch {
	case r.Level >= slog.LevelError:
		priority = "<3>"
	case r.Level >= slog.LevelWarn:
		priority = "<4>"
	case r.Level >= slog.LevelInfo:
		priority = "<6>"
	}

	if _, err := io.WriteString(h.out, priority); err != nil {
		return err
	}
	return h.Handler.Handle(ctx, r)
}

// WithAttrs implements slog.Handler.
func (h journalHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return journalHandler{h.Handler.WithAttrs(attrs), h.out}
}

// WithGroup implements slog.Handler.
func (h journalHandler) WithGroup(name string) slog.Handler {
	return journalHandler{h.Handler.WithGroup(name), h.out}
}

package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/url"
	"os"
	"strings"

	"github.com/coreos/go-systemd/v22/journal"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/cobra"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/cmd/henge/internal/otlp"
	"github.com/hengedb/henge/internal/node/logqueue"
)

type logFlags struct {
	level  logLevel
	format logFormat
}

func (f *logFlags) addFlags(cmd *cobra.Command) {
	f.level = logLevel(slog.LevelInfo)
	f.format = logText
	cmd.Flags().Var(&f.level, "log-level", "minimum log level: debug, info, warn or error")
	cmd.Flags().Var(&f.format, "log-format", "text or json")
	completeFlag(cmd, "log-level", "debug", "info", "warn", "error")
	completeFlag(cmd, "log-format", string(logText), string(logJSON))
}

// newHandler returns a log handler that writes to w asynchronously, so that logging never blocks.
func (f *logFlags) newHandler(w io.Writer) *logqueue.Handler {
	o := &slog.HandlerOptions{Level: slog.Level(f.level)}
	var handler slog.Handler = slog.NewTextHandler(w, o)
	if f.format == logJSON {
		handler = slog.NewJSONHandler(w, o)
	}

	if isJournal, _ := journal.StderrIsJournalStream(); isJournal && w == io.Writer(os.Stderr) { // false after an error
		handler = journalHandler{handler, w}
	}
	return logqueue.New(handler)
}

// logLevel is the value of --log-level.
type logLevel slog.Level

func (l *logLevel) String() string { return strings.ToLower(slog.Level(*l).String()) }
func (l *logLevel) Type() string   { return "level" }

func (l *logLevel) Set(s string) error {
	var level slog.Level
	if err := level.UnmarshalText([]byte(s)); err != nil {
		return fmt.Errorf("want debug, info, warn or error")
	}
	*l = logLevel(level)
	return nil
}

// logFormat is the value of --log-format.
type logFormat string

const (
	logText logFormat = "text"
	logJSON logFormat = "json"
)

func (f *logFormat) String() string { return string(*f) }
func (f *logFormat) Type() string   { return "format" }

func (f *logFormat) Set(s string) error {
	if format := logFormat(s); format == logText || format == logJSON {
		*f = format
		return nil
	}
	return fmt.Errorf("want %s or %s", logText, logJSON)
}

// newTracer creates a span exporter and installs it in opts. It returns nil if tracing is off. Invalid OTEL_* variables
// do not stop the node, because a platform may set them for every process.
func newTracer(collector *url.URL, opts *henge.Options, environ ...string) *otlp.Exporter {
	e, err := otlp.New(collector, environ, opts.Logger)
	if err != nil {
		opts.Logger.Error("invalid OpenTelemetry configuration; tracing is disabled", slog.String("error", err.Error()))
	}
	if e == nil {
		return nil
	}
	opts.Tracer = e.Add
	opts.Registry.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "henge_spans_dropped_total", Help: "Spans dropped because the trace collector was unreachable, too slow or rejected them.",
	}, func() float64 { return float64(e.Dropped()) }))
	return e
}

// startTracing starts exporting the node's spans. Call stop after closing the node, to flush the remaining spans.
func startTracing(e *otlp.Exporter, node *henge.Node) (stop func()) {
	if e == nil {
		return func() {}
	}
	status := node.Status(context.Background())
	e.Start([]slog.Attr{slog.String("service.version", status.Version), slog.String("service.instance.id", status.Node.String()), slog.String("node", status.Name)}) //nolint:sloglint // OpenTelemetry's attribute names
	return func() {
		ctx, cancel := context.WithTimeout(context.Background(), exitFlushTimeout)
		defer cancel()
		e.Close(ctx)
	}
}

// Package redact replaces keys with keyed hashes in a node's logs and spans. Keys can be credentials: web
// frameworks use the session ID as the key.
//
// Redaction happens where logs and spans leave the node, so that errors returned to clients still name their key,
// and error texts received from other nodes, including older versions, are covered too. Code that mentions a key
// must use one of the two forms that this package recognizes:
//
//	attribute  slog.Group("key", "bucket", b, "name", k)   becomes  key.bucket=b key.hash=HASH
//	text       fmt.Errorf("%q in bucket %q", k, b)         becomes  key#HASH in bucket "b"
package redact

import (
	"context"
	"log/slog"
	"regexp"
	"strconv"
	"strings"

	"github.com/hengedb/henge/replication/trace"
	"github.com/hengedb/henge/ring"
)

// unknownHash is logged instead of a key's hash until the node has joined a cluster, because the hash is keyed with a
// secret from the cluster state.
const unknownHash = "unknown"

const (
	quoted   = `"(?:[^"\\]|\\.)*"`
	inBucket = " in bucket "
)

var keyInText = regexp.MustCompile("(" + quoted + ")" + inBucket + "(" + quoted + ")")

// Redactor replaces keys with hashes. The function returns the current cluster state, which holds the secret that keys
// the hash, or nil if the node has none yet. It is called from any goroutine that logs, so it must not block.
type Redactor func() *ring.State

func (r Redactor) hash(bucket, key string) string {
	if state := r(); state != nil {
		return state.KeyHash(bucket, key)
	}
	return unknownHash
}

func (r Redactor) text(s string) string {
	if !strings.Contains(s, inBucket) {
		return s
	}
	return keyInText.ReplaceAllStringFunc(s, func(match string) string {
		parts := keyInText.FindStringSubmatch(match)
		key, keyErr := strconv.Unquote(parts[1])
		bucket, bucketErr := strconv.Unquote(parts[2])
		if keyErr != nil || bucketErr != nil {
			return "key#" + unknownHash + inBucket + parts[2]
		}
		return "key#" + r.hash(bucket, key) + inBucket + parts[2]
	})
}

func (r Redactor) attr(a slog.Attr) slog.Attr {
	switch v := a.Value.Resolve(); v.Kind() { // numbers and times hold no key
	case slog.KindString:
		return slog.String(a.Key, r.text(v.String()))
	case slog.KindGroup:
		members := v.Group()
		if a.Key == "key" && len(members) == 2 && members[0].Key == "bucket" && members[1].Key == "name" {
			return r.keyAttr(members[0].Value.String(), members[1].Value.String())
		}
		return slog.Attr{Key: a.Key, Value: slog.GroupValue(r.attrs(members)...)}
	case slog.KindAny:
		if err, ok := v.Any().(error); ok && strings.Contains(err.Error(), inBucket) {
			return slog.String(a.Key, r.text(err.Error()))
		}
	}
	return a
}

func (r Redactor) keyAttr(bucket, key string) slog.Attr {
	if key == "" { // a request for the whole bucket
		return slog.Group("key", slog.String("bucket", bucket))
	}
	return slog.Group("key", slog.String("bucket", bucket), slog.String("hash", r.hash(bucket, key)))
}

func (r Redactor) attrs(attrs []slog.Attr) []slog.Attr {
	redacted := make([]slog.Attr, len(attrs))
	for i, a := range attrs {
		redacted[i] = r.attr(a)
	}
	return redacted
}

// Tracer returns a tracer that redacts spans and passes them to the given tracer, or nil if that is nil.
func (r Redactor) Tracer(next trace.Tracer) trace.Tracer {
	if next == nil {
		return nil
	}
	return func(s trace.Span) {
		s.Facts, s.Err = r.attrs(s.Facts), r.text(s.Err)
		next(s)
	}
}

// Handler returns a log handler that redacts records and passes them to the given handler.
func (r Redactor) Handler(next slog.Handler) slog.Handler { return &handler{next, r} }

type handler struct {
	next     slog.Handler
	redactor Redactor
}

// Enabled implements slog.Handler.
func (h *handler) Enabled(ctx context.Context, level slog.Level) bool {
	return h.next.Enabled(ctx, level)
}

// Handle implements slog.Handler.
func (h *handler) Handle(ctx context.Context, record slog.Record) error {
	redacted := slog.NewRecord(record.Time, record.Level, h.redactor.text(record.Message), record.PC)
	record.Attrs(func(a slog.Attr) bool {
		redacted.AddAttrs(h.redactor.attr(a))
		return true
	})
	return h.next.Handle(ctx, redacted)
}

// WithAttrs implements slog.Handler.
func (h *handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &handler{h.next.WithAttrs(h.redactor.attrs(attrs)), h.redactor}
}

// WithGroup implements slog.Handler.
func (h *handler) WithGroup(name string) slog.Handler {
	return &handler{h.next.WithGroup(name), h.redactor}
}

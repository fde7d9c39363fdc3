package api

import (
	"cmp"
	"errors"
	"log/slog"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/api/access"
)

// authorize checks the right that the request's route requires.
func (c *call) authorize() error {
	if c.operation.right == access.Anyone {
		return nil
	}
	return c.requireRights(c.operation.right)
}

// requireRights authenticates the request against the current tokens and checks that it has all the given rights.
// Streaming responses call it repeatedly, so that they notice a revocation.
func (c *call) requireRights(rights ...access.Right) error {
	c.caller = c.server.authorizer.Caller(c.r.Header.Values("Authorization"))
	for _, right := range rights {
		if err := c.requireRight(right); err != nil {
			return err
		}
	}
	return nil
}

// requireRight checks one right on the request's bucket.
func (c *call) requireRight(right access.Right) error {
	return c.recordDenial(c.caller.Need(right, c.route.bucket))
}

// denialLog rate-limits log lines about denied requests to one per second, because any client can trigger them.
type denialLog struct {
	lastLogged atomic.Int64 // Unix nanoseconds
	pending    atomic.Int64 // denials since lastLogged
}

// recordDenial counts and logs err if it is an access.Denial. It returns err unchanged.
func (c *call) recordDenial(err error) error {
	d, ok := errors.AsType[*access.Denial](err)
	if !ok {
		return err
	}
	c.server.metrics.denied.WithLabelValues(string(d.Why)).Inc()
	r := &c.server.denials
	r.pending.Add(1)
	now := time.Now().UnixNano()
	last := r.lastLogged.Load()
	if last == 0 || now-last >= int64(time.Second) {
		if r.lastLogged.CompareAndSwap(last, now) {
			c.writeAuditLog("request denied", slog.String("why", string(d.Why)), slog.String("right", string(d.Right)), slog.Int64("refusals", r.pending.Swap(0)))
		}
	}
	return err
}

// auditChange logs a successful request that changed buckets, tokens, settings, the layout or a node.
func (c *call) auditChange(status int) {
	if c.operation.kind == kindAdmin && !c.isReadOnly() && status < http.StatusMultipleChoices {
		c.writeAuditLog("request changed the cluster")
	}
}

// writeAuditLog writes an audit log line that identifies the caller. It must never include a key, a value or a secret.
func (c *call) writeAuditLog(message string, attrs ...slog.Attr) {
	attrs = append(attrs, slog.Bool("audit", true), slog.String("who", c.caller.Name()), slog.String("from", c.r.RemoteAddr),
		slog.String("request", c.r.Method+" "+c.operation.path), slog.String("trace", c.traceID))
	if name := cmp.Or(c.route.bucket, c.route.token); name != "" {
		attrs = append(attrs, slog.String("name", name[:min(len(name), 80)]))
	}
	if c.operation.path == pathIndex {
		attrs = append(attrs, slog.String("index", c.route.key[:min(len(c.route.key), 80)]))
	}
	c.server.log.LogAttrs(c.r.Context, slog.LevelInfo, message, attrs...) //nolint:sloglint // all callers pass constant messages
}

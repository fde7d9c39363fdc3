package api

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync/atomic"
	"syscall"

	"github.com/hengedb/henge/internal/simnet"
	"github.com/hengedb/henge/replication/request"
)

// ConnContext is a hook for http.Server.ConnContext that lets the node reject a write whose client has already hung up.
// net/http notices a closed connection only shortly after the handler has started, so a write that sat in the socket
// buffer during a process pause would otherwise be applied after its client gave up.
func ConnContext(ctx context.Context, conn net.Conn) context.Context {
	return request.WithConnection(ctx, hangupCheckOf(conn))
}

// hangupCheckKey is the context key of the result of hangupCheckOf, on a program's server.
type hangupCheckKey struct{}

// SharedConnContext is ConnContext for a server that has other handlers too. It affects only the requests that reach the
// API, because a handler may pass its context to a write that it wants to outlive the client, with context.WithoutCancel.
func SharedConnContext(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, hangupCheckKey{}, hangupCheckOf(conn))
}

type connContextFunc = func(context.Context, net.Conn) context.Context

// withHangupDetection adds SharedConnContext to a program's hook, which may be nil.
func withHangupDetection(hook connContextFunc) connContextFunc {
	if hook == nil {
		return SharedConnContext
	}
	return func(ctx context.Context, conn net.Conn) context.Context {
		return SharedConnContext(hook(ctx, conn), conn)
	}
}

// hangupCheckOf returns a function that reports, without blocking, whether conn has been closed.
func hangupCheckOf(conn net.Conn) func() bool {
	if tls, ok := conn.(interface{ NetConn() net.Conn }); ok {
		conn = tls.NetConn()
	}
	if simulated, ok := conn.(simnet.ServerConn); ok {
		return simulated.HasHungUp
	}

	l := &hangupDetector{}
	if socket, ok := conn.(syscall.Conn); ok {
		if raw, err := socket.SyscallConn(); err == nil {
			l.raw = raw
			l.probeFunc = l.probe
		}
	}
	return l.hungUp
}

// ensureConnection marks a request from a program's http.Server as one that may have waited in a socket buffer, so that a
// process pause counts against its timeout. Without SharedConnContext, a hangup is detected only once net/http has
// noticed it.
func ensureConnection(ctx context.Context) context.Context {
	if ctx.Value(http.ServerContextKey) == nil || request.HasConnection(ctx) {
		return ctx
	}
	if hungUp, ok := ctx.Value(hangupCheckKey{}).(func() bool); ok {
		return request.WithConnection(ctx, hungUp)
	}
	return request.WithConnection(ctx, func() bool { return errors.Is(ctx.Err(), context.Canceled) })
}

// hangupDetector checks synchronously whether a client has closed its connection.
type hangupDetector struct {
	raw       syscall.RawConn  // nil if the connection has no file descriptor
	probeFunc func(fd uintptr) // the method value probe, bound once so that hungUp does not allocate
	closed    atomic.Bool
}

func (l *hangupDetector) probe(fd uintptr) {
	if isPeerClosed(fd) {
		l.closed.Store(true)
	}
}

// hungUp reports whether either side has closed the connection.
func (l *hangupDetector) hungUp() bool {
	return l.raw != nil && (l.raw.Control(l.probeFunc) != nil || l.closed.Load())
}
